-- The parts of Kong's PDK and of OpenResty's `ngx` that are written in Lua.
local internal = ...

local concat, date = table.concat, os.date
local kong, ngx, cjson = kong, ngx, internal.cjson
local constants, null, version = internal.constants()

kong.version = version
kong.version_num = tonumber((version:gsub("%.(%d+)", function(part)
  return ("%03d"):format(part)
end)))
kong.nginx = {
  get_subsystem = function()
    return "http"
  end,
}

-- kong.request, kong.service.request and kong.response

-- Header names are found in any case, and with `_` in place of `-`.
local header_names = {
  __index = function(headers, name)
    return type(name) == "string" and rawget(headers, (name:lower():gsub("_", "-"))) or nil
  end,
}
for _, message in ipairs({ kong.request, kong.response, kong.service.response }) do
  local get_headers = message.get_headers
  message.get_headers = function()
    return setmetatable(get_headers(), header_names)
  end
end

function kong.request.get_query_arg(name)
  local value = kong.request.get_query()[name]
  if type(value) == "table" then
    return value[1]
  end
  return value
end

-- Returns the function `set_headers` of `target`. It sets all headers of a table, whose values can be lists.
local function header_setter(target)
  return function(headers)
    if type(headers) ~= "table" then
      error("headers must be a table", 2)
    end
    for name, value in pairs(headers) do
      if type(value) == "table" then
        target.clear_header(name)
        for _, item in ipairs(value) do
          target.add_header(name, item)
        end
      else
        target.set_header(name, value)
      end
    end
  end
end

kong.service.request.set_headers = header_setter(kong.service.request)
kong.response.set_headers = header_setter(kong.response)

-- kong.log

-- Returns the function that logs its arguments with this level.
local function writer(level)
  return function(...)
    local texts = {}
    for i = 1, select("#", ...) do
      texts[i] = tostring((select(i, ...)))
    end
    internal.write_log(level, concat(texts))
  end
end

for _, level in ipairs({ "debug", "info", "notice", "warn", "err", "crit", "alert", "emerg" }) do
  kong.log[level] = writer(level)
end

function kong.log.inspect(...)
  for i = 1, select("#", ...) do
    local value = select(i, ...)
    local is_json, json = pcall(cjson.encode, value)
    internal.write_log("debug", is_json and json or tostring(value))
  end
end

local log = kong.log
kong.log = setmetatable({}, {
  __index = log,
  __call = function(_, ...)
    log.notice(...)
  end,
  __metatable = "protected",
})

-- kong.ctx, kong.table

kong.ctx = setmetatable({}, {
  __index = function(_, name)
    return internal.context(name)
  end,
  __newindex = function(_, name)
    error("cannot replace kong.ctx." .. tostring(name), 2)
  end,
  __metatable = "protected",
})

kong.table = {
  new = function()
    return {}
  end,
  clear = function(target)
    for key in pairs(target) do
      target[key] = nil
    end
  end,
}

-- cjson

local json_safe = { null = null }
for _, name in ipairs({ "encode", "decode" }) do
  local raw = cjson[name]
  json_safe[name] = function(...)
    local is_ok, result = pcall(raw, ...)
    if is_ok then
      return result
    end
    return nil, (tostring(result):gsub("^.-:%d+: ", ""))
  end
end
cjson.null, ngx.null = null, null
package.loaded.cjson, package.loaded["cjson.safe"] = cjson, json_safe
package.loaded["ngx.base64"] = { encode_base64url = ngx.encode_base64url, decode_base64url = ngx.decode_base64url }

-- ngx.re: `search` returns the first and the last position of the match, a table of its groups, and the next position.

local search = internal.search
ngx.re = {}

function ngx.re.match(subject, pattern, options, context)
  local _, last, groups = search(subject, pattern, options, context and context.pos)
  if last and context then
    context.pos = last + 1
  end
  return groups
end

function ngx.re.find(subject, pattern, options, context, group)
  local first, last, groups, next_position = search(subject, pattern, options, context and context.pos, group)
  if groups and context then
    context.pos = next_position
  end
  return first, last
end

function ngx.re.gmatch(subject, pattern, options)
  local position = 1
  return function()
    if not position then
      return nil
    end
    local first, last, groups = search(subject, pattern, options, position)
    position = first and math.max(last + 1, first + (last < first and 1 or 0))
    return groups
  end
end

-- Returns the text that replaces a match: the result of a function, or a text with `$1` and `${1}` for groups.
local function replacement(replace, groups)
  if type(replace) == "function" then
    return tostring(replace(groups))
  end
  local text = replace:gsub("%$(%$?){?(%d*)}?", function(dollar, number)
    if dollar == "$" then
      return "$" .. number
    end
    return number ~= "" and (groups[tonumber(number)] or "") or nil
  end)
  return text
