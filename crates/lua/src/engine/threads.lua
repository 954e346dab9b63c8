-- `ngx.thread`, `ngx.semaphore` and `ngx.timer`.
local internal = ...

local error, ipairs, select, setmetatable, tonumber, type = error, ipairs, select, setmetatable, tonumber, type
local pack, unpack, huge = table.pack, unpack, math.huge
local semaphores = internal.semaphore

-- ngx.semaphore

local methods = {}
local semaphore_metatable = { __index = methods }

function methods:wait(timeout)
  return semaphores.wait(self.sem, timeout)
end

function methods:post(count)
  count = tonumber(count or 1)
  if not count or count < 1 then
    error("positive number required", 2)
  end
  semaphores.post(self.sem, count)
  return true
end

function methods:count()
  return semaphores.count(self.sem)
end

local function new_semaphore(count)
  count = tonumber(count) or 0
  if count < 0 then
    error("no negative number", 2)
  end
  local resources = semaphores.new()
  semaphores.post(resources, count)
  return setmetatable({ sem = resources }, semaphore_metatable)
end

package.loaded["ngx.semaphore"] = setmetatable({ new = new_semaphore }, semaphore_metatable)

-- ngx.thread

-- By thread: true while it runs, then its results until code has waited for it.
local states = setmetatable({}, { __mode = "k" })
-- By thread: the semaphore of the code that waits for it.
local watchers = setmetatable({}, { __mode = "k" })

local function settle(thread, results)
  states[thread] = results
  if watchers[thread] then
    semaphores.post(watchers[thread], 1)
  end
end

local function finish(thread, is_ok, ...)
  if not is_ok then
    internal.log_thread_error((...))
  end
  settle(thread, pack(is_ok, ...))
end

ngx.thread = {}

function ngx.thread.spawn(run, ...)
  if type(run) ~= "function" then
    error("bad argument #1 to 'spawn' (function expected, got " .. type(run) .. ")", 2)
  end
  internal.check_thread()
  local thread, is_waiting = internal.start_thread(finish, run, ...)
  if is_waiting then
    states[thread] = true
    internal.adopt_thread(thread)
  end
  return thread
end

function ngx.thread.wait(...)
  local threads, signal = { ... }, semaphores.new()
  if #threads == 0 then
    error("at least one coroutine should be specified", 2)
  end
  while true do
    local is_any_running = false
    for position, thread in ipairs(threads) do
      local state = states[thread]
      if type(thread) ~= "thread" then
        error("bad argument #" .. position .. " to 'wait' (lua thread expected)", 2)
      elseif state == true then
        is_any_running, watchers[thread] = true, signal
      elseif state then
        states[thread] = nil
        return unpack(state, 1, state.n)
      end
    end
    if not is_any_running then
      return nil, "already waited or killed"
    end
    semaphores.wait(signal, huge)
  end
end

function ngx.thread.kill(thread)
  local state = states[thread]
  if not state then
    return nil, "already waited or killed"
  elseif state ~= true then
    states[thread] = nil
    return nil, "already terminated"
  elseif not internal.abandon_thread(thread) then
    return nil, "killer not parent"
  end
  settle(thread, nil)
  return 1
end

-- ngx.timer

-- Returns `ngx.timer.at`, or `ngx.timer.every`.
local function timer_function(name, repeats)
  return function(delay, run, ...)
    if type(run) ~= "function" then
      error("bad argument #2 to '" .. name .. "' (function expected, got " .. type(run) .. ")", 2)
    elseif select("#", ...) == 0 then
      return internal.start_timer(delay, run, repeats)
    end
    local arguments = pack(...)
    return internal.start_timer(delay, function(is_premature)
      run(is_premature, unpack(arguments, 1, arguments.n))
    end, repeats)
  end
end

ngx.timer.at = timer_function("at", false)
ngx.timer.every = timer_function("every", true)

-- Returns a function that calls `run` with these arguments.
function internal.bind(run, ...)
  local arguments = pack(...)
  return function()
    run(unpack(arguments, 1, arguments.n))
  end
end
