-- `resty.redis`. Every name that is not defined here is a method that sends the command of that name.

local redis = { _VERSION = "0.31" }
local metatable = { __index = redis }

local SUBSCRIBES = { subscribe = true, psubscribe = true, ssubscribe = true }
local UNSUBSCRIBES = { unsubscribe = true, punsubscribe = true, sunsubscribe = true }

function redis.new()
  local sock, message = ngx.socket.tcp()
  if not sock then
    return nil, message
  end
  return setmetatable({ _sock = sock, _subscribed = false, _pipeline = false, _prefix = "" }, metatable)
end

function redis:set_timeout(milliseconds)
  return self._sock:settimeout(milliseconds)
end

function redis:set_timeouts(connect, send, read)
  return self._sock:settimeouts(connect, send, read)
end

function redis:get_reused_times()
  return self._sock:getreusedtimes()
end

function redis:close()
  return self._sock:close()
end

function redis:set_keepalive(...)
  if self._subscribed then
    return nil, "subscribed state"
  end
  return self._sock:setkeepalive(...)
end

function redis:connect(host, port, options)
  if type(host) ~= "string" then
    error("bad argument #1 host: string expected, got " .. type(host), 2)
  end
  local sock, is_unix = self._sock, host:find("^unix:")
  options = is_unix and type(port) == "table" and port or options or {}
  -- Connections with and without TLS do not share a pool.
  local tls = options.ssl and ":tls:" .. tostring(options.server_name) .. ":" .. tostring(options.ssl_verify) or ""
  local pool = {
    pool = options.pool or host .. (is_unix and "" or ":" .. tostring(port)) .. tls,
    pool_size = options.pool_size,
    backlog = options.backlog,
  }
  self._subscribed = false
  local ok, message
  if is_unix then
    ok, message = sock:connect(host, pool)
  else
    ok, message = sock:connect(host, tonumber(port) or error("bad argument #2 port: number expected", 2), pool)
  end
  if ok and options.ssl and sock:getreusedtimes() == 0 then
    ok, message = sock:sslhandshake(false, options.server_name, options.ssl_verify)
    message = not ok and "failed to do ssl handshake: " .. tostring(message) or nil
  end
  return ok, message
end

-- Returns a value, false and the text of an error reply, or nil and the failure of the connection.
local function read_value(sock)
  local line, message = sock:receive("*l")
  if not line then
    return nil, message
  end
  local kind, text = line:sub(1, 1), line:sub(2)
  local number = tonumber(text)
  if kind == "+" then
    return text
  elseif kind == "-" then
    return false, text
  elseif not (number and kind:find("[:$*]")) then
    return nil, string.format("unknown prefix: %q", line:sub(1, 20))
  elseif kind == ":" then
    return number
  elseif number < 0 then
    return ngx.null
  elseif kind == "$" then
    local data, reason = sock:receive(number + 2)
    return data and data:sub(1, -3), reason
  end
  local values = {}
  for index = 1, number do
    local value, reason = read_value(sock)
    if value == nil then
      return nil, reason
    end
    values[index] = value or { false, reason }
  end
  return values
end

-- After a failure the next reply would belong to an earlier command, so the connection is closed. A subscriber may
-- go on waiting after a timeout.
local function read_reply(self)
  local value, message = read_value(self._sock)
  if value == nil and not (self._subscribed and message == "timeout") then
    self._sock:close()
  elseif self._subscribed and type(value) == "table" and UNSUBSCRIBES[value[1]] and value[3] == 0 then
    self._subscribed = false
  end
  if message then
    return value, message
  end
  return value
end

local function encode(name, ...)
  local count, arguments = select("#", ...), { ... }
  local pieces = { "*" .. count + 1, "$" .. #name, name }
  for index = 1, count do
    local text = tostring(arguments[index])
    pieces[#pieces + 1] = "$" .. #text
    pieces[#pieces + 1] = text
  end
  return table.concat(pieces, "\r\n") .. "\r\n"
end

local function call(self, name, ...)
  local request = encode(self._prefix .. name, ...)
  self._prefix = ""
  if self._pipeline then
    self._pipeline[#self._pipeline + 1] = request
    return
  elseif self._subscribed and not (SUBSCRIBES[name] or UNSUBSCRIBES[name] or name == "ping" or name == "quit") then
    return nil, "subscribed state"
  end
  local sent, message = self._sock:send(request)
  if not sent then
    return nil, message
  end
  self._subscribed = self._subscribed or SUBSCRIBES[name] or false
  return read_reply(self)
end

function redis:read_reply()
  if not self._subscribed then
    return nil, "not subscribed"
  end
  return read_reply(self)
end

function redis:hmset(key, ...)
  if select("#", ...) ~= 1 or type(...) ~= "table" then
    return call(self, "hmset", key, ...)
  end
  local list = {}
  for field, value in pairs(...) do
    list[#list + 1] = field
    list[#list + 1] = value
  end
  return call(self, "hmset", key, unpack(list))
end

function redis:init_pipeline()
  self._pipeline = {}
end

function redis:cancel_pipeline()
  self._pipeline = false
end

function redis:commit_pipeline()
  local requests = self._pipeline
  if not requests then
    return nil, "no pipeline"
  end
  self._pipeline = false
  local sent, message = self._sock:send(requests)
  if not sent then
    return nil, message
  end
  local replies = {}
  for index = 1, #requests do
    local value, reason = read_reply(self)
    if value == nil then
      return nil, reason
    end
    replies[index] = value or { false, reason }
  end
  return replies
end

function redis.array_to_hash(_, list)
  local hash = {}
  for index = 1, #list, 2 do
    hash[list[index]] = list[index + 1]
  end
  return hash
end

-- Afterwards `client:bf():add(...)` sends `bf.add`.
function redis.register_module_prefix(prefix)
  redis[prefix] = function(self)
    self._prefix = prefix .. "."
    return self
  end
end

-- Has no effect, because all commands exist.
function redis.add_commands() end

return setmetatable(redis, {
  __index = function(_, name)
    return function(self, ...)
      return call(self, name, ...)
    end
  end,
})
