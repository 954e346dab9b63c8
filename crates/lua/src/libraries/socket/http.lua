-- LuaSocket's `socket.http` and LuaSec's `ssl.https`, over `resty.http`. As in LuaSec, a certificate is verified only
-- with `verify = "peer"`.
local module_name, internal = ...

local ltn12 = require "ltn12"
local resty_http = require "resty.http"
local url = require "socket.url"

local is_https_module = module_name == "ssl.https"
local http = { TIMEOUT = 60, PORT = is_https_module and 443 or 80, USERAGENT = "LuaSocket 3.0-rc1" }

local REDIRECTS_MAX = 5
local IS_REDIRECT = { [301] = true, [302] = true, [303] = true, [307] = true }
local IS_FOR_ONE_SERVER = { authorization = true, cookie = true, host = true }
local PIECE_BYTES = 64 * 1024

local function chunked(source)
  local has_ended = false
  return function()
    if has_ended then
      return nil
    end
    local piece, message = source()
    if message or piece == "" then
      return piece, message
    end
    has_ended = piece == nil
    return string.format("%x\r\n", #(piece or "")) .. (piece or "") .. "\r\n"
  end
end

local function request_headers(request)
  local headers = { ["user-agent"] = http.USERAGENT }
  if request.user and request.password then
    headers.authorization = "Basic " .. ngx.encode_base64(request.user .. ":" .. url.unescape(request.password))
  end
  for name, value in pairs(request.headers or {}) do
    headers[name:lower()] = value
  end
  if request.source and not headers["content-length"] then
    headers["transfer-encoding"] = "chunked"
  end
  return headers
end

-- `request` has the parts of the URL and the options of the caller. Returns the response with its body unread.
local function send(client, request)
  local verify = type(request.verify) == "table" and table.concat(request.verify, ",") or request.verify or ""
  local scheme, proxy = (request.scheme or "http"):lower(), request.proxy or http.PROXY
  client:set_timeout(http.TIMEOUT * 1000)
  local ok, message = client:connect {
    scheme = scheme,
    host = request.host:find(":", 1, true) and "[" .. request.host .. "]" or request.host,
    port = request.port,
    pool = require("socket")._POOL,
    ssl_verify = verify:find("peer") ~= nil,
    proxy_opts = { http_proxy = proxy, https_proxy = proxy },
  }
  if not ok then
    return nil, message
  end
  local headers = request_headers(request)
  return client:request {
    method = request.method,
    path = request.uri or url.build { path = request.path or "/", params = request.params, query = request.query },
    headers = headers,
    body = request.source and (headers["content-length"] and request.source or chunked(request.source)),
  }
end

-- Returns the request that a redirect asks for. Credentials stay with the server that they were meant for.
local function redirected(request, location)
  local target = url.absolute(request.url, location)
  local parts, headers = url.parse(target) or {}, {}
  local is_same_server = parts.scheme == request.scheme and parts.authority == request.authority
  for name, value in pairs(request.headers or {}) do
    headers[name] = (is_same_server or not IS_FOR_ONE_SERVER[name:lower()]) and value or nil
  end
  return {
    url = target,
    method = request.method,
    headers = headers,
    sink = request.sink,
    proxy = request.proxy,
    verify = request.verify,
  }
end

local function perform(options, redirects_left)
  local request = options.url and url.parse(options.url) or {}
  for name, value in pairs(options) do
    request[name] = value
  end
  if not request.host or request.host == "" then
    return nil, "invalid host '" .. tostring(request.host) .. "'"
  end
  local client = assert(resty_http.new())
  local response, message = send(client, request)
  if not response then
    client:close()
    return nil, message
  end
  local headers, method = {}, request.method or "GET"
  for name, value in pairs(response.headers) do
    headers[name:lower()] = type(value) == "table" and table.concat(value, ", ") or value
  end
  local may_redirect = request.redirect ~= false and redirects_left > 0 and (method == "GET" or method == "HEAD")
  if may_redirect and IS_REDIRECT[response.status] and (headers.location or "") ~= "" then
    client:close()
    return perform(redirected(request, headers.location), redirects_left - 1)
  end
  local function next_piece()
    return response.body_reader(PIECE_BYTES)
  end
  local ok, reason = ltn12.pump.all(next_piece, request.sink or ltn12.sink.null(), request.step)
  client:close()
  if not ok then
    return nil, reason
  end
  local status_line = string.format("HTTP/%.1f %d %s", response.version, response.status, response.reason)
  return 1, response.status, headers, status_line
end

-- Takes a table of options and returns 1, or takes a URL with an optional form and returns the body. The further
-- results are the status, the headers and the status line.
function http.request(options, body)
  if type(options) ~= "string" then
    return perform(options, REDIRECTS_MAX)
  end
  local sink, pieces = ltn12.sink.table()
  local request = { url = options, sink = sink }
  if body then
    request.method, request.source = "POST", ltn12.source.string(body)
    request.headers = { ["content-length"] = #body, ["content-type"] = "application/x-www-form-urlencoded" }
  end
  local ok, status, headers, line = perform(request, REDIRECTS_MAX)
  return ok and table.concat(pieces), status, headers, line
end

http.request = internal.blocking(http.request)

return http
