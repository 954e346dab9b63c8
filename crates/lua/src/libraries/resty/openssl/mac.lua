-- `resty.openssl.mac`, for HMAC only.

local hmac = require "resty.openssl.hmac"

local mac = { istype = hmac.istype }

function mac.new(key, kind, _, digest)
  if tostring(kind):upper() ~= "HMAC" then
    return nil, 'mac.new: invalid mac type "' .. tostring(kind) .. '": use HMAC'
  end
  return hmac.new(key, digest)
end

return mac
