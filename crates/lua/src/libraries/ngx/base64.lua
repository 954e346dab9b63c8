-- `ngx.base64`.

local encoding = require "tidegate.encoding"

local base64 = {}

function base64.encode_base64url(bytes)
  if type(bytes) ~= "string" then
    return nil, "must provide a string"
  end
  return encoding.base64url(bytes)
end

function base64.decode_base64url(text)
  if type(text) ~= "string" then
    return nil, "must provide a string"
  end
  local bytes = encoding.from_base64url(text)
  if not bytes then
    return nil, "invalid input"
  end
  return bytes
end

return base64
