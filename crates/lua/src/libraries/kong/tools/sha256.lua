-- `kong.tools.sha256`.

local encoding = require "tidegate.encoding"
local native = require "tidegate.native"

local sha256 = {}

local FORMS = { bin = tostring, hex = encoding.hex, base64 = ngx.encode_base64, base64url = encoding.base64url }

for form, encode in pairs(FORMS) do
  sha256["sha256_" .. form] = function(text)
    return encode((native.digest("sha256", text)))
  end
end

return sha256
