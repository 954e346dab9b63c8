-- The objects of `ngx.socket.tcp` and `ngx.socket.udp`: their arguments, defaults and timeouts.
local internal = ...

local error, ipairs, setmetatable, tonumber, tostring, type = error, ipairs, setmetatable, tonumber, tostring, type
local concat, tcp, udp = table.concat, internal.tcp, internal.udp

-- The members of a socket. They have no names, because libraries add members of their own.
local HANDLE, CONNECT_MS, SEND_MS, READ_MS, CERTIFICATE, KEY = 1, 2, 3, 4, 5, 6
-- The default of all timeouts and of the idle time in a pool, and the maximum.
local DEFAULT_MS, MAX_MS = 60000, 2 ^ 31 - 1

local function timeout(value)
  local milliseconds = tonumber(value) or 0
  if milliseconds < 0 or milliseconds > MAX_MS then
    error("bad timeout value", 3)
  end
  return milliseconds >= 1 and milliseconds or DEFAULT_MS
end

local function append(parts, list)
  for _, item in ipairs(list) do
    local kind = type(item)
    if kind == "table" then
      append(parts, item)
    elseif kind == "string" or kind == "number" then
      parts[#parts + 1] = item
    else
      error("bad argument #1 to 'send' (bad data type " .. kind .. " found)", 0)
    end
  end
  return parts
end

-- Returns the bytes that `send` sends for a value. Lists can be nested.
local function bytes(data)
  return type(data) == "table" and concat(append({}, data)) or tostring(data)
end

local function set_timeout(self, milliseconds)
  milliseconds = timeout(milliseconds)
  self[CONNECT_MS], self[SEND_MS], self[READ_MS] = milliseconds, milliseconds, milliseconds
end

-- TCP

local stream = { settimeout = set_timeout }

function stream:settimeouts(connect_ms, send_ms, read_ms)
  self[CONNECT_MS], self[SEND_MS], self[READ_MS] = timeout(connect_ms), timeout(send_ms), timeout(read_ms)
end

function stream:connect(host, port, options)
  options = type(port) == "table" and port or options or {}
  local size, backlog = options.pool_size, options.backlog
  if size and size <= 0 then
    error('bad "pool_size" option value: ' .. size, 2)
  elseif backlog and backlog < 0 then
    error('bad "backlog" option value: ' .. backlog, 2)
  end
  return tcp.connect(self[HANDLE], host, port, self[CONNECT_MS], options.pool, size, backlog)
end

-- The certificate and the key are PEM, as the functions of `ngx.ssl` return them.
function stream:setclientcert(certificate, key)
  if (not certificate) ~= (not key) then
    return nil, "client certificate must be supplied with corresponding private key"
  elseif certificate and (type(certificate) ~= "string" or type(key) ~= "string") then
    return nil, "bad cert arg: use parse_pem_cert and parse_pem_priv_key of ngx.ssl"
  end
  self[CERTIFICATE], self[KEY] = certificate or nil, key or nil
  return true
end

-- Sessions are resumed without help from the code, so true stands for each session.
function stream:sslhandshake(_, name, verifies)
  return tcp.start_tls(self[HANDLE], name or nil, not not verifies, self[CONNECT_MS], self[CERTIFICATE], self[KEY])
end

function stream:send(data)
  return tcp.send(self[HANDLE], bytes(data), self[SEND_MS])
end

local PATTERNS = { ["*l"] = "line", ["*a"] = "all" }

function stream:receive(pattern)
  local length = tonumber(pattern)
  local kind = length and length >= 0 and "exactly" or PATTERNS[tostring(pattern or "*l"):sub(1, 2)]
  if not kind then
    error("bad argument #1 to 'receive' (bad pattern argument: " .. tostring(pattern) .. ")", 2)
  end
  return tcp.receive(self[HANDLE], self[READ_MS], kind, length)
end

function stream:receiveany(length)
  length = tonumber(length)
  if not length or length < 1 then
    error("bad argument #1 to 'receiveany' (bad max argument)", 2)
  end
  return tcp.receive(self[HANDLE], self[READ_MS], "any", length)
end

function stream:receiveuntil(delimiter, options)
  if delimiter == "" then
    return nil, "pattern is empty"
  end
  local is_inclusive, has_found = options ~= nil and options.inclusive == true, false
  -- With a length, the data comes in pieces, and then nil marks the delimiter.
  return function(length)
    length = tonumber(length)
    length = length and length >= 1 and length or nil
    if has_found then
      has_found = false
      return nil, nil, nil
    end
    local data, detail, partial = tcp.receive(self[HANDLE], self[READ_MS], "until", length, delimiter, is_inclusive)
    if not data then
      return nil, detail, partial
    end
    has_found = length ~= nil and not detail
    return data
  end
end

function stream:setkeepalive(idle_ms, size)
  idle_ms, size = tonumber(idle_ms), tonumber(size)
  if size and size <= 0 then
    error('bad "pool_size" option value: ' .. size, 2)
  end
  return tcp.keep_alive(self[HANDLE], idle_ms == 0 and MAX_MS or timeout(idle_ms), size)
end

function stream:getreusedtimes()
  return tcp.reuses(self[HANDLE])
end

function stream:getoption(name)
  return tcp.option(self[HANDLE], name)
end

function stream:setoption(name, value)
  if value == nil then
    return nil, 'missing the "value" argument'
  end
  local is_set, problem = tcp.option(self[HANDLE], name, tonumber(value) or value and 1 or 0)
  return is_set and true, problem
end

function stream:close()
  return tcp.close(self[HANDLE])
end

-- UDP

local datagrams = { settimeout = set_timeout }

function datagrams:setpeername(host, port)
  return udp.connect(self[HANDLE], host, port, self[CONNECT_MS])
end

function datagrams:send(data)
  return udp.send(self[HANDLE], bytes(data), self[SEND_MS])
end

function datagrams:receive(length)
  return udp.receive(self[HANDLE], tonumber(length) or math.huge, self[READ_MS])
end

function datagrams:close()
  return udp.close(self[HANDLE])
end

local function constructor(new_handle, methods)
  local metatable = { __index = methods, __metatable = "socket" }
  return function()
    return setmetatable({ new_handle(), DEFAULT_MS, DEFAULT_MS, DEFAULT_MS }, metatable)
  end
end

local new_stream = constructor(tcp.new, stream)
ngx.socket = { tcp = new_stream, stream = new_stream, udp = constructor(udp.new, datagrams) }

function ngx.socket.connect(...)
  local socket = new_stream()
  local is_connected, problem = socket:connect(...)
  if is_connected then
    return socket
  end
  return nil, problem
end
