-- The module `kong.db.schema`, as far as the schemas of plugins use it.

local Callable = {}

-- Returns `changes`, completed with the attributes of the definition.
function Callable.__call(definition, changes)
  local field = changes or {}
  for name, value in pairs(definition) do
    if field[name] == nil then
      field[name] = value
    end
  end
  return field
end

-- By name: functions that take a value and the attribute, and return true, or nil and the error text.
local validators = {}
for _, validator in ipairs(require "tidegate.schema.validators") do
  validators[validator.name] = function(value, attribute)
    local problem = validator.test(value, attribute)
    return not problem or nil, problem
  end
end

return {
  validators = validators,
  define = function(definition)
    return setmetatable(definition, Callable)
  end,
}
