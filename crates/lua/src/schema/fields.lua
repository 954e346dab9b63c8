-- Walks over the definitions in a schema, and over the values that they describe.

local fields = {}

-- Iterates over the names and definitions in a list of the form `{ { name = definition }, ... }`, which may be nil.
function fields.each(list)
  local position = 0
  return function()
    position = position + 1
    local entry = list and list[position]
    if entry then
      return next(entry)
    end
  end
end

-- Returns the definition at a dotted path below a record.
function fields.definition_at(record, path)
  for segment in path:gmatch("[^.]+") do
    local members = record and record.fields
    record = nil
    for name, field in fields.each(members) do
      if name == segment then
        record = field
      end
    end
  end
  return record
end

-- Returns the value at a dotted path; nil if a value on the way is not a table.
function fields.value_at(value, path)
  for segment in path:gmatch("[^.]+") do
    if type(value) ~= "table" then
      return nil
    end
    value = value[segment]
  end
  return value
end

-- Sets the value at a dotted path, unless a value on the way is neither a table nor nil.
function fields.put(into, path, value)
  local first, rest = path:match("^([^.]+)%.(.+)$")
  if not first then
    into[path] = value
    return
  end
  into[first] = into[first] or {}
  if type(into[first]) == "table" then
    fields.put(into[first], rest, value)
  end
end

-- Returns a deep copy.
function fields.copy(value)
  if type(value) ~= "table" then
    return value
  end
  local copy = {}
  for key, member in pairs(value) do
    copy[key] = fields.copy(member)
  end
  return setmetatable(copy, getmetatable(value))
end

return fields
