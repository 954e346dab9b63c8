-- kong.db: one object for each kind of entities, made when it is first used.
local internal = ...
local node = internal.db
local error, type = error, type

local WORKSPACE = node.workspace()

local function id_of(key, name)
  if type(key) ~= "table" then
    error(name .. " must be a table", 3)
  end
  -- Not nil, so that the key is refused like any other invalid one.
  return key.id or false
end

local function entity_of(entity)
  if type(entity) ~= "table" then
    error("entity must be a table", 3)
  end
  return entity
end

local function key_part(value)
  if type(value) == "table" then
    value = value.id
  end
  return (value == nil or value == ngx.null) and "" or tostring(value)
end

-- The node makes the same keys when an entity changes; see `node/entity_keys.rs`.
local function cache_key(schema, a, b, c, d, e)
  if type(a) == "table" then
    local entity, fields = a, schema.cache_key or {}
    a, b, c, d, e = entity[fields[1]], entity[fields[2]], entity[fields[3]], entity[fields[4]], entity[fields[5]]
    if key_part(a) == "" and key_part(b) == "" then
      a = entity.id
    end
  elseif type(a) ~= "string" then
    error("key must be a string or an entity table", 3)
  end
  return table.concat({ schema.name, key_part(a), key_part(b), key_part(c), key_part(d), key_part(e), WORKSPACE }, ":")
end

-- Returns an iterator over the entities of all pages. After an error it returns false and the message once.
local function each(page)
  local rows, err, err_t, offset = page(nil)
  local at = 0
  return function()
    at = at + 1
    while rows and not rows[at] and offset do
      rows, err, err_t, offset = page(offset)
      at = 1
    end
    if err then
      local message = err
      err = nil
      return false, message, err_t
    end
    return rows and rows[at]
  end
end

local function add_field_methods(dao, kind, name, field)
  if field.unique then
    dao["select_by_" .. name] = function(_, value, options)
      return node.select_by(kind, options, name, value)
    end
    dao["update_by_" .. name] = function(_, value, changes, options)
      local found = node.select_by(kind, nil, name, value)
      if not found then
        return node.not_found(name, value)
      end
      return dao:update(found, changes, options)
    end
    dao["upsert_by_" .. name] = function(_, value, entity, options)
      local found = node.select_by(kind, nil, name, value)
      return node.write(kind, options, found and found.id, kong.table.merge(entity_of(entity), { [name] = value }))
    end
    dao["delete_by_" .. name] = function(_, value, options)
      local found = node.select_by(kind, nil, name, value)
      if not found then
        return true
      end
      return dao:delete(found, options)
    end
  elseif field.type == "foreign" then
    dao["page_for_" .. name] = function(_, key, size, offset, options)
      return node.page(kind, options, size, offset, name, id_of(key, "foreign_key"))
    end
    dao["each_for_" .. name] = function(_, key, size, options)
      local id = id_of(key, "foreign_key")
      return each(function(offset)
        return node.page(kind, options, size, offset, name, id)
      end)
    end
  end
end

-- Returns a key of the kind `keys` as an object of resty.openssl.pkey.
local function load_key(key, part)
  local pkey = require "resty.openssl.pkey"
  local text = key.jwk or key.pem and key.pem[part]
  if not text then
    return nil, "the key has no " .. part
  end
  local loaded, err = pkey.new(text, { format = key.jwk and "JWK" or "PEM" })
  if loaded and part == "private_key" and not loaded:is_private() then
    return nil, "could not load a private key from public key material"
  end
  return loaded, err
end

local function new_dao(kind, schema)
  local dao = { schema = schema }

  function schema.extract_pk_values(_, entity)
    return { id = entity.id }
  end

  function dao.cache_key(_, ...)
    return (cache_key(schema, ...))
  end

  function dao.select(_, key, options)
    return node.select(kind, options, id_of(key, "primary_key"))
  end

  function dao.select_by_cache_key(_, key, options)
    if not schema.cache_key then
      error("entity does not have a cache_key defined", 2)
    end
    key = type(key) == "string" and key or cache_key(schema, key)
    local entity = node.select_by_cache_key(kind, options, key)
    -- If the key has only one field, Kong takes the value of that field.
    return entity or not schema.cache_key[2] and node.select_by(kind, options, schema.cache_key[1], key) or nil
  end

  function dao.page(_, size, offset, options)
    return node.page(kind, options, size, offset)
  end

  function dao.each(_, size, options)
    return each(function(offset)
      return node.page(kind, options, size, offset)
    end)
  end

  function dao.insert(_, entity, options)
    return node.write(kind, options, nil, entity_of(entity))
  end

  function dao.upsert(_, key, entity, options)
    return node.write(kind, options, id_of(key, "primary_key"), entity_of(entity))
  end

  function dao.delete(_, key, options)
    return node.write(kind, options, id_of(key, "primary_key"))
  end

  function dao.update(_, key, changes, options)
    return node.write(kind, options, id_of(key, "primary_key"), entity_of(changes), true)
  end

  for name, field in pairs(schema.fields) do
    add_field_methods(dao, kind, name, field)
  end
  if kind == "keys" then
    dao.get_pubkey = function(_, key) return load_key(key, "public_key") end
    dao.get_privkey = function(_, key) return load_key(key, "private_key") end
  end
  return dao
end

kong.default_workspace = WORKSPACE
kong.db = setmetatable({ strategy = kong.configuration.database }, {
  __index = function(db, kind)
    local schema = node.schema(kind)
    if schema then
      -- Code that only asks for cache keys depends on their invalidation, too.
      node.follow_changes()
      db[kind] = new_dao(kind, schema)
      return db[kind]
    end
  end,
})
