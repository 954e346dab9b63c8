-- resty.lrucache: a cache of any Lua values in one worker, bounded by their number.
--
-- The entries form a ring with a head: `head.older` is the most recently used entry, and `head.newer` the least.
local Cache = { _VERSION = "0.13" }
local metatable = { __index = Cache }

local function unlink(entry)
  entry.newer.older, entry.older.newer = entry.older, entry.newer
end

local function link_as_newest(head, entry)
  entry.newer, entry.older = head, head.older
  head.older.newer, head.older = entry, entry
end

function Cache.new(size)
  if size < 1 then
    return nil, "size too small"
  end
  local self = setmetatable({ size = size }, metatable)
  self:flush_all()
  return self
end

function Cache:flush_all()
  local head = {}
  head.newer, head.older = head, head
  self.head, self.entries, self.length = head, {}, 0
end

function Cache:count()
  return self.length
end

function Cache:capacity()
  return self.size
end

-- Returns the value, nil and the flags. An expired value is the second result instead.
function Cache:get(key)
  local entry = self.entries[key]
  if not entry or entry.value == nil then
    return nil
  end
  unlink(entry)
  link_as_newest(self.head, entry)
  if entry.expires_at and entry.expires_at < ngx.now() then
    return nil, entry.value, entry.flags
  end
  return entry.value, nil, entry.flags
end

function Cache:delete(key)
  local entry = self.entries[key]
  if entry then
    unlink(entry)
    self.entries[key], self.length = nil, self.length - 1
  end
  return entry ~= nil
end

function Cache:set(key, value, ttl, flags)
  local entry = { key = key, value = value, expires_at = ttl and ngx.now() + ttl }
  entry.flags = type(flags) == "number" and math.max(flags, 0) or 0
  self:delete(key)
  self.entries[key], self.length = entry, self.length + 1
  link_as_newest(self.head, entry)
  if self.length > self.size then
    self:delete(self.head.newer.key)
  end
end

-- Returns at most `max` keys, the most recently used one first. 0 and nil mean all.
function Cache:get_keys(max, keys)
  local count = (not max or max == 0) and self.length or math.min(max, self.length)
  local entry = self.head
  keys = keys or {}
  for position = 1, count do
    entry = entry.older
    keys[position] = entry.key
  end
  keys[count + 1] = nil
  return keys
end

return Cache
