-- `resty.ada`: reads and changes the parts of absolute URLs that have a host.

local DEFAULT_PORTS = { ftp = "21", http = "80", https = "443", ws = "80", wss = "443" }

local Url = {}
Url.__index = Url

-- Percent-encodes the characters of a class, and all that are not printable ASCII.
local function escaped(text, class)
  return (text:gsub('[%c "<>\128-\255' .. class .. "]", function(character)
    return ("%%%02X"):format(character:byte())
  end))
end

function Url:set_protocol(text)
  self.scheme = (text:match("^%a[%w+.-]*") or self.scheme):lower()
  return self:set_port(self.port)
end

function Url:set_hostname(text)
  if not (text:find("^%[[%x:.]+%]$") or text:find("^[^%c #%%/:<>?@%[\\%]^|]+$")) then
    return nil, "unable to set hostname"
  end
  self.hostname = text:lower()
  return self
end

function Url:set_port(port)
  local number = tostring(port):find("^%d+$") and tonumber(port)
  if port ~= "" and not (number and number <= 65535) then
    return nil, "unable to set port"
  end
  self.port = number and tostring(number) ~= DEFAULT_PORTS[self.scheme] and tostring(number) or ""
  return self
end

function Url:set_host(text)
  local name, port = text:match("^(.-):(%d*)$")
  if not (self:set_hostname(name or text) and self:set_port(port or self.port)) then
    return nil, "unable to set host"
  end
  return self
end

function Url:set_pathname(text)
  local kept, is_folder = {}, false
  for segment in (text:gsub("\\", "/"):gsub("^/", "") .. "/"):gmatch("([^/]*)/") do
    local dots = segment:gsub("%%2[eE]", ".")
    is_folder = dots == "." or dots == ".."
    if dots == ".." then
      kept[#kept] = nil
    elseif not is_folder then
      kept[#kept + 1] = escaped(segment, "#?`{}")
    end
  end
  kept[#kept + 1] = is_folder and "" or nil
  self.pathname = "/" .. table.concat(kept, "/")
  return self
end

function Url:set_search(text)
  self.search = text == "" and "" or "?" .. escaped(text:gsub("^%?", ""), "#'")
  return self
end

function Url:set_hash(text)
  self.hash = text == "" and "" or "#" .. escaped(text:gsub("^#", ""), "`")
  return self
end

for name in ("hash hostname password pathname port search username"):gmatch("%S+") do
  Url["get_" .. name] = function(self)
    return self[name]
  end
end

function Url:get_protocol()
  return self.scheme .. ":"
end

function Url:get_host()
  return self.port == "" and self.hostname or self.hostname .. ":" .. self.port
end

function Url:get_origin()
  return self.scheme .. "://" .. self:get_host()
end

function Url:get_href()
  local user = self.username .. (self.password == "" and "" or ":" .. self.password)
  local authority = (user == "" and "" or user .. "@") .. self:get_host()
  return self.scheme .. "://" .. authority .. self.pathname .. self.search .. self.hash
end

Url.__tostring = Url.get_href

function Url.free() end

local ada = {}

function ada.parse(text)
  local scheme, authority, path, search, hash = text:match("^(%a[%w+.-]*)://([^/\\?#]+)([^?#]*)([^#]*)(.*)$")
  local user, host = (authority or ""):match("^(.*)@(.*)$")
  local username, password = (user or ""):match("^([^:]*):?(.*)$")
  local url = scheme and { scheme = scheme:lower(), port = "", username = username, password = password }
  if not (url and setmetatable(url, Url):set_host(host or authority)) then
    return nil, "invalid url"
  end
  return url:set_pathname(path):set_search(search):set_hash(hash)
end

function ada.is_valid(text)
  return ada.parse(text) ~= nil
end

return ada
