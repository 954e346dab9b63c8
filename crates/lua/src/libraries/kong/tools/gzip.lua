-- `kong.tools.gzip`.

local native = require "tidegate.native"

-- The number of window bits that selects the format.
local GZIP = 31

return {
  deflate_gzip = function(text)
    return native.deflate(text, GZIP)
  end,
  inflate_gzip = function(bytes)
    return native.inflate(bytes, GZIP)
  end,
}
