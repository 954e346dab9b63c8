-- Finds the mistakes in the definition of a schema. Raises the first one as `{ path = ..., text = ... }`.

local entity_checks = require("tidegate.schema.entity_checks")
local fields = require("tidegate.schema.fields")
local validators = require("tidegate.schema.validators")

-- The types of fields, each with the attributes that it needs.
local TYPES = {
  string = {}, number = {}, integer = {}, boolean = {}, foreign = { "reference" },
  array = { "elements" }, set = { "elements" }, map = { "keys", "values" }, record = { "fields" },
}

-- The attributes of fields with their types in Lua.
local ATTRIBUTES = {
  type = "string", required = "boolean", default = "any", description = "string", examples = "table", err = "string",
  auto = "boolean", unique = "boolean", unique_across_ws = "boolean", immutable = "boolean", transient = "boolean",
  abstract = "boolean", generate_admin_api = "boolean", encrypted = "boolean", referenceable = "boolean",
  reference = "string", on_delete = "string", deprecation = "table", func = "function",
  elements = "table", keys = "table", values = "table",
  fields = "table", entity_checks = "table", shorthand_fields = "table",
}
for _, validator in ipairs(validators) do
  ATTRIBUTES[validator.name] = validator.argument
end

-- The validators that only some types of fields can have.
local TYPES_OF_VALIDATORS = {
  between = "integer number", timestamp = "integer number", one_of = "string integer number",
  match = "string", is_regex = "string", uuid = "string", contains = "array set", len_eq = "string array set map",
}

-- The fields of the entity that a schema can define, with their types.
local ENTITY = {
  config = "record", protocols = "set", route = "foreign", service = "foreign", consumer = "foreign",
  consumer_group = "foreign", id = "string", name = "string", instance_name = "string", enabled = "boolean",
  tags = "set", created_at = "integer", updated_at = "integer",
}

local function ensure(condition, path, text, ...)
  if not condition then
    error({ path = path, text = text:format(...) })
  end
end

local function below(path, name)
  return path == "" and name or path .. "." .. name
end

-- Checks that a list has the form `{ { name = table }, ... }`.
local function review_list(list, path, attribute)
  for key, entry in pairs(list) do
    local name, definition = next(type(entry) == "table" and entry or {})
    local is_entry = type(key) == "number" and type(name) == "string" and next(entry, name) == nil
    ensure(is_entry, path, "'%s' must be a list of tables with one key each, such as { { name = ... } }", attribute)
    ensure(type(definition) == "table", below(path, name), "'%s' must be a table", name)
  end
end

local review_field

local function review_record(record, path)
  for _, attribute in ipairs({ "fields", "shorthand_fields", "entity_checks" }) do
    review_list(record[attribute] or {}, path, attribute)
  end
  for name, field in fields.each(record.fields) do
    review_field(field, below(path, name))
  end
  for name, field in fields.each(record.shorthand_fields) do
    ensure(field.func, below(path, name), "a shorthand must declare 'func'")
    review_field(field, below(path, name))
  end
  for name, rule in fields.each(record.entity_checks) do
    ensure(entity_checks[name], below(path, name), "unknown entity check")
    ensure(pcall(entity_checks[name].paths, rule), below(path, name), "the entity check lacks a list of fields")
  end
end

function review_field(field, path)
  ensure(field.type, path, "missing type declaration")
  ensure(field.type ~= "json", path, "tidegate lacks the type 'json': use a record, a map or a string")
  ensure(TYPES[field.type], path, "invalid type: %s", tostring(field.type))
  for _, attribute in ipairs(TYPES[field.type]) do
    ensure(field[attribute], path, "field of type '%s' must declare '%s'", field.type, attribute)
  end
  for attribute, value in pairs(field) do
    local wanted, types = ATTRIBUTES[attribute], TYPES_OF_VALIDATORS[attribute]
    ensure(wanted, path, "unknown attribute '%s'", tostring(attribute))
    ensure(wanted == "any" or type(value) == wanted, path, "'%s' must be a %s", attribute, wanted)
    local fits = not types or types:find(field.type)
    ensure(fits, path, "field of type '%s' cannot have attribute '%s'", field.type, attribute)
  end
  for _, attribute in ipairs({ "elements", "keys", "values" }) do
    if field[attribute] then
      review_field(field[attribute], path)
    end
  end
  if field.type == "record" then
    review_record(field, path)
  end
end

return function(schema)
  ensure(type(schema) == "table", "", "the module must return a table")
  ensure(type(schema.name) == "string", "", "'name' must be a string")
  ensure(type(schema.fields) == "table", "", "'fields' must be a table")
  ensure(not schema.transformations, "transformations", "tidegate does not run transformations: use a validator")
  review_record(schema, "")
  for name, field in fields.each(schema.fields) do
    ensure(ENTITY[name], name, "cannot create a new field: put it into the record 'config'")
    ensure(ENTITY[name] == field.type, name, "the type must be '%s'", ENTITY[name])
  end
end
