-- Penlight's `pl.stringx`.

local utils = require "tidegate.pl.utils"

local stringx = {}

local function expect_string(value)
  if type(value) ~= "string" then
    error("argument 1 expected a 'string', got a '" .. type(value) .. "'", 3)
  end
end

local function literal(text)
  return (text:gsub("%p", "%%%0"))
end

for name, pattern in pairs { isalpha = "^%a+$", isdigit = "^%d+$", isalnum = "^%w+$", isspace = "^%s+$",
  islower = "^[%l%s]+$", isupper = "^[%u%s]+$" } do
  stringx[name] = function(text)
    return text:find(pattern) ~= nil
  end
end

-- The affix may be a list of alternatives.
local function affix_test(part)
  return function(text, affixes)
    expect_string(text)
    for _, affix in ipairs(type(affixes) == "table" and affixes or { affixes }) do
      if affix == "" or part(text, #affix) == affix then
        return true
      end
    end
    return false
  end
end

stringx.startswith = affix_test(function(text, length) return text:sub(1, length) end)
stringx.endswith = affix_test(function(text, length) return text:sub(-length) end)

function stringx.join(separator, list)
  return table.concat(list, separator)
end

-- Splits at a plain separator, or at white space, into at most `limit` pieces.
function stringx.split(text, separator, limit)
  expect_string(text)
  local pieces = utils.split(separator and text or stringx.lstrip(text), separator, separator ~= nil, limit)
  if separator and separator ~= "" and stringx.endswith(text, separator) and #pieces < (limit or math.huge) then
    pieces[#pieces + 1] = ""
  end
  return pieces
end

function stringx.splitv(text, separator)
  return utils.splitv(text, separator)
end

function stringx.splitlines(text, keeps_ends)
  local lines, position = {}, 1
  while position <= #text do
    local line = text:match("^[^\r\n]*", position)
    local ending = text:match("^\r?\n?", position + #line)
    lines[#lines + 1], position = keeps_ends and line .. ending or line, position + #line + #ending
  end
  return lines
end

function stringx.lines(text)
  return (text:find("\n$") and text or text .. "\n"):gmatch("([^\n]*)\n")
end

local function others_than(characters)
  return characters and "[^" .. literal(characters) .. "]" or "%S"
end

function stringx.lstrip(text, characters)
  expect_string(text)
  return text:sub(text:find(others_than(characters)) or #text + 1)
end

function stringx.rstrip(text, characters)
  expect_string(text)
  return text:match("^.*" .. others_than(characters)) or ""
end

function stringx.strip(text, characters)
  return stringx.rstrip(stringx.lstrip(text, characters), characters)
end

function stringx.lfind(text, part, first, last)
  return (text:sub(1, last):find(part, first, true))
end

function stringx.rfind(text, part, first, last)
  local position = text:sub(1, last):match("^.*()" .. literal(part))
  return position and position >= (first or 1) and position or nil
end

function stringx.replace(text, old, new, limit)
  expect_string(text)
  return (text:gsub(literal(old), (new:gsub("%%", "%%%%")), limit))
end

function stringx.count(text, part)
  return select(2, text:gsub(literal(part), ""))
end

local function around(text, part, position)
  return text:sub(1, position - 1), part, text:sub(position + #part)
end

function stringx.partition(text, part)
  local position = stringx.lfind(text, part)
  return around(text, position and part or "", position or #text + 1)
end

function stringx.rpartition(text, part)
  local position = stringx.rfind(text, part)
  return around(text, position and part or "", position or 1)
end

function stringx.ljust(text, width, filler)
  return text .. (filler or " "):rep(width - #text)
end

function stringx.rjust(text, width, filler)
  return (filler or " "):rep(width - #text) .. text
end

function stringx.center(text, width, filler)
  return stringx.ljust(stringx.rjust(text, math.floor((width + #text) / 2), filler), width, filler)
end

function stringx.at(text, position)
  return text:sub(position, position)
end

function stringx.title(text)
  return (text:lower():gsub("%f[^%s%z]%l", string.upper))
end

stringx.capitalize = stringx.title

function stringx.shorten(text, width, keeps_tail)
  if #text <= width or width < 3 then
    return #text <= width and text or ("."):rep(width)
  end
  return keeps_tail and "..." .. text:sub(#text - width + 4) or text:sub(1, width - 3) .. "..."
end

-- Makes the functions methods of all strings.
function stringx.import()
  local methods = getmetatable("").__index
  for name, method in pairs(stringx) do
    methods[name] = methods[name] or method
  end
end

return stringx
