-- `resty.random` and `resty.openssl.rand`. All bytes are cryptographically strong.

local native = require "tidegate.native"

return {
  bytes = function(count)
    return native.random(count)
  end,
}
