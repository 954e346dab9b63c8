-- `resty.http`: connections, proxies, and the order of a request and its response.

local http_request = require "tidegate.http_request"
local http_response = require "tidegate.http_response"

local DEFAULT_PORTS = { http = 80, https = 443 }

-- Maximum number of responses with a status of 1xx before the final one.
local INTERIM_RESPONSES_MAX = 16

local http = { _VERSION = "0.17.2", _USER_AGENT = http_request.USER_AGENT }
local metatable = { __index = http }

function http.new()
  local sock, message = ngx.socket.tcp()
  if not sock then
    return nil, message
  end
  return setmetatable({ sock = sock, keepalive = true, unread = 0, default_headers = {} }, metatable)
end

-- Has no effect.
function http.debug() end

function http:set_timeout(milliseconds)
  return self.sock:settimeout(milliseconds)
end

function http:set_timeouts(connect, send, read)
  return self.sock:settimeouts(connect, send, read)
end

function http:get_reused_times()
  return self.sock:getreusedtimes()
end

function http:close()
  return self.sock:close()
end

function http:set_keepalive(...)
  if self.keepalive and self.unread == 0 then
    return self.sock:setkeepalive(...)
  end
  local closed, message = self.sock:close()
  if not closed then
    return nil, message
  end
  return 2, self.keepalive and "response not fully read" or "connection must be closed"
end

-- Returns a list of scheme, host, port, path and query. Unless `query_in_path` is false, the path includes the query.
function http.parse_uri(_, uri, query_in_path)
  local scheme, authority, rest = tostring(uri):match("^(%a*):?//([^/?#]+)([^#]*)")
  local host, port = (authority or ""):match("^(%[[%x:.]+%]):?(%d*)$")
  if not host then
    host, port = (authority or ""):match("^([^%c :@%[%]]+):?(%d*)$")
  end
  scheme = scheme == "" and ngx.var.scheme or scheme and scheme:lower()
  if not (host and DEFAULT_PORTS[scheme]) then
    return nil, "bad uri: " .. tostring(uri)
  end
  local path, query = rest:match("^([^?]*)%??(.*)")
  path = path == "" and "/" or path
  if query_in_path ~= false and query ~= "" then
    path, query = path .. "?" .. query, nil
  end
  return { scheme, host, tonumber(port) or DEFAULT_PORTS[scheme], path, query }
end

function http:set_proxy_options(options)
  self.proxy_opts = options
end

