-- Protected calls and coroutines through which code can wait, and which cannot catch the end of a call.
--
-- A coroutine waits by yielding `WAIT`. The engine resumes it with true and the results, or with false and an error.
-- This chunk returns the body of the coroutines that run calls.
local internal, WAIT = ...

local has_ended, describe, locate = internal.has_ended, internal.describe, internal.locate
local error, getmetatable, tostring, type = error, getmetatable, tostring, type
local raw_pcall, raw_xpcall = pcall, xpcall
local raw_create, raw_resume, raw_status = coroutine.create, coroutine.resume, coroutine.status
local raw_yield, running = coroutine.yield, coroutine.running

-- Errors of functions that are written in Rust are userdata. Code expects strings.
local function readable(problem)
  return type(problem) == "userdata" and describe(problem) or problem
end

-- Returns the results of a protected call. If the code has to end, because it made a response or exceeded a limit, this
-- raises the error again.
local function protected(is_ok, ...)
  if is_ok then
    return true, ...
  elseif has_ended() then
    error((...), 0)
  end
  return false, readable((...))
end

function _G.pcall(...)
  return protected(raw_pcall(...))
end

function _G.xpcall(run, handler, ...)
  if type(handler) ~= "function" then
    error("bad argument #2 to 'xpcall' (function expected, got " .. type(handler) .. ")", 2)
  end
  -- The limits are not checked in the handler of their own error, so that handler must not be the user's.
  local function handle(problem)
    if has_ended() then
      return problem
    end
    return handler(readable(problem))
  end
  return protected(raw_xpcall(run, handle, ...))
end

local function results(is_ok, ...)
  if is_ok then
    return ...
  end
  error((...), 0)
end

local function settle(first, ...)
  if first == WAIT then
    return results(raw_yield(WAIT))
  end
  return first, ...
end

-- Returns a function that waits if `start` returns `WAIT`.
function internal.waiting(start)
  return function(...)
    return settle(start(...))
  end
end

local function unblock(...)
  internal.end_blocking()
  return results(...)
end

-- Returns a function that also works in the phases that cannot wait. There, its waits block the worker.
function internal.blocking(run)
  return function(...)
    if internal.begin_blocking() then
      return unblock(pcall(run, ...))
    end
    return run(...)
  end
end

-- The coroutines that code has created: true, or false while one waits. Code can resume no other coroutine.
local resumable = setmetatable({}, { __mode = "k" })

function coroutine.create(body)
  local thread = raw_create(body)
  resumable[thread] = true
  return thread
end

-- Passes the waits of a coroutine on to the engine, until the coroutine yields or ends.
local function forward(thread, is_ok, ...)
  if is_ok and (...) == WAIT then
    resumable[thread] = false
    return forward(thread, raw_resume(thread, raw_yield(WAIT)))
  end
  resumable[thread] = true
  return protected(is_ok, ...)
end

local function resume(thread, ...)
  if resumable[thread] then
    return forward(thread, raw_resume(thread, ...))
  end
  return false, raw_status(thread) == "dead" and "cannot resume dead coroutine" or "cannot resume running coroutine"
end

local create = coroutine.create
coroutine.resume = resume

function coroutine.wrap(body)
  local thread = create(body)
  return function(...)
    return results(resume(thread, ...))
  end
end

function coroutine.status(thread)
  local status = raw_status(thread)
  return status == "suspended" and not resumable[thread] and "running" or status
end

-- As in OpenResty, a yield outside of the code's own coroutines lets other threads run.
function coroutine.yield(...)
  if resumable[(running())] == nil then
    return ngx.sleep(0)
  end
  return raw_yield(...)
end

-- Returns the text of an error that no code has caught, with a position.
local function explain(problem)
  if type(problem) == "table" and getmetatable(problem) and not has_ended() then
    problem = tostring(problem)
  end
  return locate(problem)
end

internal.explain = explain

-- As `pcall`, for code that cleans up and raises the error again: it catches every error, and gives it a position.
function internal.attempt(run, ...)
  return raw_xpcall(run, explain, ...)
end

-- Starts a coroutine that the engine resumes after its waits. `finish` receives the results as those of `pcall`.
function internal.start_thread(finish, run, ...)
  local thread = raw_create(function(...)
    finish((running()), protected(raw_xpcall(run, explain, ...)))
  end)
  local _, mark = protected(raw_resume(thread, ...))
  return thread, mark == WAIT
end

local function outcome(run, is_ok, ...)
  if is_ok then
    return true, ...
  end
  return false, (...), run
end

-- Runs one call after another. For each it yields true and the results, or false, the error and the function.
local function serve(run, ...)
  return serve(raw_yield(outcome(run, raw_xpcall(run, explain, ...))))
end

return serve
