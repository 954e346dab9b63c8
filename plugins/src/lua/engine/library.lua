-- The globals of Lua code in plugin configs: the parts of Lua, Kong's PDK and OpenResty's `ngx` that code may use.
--
-- This chunk runs once for each Lua state. Its arguments are:
--   functions    names of the functions that are written in Rust
--   has_ended    returns whether the running code has to end, because it made a response or exceeded a limit
--   constants    constants of `ngx` by name, such as `ERR`
--   null         JSON's null
--   version      version of Kong, such as `3.9.3`
-- It returns a function that runs a chunk, one that creates the globals of a chunk, the globals of templates, and a
-- function that finds a member of `kong` or `ngx` by its full name.
local functions, has_ended, constants, null, version = ...

local concat, load, date = table.concat, load, os.date

-- Remove everything that reaches files, processes or bytecode, in case code finds a way around the sandbox.
string.dump = nil
for name in ("execute exit getenv remove rename setlocale tmpname"):gmatch("%S+") do
  os[name] = nil
end
for name in ("collectgarbage dofile getfenv load loadfile loadstring newproxy print setfenv"):gmatch("%S+") do
  _G[name] = nil
end

-- Calls one of `functions` by its position. Each run of a chunk has its own.
local call_host

local function run_chunk(host, chunk)
  call_host = host
  return chunk()
end

-- Returns the results of a function that is written in Rust, or raises its error at the position of the caller.
local function finish(is_ok, ...)
  if is_ok then
    return ...
  end
  error((...), 2)
end

local library = {}

-- Sets a member of `library` by its dotted name.
local function define(name, value)
  local parent = library
  for part in name:gmatch("([^.]+)%.") do
    parent[part] = parent[part] or {}
    parent = parent[part]
  end
  parent[name:match("[^.]+$")] = value
end

for index, name in ipairs(functions) do
  define(name, function(...)
    return finish(call_host(index, ...))
  end)
end

local kong, ngx, cjson, internal = library.kong, library.ngx, library.cjson, library.internal

-- Returns the results of a protected call. If the code has to end, because it made a response or exceeded a limit, this
-- raises the error again, so that code cannot catch it.
local function protected(is_ok, ...)
  if not is_ok and has_ended() then
    error((...), 0)
  end
  return is_ok, ...
end

local raw_pcall, raw_xpcall, raw_resume = pcall, xpcall, coroutine.resume

local function pcall(...)
  return protected(raw_pcall(...))
end

local function xpcall(...)
  return protected(raw_xpcall(...))
end

local function resume(...)
  return protected(raw_resume(...))
end

-- Returns a view of a table through which it cannot be changed.
local function read_only(name, members)
  return setmetatable({}, {
    __index = members,
    __newindex = function(_, member)
      error(("Can not modify %s.%s. Protected by the sandbox."):format(name, tostring(member)), 2)
    end,
    __metatable = "protected",
  })
end

-- Returns the members of `from` with these names.
local function pick(from, names)
  local picked = {}
  for name in names:gmatch("%S+") do
    picked[name] = from[name]
  end
  return picked
end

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
    local is_json, json = raw_pcall(cjson.encode, value)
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

local json_safe = {}
for name, value in pairs(cjson) do
  json_safe[name] = value
end
for _, name in ipairs({ "encode", "decode" }) do
  local raw = cjson[name]
  json_safe[name] = function(...)
    local is_ok, result = raw_pcall(raw, ...)
    if is_ok then
      return result
    end
    return nil, (tostring(result):gsub("^%[string .-%]:%d+: ", ""))
  end
end
cjson.null, json_safe.null, ngx.null = null, null, null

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

for name, members in pairs(ngx) do
  if type(members) == "table" and not getmetatable(members) then
    ngx[name] = read_only("ngx." .. name, members)
  end
end

-- `ngx.status` and `ngx.ctx` belong to the request. All other members of `ngx` are constant.
ngx = setmetatable({}, {
  __index = function(_, name)
    if name == "status" then
      return kong.response.get_status()
    elseif name == "ctx" then
      return internal.context("ngx")
    end
    return rawget(library.ngx, name)
  end,
  __newindex = function(_, name, value)
    if name == "status" then
      kong.response.set_status(value)
    else
      error(("Can not modify ngx.%s. Protected by the sandbox."):format(tostring(name)), 2)
    end
  end,
  __metatable = "protected",
})

