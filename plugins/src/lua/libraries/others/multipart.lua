-- `multipart`: reads and edits a body of the type multipart/form-data. A part has a `name`, `headers` and a `value`.

local Multipart = { RANDOM_BOUNDARY = require("kong.tools.rand").random_string() }
Multipart.__index = Multipart

local ESCAPES = { ['"'] = "%22", ["\r"] = "%0D", ["\n"] = "%0A" }

local function parse_part(text)
  local head, value = text:match("^[ \t]*\r?\n(.-)\r?\n\r?\n(.*)$")
  local part = { headers = {}, value = value }
  for line in (head or ""):gmatch("[^\r\n]+") do
    part.headers[#part.headers + 1] = line
    if line:lower():find("^content%-disposition:") then
      part.name = line:match(';%s*name="([^"]*)"') or line:match(";%s*name=([^;%s]+)")
    end
  end
  return part.name and part
end

local function new(_, body, content_type)
  content_type = content_type or ""
  local boundary = content_type:match(';%s*boundary="([^"]+)"') or content_type:match(";%s*boundary=([^;%s]+)")
  local parts = {}
  if boundary and body then
    local pieces = require("pl.stringx").split("\n" .. body, "\n--" .. boundary)
    for index = 2, #pieces - 1 do
      parts[#parts + 1] = parse_part((pieces[index]:gsub("\r$", "")))
    end
  end
  return setmetatable({ boundary = boundary or Multipart.RANDOM_BOUNDARY, parts = parts }, Multipart)
end

-- Returns the first part of a name and its position.
local function find(self, name)
  for position, part in ipairs(self.parts) do
    if part.name == name then
      return part, position
    end
  end
end

function Multipart:get(name)
  return (find(self, name))
end

function Multipart:get_all_as_arrays()
  local values = {}
  for _, part in ipairs(self.parts) do
    values[part.name] = values[part.name] or {}
    table.insert(values[part.name], part.value)
  end
  return values
end

function Multipart:get_as_array(name)
  return self:get_all_as_arrays()[name] or {}
end

function Multipart:get_all()
  return require("pl.tablex").map(function(list) return list[1] end, self:get_all_as_arrays())
end

function Multipart:get_all_with_arrays()
  return require("pl.tablex").map(function(list) return list[2] and list or list[1] end, self:get_all_as_arrays())
end

function Multipart:delete(name)
  self.parts = require("pl.tablex").filter(self.parts, function(part) return part.name ~= name end)
end

local function parameter(name, value)
  return value and "; " .. name .. '="' .. value:gsub(".", ESCAPES) .. '"' or ""
end

function Multipart:set_simple(name, value, filename, content_type)
  local disposition = "Content-Disposition: form-data" .. parameter("name", name) .. parameter("filename", filename)
  local headers = { disposition, content_type and "content-type: " .. content_type:gsub("[\r\n]", "") }
  local position = select(2, find(self, name))
  self:delete(name)
  table.insert(self.parts, position or #self.parts + 1, { name = name, headers = headers, value = tostring(value) })
end

function Multipart:tostring()
  local pieces = {}
  for index, part in ipairs(self.parts) do
    local head = table.concat(part.headers, "\r\n")
    pieces[index] = table.concat({ "--" .. self.boundary, head, "", part.value, "" }, "\r\n")
  end
  return table.concat(pieces) .. "--" .. self.boundary .. "--\r\n"
end

return setmetatable(Multipart, { __call = new })