end

-- Replaces up to `count_max` matches. Returns the new text and the number of replaced matches.
local function substitute(subject, pattern, replace, options, count_max)
  subject = tostring(subject)
  local parts, position, count = {}, 1, 0
  while count < count_max and position <= #subject + 1 do
    local first, last, groups = search(subject, pattern, options, position)
    if not first then
      break
    end
    count = count + 1
    parts[#parts + 1] = subject:sub(position, first - 1)
    parts[#parts + 1] = replacement(replace, groups)
    if last < first then
      -- After an empty match, the search continues behind the next character.
      parts[#parts + 1] = subject:sub(first, first)
      last = first
    end
    position = last + 1
  end
  parts[#parts + 1] = subject:sub(position)
  return concat(parts), count
end

function ngx.re.sub(subject, pattern, replace, options)
  return substitute(subject, pattern, replace, options, 1)
end

function ngx.re.gsub(subject, pattern, replace, options)
  return substitute(subject, pattern, replace, options, math.huge)
end

-- The rest of ngx

ngx.var = setmetatable({}, {
  __index = function(_, name)
    return internal.read_variable(name)
  end,
  __newindex = function(_, name, value)
    internal.write_variable(name, value)
  end,
  __metatable = "protected",
})

ngx.header = setmetatable({}, {
  __index = function(_, name)
    return kong.response.get_header((tostring(name):gsub("_", "-")))
  end,
  __newindex = function(_, name, value)
    name = tostring(name):gsub("_", "-")
    if value == nil then
      kong.response.clear_header(name)
    else
      kong.response.set_headers({ [name] = value })
    end
  end,
  __metatable = "protected",
})

ngx.arg = setmetatable({}, {
  __index = function(_, number)
    return internal.read_chunk(number)
  end,
  __newindex = function(_, number, value)
    internal.write_chunk(number, value)
  end,
  __metatable = "protected",
})

ngx.req = {}
ngx.req.get_headers = kong.request.get_headers
ngx.req.get_uri_args = kong.request.get_query
ngx.req.get_method = kong.request.get_method
ngx.req.http_version = kong.request.get_http_version
ngx.req.start_time = function()
  return kong.request.get_start_time() / 1000
end
ngx.req.read_body = function() end
ngx.req.get_post_args = function()
  return kong.request.get_body("application/x-www-form-urlencoded")
end
ngx.req.set_method = function(number)
  for name, value in pairs(constants) do
    if value == number and name:sub(1, 5) == "HTTP_" then
      return kong.service.request.set_method(name:sub(6))
    end
  end
  error("unsupported HTTP method: " .. tostring(number), 2)
end
ngx.resp = { get_headers = kong.response.get_headers }
ngx.req.get_body_data = kong.request.get_raw_body
ngx.req.set_body_data = kong.service.request.set_raw_body
ngx.req.clear_header = kong.service.request.clear_header
ngx.req.set_header = function(name, value)
  if value == nil then
    kong.service.request.clear_header(name)
  else
    kong.service.request.set_headers({ [name] = value })
  end
end
ngx.req.set_uri_args = function(arguments)
  if type(arguments) == "table" then
    kong.service.request.set_query(arguments)
  else
    kong.service.request.set_raw_query(tostring(arguments))
  end
end

ngx.say = function(...)
  ngx.print(...)
  ngx.print("\n")
end
ngx.redirect = function(location, status)
  kong.response.exit(status or 302, nil, { Location = location })
end
ngx.update_time = function() end
ngx.today = function()
  return date("%Y-%m-%d")
end
ngx.localtime = function()
  return date("%Y-%m-%d %H:%M:%S")
end
ngx.utctime = function()
  return date("!%Y-%m-%d %H:%M:%S")
end
ngx.http_time = function(seconds)
  return date("!%a, %d %b %Y %H:%M:%S GMT", seconds)
end
ngx.cookie_time = function(seconds)
  return date("!%a, %d-%b-%y %H:%M:%S GMT", seconds)
end

local levels = { [0] = "emerg", "emerg", "alert", "crit", "err", "warn", "notice", "info", "debug" }
ngx.log = function(level, ...)
  log[levels[level] or "err"](...)
end

for name, value in pairs(constants) do
  ngx[name] = value
end

-- `ngx.status` and `ngx.ctx` belong to the request.
setmetatable(ngx, {
  __index = function(_, name)
    if name == "status" then
      return kong.response.get_status()
    elseif name == "ctx" then
      return internal.context("ngx")
    end
  end,
  __newindex = function(_, name, value)
    if name == "status" then
      kong.response.set_status(value)
    else
      rawset(ngx, name, value)
    end
  end,
})
