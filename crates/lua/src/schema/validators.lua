-- The attributes of a field that restrict its value, with Kong's error texts and in the order in which Kong tests them.
--
-- `argument` is the type of the attribute. `test` gets the value and the attribute, and returns the error text or nil.

local _, internal = ...
local null = ngx.null

local function shown(value)
  return value == null and "null" or tostring(value)
end

local function length(value)
  if type(value) == "string" then
    return #value
  end
  local count = 0
  for _ in pairs(value) do
    count = count + 1
  end
  return count
end

local function has(list, wanted)
  for _, item in ipairs(list) do
    if item == wanted then
      return true
    end
  end
  return false
end

local function unless(is_valid, text, ...)
  return not is_valid and text:format(...) or nil
end

local function invalid(value, text)
  return text or "invalid value: " .. value
end

-- Returns a test that fails with the first of a list of patterns whose match is not as `wanted`.
local function each_pattern(wanted)
  return function(value, patterns)
    for _, entry in ipairs(patterns) do
      if (value:match(entry.pattern) ~= nil) ~= wanted then
        return invalid(value, entry.err)
      end
    end
  end
end

local function any_pattern(value, argument)
  for _, pattern in ipairs(argument.patterns) do
    if value:match(pattern) then
      return nil
    end
  end
  return invalid(value, argument.err)
end

local function one_subset(items, subsets)
  local used = {}
  for _, item in ipairs(items) do
    for _, subset in ipairs(subsets) do
      local text = "('" .. table.concat(subset, "', '") .. "')"
      if has(subset, item) and not has(used, text) then
        table.insert(used, text)
      end
    end
  end
  return unless(#used < 2, "these sets are mutually exclusive: %s", table.concat(used, ", "))
end

local function by_function(value, validator)
  local is_valid, problem = validator(value)
  if not is_valid then
    return problem or "failed validating: " .. tostring(value)
  end
end

local function format(name)
  return function(value)
    return (select(2, internal.check_format(name, value)))
  end
end

local function validator(name, argument, test)
  return { name = name, argument = argument, test = test }
end

return {
  validator("eq", "any", function(value, wanted)
    return unless(value == wanted, "value must be %s", shown(wanted))
  end),
  validator("ne", "any", function(value, unwanted)
    return unless(value ~= unwanted, "value must not be %s", shown(unwanted))
  end),
  validator("not_one_of", "table", function(value, list)
    return unless(not has(list, value), "must not be one of: %s", table.concat(list, ", "))
  end),
  validator("one_of", "table", function(value, list)
    return not has(list, value) and "expected one of: " .. table.concat(list, ", ") or nil
  end),
  validator("gt", "number", function(value, bound)
    return unless(value > bound, "value must be greater than %s", bound)
  end),
  validator("timestamp", "boolean", function(value)
    return unless(value > 0, "expected a valid timestamp")
  end),
  validator("uuid", "boolean", format("uuid")),
  validator("is_regex", "boolean", format("regex")),
  validator("between", "table", function(value, bounds)
    local low, high = bounds[1], bounds[2]
    return unless(value >= low and value <= high, "value should be between %.16g and %.16g", low, high)
  end),
  validator("len_eq", "number", function(value, wanted)
    return unless(length(value) == wanted, "length must be %d", wanted)
  end),
  validator("len_min", "number", function(value, least)
    return unless(length(value) >= least, "length must be at least %d", least)
  end),
  validator("len_max", "number", function(value, most)
    return unless(length(value) <= most, "length must be at most %d", most)
  end),
  validator("starts_with", "string", function(value, prefix)
    return unless(value:sub(1, #prefix) == prefix, "should start with: %s", prefix)
  end),
  validator("not_match", "string", function(value, pattern)
    return value:match(pattern) and invalid(value)
  end),
  validator("match_none", "table", each_pattern(false)),
  validator("match", "string", function(value, pattern)
    return not value:match(pattern) and invalid(value) or nil
  end),
  validator("match_all", "table", each_pattern(true)),
  validator("match_any", "table", any_pattern),
  validator("contains", "any", function(items, wanted)
    return unless(has(items, wanted), "expected to contain: %s", shown(wanted))
  end),
  validator("custom_validator", "function", by_function),
  validator("mutually_exclusive_subsets", "table", one_subset),
}
