-- LuaSocket's `socket`. Its sockets wait as those of `ngx.socket.tcp` do, and block the worker only in the phases that
-- cannot wait.
local _, internal = ...

local blocking = internal.blocking

-- Nothing is ever put into this pool. A connection of another one cannot be used while the worker is blocked.
local socket = { _VERSION = "LuaSocket 3.0-rc1", BLOCKSIZE = 2048, _POOL = "LuaSocket" }

-- Kong has loaded these parts before any plugin runs.
setmetatable(socket, {
  __index = function(_, name)
    return (name == "http" or name == "url") and require("socket." .. name) or nil
  end,
})

function socket.gettime()
  ngx.update_time()
  return ngx.now()
end

function socket.sleep(seconds)
  ngx.sleep(math.max(seconds, 0))
end

function socket.skip(count, ...)
  return select(count + 1, ...)
end

local Failure = {}

-- Returns a function like `assert`, which calls `finalizer` before it raises an error that `protect` catches.
function socket.newtry(finalizer)
  return function(ok, ...)
    if not ok then
      pcall(finalizer or tostring, nil)
      error(setmetatable({ (...) }, Failure))
    end
    return ok, ...
  end
end

socket.try = socket.newtry()

local function caught(ok, ...)
  if ok then
    return ...
  elseif getmetatable((...)) ~= Failure then
    error((...), 0)
  end
  return nil, (...)[1]
end

function socket.protect(action)
  return function(...)
    return caught(pcall(action, ...))
  end
end

local Client = {}
Client.__index = Client

function socket.tcp()
  return setmetatable({ sock = ngx.socket.tcp() }, Client)
end

function socket.udp()
  return setmetatable({ sock = ngx.socket.udp() }, Client)
end

function socket.connect(host, port)
  local client = socket.tcp()
  local ok, message = client:connect(host, port)
  return ok and client, message
end

function Client:settimeout(seconds)
  self.sock:settimeout(seconds and seconds >= 0 and math.max(1, math.ceil(seconds * 1000)) or 0)
  return 1
end

function Client:connect(host, port)
  return self.sock:connect(host, tonumber(port), { pool = socket._POOL })
end

function Client:setpeername(host, port)
  if self.sock.setpeername then
    return self.sock:setpeername(host, tonumber(port))
  end
  return self:connect(host, port)
end

-- Returns the position of the last byte that was sent.
function Client:send(data, first, last)
  local sent, message = self.sock:send(data:sub(first or 1, last or -1))
  return sent and (first or 1) - 1 + sent, message
end

function Client:sendto(data, host, port)
  local ok, message = self:setpeername(host, port)
  if not ok then
    return nil, message
  end
  return self:send(data)
end

function Client:receive(pattern, prefix)
  local data, message, partial
  if pattern then
    data, message, partial = self.sock:receive(pattern)
  else
    data, message, partial = self.sock:receive()
  end
  return data and (prefix or "") .. data, message, partial and (prefix or "") .. partial
end

function Client.setoption()
  return 1
end

function Client:close()
  self.sock:close()
  return 1
end

socket.sleep, socket.tcp, socket.udp = blocking(socket.sleep), blocking(socket.tcp), blocking(socket.udp)
for _, name in ipairs { "connect", "receive", "send", "setpeername" } do
  Client[name] = blocking(Client[name])
end

return socket
