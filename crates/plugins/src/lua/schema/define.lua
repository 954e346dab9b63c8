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

return {
  define = function(definition)
    return setmetatable(definition, Callable)
  end,
}
