-- Computes the values of the captures of `lpeg`.
--
-- A match lists its captures in the order of their beginnings. Each has four elements: its pattern, its first position,
-- the position after it, and the index after the captures that are nested in it. The last two are false while the
-- capture is open. Values are collected in tables with the count `n`.

local captures = {}

-- By the kind of a capture: the function that appends its values. It gets the list, the index, the values and the
-- member `value` of the pattern.
local KINDS = {}

local function push(values, value)
  values.n = values.n + 1
  values[values.n] = value
end

local function push_all(values, further)
  for index = 1, further.n do
    push(values, further[index])
  end
end

local function evaluate(list, at, values)
  KINDS[list[at].kind](list, at, values, list[at].value)
  return values
end

-- Appends the values of the captures from the index `at` up to the index `after`.
local function between(list, at, after, values)
  while at < after do
    evaluate(list, at, values)
    at = list[at + 3]
  end
  return values
end

-- Iterates over the indexes of the captures that are directly nested in one.
local function children(list, parent)
  return function(after, at)
    at = at and list[at + 3] or parent + 4
    return at < after and at or nil
  end, list[parent + 3]
end

local function text(list, at)
  return list.subject:sub(list[at + 1], list[at + 2] - 1)
end

-- Returns the values that are nested in a capture, or else its text.
local function inner(list, at)
  local values = between(list, at + 4, list[at + 3], { n = 0 })
  return values.n > 0 and values or { text(list, at), n = 1 }
end

captures.between, captures.inner = between, inner

-- Returns the first value of a capture as a part of a text; nil if the capture has no value.
local function replacement(list, at, role)
  local values = evaluate(list, at, { n = 0 })
  local kind = type(values[1])
  if values.n > 0 and kind ~= "string" and kind ~= "number" then
    error("invalid " .. role .. " value (a " .. kind .. ")", 0)
  end
  return values[1]
end

function KINDS.simple(list, at, values)
  push(values, text(list, at))
  between(list, at + 4, list[at + 3], values)
end

function KINDS.constant(_, _, values, constants)
  push_all(values, constants)
end

function KINDS.position(list, at, values)
  push(values, list[at + 1])
end

function KINDS.argument(list, _, values, number)
  if number > list.arguments.n then
    error("reference to absent extra argument #" .. number, 0)
  end
  push(values, list.arguments[number])
end

function KINDS.group(list, at, values)
  push_all(values, inner(list, at))
end

-- Only a table capture or a back capture reads a named group.
function KINDS.named() end

-- Takes the last group with the name that has ended before, and that is not nested in another capture that has.
function KINDS.back(list, at, values, name)
  local other, found = 1, nil
  while other < at do
    local after = list[other + 3]
    if after and after <= at then
      found = list[other].kind == "named" and list[other].value == name and other or found
      other = after
    else
      other = other + 4
    end
  end
  KINDS.group(list, found or error("back reference '" .. tostring(name) .. "' not found", 0), values)
end

function KINDS.table(list, at, values)
  local items, members = { n = 0 }, {}
  for child in children(list, at) do
    if list[child].kind == "named" then
      members[list[child].value] = inner(list, child)[1]
    else
      evaluate(list, child, items)
    end
  end
  for index = 1, items.n do
    members[index] = items[index]
  end
  push(values, members)
end

function KINDS.fold(list, at, values, combine)
  local first = at + 4 < list[at + 3] and evaluate(list, at + 4, { n = 0 })
  if not first or first.n == 0 then
    error("no initial value for fold capture", 0)
  end
  local result = first[1]
  for child in children(list, at) do
    if child > at + 4 then
      local further = evaluate(list, child, { n = 0 })
      result = combine(result, unpack(further, 1, further.n))
    end
  end
  push(values, result)
end

function KINDS.accumulator(list, at, values, combine)
  if values.n == 0 then
    error("no previous value for accumulator capture", 0)
  end
  local further = inner(list, at)
  values[values.n] = combine(values[values.n], unpack(further, 1, further.n))
end

function KINDS.substitution(list, at, values)
  local parts, from = {}, list[at + 1]
  for child in children(list, at) do
    local part = replacement(list, child, "replacement")
    if part then
      parts[#parts + 1] = list.subject:sub(from, list[child + 1] - 1) .. part
      from = list[child + 2]
    end
  end
  push(values, table.concat(parts) .. list.subject:sub(from, list[at + 2] - 1))
end

-- Appends the indexes of the captures for which `%1` to `%9` stand.
local function numbered(list, at, indexes)
  for child in children(list, at) do
    indexes[#indexes + 1] = child
    if list[child].kind == "simple" then
      numbered(list, child, indexes)
    end
  end
  return indexes
end

function KINDS.format(list, at, values, format)
  local indexes = numbered(list, at, { [0] = at })
  push(values, (format:gsub("%%(.)", function(digit)
    if not digit:find("%d") then
      return digit
    end
    local child = indexes[tonumber(digit)] or error("invalid capture index (" .. digit .. ")", 0)
    if child == at or list[child].kind == "simple" then
      return text(list, child)
    end
    return replacement(list, child, "capture") or error("no values in capture index " .. digit, 0)
  end)))
end

function KINDS.nth(list, at, values, number)
  if number > 0 then
    local all = inner(list, at)
    if number > all.n then
      error("no capture '" .. number .. "'", 0)
    end
    push(values, all[number])
  end
end

function KINDS.query(list, at, values, entries)
  local value = entries[inner(list, at)[1]]
  if value ~= nil then
    push(values, value)
  end
end

function KINDS.call(list, at, values, convert)
  local arguments = inner(list, at)
  push_all(values, table.pack(convert(unpack(arguments, 1, arguments.n))))
end

return captures
