-- `resty.string`.

return {
  _VERSION = "0.16",
  to_hex = require("tidegate.encoding").hex,
  atoi = function(text)
    return tonumber(text:match("^%d+$")) or -1
  end,
}
