-- `resty.md5`, and `resty.sha1` to `resty.sha512`. The name of the module selects the algorithm.

local Hasher = require "tidegate.hasher"

local algorithm = (...):match("%w+$")
local Digest = Hasher.class()
Digest._VERSION = "0.16"

function Digest.new()
  return Hasher.create(Digest, algorithm)
end

function Digest:update(data, length)
  return Hasher.update(self, length and data:sub(1, length) or data)
end

return Digest
