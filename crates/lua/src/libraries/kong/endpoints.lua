-- `kong.api.endpoints`: the functions with which the routes of an `api.lua` read and write entities.

local is_valid_uuid = require("kong.tools.uuid").is_valid_uuid

local endpoints = { handle_error = require("tidegate.admin_routes").respond_with_error }

-- Calls a method of `kong.db` for the entity whose id or name is in the path parameter with the name of its kind.
local function on_entity(method, request, db, schema, ...)
  local dao, key = db[schema.name], request.params[schema.name]
  key = type(key) == "table" and key or { id = ngx.unescape_uri(key or "") }
  if schema.endpoint_key and not is_valid_uuid(key.id) then
    return dao[method .. "_by_" .. schema.endpoint_key](dao, key.id, ...)
  end
  return dao[method](dao, key, ...)
end

for _, method in ipairs { "select", "delete" } do
  endpoints[method .. "_entity"] = function(request, db, schema)
    return on_entity(method, request, db, schema, { nulls = true })
  end
end

for _, method in ipairs { "update", "upsert" } do
  endpoints[method .. "_entity"] = function(request, db, schema)
    return on_entity(method, request, db, schema, request.args.post, { nulls = true })
  end
end

function endpoints.insert_entity(request, db, schema)
  return db[schema.name]:insert(request.args.post, { nulls = true })
end

function endpoints.page_collection(request, db, schema)
  local query = request.args.uri
  return db[schema.name]:page(query.size and (tonumber(query.size) or 0), query.offset, { nulls = true })
end

return endpoints
