-- What the node does with the schema of a plugin. Each function gets the table that the schema's module returned.

local array_mt = require("cjson").array_mt
local fields = require("tidegate.schema.fields")
local null = ngx.null

local plugin = {}

local function is_list(field)
  return field.type == "array" or field.type == "set"
end

-- As in Kong, records are required unless they say otherwise, so that they are filled with their defaults.
local function require_records(record)
  for _, field in fields.each(record.fields) do
    if field.type == "record" then
      field.required = field.required ~= false
      require_records(field)
    end
  end
end

-- Returns a copy of a definition that JSON can express.
local function without_functions(value)
  if type(value) == "number" and (value ~= value or math.abs(value) == math.huge) then
    return tostring(value)
  elseif type(value) ~= "table" then
    return value
  end
  local copy = {}
  for key, member in pairs(value) do
    if type(member) ~= "function" then
      copy[key] = without_functions(member)
    end
  end
  if (value.type == "map" or value.type == "record") and type(value.default) == "table" then
    setmetatable(copy.default, nil)
  end
  return setmetatable(copy, next(value) == nil and array_mt or nil)
end

-- Whether a shorthand is the old name of one field. The declaration handles those.
local function is_alias(shorthand)
  local targets = shorthand.deprecation and shorthand.deprecation.replaced_with
  return targets and #targets == 1 and not targets[1].reverse_mapping_function
end

-- Returns the names of the shorthands below a record that are aliases, as a set of dotted paths.
local function aliases(record, prefix, found)
  for name, shorthand in fields.each(record.shorthand_fields) do
    found[prefix .. name] = is_alias(shorthand) or nil
  end
  for name, field in fields.each(record.fields) do
    aliases(field, prefix .. name .. ".", found)
  end
  return found
end

-- Returns the schema as `/schemas/plugins/NAME` shows it, and its aliases. If the schema has a mistake, returns nil and
-- a table with its `path` and `text`.
function plugin.describe(schema)
  local is_valid, mistake = pcall(require("tidegate.schema.review"), schema)
  if not is_valid then
    return nil, type(mistake) == "table" and mistake or { path = "", text = mistake }
  end
  require_records(schema)
  local described = without_functions({ fields = schema.fields, entity_checks = schema.entity_checks or {} })
  return described, aliases(schema, "", {})
end

-- Returns the errors of an entity, which include `known`, or nil.
function plugin.check(schema, entity, known, is_update)
  return require("tidegate.schema.check").record(schema, entity, known, is_update)
end

-- Adds the members of `new` to `into`. Those that the client sent itself win if `keeps` is set.
local function merge(into, new, keeps)
  for name, value in pairs(new) do
    local present = into[name]
    if type(value) == "table" and type(present) == "table" and value[1] == nil then
      merge(present, value, keeps)
    elseif present == nil or present == null or not keeps then
      into[name] = value
    end
  end
end

local LUA_TYPES = { string = "string", boolean = "boolean", number = "number", integer = "number" }

-- Replaces the shorthands in a client's input by what their functions return. Returns the errors, or nil.
function plugin.expand(record, input)
  local errors = {}
  for name, shorthand in fields.each(record.shorthand_fields) do
    local value = input[name]
    if value ~= nil and not is_alias(shorthand) then
      local has_type = value == null or type(value) == (LUA_TYPES[shorthand.type] or "table")
      local article = shorthand.type:find("^[ai]") and "an " or "a "
      local of_type = not has_type and "expected " .. article .. shorthand.type
      errors[name] = of_type or require("tidegate.schema.check").field(shorthand, value)
      if not errors[name] then
        input[name] = nil
        merge(input, shorthand.func(value) or {}, shorthand.deprecation)
      end
    end
  end
  for name, field in fields.each(record.fields) do
    if field.type == "record" and type(input[name]) == "table" then
      errors[name] = plugin.expand(field, input[name])
    end
  end
  return next(errors) and errors
end

-- Returns a stored value as handlers get it. It may have been stored for an earlier version of the schema.
local function for_handler(field, value)
  if value == nil or (value == null and field.required) then
    value = fields.copy(field.default)
    if value == nil and field.type == "record" and field.required then
      value = {}
    end
  end
  if value == null then
    return nil
  elseif type(value) ~= "table" or field.type == "foreign" then
    return value
  end
  local result = {}
  if field.type == "record" then
    for name, member in fields.each(field.fields) do
      result[name] = for_handler(member, value[name])
    end
    return result
  end
  for key, item in pairs(value) do
    result[key] = for_handler(field.elements or field.values or {}, item)
  end
  if field.type == "set" and result[1] ~= nil then
    -- A set also has its elements as keys.
    local members = {}
    for _, item in ipairs(result) do
      members[item] = true
    end
    return setmetatable(result, { __index = members })
  end
  return setmetatable(result, is_list(field) and array_mt or nil)
end

-- Returns the table that handlers get: the stored config with the members of `about`.
function plugin.config(schema, stored, about)
  require_records(schema)
  local config = for_handler(fields.definition_at(schema, "config") or {}, stored) or {}
  for name, value in pairs(about) do
    config[name] = value
  end
  return config
end

return plugin
