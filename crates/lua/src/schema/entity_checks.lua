-- The rules over several fields of a record, with Kong's error texts.
--
-- `paths` returns the dotted paths that a rule reads. `test` gets the rule's argument and the record under test, and
-- returns the error text or nil. `runs_with_errors`: the rule also runs if one of its fields is invalid.
--
-- The record under test has the members `value`, `errors`, `is_update`, and `problem(path, condition)`, which returns
-- why the value at a path does not meet a condition.

local fields = require("tidegate.schema.fields")
local null = ngx.null

local function quoted(paths)
  return "'" .. table.concat(paths, "', '") .. "'"
end

local function joined(...)
  local all = {}
  for _, list in ipairs({ ... }) do
    for _, path in ipairs(list) do
      table.insert(all, path)
    end
  end
  return all
end

-- Returns those of the paths whose values are neither null nor empty.
local function filled(paths, record)
  local found = {}
  for _, path in ipairs(paths) do
    local value = fields.value_at(record.value, path)
    if value ~= nil and value ~= null and value ~= "" and (type(value) ~= "table" or next(value) ~= nil) then
      table.insert(found, path)
    end
  end
  return found
end

-- Returns a rule whose argument is a list of paths. `allows` gets the number of filled fields and that of all.
local function counting(text, allows, runs_with_errors)
  return {
    runs_with_errors = runs_with_errors,
    paths = joined,
    test = function(paths, record)
      return not allows(#filled(paths, record), #paths) and text .. ": " .. quoted(paths) or nil
    end,
  }
end

local NONE_FILLED = "at least one of these fields must be non-empty: %s"

local checks = {}

checks.at_least_one_of = {
  runs_with_errors = true,
  paths = joined,
  test = function(paths, record)
    if #filled(paths, record) == 0 then
      return (record.is_update and "when updating, " or "") .. NONE_FILLED:format(quoted(paths))
    end
  end,
}

checks.only_one_of = counting("exactly one of these fields must be non-empty", function(count)
  return count == 1
end, true)

checks.mutually_required = counting("all or none of these fields must be set", function(count, all)
  return count == 0 or count == all
end)

checks.mutually_exclusive = counting("only one or none of these fields must be set", function(count)
  return count < 2
end)

checks.distinct = {
  runs_with_errors = true,
  paths = joined,
  test = function(paths, record)
    local seen = {}
    for _, path in ipairs(filled(paths, record)) do
      local value = fields.value_at(record.value, path)
      if seen[value] then
        return "values of these fields must be distinct: " .. quoted(paths)
      end
      seen[value] = true
    end
  end,
}

checks.mutually_exclusive_sets = {
  paths = function(rule)
    return joined(rule.set1, rule.set2)
  end,
  test = function(rule, record)
    local first, second = filled(rule.set1, record), filled(rule.set2, record)
    if #first > 0 and #second > 0 then
      return ("these sets are mutually exclusive: (%s), (%s)"):format(quoted(first), quoted(second))
    end
  end,
}

checks.conditional = {
  runs_with_errors = true,
  paths = function(rule)
    return { rule.if_field, rule.then_field }
  end,
  test = function(rule, record)
    if record.problem(rule.if_field, rule.if_match) then
      return nil
    end
    local problem = record.problem(rule.then_field, rule.then_match)
    if problem then
      fields.put(record.errors, rule.then_field, problem)
      -- Kong shows its own text for a missing value.
      local text = problem ~= "required field missing" and rule.then_err
      return (text or "failed conditional validation given value of field '%s'"):format(rule.if_field)
    end
  end,
}

checks.conditional_at_least_one_of = {
  runs_with_errors = true,
  paths = function(rule)
    return joined({ rule.if_field }, rule.then_at_least_one_of, rule.else_then_at_least_one_of)
  end,
  test = function(rule, record)
    local paths, text = rule.then_at_least_one_of, rule.then_err
    if record.problem(rule.if_field, rule.if_match) then
      if not rule.else_match or record.problem(rule.if_field, rule.else_match) then
        return nil
      end
      paths, text = rule.else_then_at_least_one_of, rule.else_then_err
    end
    return #filled(paths, record) == 0 and (text or NONE_FILLED):format(quoted(paths)) or nil
  end,
}

checks.custom_entity_check = {
  paths = function(rule)
    return rule.field_sources or {}
  end,
  test = function(rule, record)
    local sources = {}
    for _, path in ipairs(rule.field_sources or {}) do
      fields.put(sources, path, fields.value_at(record.value, path))
    end
    -- Fields of a record that is null do not exist.
    if next(sources) == nil then
      return nil
    end
    local is_valid, problem, own_text = rule.fn(sources)
    return not is_valid and (own_text or problem or "failed entity check: custom_entity_check") or nil
  end,
}

return checks
