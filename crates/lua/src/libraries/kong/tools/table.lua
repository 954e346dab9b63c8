-- `kong.tools.table`.

local tablex = require "tidegate.pl.tablex"

local tables = { EMPTY = tablex.readonly {} }

function tables.pack(...)
  return { n = select("#", ...), ... }
end

function tables.unpack(list, first, last)
  return unpack(list, first or 1, last or list.n or #list)
end

function tables.table_merge(first, second)
  return tablex.update(tablex.copy(first or {}), second or {})
end

-- A null in `second` does not replace a value of `first`.
function tables.null_aware_table_merge(first, second)
  local merged = tables.table_merge(first, second)
  for key, value in pairs(first or {}) do
    if merged[key] == ngx.null then
      merged[key] = value
    end
  end
  return merged
end

function tables.table_contains(values, wanted)
  for _, value in pairs(values or {}) do
    if value == wanted then
      return true
    end
  end
  return false
end

-- In the mode "lapis", the indices may be strings. In the mode "fast", there may be gaps.
function tables.is_array(value, mode)
  if type(value) ~= "table" then
    return false
  end
  local count = tablex.size(value)
  for key in pairs(value) do
    local index = mode == "lapis" and tonumber(key) or key
    if type(index) ~= "number" or index % 1 ~= 0 or index < 1 or index > count and mode ~= "fast" then
      return false
    end
  end
  return true
end

function tables.is_lapis_array(value)
  return tables.is_array(value, "lapis")
end

function tables.shallow_copy(value)
  return type(value) == "table" and tablex.copy(value) or value
end

local function copy(value, keeps_metatables, copies)
  if type(value) ~= "table" or copies[value] then
    return copies[value] or value
  end
  local result = {}
  copies[value] = result
  for key, member in pairs(value) do
    result[key] = copy(member, keeps_metatables, copies)
  end
  local metatable = keeps_metatables and getmetatable(value)
  return setmetatable(result, type(metatable) == "table" and metatable or nil)
end

function tables.deep_copy(value, keeps_metatables)
  return copy(value, keeps_metatables ~= false, {})
end

function tables.cycle_aware_deep_copy(value, removes_metatables)
  return copy(value, not removes_metatables, {})
end

function tables.deep_merge(first, second)
  local merged = tables.deep_copy(first)
  for key, value in pairs(second) do
    local are_tables = type(value) == "table" and type(merged[key]) == "table"
    merged[key] = are_tables and tables.deep_merge(merged[key], value) or tables.deep_copy(value)
  end
  return merged
end

tables.cycle_aware_deep_merge = tables.deep_merge

function tables.concat(...)
  local joined = {}
  for _, list in ipairs { ... } do
    tablex.insertvalues(joined, list)
  end
  return joined
end

local ErrorList = {}

-- Sets `errors[key]`. Several errors of one key become a list.
function tables.add_error(errors, key, message)
  errors = errors or {}
  local earlier = errors[key]
  if getmetatable(earlier) == ErrorList then
    earlier[#earlier + 1] = message
  else
    errors[key] = earlier and setmetatable({ earlier, message }, ErrorList) or message
  end
  return errors
end

function tables.table_path(value, path)
  for _, key in ipairs(path) do
    if type(value) ~= "table" then
      return nil
    end
    value = value[key]
  end
  return value
end

return tables
