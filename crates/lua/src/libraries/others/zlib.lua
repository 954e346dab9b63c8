-- `zlib` of lua-zlib. A stream collects its input, and returns all output at its end.

local native = require "tidegate.native"

local zlib = { BEST_SPEED = 1, BEST_COMPRESSION = 9 }

-- `finish` gets all input so far and whether the caller ended it, and returns the output once there is one.
local function stream(finish)
  local input = ""
  return function(piece, flush)
    input = input .. (piece or "")
    local output = finish(input, piece == nil or flush == "finish")
    return output or "", output ~= nil, #input, #(output or "")
  end
end

function zlib.deflate(_, window_bits)
  return stream(function(input, is_last)
    return is_last and assert(native.deflate(input, window_bits or 15)) or nil
  end)
end

function zlib.inflate(window_bits)
  return stream(function(input)
    local output, message = native.inflate(input, window_bits or 47)
    return message ~= "incomplete data" and assert(output, message) or nil
  end)
end

return zlib
