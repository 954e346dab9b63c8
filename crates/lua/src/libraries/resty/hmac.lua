-- `resty.hmac`, which comes with `resty.jwt`.

local Hasher = require "tidegate.hasher"
local hex = require("tidegate.encoding").hex

local Hmac = Hasher.class()
Hmac.ALGOS = { MD5 = "md5", SHA1 = "sha1", SHA256 = "sha256", SHA384 = "sha384", SHA512 = "sha512" }

function Hmac.new(_, key, algorithm)
  assert(type(key) == "string", "the key of an HMAC must be a string")
  return Hasher.create(Hmac, algorithm or "md5", key)
end

function Hmac:final(last, as_hex)
  local mac = Hasher.final(self, last)
  return as_hex and hex(mac) or mac
end

return Hmac
