-- `kong.tools.rand`.

local native = require "tidegate.native"

local rand = { get_rand_bytes = require("resty.random").bytes }

-- Returns 32 letters and digits.
function rand.random_string()
  local text = ""
  while #text < 32 do
    text = text .. ngx.encode_base64(native.random(30)):gsub("%W", "")
  end
  return text:sub(1, 32)
end

return rand
