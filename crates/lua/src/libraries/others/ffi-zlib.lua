-- `ffi-zlib`. `input` returns pieces until nil, and `output` gets the whole result.

local native = require "tidegate.native"

local function converter(convert, default_bits)
  return function(input, output, piece_bytes, options)
    local pieces, window_bits = {}, type(options) == "table" and options.windowBits or tonumber(options)
    repeat
      local piece = input(piece_bytes or 16384)
      pieces[#pieces + 1] = piece
    until (piece or "") == ""
    local result, message = convert(table.concat(pieces), window_bits or default_bits)
    if not result then
      return false, message
    end
    output(result)
    return true, "stream end"
  end
end

return { deflateGzip = converter(native.deflate, 31), inflateGzip = converter(native.inflate, 47) }
