-- The globals of the Lua code in plugin configs, and how that code is called.
--
-- Sandboxed code shares its state with custom plugins. So it reaches the tables of the state only through views that it
-- cannot change, and has no function that returns metatables, environments or upvalues.
local _, internal = ...

local error, getmetatable, ipairs, load, pairs = error, getmetatable, ipairs, load, pairs
local select, setmetatable, tostring, type = select, setmetatable, tostring, type
local concat, kong, ngx, require = table.concat, kong, ngx, internal.require

local function set_of(names)
  local set = {}
  for name in names:gmatch("%S+") do
    set[name] = true
  end
  return set
end

-- Returns the members of `from` with these names.
local function pick(from, names)
  local picked = {}
  for name in names:gmatch("%S+") do
    picked[name] = from[name]
  end
  return picked
end

-- The members of `kong` and `ngx` that belong to the request, and those of them that code can replace.
local OF_REQUEST = set_of("kong.ctx.core kong.ctx.plugin kong.ctx.shared ngx.arg ngx.ctx ngx.header ngx.status ngx.var")
local WRITABLE = set_of("kong.ctx.plugin kong.ctx.shared ngx.ctx ngx.status")

-- Returns a view of a table through which it cannot be changed. `is_deep`: tables in it are seen through views, too.
local function view(name, target, is_deep)
  local seen, members = {}, {}

  local function find(_, key)
    local value, full_name = target[key], name .. "." .. tostring(key)
    local kind = type(value)
    if OF_REQUEST[full_name] then
      return value
    elseif kind == "table" and is_deep then
      members[key] = view(full_name, value, true)
    elseif kind == "function" and name:find("table$") then
      members[key] = value
    elseif kind == "function" then
      -- A method receives the table itself in place of the view. The functions for tables do not: they would change it.
      members[key] = function(...)
        if (...) == seen then
          return value(target, select(2, ...))
        end
        return value(...)
      end
    else
      return value
    end
    return members[key]
  end

  local function entries()
    local step, state, key = pairs(target)
    return function()
      key = step(state, key)
      return key, key ~= nil and seen[key] or nil
    end
  end

  return setmetatable(seen, {
    __index = setmetatable(members, { __index = find }),
    __newindex = function(_, key, value)
      local full_name = name .. "." .. tostring(key)
      if not WRITABLE[full_name] then
        error(("Can not modify %s. Protected by the sandbox."):format(full_name), 2)
      end
      target[key] = value
    end,
    __call = function(_, ...)
      return target(...)
    end,
    __len = function()
      return #target
    end,
    __pairs = entries,
    __ipairs = entries,
    __metatable = "protected",
  })
end

-- The globals of all sandboxed code.
local visible = pick(_G, "_VERSION assert error ipairs next pairs pcall select tonumber tostring type unpack xpcall")

local STANDARD = {
  coroutine = "create resume running status wrap yield",
  math = "abs acos asin atan atan2 ceil cos cosh deg exp floor fmod frexp huge ldexp log log10 max min modf "
    .. "pi pow rad random sin sinh sqrt tan tanh",
  os = "clock date difftime time",
  string = "byte char find format gmatch gsub len lower match rep reverse sub upper",
  table = "concat insert maxn remove sort",
}

-- Returns a view of a table of plain functions. Calls through it cost no more than direct ones.
local function library_view(name, members)
  return setmetatable({}, {
    __index = members,
    __newindex = function(_, key)
      error(("Can not modify %s.%s. Protected by the sandbox."):format(name, tostring(key)), 2)
    end,
    __metatable = "protected",
  })
end

for name, members in pairs(STANDARD) do
  visible[name] = library_view(name, pick(_G[name], members))
end
local standard = table.clone(visible)
visible.kong = view("kong", setmetatable(internal.sandboxed_kong, { __index = kong }), true)
visible.ngx = view("ngx", ngx, true)

