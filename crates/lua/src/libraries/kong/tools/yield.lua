-- `kong.tools.yield`: lets the worker serve other requests during long work.
local _, internal = ...

-- Number of calls from a loop per pause.
local CALLS_PER_PAUSE = 1000

local calls = 0

local function yield(is_in_loop)
  calls = is_in_loop and (calls + 1) % CALLS_PER_PAUSE or 0
  if calls == 0 and internal.cache.may_wait() then
    ngx.sleep(0)
  end
end

return { yield = yield }
