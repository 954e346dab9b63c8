-- Lua's standard library as OpenResty has it, without what could end the process or evade the limits.
local internal = ...

local error, next, select, tostring, type = error, next, select, tostring, type
local raw_load, raw_loadfile, raw_collect = load, loadfile, collectgarbage

_G.kong = kong or {}

-- Only text is compiled, because bytecode could access any memory of the process.
string.dump = nil

-- Without a name, errors would quote the first line of the source, which may have a secret.
function _G.load(source, name, _, ...)
  return raw_load(source, name or "code", "t", ...)
end

function _G.loadfile(path, _, ...)
  return raw_loadfile(path or error("loadfile needs the name of a file", 2), "t", ...)
end

_G.loadstring = load

function _G.dofile(path)
  return assert(loadfile(path))()
end

-- LuaJIT does not check the limits in finalizers. So code gets no userdata whose metatable it can change.
getmetatable(io.stdout).__metatable = "file"
local file_methods = {}
for name in ("close flush lines read seek setvbuf write"):gmatch("%S+") do
  file_methods[name] = io.stdout[name]
end
io.stdout.__index.__index = file_methods

function _G.newproxy(has_metatable)
  return setmetatable({}, has_metatable == true and {} or has_metatable and getmetatable(has_metatable) or nil)
end

-- Code cannot stop or tune the collector.
function _G.collectgarbage(action, ...)
  if action == nil or action == "collect" or action == "count" or action == "step" then
    return raw_collect(action or "collect", ...)
  end
  return 0
end

function os.exit()
  error("os.exit is not available, because it would end the node", 2)
end

function os.setlocale(locale)
  return (locale == nil or locale == "C") and "C" or nil
end

function _G.print(...)
  ngx.log(ngx.NOTICE, ...)
end

-- As in Kong, each worker is seeded once.
local seed = internal.random_seed()
math.randomseed(seed)

function math.randomseed()
  return seed
end

-- The functions that OpenResty adds to `table`

table.new = package.preload["table.new"]()
table.clear = package.preload["table.clear"]()

function table.isempty(target)
  return next(target) == nil
end

function table.nkeys(target)
  local count = 0
  for _ in next, target do
    count = count + 1
  end
  return count
end

function table.isarray(target)
  for key in next, target do
    if type(key) ~= "number" or key % 1 ~= 0 then
      return false
    end
  end
  return true
end

function table.clone(target)
  local copy = {}
  for key, value in next, target do
    copy[key] = value
  end
  return copy
end

-- debug, jit

function debug.traceback(...)
  local message, level = select(type((...)) == "thread" and 2 or 1, ...)
  if message ~= nil and type(message) ~= "string" and type(message) ~= "number" then
    return message
  end
  return (message and tostring(message) .. "\n" or "") .. internal.traceback((level or 1) + 1)
end

debug.getmetatable = getmetatable

local function ignore() end

_G.jit = {
  version = "LuaJIT 2.1",
  version_num = 20199,
  os = "Linux",
  arch = internal.architecture(),
  on = ignore,
  off = ignore,
  flush = ignore,
  opt = { start = ignore },
  status = function()
    return false
  end,
}
