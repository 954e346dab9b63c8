-- Text forms of bytes that several libraries need.

local encoding = {}

local HEX = {}
for byte = 0, 255 do
  HEX[string.char(byte)] = string.format("%02x", byte)
end

function encoding.hex(bytes)
  return (bytes:gsub(".", HEX))
end

-- Returns nil unless the text consists of pairs of hexadecimal digits.
function encoding.from_hex(text)
  if #text % 2 == 1 or text:find("%X") then
    return nil
  end
  return (text:gsub("..", function(digits) return string.char(tonumber(digits, 16)) end))
end

local TO_URL, FROM_URL = { ["+"] = "-", ["/"] = "_" }, { ["-"] = "+", ["_"] = "/" }

function encoding.base64url(bytes)
  return (ngx.encode_base64(bytes, true):gsub("[+/]", TO_URL))
end

-- Accepts the text with or without padding. Returns nil for anything else.
function encoding.from_base64url(text)
  local digits = text:match("^([%w_-]*)=?=?$")
  return digits and ngx.decode_base64((digits:gsub("[_-]", FROM_URL)))
end

-- Accepts only the text that `base64url` returns. Padding and unused bits would give the same bytes several texts, and
-- a list of revoked tokens has only one of them.
function encoding.from_canonical_base64url(text)
  local bytes = encoding.from_base64url(text)
  return bytes and encoding.base64url(bytes) == text and bytes or nil
end

function encoding.pem(label, der)
  local lines = ngx.encode_base64(der):gsub("." .. (".?"):rep(63), "%0\n")
  return "-----BEGIN " .. label .. "-----\n" .. lines .. "-----END " .. label .. "-----\n"
end

function encoding.is_pem(text)
  return text:find("-----BEGIN ", 1, true) ~= nil
end

return encoding
