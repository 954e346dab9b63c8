-- `require` and `package`. They are written in Lua so that a module can wait while it loads.
local internal = ...

local error, ipairs, type = error, ipairs, type
local running = coroutine.running

-- Not LuaJIT's own table, to which it adds `ffi` when it compiles a number such as `1LL`.
local loaded = {}
local package = {
  config = package.config,
  cpath = "",
  loaded = loaded,
  path = internal.package_path(),
  preload = {},
  searchpath = package.searchpath,
  seeall = package.seeall,
}
_G.package = package

for name in ("_G bit coroutine debug io jit math ngx os package string table"):gmatch("%S+") do
  loaded[name] = _G[name]
end
for name in ("clear clone isarray isempty new nkeys"):gmatch("%S+") do
  loaded["table." .. name] = table[name]
end

-- Each returns the function that loads a module, or else a text that says where it has looked.
package.loaders = {
  function(name)
    return package.preload[name]
  end,
  function(name)
    local loader = internal.built_in_module(name)
    return loader and function()
      return loader(name, internal)
    end
  end,
  function(name)
    return internal.module_file(name, package.path)
  end,
}
package.searchers = package.loaders

local function find_loader(name)
  local places = ""
  for _, search in ipairs(package.loaders) do
    local found = search(name)
    if type(found) == "function" then
      return found
    end
    places = places .. (type(found) == "string" and found or "")
  end
  return nil, places
end

-- By name of a module: the coroutine that is loading it.
local loading = setmetatable({}, { __mode = "v" })

local function load_module(name)
  local loader, places = find_loader(name)
  if not loader then
    error("module '" .. name .. "' not found:" .. places, 0)
  elseif loading[name] == running() then
    error("loop or previous error loading module '" .. name .. "'", 0)
  end
  loading[name] = running()
  local is_ok, value = internal.attempt(loader, name)
  loading[name] = nil
  if not is_ok then
    loaded[name] = nil
    error(value, 0)
  elseif value ~= nil then
    loaded[name] = value
  elseif loaded[name] == nil then
    loaded[name] = true
  end
  return loaded[name]
end

function _G.require(name)
  if type(name) ~= "string" then
    error("bad argument #1 to 'require' (string expected, got " .. type(name) .. ")", 2)
  end
  return loaded[name] or load_module(name)
end

internal.require, internal.package = require, package

-- The way of Lua 5.1 to declare a module: it replaces the globals of the calling chunk.
function _G.module(name, ...)
  local members = loaded[name]
  if type(members) ~= "table" then
    members = _G
    for part in name:gmatch("[^.]+") do
      members[part] = members[part] or {}
      members = members[part]
    end
  end
  loaded[name], members._M, members._NAME, members._PACKAGE = members, members, name, name:match("^(.*%.)") or ""
  setfenv(2, members)
  for _, apply in ipairs({ ... }) do
    apply(members)
  end
end
