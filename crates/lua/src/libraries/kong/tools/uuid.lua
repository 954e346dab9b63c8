-- `kong.tools.uuid`.

local PATTERN = ("^xxxxxxxx%-xxxx%-xxxx%-xxxx%-xxxxxxxxxxxx$"):gsub("x", "%%x")

return {
  uuid = require("resty.jit-uuid").generate_v4,
  is_valid_uuid = function(text)
    return type(text) == "string" and text:find(PATTERN) ~= nil
  end,
}
