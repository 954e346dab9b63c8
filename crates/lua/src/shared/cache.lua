-- kong.cache and kong.core_cache. The node keeps the values in serialized form. Each worker keeps decoded copies of
-- those that it used last, and checks the version of a copy at each hit, so that an invalidation takes effect at once.
local internal = ...
local node = internal.cache
local error, pcall, tostring, type = error, pcall, tostring, type

-- Seconds for which a call waits for the loads of other calls, as in Kong.
local WAIT_MAX = 5
-- Serialized size in bytes of one generation of copies, and the size that each copy counts with in addition.
local GENERATION_BYTES, COPY_BYTES = 2 ^ 21, 128
-- Where a value came from: the third result of `get`.
local ABSENT, FROM_WORKER, FROM_NODE, FROM_CALLBACK, STALE = -1, 1, 2, 3, 4
local TIMEOUT = "could not acquire callback lock: timeout"
local NO_OPTIONS = {}
local LIFETIMES = { "ttl", "neg_ttl", "resurrect_ttl" }

local function check_arguments(key, options, callback)
  if type(key) ~= "string" then
    error("key must be a string", 3)
  elseif callback ~= nil and type(callback) ~= "function" then
    error("callback must be nil or a function", 3)
  elseif options == nil then
    return NO_OPTIONS
  elseif type(options) ~= "table" then
    error("opts must be a table", 3)
  elseif options.l1_serializer ~= nil and type(options.l1_serializer) ~= "function" then
    error("opts.l1_serializer must be a function", 3)
  end
  for _, name in ipairs(LIFETIMES) do
    local seconds = options[name]
    if seconds ~= nil and type(seconds) ~= "number" then
      error("opts." .. name .. " must be a number", 3)
    elseif seconds ~= nil and seconds < 0 then
      error("opts." .. name .. " must be >= 0", 3)
    end
  end
  return options
end

-- The copies are in two generations. When the young one is full, the old one is dropped.
local function keep(cache, key, copy)
  if cache.young_bytes > GENERATION_BYTES then
    cache.old, cache.young, cache.young_bytes = cache.young, {}, 0
  end
  cache.young[key], cache.old[key] = copy, nil
  cache.young_bytes = cache.young_bytes + copy.bytes
end

