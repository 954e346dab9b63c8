-- `resty.ada`: reads and changes the parts of absolute URLs, by the URL standard of the WHATWG.

local native = require "tidegate.native"

local Url = {}
Url.__index = Url

for name in ("hash host hostname href password pathname port protocol search username"):gmatch("%S+") do
  Url["get_" .. name] = function(self)
    return self.parts[name]
  end

  Url["set_" .. name] = function(self, value)
    local parts, problem = native.change_url(self.parts.href, name, value)
    if not parts then
      return nil, problem
    end
    self.parts = parts
    return self
  end
end

function Url:get_origin()
  return self.parts.origin
end

Url.__tostring = Url.get_href

function Url.free() end

local ada = {}

function ada.parse(text)
  local parts, problem = native.parse_url(text)
  if not parts then
    return nil, problem
  end
  return setmetatable({ parts = parts }, Url)
end

function ada.is_valid(text)
  return ada.parse(text) ~= nil
end

return ada
