-- `inspect`: a value as text for people. The options are `depth`, `indent` and `newline`.

local ESCAPES = { ["\n"] = "\\n", ["\r"] = "\\r", ["\t"] = "\\t", ["\\"] = "\\\\" }

local function quoted(text)
  text = text:gsub("[%c\\]", function(character) return ESCAPES[character] or ("\\%03d"):format(character:byte()) end)
  if text:find('"') and not text:find("'") then
    return "'" .. text .. "'"
  end
  return '"' .. text:gsub('"', '\\"') .. '"'
end

local function is_less(left, right)
  if type(left) ~= type(right) then
    return type(left) < type(right)
  end
  return (type(left) == "number" or type(left) == "string") and left < right
end

-- `open` has the tables that contain `value`.
local function render(value, options, level, open)
  local kind = type(value)
  if kind == "string" then
    return quoted(value)
  elseif kind ~= "table" then
    return (kind == "function" or kind == "userdata" or kind == "thread") and "<" .. kind .. ">" or tostring(value)
  elseif open[value] or level >= (options.depth or math.huge) then
    return open[value] and "<cycle>" or "{...}"
  end
  open[value] = true
  local pieces, keys = {}, {}
  while rawget(value, #pieces + 1) ~= nil do
    pieces[#pieces + 1] = " " .. render(value[#pieces + 1], options, level + 1, open)
  end
  for key in next, value do
    if type(key) ~= "number" or not pieces[key] then
      keys[#keys + 1] = key
    end
  end
  table.sort(keys, is_less)
  local indent = options.indent or "  "
  local line_start = (options.newline or "\n") .. indent:rep(level)
  for _, key in ipairs(keys) do
    local name = type(key) == "string" and key:match("^[%a_][%w_]*$")
      or "[" .. render(key, options, level + 1, open) .. "]"
    pieces[#pieces + 1] = line_start .. indent .. name .. " = " .. render(value[key], options, level + 1, open)
  end
  open[value] = nil
  return "{" .. table.concat(pieces, ",") .. (#keys > 0 and line_start or #pieces > 0 and " " or "") .. "}"
end

local inspect = {}

function inspect.inspect(value, options)
  return render(value, options or {}, 0, {})
end

return setmetatable(inspect, { __call = function(_, ...) return inspect.inspect(...) end })
