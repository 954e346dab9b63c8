-- `kong.tools.string`.

local stringx = require "tidegate.pl.stringx"

local text_tools = { split = stringx.split, join = stringx.join }

local POWERS = { k = 1, m = 2, g = 3 }

-- The well-formed sequences of UTF-8 (RFC 3629 §4).
local SEQUENCES = {
  "^[%z\1-\127]+",
  "^[\194-\223][\128-\191]",
  "^\224[\160-\191][\128-\191]",
  "^\237[\128-\159][\128-\191]",
  "^[\225-\236\238\239][\128-\191][\128-\191]",
  "^\240[\144-\191][\128-\191][\128-\191]",
  "^\244[\128-\143][\128-\191][\128-\191]",
  "^[\241-\243][\128-\191][\128-\191][\128-\191]",
}

function text_tools.strip(value)
  return value == nil and "" or stringx.strip(tostring(value))
end

-- Returns true, or false and the position of the first invalid byte.
function text_tools.validate_utf8(value)
  local text, position = tostring(value), 1
  while position <= #text do
    local last
    for _, sequence in ipairs(SEQUENCES) do
      last = last or select(2, text:find(sequence, position))
    end
    if not last then
      return false, position
    end
    position = last + 1
  end
  return true
end

function text_tools.bytes_to_str(bytes, unit, decimals)
  unit = (unit or ""):lower()
  if unit == "" or unit == "b" then
    return string.format("%d", bytes)
  end
  local power = POWERS[unit] or error("invalid unit '" .. unit .. "' (expected 'k/K', 'm/M', or 'g/G')", 2)
  return string.format("%." .. (decimals or 2) .. "f %siB", bytes / 1024 ^ power, unit:upper())
end

function text_tools.parse_ngx_size(text)
  local number, unit = text:lower():match("^(.-)([kmg]?)$")
  return (tonumber(number) or 0) * 1024 ^ (POWERS[unit] or 0)
end

function text_tools.try_decode_base64(value)
  if type(value) == "string" then
    return ngx.decode_base64(value) or require("tidegate.encoding").from_base64url(value) or value
  end
  for index, element in ipairs(type(value) == "table" and value or {}) do
    value[index] = text_tools.try_decode_base64(element)
  end
  return value
end

function text_tools.replace_dashes(text)
  return (text:gsub("-", "_"))
end

function text_tools.replace_dashes_lower(text)
  return text_tools.replace_dashes(text:lower())
end

return text_tools
