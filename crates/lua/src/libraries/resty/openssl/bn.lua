-- `resty.openssl.bn`: conversions of the unsigned numbers in keys and certificates. There is no arithmetic.

local encoding = require "tidegate.encoding"

local Number = {}
Number.__index = Number

-- Converts a list of digits, the most significant first, between two bases.
local function rebase(digits, from, to)
  local reversed = {}
  for _, carry in ipairs(digits) do
    local place = 1
    while reversed[place] or carry > 0 do
      carry = carry + (reversed[place] or 0) * from
      reversed[place], carry, place = carry % to, math.floor(carry / to), place + 1
    end
  end
  local converted = {}
  for place, digit in ipairs(reversed) do
    converted[#reversed + 1 - place] = digit
  end
  return converted
end

function Number.from_binary(bytes)
  return setmetatable({ bytes = (bytes:gsub("^%z+", "")) }, Number)
end

function Number.from_hex(text)
  local bytes = encoding.from_hex(("0"):rep(#text % 2) .. text)
  if not bytes then
    return nil, "bn.from_hex: expect hexadecimal digits"
  end
  return Number.from_binary(bytes)
end

function Number.from_dec(text)
  if not text:find("^%d+$") then
    return nil, "bn.from_dec: expect decimal digits"
  end
  local digits = {}
  for digit in text:gmatch(".") do
    digits[#digits + 1] = tonumber(digit)
  end
  return Number.from_binary(string.char(unpack(rebase(digits, 10, 256))))
end

function Number.new(value, base)
  if type(value) ~= "string" then
    return Number.from_dec(string.format("%.0f", value or 0))
  end
  return (base == 2 and Number.from_binary or base == 16 and Number.from_hex or Number.from_dec)(value)
end

function Number.istype(value)
  return getmetatable(value) == Number
end

function Number:to_binary(length)
  return ("\0"):rep((length or 0) - #self.bytes) .. self.bytes
end

function Number:to_hex()
  return self.bytes == "" and "0" or encoding.hex(self.bytes):upper()
end

function Number:to_dec()
  return self.bytes == "" and "0" or table.concat(rebase({ self.bytes:byte(1, -1) }, 256, 10))
end

function Number:to_number()
  return tonumber(self:to_dec())
end

Number.tonumber, Number.__tostring = Number.to_number, Number.to_dec

function Number.__eq(left, right)
  return left.bytes == right.bytes
end

return Number
