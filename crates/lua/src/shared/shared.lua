-- ngx.shared, kong.configuration, ngx.config, and the members of kong and ngx around them that need no Rust.
local internal = ...

local dict_metatable = { __index = internal.dict }
ngx.shared = {}
for _, name in ipairs(internal.dict_names()) do
  ngx.shared[name] = setmetatable({ name }, dict_metatable)
end

-- A setting becomes a Lua value when it is first read.
local settings = { remove_sensitive = internal.settings }
kong.configuration = setmetatable({}, {
  __index = function(_, name)
    if settings[name] == nil and name ~= nil then
      settings[name] = internal.setting(name)
    end
    return settings[name]
  end,
  __newindex = function()
    error("cannot write to configuration", 2)
  end,
})

-- The versions are those of Kong 3.9, because libraries select their code by them.
ngx.config = { subsystem = "http", debug = false, nginx_version = 1025003, ngx_lua_version = 10026 }

function ngx.config.prefix()
  return (kong.configuration.prefix or "."):gsub("/*$", "", 1) .. "/"
end

function ngx.config.nginx_configure()
  return ""
end

function ngx.worker.pids()
  return { ngx.worker.pid() }
end

-- A config has the secrets in place of their references, and its instance is built again when they change.
function kong.vault.try(callback, options)
  return callback(options)
end

function kong.vault.update(options)
  for name, reference in pairs(type(options) == "table" and options["$refs"] or {}) do
    options[name] = kong.vault.get(reference) or options[name]
  end
  return options
end

kong.worker_events.register_weak = kong.worker_events.register

local function broadcast_later(_, channel, data)
  local ok, err = internal.broadcast(channel, data)
  if not ok then
    error(err)
  end
end

function kong.cluster_events.broadcast(_, channel, data, delay)
  if type(channel) ~= "string" then
    return nil, "channel must be a string"
  elseif type(data) ~= "string" then
    return nil, "data must be a string"
  elseif delay and type(delay) ~= "number" then
    return nil, "delay must be a number"
  elseif delay and delay > 0 then
    local ok, err = ngx.timer.at(delay, broadcast_later, channel, data)
    return ok and true, err
  end
  return internal.broadcast(channel, data)
end
