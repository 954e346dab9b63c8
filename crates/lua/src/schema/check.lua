-- Runs the validators and entity checks of a schema, after the declaration has checked types and filled in defaults.
--
-- Errors are a tree with the structure of the value: a text, a list with null for valid elements, or a record with the
-- texts of its entity checks under `@entity`. `known` is the part of the tree that the declaration has found.

local entity_checks = require("tidegate.schema.entity_checks")
local fields = require("tidegate.schema.fields")
local validators = require("tidegate.schema.validators")
local null = ngx.null

local check = {}

local function is_reference(field, value)
  return field and field.referenceable and type(value) == "string" and value:find("^{vault://.*}$") ~= nil
end

local function problem_of_null(field)
  if field.ne == null then
    return field.err or "value must not be null"
  elseif field.eq ~= nil and field.eq ~= null then
    return "value must be " .. tostring(field.eq)
  elseif field.required and not field.auto then
    return "required field missing"
  end
end

local function problems_of_list(field, items, known, is_update)
  local problems, last = {}, 0
  for position, item in ipairs(items) do
    problems[position] = check.field(field.elements, item, known and known[position], is_update) or null
    last = problems[position] == null and last or position
  end
  for position = #problems, last + 1, -1 do
    problems[position] = nil
  end
  return last > 0 and problems or nil
end

local function problem_of_map(field, map, is_update)
  for key, value in pairs(map) do
    local problem = check.field(field.keys, key, nil, is_update) or check.field(field.values, value, nil, is_update)
    if problem then
      return problem
    end
  end
end

-- Returns the errors of a value, or nil.
function check.field(field, value, known, is_update)
  known = known ~= null and known or nil
  if type(known) == "string" then
    return known
  elseif value == nil or value == null then
    return problem_of_null(field)
  elseif is_reference(field, value) then
    return nil
  end
  local problem = known
  if field.type == "record" then
    -- As in Kong, only the functions of the outermost record can change what is stored.
    problem = check.record(field, fields.copy(value), known, is_update)
  elseif field.type == "array" or field.type == "set" then
    problem = problems_of_list(field, value, known, is_update)
  elseif field.type == "map" then
    problem = known or problem_of_map(field, value, is_update)
  end
  if problem then
    return problem
  end
  for _, validator in ipairs(validators) do
    local argument = field[validator.name]
    if argument ~= nil and (argument or validator.argument == "any") then
      problem = validator.test(value, argument)
      if problem then
        return field.err or problem
      end
    end
  end
end

-- Returns the error of the field at a dotted path, or that of a record around it which is invalid as a whole.
local function error_at(errors, path)
  for segment in path:gmatch("[^.]+") do
    errors = errors[segment]
    if type(errors) ~= "table" then
      break
    end
  end
  return errors
end

-- Whether an entity check can run: the secrets of vaults are unknown here, and most checks need valid fields.
local function can_run(kind, rule, definition, record)
  for _, path in ipairs(kind.paths(rule)) do
    local is_invalid = error_at(record.errors, path) and not (kind.runs_with_errors or rule.run_with_invalid_fields)
    if is_invalid or is_reference(fields.definition_at(definition, path), fields.value_at(record.value, path)) then
      return false
    end
  end
  return true
end

-- Returns the errors of a record, or nil.
function check.record(definition, value, known, is_update)
  local errors = known or {}
  for name, field in fields.each(definition.fields) do
    errors[name] = check.field(field, value[name], errors[name], is_update)
  end

  local record, texts = { value = value, errors = errors, is_update = is_update }, {}
  function record.problem(path, condition)
    local field = setmetatable(fields.copy(condition), { __index = fields.definition_at(definition, path) })
    return error_at(errors, path) or check.field(field, fields.value_at(value, path), nil, is_update)
  end
  for name, rule in fields.each(definition.entity_checks) do
    if can_run(entity_checks[name], rule, definition, record) then
      texts[#texts + 1] = entity_checks[name].test(rule, record)
    end
  end
  errors["@entity"] = texts[1] and texts
  return next(errors) and errors
end

return check
