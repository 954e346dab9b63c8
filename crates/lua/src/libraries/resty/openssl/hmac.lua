-- `resty.openssl.hmac`.

local Hasher = require "tidegate.hasher"

local Hmac = Hasher.class()

function Hmac.new(key, algorithm)
  if type(key) ~= "string" then
    return nil, "hmac.new: expect a string as the key, got " .. type(key)
  end
  return Hasher.create(Hmac, algorithm or "sha1", key)
end

return Hmac