-- Returns the form of a value that `get` returns, and keeps it as the copy of `version`, if that is not nil.
local function adopt(cache, key, options, value, version, bytes)
  if value ~= nil and options.l1_serializer then
    local ok, converted, err = pcall(options.l1_serializer, value)
    if not ok then
      return nil, "l1_serializer threw an error: " .. tostring(converted)
    elseif err or converted == nil then
      return nil, err or "l1_serializer returned a nil value"
    end
    value = converted
  end
  if version then
    keep(cache, key, { value = value, version = version, bytes = bytes + #key + COPY_BYTES })
  end
  return value
end

-- Returns the version of a key. If it has a value that has not expired, returns the results of `get` after it.
local function look_up(cache, key, options)
  local young = cache.young[key]
  local copy = young or cache.old[key]
  local version, ttl, is_resurrected, value, bytes = node.find(cache.number, key, copy and copy.version)
  if version == 0 or ttl < 0 then
    return version
  elseif copy and copy.version == version then
    if not young then
      keep(cache, key, copy)
    end
    return version, copy.value, nil, FROM_WORKER
  end
  local adopted, err = adopt(cache, key, options, value, version, bytes)
  return version, adopted, err, is_resurrected and STALE or FROM_NODE
end

-- Stores a value. Without a load, as in a phase that cannot wait for that of another call, the value is not kept.
local function store(cache, key, options, load, value, ttl, is_resurrected)
  if not load then
    return adopt(cache, key, options, value)
  end
  return adopt(cache, key, options, value, load:store(value, ttl, is_resurrected))
end

-- Returns the expired value of a key in place of the error `err`, if there is one, and keeps it for a while longer.
local function resurrect(cache, key, options, load, err)
  local version, _, _, stale = node.find(cache.number, key)
  local ttl = options.resurrect_ttl or cache.resurrect_ttl
  if version == 0 or not ttl then
    return nil, err
  end
  ngx.log(ngx.WARN, "kong.cache serves an expired value, because it cannot be loaded: ", err)
  local value, store_err = store(cache, key, options, ttl > 0 and load, stale, ttl, true)
  return value, store_err, STALE
end

-- Stores the results of `pcall(callback)`. Returns the value, an error, the lifetime, and whether the callback has
-- returned the error.
local function finish(cache, key, options, load, ok, value, err, ttl)
  if not ok then
    return nil, "callback threw an error: " .. tostring(value)
  elseif err then
    return nil, tostring(err), nil, true
  elseif type(ttl) ~= "number" then
    local name = value == nil and "neg_ttl" or "ttl"
    ttl = options[name] or cache[name]
  elseif ttl < 0 then
    return value, nil, ttl
  end
  value, err = store(cache, key, options, load, value, ttl, false)
  return value, err, ttl
end

-- Waits for the load of another call. Returns the deadline for all waits, or nothing if it has passed.
local function wait(cache, key, deadline)
  local now = ngx.now()
  deadline = deadline or now + WAIT_MAX
  if now < deadline then
    node.wait_for_load(cache.number, key, deadline - now)
    return deadline
  end
end

local function get(cache, key, options, callback, ...)
  local deadline
  repeat
    local version, value, err, origin = look_up(cache, key, options)
    if origin or not callback then
      return value, err, origin or ABSENT
    end
    local load = node.begin_load(cache.number, key, version)
    if load or not node.may_wait() then
      local _, has_failed
      value, err, _, has_failed = finish(cache, key, options, load, pcall(callback, ...))
      origin = FROM_CALLBACK
      if has_failed then
        value, err, origin = resurrect(cache, key, options, load, err)
      end
      if load then
        load:release()
      end
      return value, err, origin
    end
    deadline = wait(cache, key, deadline)
  until not deadline
  return resurrect(cache, key, options, nil, TIMEOUT)
end

local function renew(cache, key, options, callback, ...)
  local seen, deadline = node.find(cache.number, key), nil
  repeat
    local version, ttl, _, value = node.find(cache.number, key)
    if version ~= seen and version ~= 0 then
      -- Another call has renewed the value meanwhile.
      return value, nil, ttl
    end
    local load = node.begin_load(cache.number, key, version)
    if load or not node.may_wait() then
      local err
      value, err, ttl = finish(cache, key, options, load, pcall(callback, ...))
      if load then
        load:release()
      end
      return value, err, ttl
    end
    deadline = wait(cache, key, deadline)
  until not deadline
  return nil, TIMEOUT
end

-- Returns the object for one of the node's caches. The other arguments are the defaults of the options.
local function new(number, default_ttl, neg_ttl, resurrect_ttl)
  local cache = { number = number, young = {}, old = {}, young_bytes = 0 }
  cache.ttl, cache.neg_ttl, cache.resurrect_ttl = default_ttl, neg_ttl, resurrect_ttl
  local methods = { ttl = default_ttl, neg_ttl = neg_ttl }

  function methods.get(_, key, options, callback, ...)
    local value, err, origin = get(cache, key, check_arguments(key, options, callback), callback, ...)
    if err then
      return nil, "failed to get from node cache: " .. tostring(err)
    end
    return value, nil, origin
  end

  -- `bulk` has four elements for each of its `n` keys: the arguments of `get`. The result has three for each.
  function methods.get_bulk(_, bulk)
    if type(bulk) ~= "table" or type(bulk.n) ~= "number" then
      error("bulk must be a table with the field n", 2)
    end
    local results = { n = 3 * bulk.n }
    for i = 1, bulk.n do
      local key, options, callback, argument = unpack(bulk, 4 * i - 3, 4 * i)
      results[3 * i - 2], results[3 * i - 1], results[3 * i] =
        get(cache, key, check_arguments(key, options, callback), callback, argument)
    end
    return results
  end

  function methods.renew(_, key, options, callback, ...)
    if type(callback) ~= "function" then
      error("callback must be a function", 2)
    end
    local value, err, ttl = renew(cache, key, check_arguments(key, options), callback, ...)
    if err then
      return nil, "failed to renew key in node cache: " .. tostring(err)
    end
    return value, nil, ttl
  end

  function methods.probe(_, key)
    local version, ttl, _, value = node.find(number, key)
    if version == 0 or ttl < 0 then
      return nil
    end
    return ttl, nil, value
  end

  function methods.safe_set(_, key, value)
    node.invalidate_local(number, key)
    local load = node.begin_load(number, key, 0)
    if load and load:store(value, default_ttl, false) then
      return true
    end
    return nil, load and "no memory" or "another call is loading the key"
  end

  function methods.invalidate_local(_, key)
    node.invalidate_local(number, key)
  end

  function methods.invalidate(_, key)
    node.invalidate(number, key)
  end

  function methods.purge()
    node.purge(number)
  end

  return methods
end

kong.cache, kong.core_cache = new(1, node.defaults()), new(2, node.defaults())

-- As in Kong, sandboxed code has a cache of its own, with other defaults and more names, so that it can neither read
-- nor replace what plugins have cached.
local sandboxed = new(3, 30, 5)
sandboxed.peek, sandboxed.delete = sandboxed.probe, sandboxed.invalidate_local
internal.sandboxed_kong.cache, internal.sandboxed_kong.core_cache = sandboxed, sandboxed
