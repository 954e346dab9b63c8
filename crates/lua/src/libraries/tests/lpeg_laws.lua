-- Builds a random pattern together with its definition: a function of a subject and a position, which returns the
-- position behind the match and the captures, each followed by a comma.

local lpeg = require "lpeg"

local function leaf(pick)
  local pattern, plain = unpack(pick {
    { "a", "a" }, { "b", "b" }, { "ab", "ab" }, { true, "" }, { false, "x" }, { 1, "." }, { 2, ".." }, { -1, "$" },
    { lpeg.R "bc", "[bc]" }, { lpeg.R("aa", "cc"), "[ac]" },
  })
  return lpeg.P(pattern), function(subject, at)
    local _, last = subject:find("^" .. plain, at)
    return last and last + 1, ""
  end
end

local function sequence(first, second)
  return function(subject, at)
    local middle, head = first(subject, at)
    if middle then
      local after, tail = second(subject, middle)
      return after, after and head .. tail
    end
  end
end

local function choice(first, second)
  return function(subject, at)
    return (first(subject, at) and first or second)(subject, at)
  end
end

local function unless(inner)
  return function(subject, at)
    return not inner(subject, at) and at or nil, ""
  end
end

local function empty(_, at)
  return at, ""
end

local function one_byte(subject, at)
  return at <= #subject and at + 1 or nil, ""
end

local function repeated(inner)
  return function(subject, at)
    return (inner(subject, at) and sequence(inner, repeated(inner)) or empty)(subject, at)
  end
end

local function captured(inner)
  return function(subject, at)
    local after, captures = inner(subject, at)
    return after, after and subject:sub(at, after - 1) .. "," .. captures
  end
end

local function random_pattern(pick, levels)
  if levels == 0 then
    return leaf(pick)
  end
  local a, of_a = random_pattern(pick, levels - 1)
  local b, of_b = random_pattern(pick, pick { 0, levels - 1 })
  -- The body of a loop must advance.
  local step, of_step = a * 1, sequence(of_a, one_byte)
  return pick {
    function() return a * b, sequence(of_a, of_b) end,
    function() return a + b, choice(of_a, of_b) end,
    function() return a - b, sequence(unless(of_b), of_a) end,
    function() return -a, unless(of_a) end,
    function() return #(a / 0), unless(unless(of_a)) end,
    function() return a ^ -1, choice(of_a, empty) end,
    function() return step ^ 0, repeated(of_step) end,
    function() return step ^ 1, sequence(of_step, repeated(of_step)) end,
    function() return lpeg.P { step * lpeg.V(1) + true }, repeated(of_step) end,
    function() return lpeg.C(a), captured(of_a) end,
    function() return lpeg.C(a) * b + b, choice(sequence(captured(of_a), of_b), of_b) end,
  }()
end

return function(pick)
  local pattern, definition = random_pattern(pick, pick { 1, 2, 3, 4 })
  pattern = pattern * lpeg.Cp()
  local subject = ""
  for _ = 1, 8 do
    local after, captures = definition(subject, 1)
    local expected = after and captures .. after or ""
    local found = table.concat({ pattern:match(subject) }, ",")
    assert(found == expected, ("in '%s': expected '%s', got '%s'"):format(subject, expected, found))
    subject = pick { "a", "b", "c", "ab" } .. subject
  end
end
