-- LuaSocket's `mime`, for base64.

local ltn12 = require "ltn12"

local mime = { _VERSION = "MIME 1.0.3" }

-- With a second piece, the functions convert the complete groups of both and also return the remaining characters.
local function converter(convert, group, ignored)
  return function(first, second)
    if not first then
      return nil, nil
    end
    local text = (first .. (second or "")):gsub(ignored, "")
    if not second then
      return text ~= "" and convert(text) or nil, nil
    end
    local complete = #text - #text % group
    return convert(text:sub(1, complete)) or "", text:sub(complete + 1)
  end
end

mime.b64 = converter(ngx.encode_base64, 3, "^$")
mime.unb64 = converter(ngx.decode_base64, 4, "[^%w+/=]")

local function filter_of(step)
  return function(name)
    assert(name == "base64", "unknown key (" .. tostring(name) .. "): only base64 is supported")
    return ltn12.filter.cycle(step, "")
  end
end

mime.encode, mime.decode = filter_of(mime.b64), filter_of(mime.unb64)

-- LuaSocket sets this global, and plugins rely on it.
_G.mime = mime

return mime
