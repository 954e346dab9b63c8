-- resty.lock: mutual exclusion between the requests and timers of a node, through an entry of a dict.
local _, internal = ...

local Lock = { _VERSION = "0.09" }
local metatable = { __index = Lock }

function Lock.new(_, name, options)
  if not ngx.shared[name] then
    return nil, "dictionary not found"
  end
  options = options or {}
  local exptime = options.exptime or 30
  return setmetatable({
    name = name,
    exptime = exptime,
    timeout = exptime > 0 and math.min(options.timeout or 5, exptime) or options.timeout or 5,
    step = options.step or 0.001,
    ratio = options.ratio or 2,
    max_step = options.max_step or 0.5,
  }, metatable)
end

-- Returns the seconds for which it has waited.
function Lock:lock(key)
  if self.held then
    return nil, "locked"
  end
  local waited, pause = 0, self.step
  while true do
    local held, err = internal.try_lock(ngx.shared[self.name], key, self.exptime)
    if held then
      self.held = held
      return waited
    elseif err ~= "exists" then
      return nil, err
    elseif waited >= self.timeout then
      return nil, "timeout"
    end
    pause = math.max(0.001, math.min(pause, self.max_step, self.timeout - waited))
    ngx.sleep(pause)
    waited, pause = waited + pause, pause * self.ratio
  end
end

function Lock:unlock()
  if not self.held then
    return nil, "unlocked"
  end
  self.held:release()
  self.held = nil
  return 1
end

function Lock:expire(seconds)
  if not self.held then
    return nil, "unlocked"
  elseif not self.held:expire(seconds or self.exptime) then
    return nil, "not found"
  end
  return true
end

return Lock