for name, members in pairs(kong) do
  if type(members) == "table" and not getmetatable(members) then
    for inner_name, inner in pairs(members) do
      if type(inner) == "table" then
        members[inner_name] = read_only("kong." .. name .. "." .. inner_name, inner)
      end
    end
    kong[name] = read_only("kong." .. name, members)
  end
end

-- The globals of sandboxed code

local visible = pick(_G, "_VERSION assert error ipairs next pairs select tonumber tostring type unpack")
visible.pcall, visible.xpcall = pcall, xpcall

local libraries = {
  coroutine = pick(coroutine, "create running status wrap yield"),
  math = pick(math, "abs acos asin atan atan2 ceil cos cosh deg exp floor fmod frexp huge ldexp log log10 max min modf "
    .. "pi pow rad random sin sinh sqrt tan tanh"),
  os = pick(os, "clock date difftime time"),
  string = pick(string, "byte char find format gmatch gsub len lower match rep reverse sub upper"),
  table = pick(table, "concat insert maxn remove sort"),
  kong = kong,
}
libraries.coroutine.resume = resume
for name, members in pairs(libraries) do
  visible[name] = read_only(name, members)
end
visible.ngx = ngx

-- Globals for trusted code, and for sandboxed code if the setting `untrusted_lua_sandbox_environment` names them.
local trusted = {
  bit = read_only("bit", bit),
  getmetatable = getmetatable,
  rawequal = rawequal,
  rawget = rawget,
  rawset = rawset,
  setmetatable = setmetatable,
}

local modules = {
  bit = trusted.bit,
  cjson = read_only("cjson", cjson),
  ["cjson.safe"] = read_only("cjson.safe", json_safe),
  ["ngx.base64"] = read_only("ngx.base64", {
    encode_base64url = ngx.encode_base64url,
    decode_base64url = ngx.decode_base64url,
  }),
  ["table.new"] = kong.table.new,
  ["table.clear"] = kong.table.clear,
}

-- Creates the globals of one chunk. `is_trusted`: the code can use everything in `trusted` and `modules`. Otherwise it
-- can use the modules that `requires` names, and the members of `trusted` that `globals` names.
local function new_globals(is_trusted, requires, globals)
  local environment = {}
  environment._G = environment
  for _, name in ipairs(globals) do
    environment[name] = trusted[name]
  end
  if is_trusted then
    for name, value in pairs(trusted) do
      environment[name] = value
    end
    -- Only text is compiled, because bytecode could access any memory of the process.
    function environment.load(text, name, _, globals)
      return load(text, name, "t", globals or environment)
    end
    environment.loadstring = environment.load
  end
  local is_allowed = {}
  for _, name in ipairs(requires) do
    is_allowed[name] = true
  end
  function environment.require(name)
    if not is_trusted and not is_allowed[name] then
      error(("require '%s' not allowed within sandbox"):format(tostring(name)), 2)
    end
    return modules[name] or error(("module '%s' is not supported by tidegate"):format(tostring(name)), 2)
  end
  return setmetatable(environment, { __index = visible, __metatable = "protected" })
end

-- The globals of templates

-- Returns a table that calls `read` with a member's name to get the member. `name` names the table in errors.
local function lookup(name, read)
  return setmetatable({}, {
    __index = function(_, member)
      return read(member)
    end,
    __tostring = function()
      error("the table " .. name .. " is not a text", 0)
    end,
    __metatable = "protected",
  })
end

-- Metatable for the values of a header or argument that occurs several times. As a text, they are joined.
local joined = {
  __tostring = function(list)
    return concat(list, ", ")
  end,
  __metatable = "protected",
}

-- Returns a function that returns a member of the table that `read` returns.
local function member_of(read)
  return function(name)
    local value = read()[name]
    return type(value) == "table" and setmetatable(value, joined) or value
  end
end

local template_globals = {
  headers = lookup("headers", member_of(kong.request.get_headers)),
  query_params = lookup("query_params", member_of(kong.request.get_query)),
  uri_captures = lookup("uri_captures", function(name)
    local captures = kong.request.get_uri_captures()
    return captures.named[name] or captures.unnamed[name]
  end),
  shared = lookup("shared", function(name)
    return internal.context("shared")[name]
  end),
  type = type,
}

-- Returns the member of `kong` or `ngx` with a full name such as `kong.request.get_path`, or nil.
local function find_member(name)
  local member = visible
  for part in name:gmatch("[^.]+") do
    if type(member) ~= "table" then
      return nil
    end
    member = member[part]
  end
  return member
end

return run_chunk, new_globals, template_globals, find_member
