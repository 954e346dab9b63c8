-- `ngx.re`, and the function `split` of the module `ngx.re`. `regex/mod.rs` describes the results of `search`.
local internal = ...

local concat, max, search, tostring, type = table.concat, math.max, internal.search, tostring, type

local re = {}
ngx.re = re

-- Returns the results of a search without a match: nil alone, unless `problem` says why the search is invalid.
local function not_found(problem, ...)
  if problem then
    return nil, ...
  end
  return nil
end

function re.match(subject, pattern, options, context, result)
  local first, last, groups = search(tostring(subject), pattern, options, context and context.pos)
  if not first then
    return not_found(groups, groups)
  end
  if context then
    context.pos = last + 1
  end
  if not result then
    return groups
  end
  for key, text in pairs(groups) do
    result[key] = text
  end
  return result
end

function re.find(subject, pattern, options, context, group)
  local first, last, from, to = search(tostring(subject), pattern, options, context and context.pos, group or 0)
  if not first then
    return not_found(from, nil, from)
  end
  if context then
    context.pos = last + 1
  end
  return from, to
end

-- Returns a function that returns the next match as `search` does, each time that it is called.
local function matches(subject, pattern, options, position)
  local is_utf8 = options and options:find("[uU]")
  return function()
    local first, last, groups = search(subject, pattern, options, position)
    if not first then
      return nil, nil, groups
    end
    position = last + 1
    if last < first then
      -- After an empty match, the search continues behind the next character.
      position = is_utf8 and subject:match("^.[\128-\191]*()", first) or first + 1
    end
    return first, last, groups
  end
end

function re.gmatch(subject, pattern, options)
  local _, _, problem = search("", pattern, options, 2)
  if problem then
    return nil, problem
  end
  local next_match = matches(tostring(subject), pattern, options, 1)
  return function()
    local first, _, groups = next_match()
    if first then
      return groups
    end
    return not_found(groups, groups)
  end
end

-- Returns the function that fills in a text with `$1`, `${1}` and `$$`; nil if the text has another `$`.
local function template(text)
  local parts, position = {}, 1
  while true do
    local dollar = text:find("$", position, true)
    parts[#parts + 1] = text:sub(position, (dollar or 0) - 1)
    if not dollar then
      break
    end
    local name, after = text:match("^%${(%d+)}()", dollar)
    if not name then
      name, after = text:match("^%$(%d+)()", dollar)
    end
    if not name and text:sub(dollar + 1, dollar + 1) ~= "$" then
      return nil
    end
    parts[#parts + 1], position = tonumber(name) or "$", after or dollar + 2
  end
  return function(groups)
    local texts = {}
    for i, part in ipairs(parts) do
      texts[i] = type(part) == "string" and part or groups[part] or ""
    end
    return concat(texts)
  end
end

-- Replaces up to `count_max` matches. Returns the new text and the number of replaced matches.
local function substitute(subject, pattern, replace, options, count_max)
  subject, replace = tostring(subject), type(replace) == "function" and replace or template(tostring(replace))
  if not replace then
    return nil, nil, "failed to compile the replacement template"
  end
  local next_match, parts, copied, count = matches(subject, pattern, options, 1), {}, 0, 0
  while count < count_max do
    local first, last, groups = next_match()
    if not first then
      if groups then
        return nil, nil, groups
      end
      break
    end
    parts[2 * count + 1], parts[2 * count + 2] = subject:sub(copied + 1, first - 1), tostring((replace(groups)))
    copied, count = last, count + 1
  end
  parts[2 * count + 1] = subject:sub(copied + 1)
  return concat(parts), count
end

function re.sub(subject, pattern, replace, options)
  return substitute(subject, pattern, replace, options, 1)
end

function re.gsub(subject, pattern, replace, options)
  return substitute(subject, pattern, replace, options, math.huge)
end

-- Returns the texts between the matches, and the first group of each match. Without `count_max`, empty texts at the end
-- are left out.
function internal.split(subject, pattern, options, context, count_max, result)
  subject, result = tostring(subject), result or {}
  local from, length, count = max(context and context.pos or 1, 1), 0, 1
  local is_limited = count_max and count_max > 0
  local next_match = matches(subject, pattern, options, from)
  while not is_limited or count < count_max do
    local first, last, groups = next_match()
    if not first or first > #subject then
      if not first and groups then
        return nil, groups
      end
      break
    elseif last >= from then
      length, count = length + 1, count + 1
      result[length], from = subject:sub(from, first - 1), last + 1
      if groups[1] then
        length = length + 1
        result[length] = groups[1]
      end
    end
  end
  length = length + 1
  result[length], result[length + 1] = subject:sub(from), nil
  while not is_limited and result[length] == "" do
    result[length], length = nil, length - 1
  end
  return result
end
