-- `kong.tools.gzip`.

local native = require "tidegate.native"

return {
  deflate_gzip = function(text)
    return native.deflate(text, true)
  end,
  inflate_gzip = function(bytes)
    return native.inflate(bytes, true)
  end,
}
