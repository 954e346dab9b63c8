-- Reads an HTTP/1 response for `resty.http`.

local http_headers = require "resty.http_headers"
local lists = require("tidegate.http_request").lists

local http_response = {}

-- Maximum size of the headers or of the trailers.
local HEADER_BYTES_MAX = 256 * 1024
-- Maximum size of a body that is read at once. `body_reader` reads larger ones in pieces.
local BODY_BYTES_MAX = 32 * 1024 * 1024
-- Size of the pieces of a body that ends with its connection.
local PIECE_BYTES = 64 * 1024

local function read_headers(socket)
  local headers, size = http_headers.new(), 0
  while true do
    local line, message = socket:receive("*l")
    if not line then
      return nil, message
    elseif line == "" then
      return headers
    end
    size = size + #line + 2
    if size > HEADER_BYTES_MAX then
      return nil, "the response headers are larger than " .. HEADER_BYTES_MAX .. " bytes"
    end
    local name, value = line:match("^([^:%s]+):%s*(.*)")
    if name then
      local earlier = headers[name]
      value = value:match("^.*%S") or ""
      if type(earlier) == "table" then
        earlier[#earlier + 1] = value
      else
        headers[name] = earlier and { earlier, value } or value
      end
    end
  end
end

-- Returns a table with `version`, `status`, `reason` and `headers`, or nil and a message.
function http_response.read_head(socket)
  local line, message = socket:receive("*l")
  if not line then
    return nil, message
  end
  local version, status, reason = line:match("^HTTP/(%d%.%d) (%d%d%d) ?(.*)")
  if not version then
    return nil, string.format("couldn't parse HTTP version from response status line: %q", line:sub(1, 100))
  end
  local headers, failure = read_headers(socket)
  if not headers then
    return nil, failure
  end
  return { version = tonumber(version), status = tonumber(status), reason = reason, headers = headers }
end

-- Each of the three readers returns the next piece of at most `limit` bytes, nil at the end, or nil and a message.

local function sized_reader(socket, left)
  return function(limit)
    if left == 0 then
      return nil
    end
    local size = math.min(left, limit)
    left = left - size
    return socket:receive(size)
  end
end

local function chunked_reader(socket, response)
  local left = 0
  return function(limit)
    if left == 0 then
      local line, message = socket:receive("*l")
      local digits = line and line:match("^(%x+)%s*%f[;%z]")
      if not digits or #digits > 12 then
        return nil, message or "unable to read chunksize"
      end
      left = tonumber(digits, 16)
      if left == 0 then
        response.trailers, message = read_headers(socket)
        return nil, message
      end
    end
    local piece, message = socket:receive(math.min(left, limit))
    left = left - #(piece or "")
    if piece and left == 0 then
      local line, reason = socket:receive("*l")
      if line ~= "" then
        return nil, reason or "a chunk is longer than its size"
      end
    end
    return piece, message
  end
end

local function closing_reader(socket)
  local is_closed = false
  return function(limit)
    if is_closed then
      return nil
    end
    local piece, message, partial = socket:receive(math.min(limit, PIECE_BYTES))
    is_closed = message == "closed"
    if is_closed then
      return partial ~= "" and partial or nil
    end
    return piece, message
  end
end

local function read_body(response)
  local pieces, size = {}, 0
  while true do
    local piece, message = response.body_reader()
    if not piece then
      return not message and table.concat(pieces) or nil, message
    end
    pieces[#pieces + 1], size = piece, size + #piece
    if size > BODY_BYTES_MAX then
      return nil, "the response body is larger than " .. BODY_BYTES_MAX .. " bytes: read it with body_reader"
    end
  end
end

local function read_trailers(response)
  if not response.trailers then
    return nil, "no trailers"
  end
  for name, value in pairs(response.trailers) do
    response.headers[name] = value
  end
  return true
end

-- Gives a response the functions that read its body. `client.unread` counts the bodies that were not read to their end,
-- and `client.keepalive` becomes false if the connection cannot be used again.
function http_response.attach_body(response, client, method)
  local headers, status, length = response.headers, response.status, response.headers["Content-Length"]
  local connection = headers["Connection"]
  if lists(connection, "close") or status == 101 or response.version < 1.1 and not lists(connection, "keep-alive") then
    client.keepalive = false
  end
  response.has_body = method ~= "HEAD" and status >= 200 and status ~= 204 and status ~= 304
  length = type(length) == "table" and length[1] == length[2] and #length == 2 and length[1] or length
  local read
  if response.has_body and lists(headers["Transfer-Encoding"], "chunked") then
    read = chunked_reader(client.sock, response)
  elseif response.has_body and not length then
    read, client.keepalive = closing_reader(client.sock), false
  elseif response.has_body and not tostring(length):find("^%d+$") then
    client.keepalive = false
    return nil, "invalid Content-Length in the response"
  elseif response.has_body and tonumber(length) > 0 then
    read = sized_reader(client.sock, tonumber(length))
  end
  client.unread = client.unread + (read and 1 or 0)
  local failure
  function response.body_reader(limit)
    if not read then
      return nil, failure
    end
    local piece, message = read(math.max(1, math.min(limit or BODY_BYTES_MAX, BODY_BYTES_MAX)))
    if not piece then
      read, failure = nil, message
      client.unread = client.unread - (message and 0 or 1)
    end
    return piece, message
  end
  response.read_body, response.read_trailers = read_body, read_trailers
  return response
end

return http_response
