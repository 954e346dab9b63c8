-- `resty.ipmatcher`. The longest matching prefix wins.

local native = require "tidegate.native"

local ipmatcher = {}
local Matcher = {}
Matcher.__index = Matcher

-- Returns the 32-bit words of an address of `size` bytes, or false.
local function words(text, size)
  local bytes = type(text) == "string" and native.ip_bytes(text)
  if not bytes or #bytes ~= size then
    return false
  end
  local list = {}
  for first = 1, size, 4 do
    local a, b, c, d = bytes:byte(first, first + 3)
    list[#list + 1] = ((a * 256 + b) * 256 + c) * 256 + d
  end
  return list
end

function ipmatcher.parse_ipv4(text)
  local list = words(text, 4)
  return list and list[1]
end

function ipmatcher.parse_ipv6(text)
  return words(text, 16)
end

-- Returns a key that is equal for all addresses with the same first `bits`.
local function network(bytes, bits)
  local whole = math.floor(bits / 8)
  return bits .. "/" .. bytes:sub(1, whole) .. math.floor((bytes:byte(whole + 1) or 0) / 2 ^ (8 - bits % 8))
end

-- `values` maps addresses and CIDR ranges to what `match` returns for them.
function ipmatcher.new_with_value(values)
  local matcher = { [4] = { lengths = {}, networks = {} }, [16] = { lengths = {}, networks = {} } }
  for range, value in pairs(values) do
    local address, length = range:match("^(.*)/(%d+)$")
    local bytes = native.ip_bytes(address or range)
    local bits = bytes and (tonumber(length) or #bytes * 8)
    if not bytes or bits > #bytes * 8 then
      return nil, "invalid ip address: " .. range
    end
    matcher[#bytes].lengths[bits], matcher[#bytes].networks[network(bytes, bits)] = true, value
  end
  return setmetatable(matcher, Matcher)
end

function ipmatcher.new(ranges)
  local values = {}
  for _, range in ipairs(ranges) do
    values[range] = true
  end
  return ipmatcher.new_with_value(values)
end

function Matcher:match_bin(bytes)
  local family = self[#bytes]
  if not family then
    return false, "invalid ip address, not ipv4 and ipv6"
  end
  for bits = #bytes * 8, 0, -1 do
    local value = family.lengths[bits] and family.networks[network(bytes, bits)]
    if value ~= nil then
      return value
    end
  end
  return false
end

function Matcher:match(address)
  return self:match_bin(native.ip_bytes(address) or "")
end

return ipmatcher