-- Adds the global with a name such as `bit` or `os.getenv` to `globals`.
local function grant(globals, path)
  local name, member = path:match("^([^.]+)%.?([^.]*)")
  local value = _G[name or ""]
  if name == "require" or value == nil then
    return
  elseif name == "kong" or name == "ngx" then
    globals[name] = visible[name]
  elseif name == "load" or name == "loadstring" then
    globals[name] = function(source, chunk_name, _, environment)
      return load(source, chunk_name, "t", environment or globals)
    end
  elseif name == "getmetatable" then
    -- The metatable of strings leads to the table `string` of all code.
    globals[name] = function(target)
      return type(target) == "table" and getmetatable(target) or nil
    end
  elseif type(value) ~= "table" then
    globals[name] = value
  elseif member == "" then
    globals[name] = view(name, value, true)
  else
    local members = setmetatable({ [member] = value[member] }, { __index = globals[name] })
    globals[name] = library_view(name, members)
  end
end

-- Returns globals that have the members of `base`. Trusted code can use all that a custom plugin can, but the globals
-- that it sets stay its own. Other code can load the modules `requires` and use the globals `granted`.
local function new_globals(base, is_trusted, requires, granted)
  base = is_trusted and _G or base
  local globals, is_allowed, modules = setmetatable({}, { __index = base, __metatable = "protected" }), {}, {}
  for _, path in ipairs(is_trusted and { "load", "loadstring" } or granted) do
    grant(globals, path)
  end
  if is_trusted then
    return globals
  end
  globals._G = globals
  for _, name in ipairs(requires) do
    is_allowed[name] = true
  end
  function globals.require(name)
    if not is_allowed[name] then
      local hint = "add it to untrusted_lua_sandbox_requires"
      error(("require '%s' not allowed within sandbox: %s"):format(tostring(name), hint), 2)
    elseif not modules[name] then
      local module = require(name)
      modules[name] = type(module) == "table" and view(name, module, false) or module
    end
    return modules[name]
  end
  return globals
end

local sandbox = {}

function sandbox.function_globals(...)
  return new_globals(visible, ...)
end

-- Returns globals for `kong.tools.sandbox`: those of `env`, which also takes the assignments, and then the standard
-- ones. `kong` and `ngx` are visible only if `env` has them.
function sandbox.globals_with(env, is_trusted, ...)
  local base, globals = new_globals(standard, is_trusted, ...), {}
  for _, name in ipairs(is_trusted and {} or { "kong", "ngx" }) do
    globals[name] = env[name] == _G[name] and visible[name] or env[name] and view(name, env[name], true)
  end
  globals._G = not is_trusted and globals or nil
  return setmetatable(globals, {
    __index = function(_, name)
      local value = env[name]
      if value == nil then
        return base[name]
      end
      return value
    end,
    __newindex = env,
    __metatable = "protected",
  })
end

-- Returns only `require` and the granted globals, in tables that a plugin can copy.
function sandbox.granted_globals(...)
  local globals = {}
  for name, value in pairs(new_globals({}, false, ...)) do
    globals[name] = type(value) ~= "table" and value or name ~= "_G" and setmetatable({}, {
      __index = function(_, member)
        return value[member]
      end,
    }) or nil
  end
  return globals
end

-- Returns the function that runs a chunk. As in Kong, a function that the chunk returns is called, and takes the place
-- of the chunk for all later runs.
function sandbox.prepare(chunk)
  local replacement
  return function()
    if replacement then
      return replacement()
    end
    local result = chunk()
    if type(result) ~= "function" then
      return result
    end
    replacement = replacement or result
    return replacement()
  end
end

function sandbox.run_all(...)
  for position = 1, select("#", ...) do
    select(position, ...)()
  end
end

function sandbox.render(chunk)
  return tostring(chunk() or "")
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

-- Returns a function that returns a member of the table that `read` returns. The table has no maximum length.
local function member_of(read)
  return function(name)
    local value = read(0)[name]
    return type(value) == "table" and setmetatable(value, joined) or value
  end
end

local of_templates = {
  headers = lookup("headers", member_of(ngx.req.get_headers)),
  query_params = lookup("query_params", member_of(ngx.req.get_uri_args)),
  uri_captures = lookup("uri_captures", function(name)
    local captures = kong.request.get_uri_captures()
    return captures.named[name] or captures.unnamed[name]
  end),
  shared = lookup("shared", function(name)
    return kong.ctx.shared[name]
  end),
  type = type,
}

function sandbox.template_globals(...)
  local globals = new_globals({}, ...)
  for name, value in pairs(of_templates) do
    globals[name] = value
  end
  return globals
end

return sandbox
