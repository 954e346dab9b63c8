-- Penlight's `pl.template`: `$(…)` in a text is an expression, and a line that begins with `#` is code.

local template = {}

local function quoted(text)
  return ("%q"):format(text)
end

-- Appends the statements for a part of a template that has no lines of code.
local function add_text(code, text, options)
  local escape, from = (options.inline_escape or "$"):gsub("%p", "%%%0"), 1
  local pattern = "()" .. escape .. "(%b" .. (options.inline_brackets or "()") .. ")()"
  for first, expression, after in text:gmatch(pattern) do
    code[#code + 1] = ("__add(%s) __add((%s) or '') "):format(quoted(text:sub(from, first - 1)), expression:sub(2, -2))
    from = after
  end
  code[#code + 1] = "__add(" .. quoted(text:sub(from)) .. ") "
end

local function translate(text, options)
  local code, escape, pending = { "return function(__add) " }, options.escape or "#", {}
  for line in text:gmatch("[^\n]*\n?") do
    if line:sub(1, #escape) == escape then
      add_text(code, table.concat(pending), options)
      code[#code + 1], pending = line:sub(#escape + 1) .. "\n", {}
    else
      pending[#pending + 1] = line
    end
  end
  add_text(code, table.concat(pending), options)
  return table.concat(code) .. "end"
end

-- Returns an object with the method `render(globals, parent)`, or nil and the syntax error.
function template.compile(text, options)
  options = options or {}
  local chunk, problem = load(translate(text, options), options.chunk_name or "TMP", "t", {})
  if not chunk then
    return nil, problem
  end
  local function render(_, globals, parent)
    globals = parent and setmetatable(globals or {}, { __index = parent }) or globals or {}
    local parts = {}
    local is_ok, reason = pcall(setfenv(chunk(), globals), function(value)
      parts[#parts + 1] = tostring(value)
    end)
    if not is_ok then
      return nil, reason
    end
    local result = table.concat(parts)
    return options.newline and result:gsub("\n", "") or result
  end
  return { render = render }
end

function template.substitute(text, globals)
  globals = globals or {}
  local compiled, problem = template.compile(text, {
    chunk_name = rawget(globals, "_chunk_name"),
    escape = rawget(globals, "_escape"),
    inline_escape = rawget(globals, "_inline_escape"),
    inline_brackets = rawget(globals, "_brackets"),
  })
  if not compiled then
    return nil, problem
  end
  return compiled:render(globals, rawget(globals, "_parent"))
end

return template
