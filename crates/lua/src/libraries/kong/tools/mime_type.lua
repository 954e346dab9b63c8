-- `kong.tools.mime_type`.

local TOKEN = "([%w!#$%%&'*+.^_`|~-]+)"

local mime_type = {}

-- Returns the value of a parameter that begins at a position, and the position after it.
local function parameter_value(text, at)
  if text:sub(at, at) ~= '"' then
    return text:match("^" .. TOKEN .. "()", at)
  end
  return text:match('^"([^"%c]*)"()', at)
end

-- Returns the type, the subtype and the parameters of a media type, or nil if it is invalid. Only the values of
-- parameters keep their case.
function mime_type.parse_mime_type(text)
  local main, sub, at = text:match("^" .. TOKEN .. "/" .. TOKEN .. "()")
  if not main then
    main, sub, at = "*", "*", text:match("^%*()")
  end
  local parameters = {}
  while at and at <= #text do
    local name, value_at = text:match("^[ \t]*;[ \t]*" .. TOKEN .. "=()", at)
    if not name then
      return nil
    end
    parameters[name:lower()], at = parameter_value(text, value_at)
  end
  if not at then
    return nil
  end
  return main:lower(), sub:lower(), parameters
end

-- Whether a range such as `text/*` includes a media type. Both are tables with `type` and `subtype`. The subtype `json`
-- includes `hal+json`.
function mime_type.includes(range, other)
  if type(range) ~= "table" or type(other) ~= "table" then
    error((type(range) ~= "table" and "this" or "other") .. " must be a table", 2)
  end
  local wanted = range.subtype
  return range.type == "*" or range.type == other.type
    and (wanted == "*" or wanted == other.subtype or wanted == other.subtype:match("%+([^+]*)$"))
end

return mime_type
