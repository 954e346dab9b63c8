-- Turns the patterns of `lpeg` into functions, and checks grammars.
--
-- A function gets the subject, a position in it, the list of captures (see `captures.lua`) and the first free index of
-- that list. It returns the position and the free index after its match, or nil. So a failure has nothing to undo.

local captures = require "tidegate.lpeg.captures"

local byte, sub = string.byte, string.sub

local matcher = {}

local function rule_named(name, grammar)
  local problem = grammar and "undefined in given grammar" or "used outside a grammar"
  return grammar and grammar.rules[name] or error("rule '" .. tostring(name) .. "' " .. problem, 0)
end

-- Whether a pattern can match without consuming input. Raises an error if a rule can so reach itself.
local function is_nullable(pattern, grammar)
  local op = pattern.op
  if pattern.is_nullable ~= nil then
    return pattern.is_nullable
  elseif op == "rule" then
    local name, known = pattern.name, grammar.is_nullable
    if known[name] == "entered" then
      error("rule '" .. tostring(name) .. "' may be left recursive", 0)
    elseif known[name] == nil then
      known[name] = "entered"
      known[name] = is_nullable(rule_named(name, grammar), grammar)
    end
    return known[name]
  elseif not pattern.a then
    return pattern.length == 0
  end
  local first = is_nullable(pattern.a, grammar)
  if op == "sequence" then
    return first and is_nullable(pattern.b, grammar)
  elseif op == "choice" then
    return is_nullable(pattern.b, grammar) or first
  end
  return first or pattern.length == 0 or pattern.least == 0
end

matcher.is_nullable = is_nullable

local BUILDERS = {}

local function compile(pattern, grammar)
  if pattern.is_open then
    return BUILDERS[pattern.op](pattern, grammar)
  end
  pattern.run = pattern.run or BUILDERS[pattern.op](pattern)
  return pattern.run
end

matcher.of = compile

-- Returns the function of a grammar, and whether it is nullable.
function matcher.of_grammar(rules, start)
  local grammar = { rules = rules, is_nullable = {}, runs = {} }
  for name, rule in pairs(rules) do
    is_nullable({ op = "rule", name = name }, grammar)
    grammar.current = name
    grammar.runs[name] = compile(rule, grammar)
  end
  return grammar.runs[start], grammar.is_nullable[start]
end

function BUILDERS.rule(pattern, grammar)
  rule_named(pattern.name, grammar)
  local runs, name = grammar.runs, pattern.name
  return function(subject, at, list, free)
    return runs[name](subject, at, list, free)
  end
end

function BUILDERS.any(pattern)
  local length = pattern.length
  return function(subject, at, _, free)
    return at + length <= #subject + 1 and at + length or nil, free
  end
end

function BUILDERS.text(pattern)
  local text, length = pattern.text, pattern.length
  return function(subject, at, _, free)
    return sub(subject, at, at + length - 1) == text and at + length or nil, free
  end
end

function BUILDERS.set(pattern)
  local bytes = pattern.bytes
  return function(subject, at, _, free)
    return bytes[byte(subject, at)] and at + 1, free
  end
end

-- The smallest code point for each number of further bytes.
local UTF8_LEAST = { [0] = 0, 0x80, 0x800, 0x10000 }

function BUILDERS.utf8(pattern)
  return function(subject, at, _, free)
    local code = byte(subject, at) or 0x80
    local further = code < 0x80 and 0 or code >= 0xf0 and 3 or code >= 0xe0 and 2 or code >= 0xc0 and 1
    if not further or code >= 0xf8 then
      return nil
    end
    code = further == 0 and code or code % 2 ^ (6 - further)
    for offset = 1, further do
      local part = (byte(subject, at + offset) or 0) - 0x80
      if part < 0 or part >= 0x40 then
        return nil
      end
      code = code * 0x40 + part
    end
    local is_in_range = code >= math.max(pattern.first, UTF8_LEAST[further]) and code <= pattern.last
    return is_in_range and at + further + 1 or nil, free
  end
end

-- Returns a builder for `a op b op c`, which groups it from the right. The last part is then a tail call, so neither a
-- long list of alternatives nor a rule that ends with itself needs room on the stack.
local function chain(join)
  return function(pattern, grammar)
    local run, rest = compile(pattern.b, grammar), pattern.a
    while rest.op == pattern.op do
      run, rest = join(compile(rest.b, grammar), run), rest.a
    end
    return join(compile(rest, grammar), run)
  end
end

BUILDERS.sequence = chain(function(first, second)
  return function(subject, at, list, free)
    at, free = first(subject, at, list, free)
    if at then
      return second(subject, at, list, free)
    end
  end
end)

BUILDERS.choice = chain(function(first, second)
  return function(subject, at, list, free)
    local after, next_free = first(subject, at, list, free)
    if after then
      return after, next_free
    end
    return second(subject, at, list, free)
  end
end)

function BUILDERS.repetition(pattern, grammar)
  local run, bytes, least, most = compile(pattern.a, grammar), pattern.a.bytes, pattern.least, pattern.most
  if most == math.huge and is_nullable(pattern.a, grammar) then
    error("empty loop in rule '" .. tostring(grammar.current) .. "'", 0)
  elseif most == math.huge and bytes then
    return function(subject, from, _, free)
      local at = from
      while bytes[byte(subject, at)] do
        at = at + 1
      end
      return at - from >= least and at or nil, free
    end
  end
  return function(subject, at, list, free)
    for count = 1, most do
      local after, next_free = run(subject, at, list, free)
      if not after then
        return count > least and at or nil, free
      end
      at, free = after, next_free
    end
    return at, free
  end
end

function BUILDERS.unless(pattern, grammar)
  local run = compile(pattern.a, grammar)
  return function(subject, at, list, free)
    return not run(subject, at, list, free) and at or nil, free
  end
end

function BUILDERS.ahead(pattern, grammar)
  local run = compile(pattern.a, grammar)
  return function(subject, at, list, free)
    return run(subject, at, list, free) and at, free
  end
end

function BUILDERS.behind(pattern, grammar)
  local run, length = compile(pattern.a, grammar), pattern.a.length
  return function(subject, at, list, free)
    return at > length and run(subject, at - length, list, free) and at or nil, free
  end
end

function BUILDERS.capture(pattern, grammar)
  local run = compile(pattern.a, grammar)
  return function(subject, at, list, free)
    list[free], list[free + 1], list[free + 2], list[free + 3] = pattern, at, false, false
    local after, next_free = run(subject, at, list, free + 4)
    if after then
      list[free + 2], list[free + 3] = after, next_free
    end
    return after, next_free
  end
end

local function decided(subject, after, list, free, verdict, ...)
  if not verdict then
    return nil
  end
  verdict = verdict == true and after or tonumber(verdict)
  if not verdict or verdict < after or verdict > #subject + 1 then
    error("invalid position returned by match-time capture", 0)
  elseif select("#", ...) == 0 then
    return verdict, free
  end
  list[free], list[free + 2], list[free + 3] = { kind = "constant", value = table.pack(...) }, verdict, free + 4
  return verdict, free + 4
end

-- A match-time capture: its function gets the nested values, and its results take their place.
function BUILDERS.decision(pattern, grammar)
  local run, decide = BUILDERS.capture(pattern, grammar), pattern.value
  return function(subject, at, list, free)
    local after = run(subject, at, list, free)
    if after then
      local values = captures.inner(list, free)
      return decided(subject, after, list, free, decide(subject, after, unpack(values, 1, values.n)))
    end
  end
end

return matcher
