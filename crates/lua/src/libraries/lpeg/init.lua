-- `lpeg`: the constructors and operators of patterns.
--
-- The original is written in C, where the limits of time and memory would not reach a match. Here a pattern is a tree
-- of tables with the members `op`, `a` and `b`, which `matcher.lua` turns into functions.

local captures = require "tidegate.lpeg.captures"
local matcher = require "tidegate.lpeg.matcher"

local lpeg = { version = "LPeg 1.1.0" }
local Pattern = { __index = lpeg }

-- `is_open`: the pattern refers to rules of a grammar that it is not part of yet.
local function new(pattern)
  local a, b = pattern.a, pattern.b
  pattern.is_open = pattern.op == "rule" or a and a.is_open or b and b.is_open or false
  pattern.has_captures = pattern.has_captures or a and a.has_captures or b and b.has_captures or false
  if not pattern.is_open then
    pattern.is_nullable = matcher.is_nullable(pattern)
  end
  return setmetatable(pattern, Pattern)
end

local function set_of(has)
  local bytes = {}
  for byte = 0, 255 do
    bytes[byte] = has(byte) and true or nil
  end
  return new { op = "set", bytes = bytes, length = 1 }
end

function lpeg.type(value)
  return getmetatable(value) == Pattern and "pattern" or nil
end

local P

local function grammar(definition)
  local first, rules, has_captures = definition[1], {}, false
  local start = type(first) == "string" and first or 1
  for name, rule in pairs(definition) do
    if name ~= 1 or start == 1 then
      rules[name] = P(rule)
      has_captures = has_captures or rules[name].has_captures
    end
  end
  if not rules[start] then
    error(first == nil and "grammar has no initial rule" or "initial rule '" .. start .. "' is not a pattern", 0)
  end
  local run, is_nullable = matcher.of_grammar(rules, start)
  local length = rules[start].length
  return new { op = "grammar", run = run, is_nullable = is_nullable, length = length, has_captures = has_captures }
end

function P(value)
  local kind = type(value)
  if getmetatable(value) == Pattern then
    return value
  elseif kind == "string" and #value == 1 then
    return new { op = "set", bytes = { [value:byte()] = true }, length = 1 }
  elseif kind == "string" then
    return new { op = "text", text = value, length = #value }
  elseif value == 1 then
    return set_of(tostring)
  elseif kind == "number" then
    return value >= 0 and new { op = "any", length = value } or -P(-value)
  elseif kind == "boolean" then
    return value and P(0) or lpeg.S("")
  elseif kind == "table" then
    return grammar(value)
  elseif kind == "function" then
    return lpeg.Cmt(true, value)
  end
  error("lpeg-pattern expected, got " .. kind, 0)
end

lpeg.P = P

function lpeg.S(characters)
  return set_of(function(byte)
    return characters:find(string.char(byte), 1, true)
  end)
end

function lpeg.R(...)
  local bytes = {}
  for _, range in ipairs { ... } do
    if #range ~= 2 then
      error("range must have two characters", 2)
    end
    for byte = range:byte(1), range:byte(2) do
      bytes[byte] = true
    end
  end
  return new { op = "set", bytes = bytes, length = 1 }
end

function lpeg.utfR(first, last)
  return first <= last and new { op = "utf8", first = first, last = last } or error("empty range", 2)
end

function lpeg.V(name)
  return name ~= nil and new { op = "rule", name = name } or error("non-nil value expected", 2)
end

function lpeg.B(value)
  local pattern = P(value)
  if not pattern.length or pattern.has_captures then
    error(pattern.length and "pattern have captures" or "pattern may not have fixed length", 2)
  end
  return new { op = "behind", a = pattern, length = 0 }
end

local CLASSES = {
  alnum = "%w", alpha = "%a", cntrl = "%c", digit = "%d", graph = "[!-~]", lower = "%l", print = "[ -~]", punct = "%p",
  space = "%s", upper = "%u", xdigit = "%x",
}

function lpeg.locale(classes)
  classes = classes or {}
  for name, class in pairs(CLASSES) do
    classes[name] = set_of(function(byte)
      return string.char(byte):find(class)
    end)
  end
  return classes
end

-- Has no effect: the depth of a match is limited by Lua's stack.
function lpeg.setmaxstack() end

-- Operators

function Pattern.__mul(left, right)
  local a, b = P(left), P(right)
  return new { op = "sequence", a = a, b = b, length = a.length and b.length and a.length + b.length }
end

function Pattern.__add(left, right)
  local a, b = P(left), P(right)
  if a.bytes and b.bytes then
    return set_of(function(byte)
      return a.bytes[byte] or b.bytes[byte]
    end)
  end
  return new { op = "choice", a = a, b = b, length = a.length == b.length and a.length or nil }
end

function Pattern.__sub(left, right)
  local a, b = P(left), P(right)
  if a.bytes and b.bytes then
    return set_of(function(byte)
      return a.bytes[byte] and not b.bytes[byte]
    end)
  end
  return -b * a
end

function Pattern.__unm(pattern)
  return new { op = "unless", a = pattern, length = 0 }
end

function Pattern.__len(pattern)
  return new { op = "ahead", a = pattern, length = 0 }
end

function Pattern.__pow(pattern, count)
  if count >= 0 and pattern.is_nullable then
    error("loop body may accept empty string", 2)
  end
  return new { op = "repetition", a = pattern, least = math.max(count, 0), most = count < 0 and -count or math.huge }
end

-- Captures. `kind` names the function of `captures.lua` that computes the values.

local function capture(kind, inner, value)
  local a = P(inner)
  return new { op = "capture", kind = kind, a = a, value = value, length = a.length, has_captures = true }
end

local REPLACEMENTS = { string = "format", number = "nth", table = "query", ["function"] = "call" }

function Pattern.__div(pattern, value)
  return capture(REPLACEMENTS[type(value)] or error("invalid replacement value", 2), pattern, value)
end

function Pattern.__mod(pattern, combine)
  return capture("accumulator", pattern, combine)
end

for name, kind in pairs { C = "simple", Cf = "fold", Cs = "substitution", Ct = "table" } do
  lpeg[name] = function(pattern, value)
    return capture(kind, pattern, value)
  end
end

for name, kind in pairs { Carg = "argument", Cb = "back", Cp = "position" } do
  lpeg[name] = function(value)
    return capture(kind, true, value)
  end
end

function lpeg.Cc(...)
  return select("#", ...) == 0 and P(true) or capture("constant", true, table.pack(...))
end

function lpeg.Cg(pattern, name)
  return capture(name == nil and "group" or "named", pattern, name)
end

function lpeg.Cmt(pattern, decide)
  return new { op = "decision", a = P(pattern), value = decide, has_captures = true }
end

function lpeg.match(pattern, subject, init, ...)
  if type(subject) ~= "string" and type(subject) ~= "number" then
    error("bad argument #2 to 'match' (string expected, got " .. type(subject) .. ")", 2)
  end
  subject, init = tostring(subject), init or 1
  local list = { subject = subject, arguments = table.pack(...) }
  local from = init > 0 and math.min(init, #subject + 1) or math.max(#subject + init + 1, 1)
  local after, free = matcher.of(P(pattern))(subject, from, list, 1)
  if not after then
    return nil
  end
  local values = captures.between(list, 1, free, { n = 0 })
  if values.n == 0 then
    return after
  end
  return unpack(values, 1, values.n)
end

-- LPeg sets this global under Lua 5.1.
_G.lpeg = lpeg

return lpeg
