-- `resty.openssl.digest`.

local Hasher = require "tidegate.hasher"

local Digest = Hasher.class()

function Digest.new(algorithm)
  return Hasher.create(Digest, algorithm or "sha1")
end

return Digest
