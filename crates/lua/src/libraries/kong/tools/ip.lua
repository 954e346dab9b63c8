-- `kong.tools.ip`.

local encoding = require "tidegate.encoding"
local native = require "tidegate.native"

local ip = {}

-- Returns the size of the address in bytes, and whether the text is a range. Returns nil if it is neither.
local function classify(text)
  if type(text) ~= "string" then
    return nil
  end
  local address, bits = text:match("^(.*)/(%d+)$")
  local bytes = native.ip_bytes(address or text)
  if bytes and (not bits or tonumber(bits) <= #bytes * 8) then
    return #bytes, bits ~= nil
  end
end

for name, wanted in pairs {
  ip = { is_range = false },
  ipv4 = { is_range = false, size = 4 },
  ipv6 = { is_range = false, size = 16 },
  cidr = { is_range = true },
  cidr_v4 = { is_range = true, size = 4 },
  cidr_v6 = { is_range = true, size = 16 },
  ip_or_cidr = {},
  ip_or_cidr_v4 = { size = 4 },
  ip_or_cidr_v6 = { size = 16 },
} do
  ip["is_valid_" .. name] = function(text)
    local size, is_range = classify(text)
    return size ~= nil and size == (wanted.size or size) and (wanted.is_range == nil or is_range == wanted.is_range)
  end
end

function ip.hostname_type(text)
  return text:find(":.*:") and "ipv6" or text:find("^[%d.:]+$") and "ipv4" or "name"
end

-- Each of the next three functions returns the host and the optional port, or nil and a message.

local function with_port(host, port)
  if port and tonumber(port) > 65535 then
    return nil, "invalid port number"
  end
  return host, tonumber(port)
end

function ip.normalize_ipv4(text)
  local host, port = text:match("^(.*):(%d+)$")
  host = (host or text):gsub("%f[%d]0+(%d)", "%1")
  if not ip.is_valid_ipv4(host) then
    return nil, "invalid ipv4 address: " .. text
  end
  return with_port(host, port)
end

function ip.normalize_ipv6(text)
  local host, port = text:match("^%[(.*)%]:(%d+)$")
  host = host or text:match("^%[(.*)%]$") or text
  if not ip.is_valid_ipv6(host) then
    return nil, "invalid ipv6 address: " .. text
  end
  return with_port(encoding.hex(native.ip_bytes(host)):gsub("....", ":%0"):sub(2), port)
end

function ip.check_hostname(text)
  local host, port = text:match("^(.*):(%d+)$")
  host = host or text
  if not host:find("^[%w_-][%w._-]*$") or host:find("[.-]%.") or host:find("-$") then
    return nil, "invalid hostname: " .. text
  end
  return with_port(host, port)
end

function ip.normalize_ip(text)
  local kind = ip.hostname_type(text)
  local host, port = (ip["normalize_" .. kind] or ip.check_hostname)(text)
  if not host then
    return nil, port
  end
  return { type = kind, host = host, port = port }
end

-- Takes a host and a port, or the result of `normalize_ip`.
function ip.format_host(host, port)
  if type(host) == "table" then
    host, port = host.host, host.port or port
  elseif type(host) ~= "string" then
    return nil, host == nil and port or "cannot format type '" .. type(host) .. "'"
  end
  if ip.hostname_type(host) == "ipv6" and not host:find("^%[") then
    host = "[" .. assert(ip.normalize_ipv6(host)) .. "]"
  end
  return host .. (port and ":" .. port or "")
end

return ip
