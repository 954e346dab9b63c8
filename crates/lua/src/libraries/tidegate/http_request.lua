-- Writes an HTTP/1 request for `resty.http`.
--
-- Plugins pass on paths, headers and bodies of their clients. None of these can add a line or a second request.

local http_headers = require "resty.http_headers"

local http_request = { USER_AGENT = "lua-resty-http/0.17.2 (Lua) tidegate" }

local TOKEN = "^[%w!#$%%&'*+.^_`|~-]+$"
local EXPECTS_BODY = { POST = true, PUT = true, PATCH = true }

local function escape(character)
  return string.format("%%%02X", character:byte())
end

local function target(params)
  local query = params.query or ""
  if type(query) == "table" then
    query = ngx.encode_args(query)
  end
  local text = (params.path or "/") .. (query == "" and "" or "?" .. query:gsub("^%?", ""))
  return (text:gsub("[%c ]", escape))
end

-- Whether a text is exactly one body in chunked encoding.
local function is_chunked_text(text)
  local position = 1
  while true do
    local digits, data = text:match("^(%x+)\r\n()", position)
    local stop = digits and #digits <= 8 and data + tonumber(digits, 16)
    if not stop or text:sub(stop, stop + 1) ~= "\r\n" then
      return false
    elseif stop == data then
      return stop + 1 == #text
    end
    position = stop + 2
  end
end

-- Makes the headers agree with the body. Returns the body as a string, a function or nil, and a message if it has no
-- framing.
local function frame(method, headers, body)
  if type(body) == "table" then
    local pieces = {}
    for index, piece in ipairs(body) do
      pieces[index] = tostring(piece)
    end
    body = table.concat(pieces)
  elseif body ~= nil and type(body) ~= "function" then
    body = tostring(body)
  end
  local is_chunked = http_request.lists(headers["Transfer-Encoding"], "chunked")
  if type(body) == "string" and not (is_chunked and is_chunked_text(body)) then
    headers["Content-Length"], headers["Transfer-Encoding"] = #body, nil
  elseif is_chunked then
    headers["Content-Length"] = nil
  elseif not headers["Content-Length"] then
    if body then
      return nil, "Request body is a function but a length or chunked encoding is not specified"
    end
    headers["Content-Length"] = EXPECTS_BODY[method] and 0 or nil
  end
  return body
end

-- Whether a header, which may be a list or nil, has a token among its comma-separated values.
function http_request.lists(header, token)
  local text = type(header) == "table" and table.concat(header, ",") or tostring(header or "")
  for listed in text:lower():gmatch("[^%s,]+") do
    if listed == token then
      return true
    end
  end
  return false
end

-- Returns a table with the `head`, the `body` and the final `headers`, or nil and a message. `defaults` has the headers
-- that are added if absent.
function http_request.build(params, defaults)
  local method, headers = tostring(params.method or "GET"):upper(), http_headers.new()
  if not method:find(TOKEN) then
    return nil, string.format("invalid method %q", method)
  end
  for name, value in pairs(params.headers or {}) do
    headers[tostring(name)] = value
  end
  for name, value in pairs(defaults) do
    headers[name] = headers[name] or value
  end
  headers["User-Agent"] = headers["User-Agent"] or http_request.USER_AGENT
  local is_old = tonumber(params.version) == 1.0
  headers["Connection"] = headers["Connection"] or is_old and "Keep-Alive" or nil
  local body, message = frame(method, headers, params.body)
  if message then
    return nil, message
  end
  local lines = { method .. " " .. target(params) .. (is_old and " HTTP/1.0" or " HTTP/1.1") }
  for name, values in pairs(headers) do
    if not name:find(TOKEN) then
      return nil, string.format("invalid header name %q", name)
    end
    for _, value in pairs(type(values) == "table" and values or { values }) do
      value = tostring(value)
      if value:find("[%z\r\n]") then
        return nil, "invalid value of the header " .. name .. ": it contains a line break or a zero byte"
      end
      lines[#lines + 1] = name .. ": " .. value
    end
  end
  return { head = table.concat(lines, "\r\n") .. "\r\n\r\n", body = body, headers = headers }
end

-- Sends a string, or all that a function returns until it returns nil.
function http_request.send_body(socket, body)
  if type(body) ~= "function" then
    return socket:send(body or "")
  end
  while true do
    local piece, message = body()
    if not piece then
      return not message or nil, message
    end
    local sent, reason = socket:send(piece)
    if not sent then
      return nil, reason
    end
  end
end

return http_request
