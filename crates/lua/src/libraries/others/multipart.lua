-- `multipart`: reads and edits a body of the type multipart/form-data. A part has a `name`, `headers` and a `value`.

local Multipart = { RANDOM_BOUNDARY = require("kong.tools.rand").random_string() }
Multipart.__index = Multipart

local ESCAPES = { ['"'] = "%22", ["\r"] = "%0D", ["\n"] = "%0A" }

-- Returns a parameter of a header's value. Its name may have any case, and text within quotes is no parameter.
local function find_parameter(text, wanted)
  local position = 1
  while true do
    local name, first = text:match(";%s*([^=;%s]+)%s*=%s*()", position)
    if not name then
      return nil
    end
    local value
    value, position = text:match("^([^;%s]*)()", first)
    if text:sub(first, first) == '"' then
      local last = first
      repeat
        last = text:find('[\\"]', last + (text:sub(last, last) == "\\" and 2 or 1))
      until not last or text:sub(last, last) == '"'
      last = last or #text + 1
      value, position = text:sub(first + 1, last - 1), last
    end
    if name:lower() == wanted then
      return value
    end
  end
end

local function parse_part(text)
  local head, value = text:match("^(.-)\r?\n\r?\n(.*)$")
  local part = { headers = {}, value = value }
  for line in (head or ""):gmatch("[^\r\n]+") do
    part.headers[#part.headers + 1] = line
    if line:lower():find("^content%-disposition%s*:") then
      part.name = find_parameter(line, "name")
    end
  end
  return part.name and part or nil
end

-- A line that only begins like the delimiter is content. Parts without a closing delimiter count, as for many services.
local function parse_parts(body, boundary)
  local parts, text, delimiter = {}, "\n" .. body, "\n--" .. boundary
  local position, start = 1, nil
  repeat
    local first, last = text:find(delimiter, position, true)
    local opened = first and text:match("^[ \t]*()\r?\n", last + 1)
    local is_end = not first or opened or text:find("^%-%-[ \t]*\r?%f[\n%z]", last + 1)
    if is_end then
      parts[#parts + 1] = start and parse_part((text:sub(start, (first or 0) - 1):gsub("\r$", "")))
      start = opened
    end
    position = last and last + 1
  until not first
  return parts
end

local function new(_, body, content_type)
  local boundary = find_parameter(content_type or "", "boundary")
  boundary = boundary ~= "" and boundary or nil
  local parts = boundary and body and parse_parts(body, boundary) or {}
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
  return require("tidegate.pl.tablex").map(function(list) return list[1] end, self:get_all_as_arrays())
end

function Multipart:get_all_with_arrays()
  local tablex = require "tidegate.pl.tablex"
  return tablex.map(function(list) return list[2] and list or list[1] end, self:get_all_as_arrays())
end

function Multipart:delete(name)
  self.parts = require("tidegate.pl.tablex").filter(self.parts, function(part) return part.name ~= name end)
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