local function proxy_uri(options, scheme, host)
  for name in (options and options.no_proxy or ""):gmatch("%.?([^,%s]+)") do
    if name == "*" or name == host or host:sub(-#name - 1) == "." .. name then
      return nil
    end
  end
  return options and scheme and options[scheme .. "_proxy"]
end

function http:get_proxy_uri(scheme, host)
  return proxy_uri(self.proxy_opts, scheme, host)
end

-- Asks the proxy at the other end of the socket for a tunnel to `authority`.
local function open_tunnel(sock, authority, authorization)
  local defaults = { ["Host"] = authority, ["Proxy-Authorization"] = authorization }
  local request, message = http_request.build({ method = "CONNECT", path = authority }, defaults)
  local response
  if request then
    response, message = sock:send(request.head)
  end
  if response then
    response, message = http_response.read_head(sock)
  end
  if response and (response.status < 200 or response.status > 299) then
    return nil, "failed to establish a tunnel through a proxy: " .. response.status
  end
  return response, message
end

local function handshake(sock, options)
  if options.ssl_client_cert then
    local ok, message = sock:setclientcert(options.ssl_client_cert, options.ssl_client_priv_key)
    if not ok then
      return nil, "could not set client certificate: " .. tostring(message)
    end
  end
  local name = options.ssl_server_name or options.host:match("^%[(.*)%]$") or options.host
  return sock:sslhandshake(options.ssl_reused_session, name, options.ssl_verify ~= false)
end

-- Connections are shared only between requests that agree in everything that was checked or sent when they were made.
local function pool_name(options, port, proxy, authorization)
  local name = table.concat({ options.scheme or "", options.host, port or "", proxy or "" }, ":")
  if options.scheme ~= "https" then
    return name
  end
  local secrets = (authorization or "") .. tostring(options.ssl_client_cert or "")
  if secrets ~= "" then
    secrets = ngx.encode_base64(require("tidegate.native").digest("sha256", secrets))
  end
  return table.concat({ name, options.ssl_server_name or "", tostring(options.ssl_verify ~= false), secrets }, ":")
end

local function connect(self, options)
  local sock, scheme, host = self.sock, options.scheme, options.host
  if type(host) ~= "string" then
    return nil, "the option host must be a string"
  end
  local is_unix, is_tls = host:find("^unix:"), scheme == "https"
  local port = not is_unix and (tonumber(options.port) or DEFAULT_PORTS[scheme]) or nil
  if not (port or is_unix) then
    return nil, "the options need a port or a scheme"
  end
  local proxy_options = options.proxy_opts or self.proxy_opts
  local proxy = not is_unix and proxy_uri(proxy_options, scheme, host) or nil
  local authorization = proxy and proxy_options[scheme .. "_proxy_authorization"]
  local peer_host, peer_port = host, port
  if proxy then
    local parts = self:parse_uri(proxy)
    if not parts or parts[1] ~= "http" then
      return nil, "invalid proxy: expected http://host:port"
    end
    peer_host, peer_port = parts[2], parts[3]
  end

  local pool = options.pool or pool_name(options, port, proxy, authorization)
  local socket_options = { pool = pool, pool_size = options.pool_size, backlog = options.backlog }
  local ok, message
  if is_unix then
    ok, message = sock:connect(host, socket_options)
  else
    ok, message = sock:connect(peer_host, peer_port, socket_options)
  end
  if ok and is_tls and sock:getreusedtimes() == 0 then
    if proxy then
      ok, message = open_tunnel(sock, host .. ":" .. port, authorization)
    end
    if ok then
      ok, message = handshake(sock, options)
    end
    if not ok then
      sock:close()
    end
  end
  if not ok then
    return nil, message
  end

  local authority = is_unix and "localhost" or port == DEFAULT_PORTS[scheme or "http"] and host or host .. ":" .. port
  local is_forwarded = proxy and not is_tls
  self.host, self.port, self.ssl, self.keepalive, self.unread = host, port, is_tls, true, 0
  self.path_prefix = is_forwarded and "http://" .. authority or nil
  self.default_headers = { ["Host"] = authority, ["Proxy-Authorization"] = is_forwarded and authorization or nil }
  return true, nil, is_tls and ok or nil
end

-- Takes a table of options, or the older arguments: host, port and the options of the socket.
function http:connect(options, port, socket_options)
  if type(options) == "table" then
    return connect(self, options)
  elseif type(port) == "table" then
    port, socket_options = nil, port
  end
  local pool = socket_options or {}
  return connect(self, { host = options, port = port, pool = pool.pool, pool_size = pool.pool_size })
end

function http:ssl_handshake(...)
  self.ssl = true
  if self.port == DEFAULT_PORTS.https then
    self.default_headers["Host"] = self.host
  end
  return self.sock:sslhandshake(...)
end

function http:send_request(params)
  local path = self.path_prefix and self.path_prefix .. (params.path or "/")
  local request, message = http_request.build(setmetatable({ path = path }, { __index = params }), self.default_headers)
  if not request then
    return nil, message
  end
  self.keepalive = self.keepalive and not http_request.lists(request.headers["Connection"], "close")
  self.withheld_body = http_request.lists(request.headers["Expect"], "100-continue") and request.body or nil
  local is_streamed = type(request.body) == "function"
  local sent
  sent, message = self.sock:send { request.head, not (self.withheld_body or is_streamed) and request.body or "" }
  if sent and is_streamed and not self.withheld_body then
    sent, message = http_request.send_body(self.sock, request.body)
  end
  self.keepalive = self.keepalive and sent ~= nil
  return sent and true, message
end

local function read_final_head(self)
  for _ = 0, INTERIM_RESPONSES_MAX do
    local response, message = http_response.read_head(self.sock)
    if not response or response.status >= 200 or response.status == 101 then
      return response, message
    elseif response.status == 100 and self.withheld_body then
      local sent, reason = http_request.send_body(self.sock, self.withheld_body)
      if not sent then
        return nil, reason
      end
      self.withheld_body = nil
    end
  end
  return nil, "more than " .. INTERIM_RESPONSES_MAX .. " interim responses"
end

function http:read_response(params)
  local response, message = read_final_head(self)
  if not response or self.withheld_body then
    self.keepalive = false
  end
  if not response then
    return nil, message
  end
  return http_response.attach_body(response, self, tostring(params and params.method):upper())
end

function http:request(params)
  local sent, message = self:send_request(params)
  if not sent then
    return nil, message
  end
  return self:read_response(params)
end

-- Sends all requests at once. Each response is read when one of its fields is first used.
function http:request_pipeline(requests)
  local responses = {}
  for index, params in ipairs(requests) do
    local sent, message = self:send_request(params)
    if not sent then
      return nil, message
    end
    self.unread = self.unread + 1
    responses[index] = setmetatable({}, {
      __index = function(lazy, name)
        self.unread = self.unread - 1
        return setmetatable(lazy, { __index = self:read_response(params) })[name]
      end,
    })
  end
  return responses
end

function http:request_uri(uri, params)
  params = params or {}
  local parts, message = self:parse_uri(uri, false)
  if not parts then
    return nil, message
  end
  local request = setmetatable({ scheme = parts[1], host = parts[2], port = parts[3] }, { __index = params })
  request.path, request.query = params.path or parts[4], params.query or parts[5]
  -- Headers that were copied from another request must not announce a body that never follows.
  for name in pairs(params.body == nil and params.headers or {}) do
    name = tostring(name):lower()
    request.body = (name == "content-length" or name == "transfer-encoding") and "" or request.body
  end
  local response
  response, message = self:connect(request)
  if not response then
    return nil, message
  end
  response, message = self:request(request)
  if response then
    response.body, message = response:read_body()
  end
  if message or params.keepalive == false then
    self:close()
  else
    self:set_keepalive(params.keepalive_timeout, params.keepalive_pool)
  end
  return not message and response or nil, message
end

-- Returns a function that gives the body of the client's request in pieces, or nil if there is no body.
function http.get_client_body_reader(_, piece_bytes)
  local body, message = kong.request.get_raw_body()
  if not body or body == "" then
    return nil, message
  end
  local position = 1
  return function(limit)
    local piece = body:sub(position, position + (limit or piece_bytes or 65536) - 1)
    position = position + #piece
    return piece ~= "" and piece or nil
  end
end

return http
