-- `kong.timer`: timers with names, over `ngx.timer.at`.

-- By name: the timers that will run again.
local timers, count = {}, 0

local function run(is_premature, name, timer)
  if timers[name] ~= timer then
    return
  elseif timer.interval and not is_premature then
    ngx.timer.at(timer.interval, run, name, timer)
  else
    timers[name] = nil
  end
  return timer.callback(is_premature, unpack(timer.arguments, 1, timer.arguments.n))
end

local function start(name, delay, interval, callback, ...)
  if type(callback) ~= "function" then
    error("expected `callback` to be a function", 3)
  elseif interval == 0 then
    error("expected `interval` to be greater than 0", 3)
  end
  count = count + 1
  name = name or "timer " .. count
  if timers[name] then
    return false, "already exists timer"
  end
  local timer = { interval = interval, callback = callback, arguments = table.pack(...) }
  local is_started, problem = ngx.timer.at(delay, run, name, timer)
  timers[name] = is_started and timer
  return is_started and name or false, problem
end

kong.timer = {}

function kong.timer.named_at(_, name, delay, ...)
  return start(name, delay, nil, ...)
end

function kong.timer.named_every(_, name, interval, ...)
  return start(name, interval, interval, ...)
end

function kong.timer.at(_, delay, ...)
  return start(nil, delay, nil, ...)
end

function kong.timer.every(_, interval, ...)
  return start(nil, interval, interval, ...)
end

function kong.timer.is_managed(_, name)
  return timers[name] ~= nil
end

function kong.timer.cancel(_, name)
  if not timers[name] then
    return false, "timer not found"
  end
  timers[name] = nil
  return true
end
