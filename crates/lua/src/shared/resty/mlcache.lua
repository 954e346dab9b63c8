-- `kong.resty.mlcache` and `resty.mlcache`: a cache with a name, whose entries are in the node's `kong.cache`.

local Cache = {}
Cache.__index = Cache

function Cache.new(name, dict, options)
  if type(name) ~= "string" or type(dict) ~= "string" then
    error("name and shm must be strings", 2)
  elseif not ngx.shared[dict] then
    return nil, "no such lua_shared_dict: " .. dict
  end
  local defaults = kong.table.merge({ ttl = 30, neg_ttl = 5 }, options)
  return setmetatable({ name = name, prefix = "mlcache:" .. #name .. ":" .. name, defaults = defaults }, Cache)
end

-- A purge counts up a number that is part of each key. The older entries are evicted in time.
local function node_key(cache, key)
  if type(key) ~= "string" then
    error("key must be a string", 3)
  end
  return cache.prefix .. ":" .. (ngx.shared.kong:get(cache.prefix) or 0) .. ":" .. key
end

function Cache:get(key, options, ...)
  return kong.cache:get(node_key(self, key), kong.table.merge(self.defaults, options), ...)
end

function Cache:peek(key)
  return kong.cache:probe(node_key(self, key))
end

function Cache:set(key, options, value)
  self:delete(key)
  local _, problem = self:get(key, options, function()
    return value
  end)
  return not problem or nil, problem
end

function Cache:delete(key)
  kong.cache:invalidate_local(node_key(self, key))
  return true
end

function Cache:purge()
  local count, problem = ngx.shared.kong:incr(self.prefix, 1, 0)
  return count and true, problem
end

-- Changes reach all workers at once.
function Cache.update()
  return true
end

return Cache
