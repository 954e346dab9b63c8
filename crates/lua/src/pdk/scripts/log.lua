-- `kong.log` and `ngx.log`. A line begins with the file and line of the code, and with the name of its plugin.
local internal = ...

local concat, select, tostring, type = table.concat, select, tostring, type
local log_origin, write_log = internal.log_origin, internal.write_log
local serialize, set_serialize_value = kong.log.serialize, kong.log.set_serialize_value

local LEVELS = { "emerg", "alert", "crit", "err", "warn", "notice", "info", "debug" }
-- Maximum number of values that `inspect` shows of one argument. A line has no room for more.
local INSPECTED_MAX = 1000

local function joined(text_of, separator, ...)
  local texts = { ... }
  for i = 1, select("#", ...) do
    texts[i] = text_of(texts[i])
  end
  return concat(texts, separator)
end

-- Returns a value in the syntax of Lua, with the members of tables sorted by name.
local function inspect(root)
  local is_open, count = {}, 0
  local function text_of(value)
    count = count + 1
    if type(value) == "string" then
      return (("%q"):format(value):gsub("\\\n", "\\n"))
    elseif type(value) ~= "table" then
      return tostring(value)
    elseif is_open[value] or count > INSPECTED_MAX then
      return "{...}"
    end
    is_open[value] = true
    local items, members = {}, {}
    for i, item in ipairs(value) do
      items[i] = text_of(item)
    end
    for key, member in pairs(value) do
      if not items[key] then
        local is_name = type(key) == "string" and key:match("^[%a_][%w_]*$")
        members[#members + 1] = (is_name and key or "[" .. text_of(key) .. "]") .. " = " .. text_of(member)
      end
    end
    is_open[value] = nil
    table.sort(members)
    items[#items + 1] = members[1] and concat(members, ", ")
    return items[1] and "{ " .. concat(items, ", ") .. " }" or "{}"
  end
  return text_of(root)
end

-- Returns a log whose lines have this namespace, or else the name of the running plugin.
local function new_log(namespace, format)
  local log = { serialize = serialize, set_serialize_value = set_serialize_value, new = new_log }

  local function write(level, text_of, separator, ...)
    local position, plugin = log_origin(level)
    if not position then
      return
    end
    local file, line = position:match("^(.*):(.*)$")
    local name = namespace or plugin
    local parts = {
      file_src = file:match("^%[string") and file or file:match("[^/]*$"),
      line_src = line,
      func_name = "?",
      namespace = name,
      message = joined(text_of, separator, ...),
    }
    local default = name == "" and "%file_src:%line_src %message" or "%file_src:%line_src [%namespace] %message"
    write_log(level, "[kong] " .. (format or default):gsub("%%([a-z_]+)", parts))
  end

  for level, name in ipairs(LEVELS) do
    log[name] = function(...)
      write(level, tostring, "", ...)
    end
  end

  function log.set_format(new_format)
    if type(new_format) ~= "string" then
      error("format must be a string", 2)
    end
    format = new_format
  end

  function log.deprecation(...)
    local texts = { ... }
    local options = type(texts[#texts]) == "table" and table.remove(texts) or {}
    texts[#texts + 1] = options.after and (" (deprecated after %s)"):format(options.after)
    texts[#texts + 1] = options.removal and (" (scheduled for removal in %s)"):format(options.removal)
    log.warn(unpack(texts))
  end

  local is_inspecting = true
  log.inspect = setmetatable({
    on = function()
      is_inspecting = true
    end,
    off = function()
      is_inspecting = false
    end,
  }, {
    __call = function(_, ...)
      if is_inspecting then
        write(ngx.NOTICE, inspect, " ", ...)
      end
    end,
  })

  return setmetatable(log, {
    __call = function(_, ...)
      log.notice(...)
    end,
  })
end

kong.log = new_log()

local function nginx_text(value)
  return value == ngx.null and "null" or tostring(value)
end

function ngx.log(level, ...)
  local position = log_origin(level)
  if position then
    write_log(level, ("[lua] %s: %s"):format(position:match("[^/]*$"), joined(nginx_text, "", ...)))
  end
end
