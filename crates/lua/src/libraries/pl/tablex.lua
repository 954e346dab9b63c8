-- Penlight's `pl.tablex`.

local tablex = {}

function tablex.update(target, source)
  for key, value in pairs(source) do
    target[key] = value
  end
  return target
end

function tablex.copy(values)
  return tablex.update({}, values)
end

function tablex.deepcopy(value)
  return require("kong.tools.table").deep_copy(value)
end

function tablex.clear(values, first)
  for index = #values, first or 1, -1 do
    values[index] = nil
  end
end

-- Returns a function that lists `pick(key, value)` for the members of a table.
local function lister(pick)
  return function(values)
    local list = {}
    for key, value in pairs(values) do
      list[#list + 1] = pick(key, value)
    end
    return list
  end
end

tablex.keys = lister(function(key) return key end)
tablex.values = lister(function(_, value) return value end)

function tablex.size(values)
  local count = 0
  for _ in pairs(values) do
    count = count + 1
  end
  return count
end

function tablex.deepcompare(left, right)
  if type(left) ~= "table" or type(right) ~= "table" or left == right then
    return left == right
  end
  for key, value in pairs(left) do
    if not tablex.deepcompare(value, right[key]) then
      return false
    end
  end
  return tablex.size(left) == tablex.size(right)
end

function tablex.find(list, wanted, first)
  for index = first and first < 0 and #list + first + 1 or first or 1, #list do
    if list[index] == wanted then
      return index
    end
  end
  return nil
end

function tablex.find_if(values, test, argument)
  for key, value in pairs(values) do
    local result = test(value, argument)
    if result then
      return key, result
    end
  end
  return nil
end

function tablex.map(action, values, ...)
  local mapped = {}
  for key, value in pairs(values) do
    mapped[key] = action(value, ...)
  end
  return mapped
end

function tablex.imap(action, list, ...)
  local mapped = {}
  for index, value in ipairs(list) do
    mapped[index] = action(value, ...) or false
  end
  return mapped
end

function tablex.foreach(values, action, ...)
  for key, value in pairs(values) do
    action(value, key, ...)
  end
end

function tablex.foreachi(list, action, ...)
  for index, value in ipairs(list) do
    action(value, index, ...)
  end
end

function tablex.filter(list, test, argument)
  local kept = {}
  for _, value in ipairs(list) do
    if test(value, argument) then
      kept[#kept + 1] = value
    end
  end
  return kept
end

function tablex.reduce(action, list, result)
  for index = result == nil and 2 or 1, #list do
    result = action(result == nil and list[1] or result, list[index])
  end
  return result == nil and list[1] or result
end

function tablex.index_map(list)
  local indices = {}
  for index, value in ipairs(list) do
    indices[value] = index
  end
  return indices
end

function tablex.makeset(list)
  return tablex.map(function() return true end, tablex.index_map(list))
end

function tablex.union(first, second)
  return tablex.update(tablex.copy(first), second)
end

-- Returns the members of `values` whose keys are, or are not, in `others`.
local function select_keys(values, others, is_wanted)
  local selected = {}
  for key, value in pairs(values) do
    if (others[key] ~= nil) == is_wanted then
      selected[key] = value
    end
  end
  return selected
end

function tablex.intersection(first, second)
  return select_keys(second, first, true)
end

function tablex.merge(first, second, is_union)
  return (is_union and tablex.union or tablex.intersection)(first, second)
end

function tablex.difference(first, second, is_symmetric)
  return tablex.update(select_keys(first, second, false), is_symmetric and select_keys(second, first, false) or {})
end

function tablex.sub(list, first, last)
  local function absolute(index)
    return index < 0 and #list + index + 1 or index
  end
  local part = {}
  for index = absolute(first or 1), absolute(last or -1) do
    part[#part + 1] = list[index]
  end
  return part
end

-- Inserts a list at a position, or with two arguments at the end.
function tablex.insertvalues(list, position, values)
  if not values then
    position, values = #list + 1, position
  end
  for offset, value in ipairs(values) do
    table.insert(list, position + offset - 1, value)
  end
  return list
end

-- Iterates in the order of the keys.
function tablex.sort(values, is_less)
  local keys, index = tablex.keys(values), 0
  table.sort(keys, is_less)
  return function()
    index = index + 1
    return keys[index], values[keys[index]]
  end
end

function tablex.readonly(values)
  return setmetatable({}, {
    __index = values,
    __newindex = function() error("Attempt to modify read-only table", 2) end,
    __pairs = function() return pairs(values) end,
    __ipairs = function() return ipairs(values) end,
    __len = function() return #values end,
    __metatable = false,
  })
end

return tablex
