-- `resty.jwt-validators`. A validator gets the value of a claim, its name and the token as JSON. It refuses the token
-- by returning false or raising an error.

local validators = { _VERSION = "0.2.3" }

local leeway, clock = 0, ngx.now

function validators.set_system_leeway(seconds)
  assert(type(seconds) == "number" and seconds >= 0, "leeway must be a non-negative number")
  leeway = seconds
end

function validators.set_system_clock(new_clock)
  assert(type(new_clock) == "function" and type(new_clock()) == "number", "clock must return a number")
  clock = new_clock
end

local function refuse(format, ...)
  error(format:format(...), 0)
end

local function expect_type(value, expected, claim)
  if type(value) ~= expected then
    refuse("'%s' is malformed.  Expected to be a %s.", claim, expected)
  end
end

local function expect_argument(value, expected, name)
  if value == nil or expected and type(value) ~= expected or expected == "table" and next(value) == nil then
    refuse("Cannot create validator for %s %s.", value == nil and "nil" or "invalid", name)
  end
end

function validators.chain(...)
  local chained = { ... }
  for index = 1, select("#", ...) do
    expect_argument(chained[index], "function", "chain_function")
  end
  return function(...)
    for _, validate in ipairs(chained) do
      if validate(...) == false then
        return false
      end
    end
    return true
  end
end

function validators.required(validate)
  return function(value, claim, json)
    if value == nil then
      refuse("'%s' claim is required.", claim)
    end
    return not validate or validate(value, claim, json)
  end
end

function validators.require_one_of(claims)
  expect_argument(claims, "table", "claim_keys")
  return function(token)
    for _, claim in ipairs(claims) do
      if token.payload[claim] ~= nil then
        return true
      end
    end
    refuse("Missing one of claims - [ %s ].", table.concat(claims, ", "))
  end
end

-- Defines `name`, which requires its claim, and `opt_name`, which accepts a token without it. `build` returns the type
-- that the claim must have, and a function that tests its value.
local function define(name, build)
  local function optional(...)
    local expected, test = build(...)
    return function(value, claim)
      if value == nil then
        return true
      end
      expect_type(value, expected, claim)
      return test(value, claim) and true or false
    end
  end
  validators["opt_" .. name] = optional
  validators[name] = function(...)
    return validators.required(optional(...))
  end
end

local function check(wanted, test, name, expected)
  expect_argument(wanted, nil, name or "check_val")
  expect_argument(test, "function", "check_function")
  return expected or type(wanted), function(value)
    return test(value, wanted)
  end
end

local function any_of(list, test, name, expected)
  expect_argument(list, "table", name or "check_values")
  return check(list, function(value)
    for _, wanted in ipairs(list) do
      if test(value, wanted) then
        return true
      end
    end
  end, name, expected or type(list[1]))
end

local function contains(list, wanted)
  for _, value in pairs(list) do
    if value == wanted then
      return true
    end
  end
end

define("check", check)
define("any_of", any_of)
define("equals", function(wanted) return check(wanted, rawequal) end)
define("matches", function(pattern) return check(pattern, string.match, "pattern", "string") end)
define("equals_any_of", function(list) return any_of(list, rawequal) end)
define("matches_any_of", function(patterns) return any_of(patterns, string.match, "patterns", "string") end)
define("contains_any_of", function(list, name) return any_of(list, contains, name, "table") end)

for name, compare in pairs {
  greater_than = function(value, bound) return value > bound end,
  greater_than_or_equal = function(value, bound) return value >= bound end,
  less_than = function(value, bound) return value < bound end,
  less_than_or_equal = function(value, bound) return value <= bound end,
} do
  define(name, function(bound)
    expect_argument(bound, "number", "check_val")
    return check(bound, compare)
  end)
end

for name, rule in pairs {
  is_not_before = { "not valid until", function(time, now) return time <= now + leeway end },
  is_not_expired = { "expired at", function(time, now) return time > now - leeway end },
  is_at = { "is only valid at", function(time, now) return math.abs(time - now) <= leeway end },
} do
  define(name, function()
    return "number", function(time, claim)
      return rule[2](time, clock()) or refuse("'%s' claim %s %s", claim, rule[1], ngx.http_time(time))
    end
  end)
end

return validators
