-- `kong.tools.time`.

local time = {}

local SECONDS = { [""] = 1, ms = 0.001, s = 1, m = 60, h = 3600, d = 86400, w = 604800, M = 2592000, y = 31536000 }

function time.nginx_conf_time_to_seconds(text)
  local number, unit = text:match("^(%d+)(%a*)$")
  return SECONDS[unit] and number * SECONDS[unit] or error("bad argument #1 'str'", 2)
end

function time.get_updated_now()
  ngx.update_time()
  return ngx.now()
end

function time.get_now_ms()
  return ngx.now() * 1e3
end

function time.get_updated_now_ms()
  return time.get_updated_now() * 1e3
end

time.get_updated_monotonic_ms = time.get_updated_now_ms

function time.time_ns()
  return time.get_updated_now() * 1e9
end

function time.get_start_time_ms()
  return ngx.req.start_time() * 1e3
end

return time
