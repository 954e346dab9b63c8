-- `kong.ctx`, `ngx.ctx`, and the functions of `kong` that return what Kong keeps in `ngx.ctx`.
--
-- Kong's members of `ngx.ctx` are computed when code reads them. Those that other plugins can change are never stored
-- in the table, so that each read and each assignment reaches its metatable.
local internal = ...

local rawset, setmetatable, type = rawset, setmetatable, type
local request_values, identity, plugin_id = internal.request_values, internal.identity, kong.plugin.get_id
local service, read_variable = kong.service, internal.read_variable

-- The values of code that runs without a request, by its coroutine.
local values_without_request = setmetatable({}, { __mode = "k" })

-- Returns the table with the values of the running request or timer, the verified JWT, and whether there is a request.
local function current()
  local values, token = request_values()
  if values then
    return values, token, true
  end
  local thread = coroutine.running() or values_without_request
  values_without_request[thread] = values_without_request[thread] or {}
  return values_without_request[thread], nil, false
end

-- kong.ctx

local function key_of(name)
  return name == "plugin" and "plugin " .. (plugin_id() or "") or (name == "shared" or name == "core") and name
end

kong.ctx = setmetatable({}, {
  __index = function(_, name)
    local key = key_of(name)
    if not key then
      return nil
    end
    local values, token = current()
    local found = values[key] or {}
    values[key] = found
    if token and key == "shared" and values.token ~= token then
      found.authenticated_jwt_token, values.token = token, token
    end
    return found
  end,
  __newindex = function(members, name, value)
    local key = key_of(name)
    if key then
      current()[key] = value
    else
      rawset(members, name, value)
    end
  end,
})

-- Consumers and credentials. Each table is kept with the id for which it stands, because plugins can set another.

local CREDENTIAL_KINDS =
  { "keyauth_credentials", "jwt_secrets", "basicauth_credentials", "hmacauth_credentials", "oauth2_credentials" }

local function load_credential(id)
  for _, kind in ipairs(CREDENTIAL_KINDS) do
    local found = kong.db and kong.db[kind] and kong.db[kind]:select({ id = id })
    if found then
      return found
    end
  end
  -- The credentials of `ldap-auth` are no entities.
  return { id = id, username = read_variable("http_x_credential_identifier") }
end

local function consumer()
  local values, id = (current()), identity()
  if values.consumer_id ~= id then
    values.consumer, values.consumer_id = internal.consumer(), id
  end
  return values.consumer
end

local function credential()
  local values, _, id = (current()), identity()
  if values.credential_id ~= id then
    values.credential, values.credential_id = id and load_credential(id), id
  end
  return values.credential
end

local function set_consumer(value)
  local values = current()
  values.consumer, values.consumer_id = value, (internal.set_consumer(value))
end

local function set_credential(value)
  local values = current()
  values.credential, values.credential_id = value, select(2, internal.set_credential(value))
end

-- ngx.ctx

-- Returns a function that computes a value once per request. A value that is nil is computed again.
local function once(name, compute)
  return function()
    local values = current()
    values[name] = values[name] or compute()
    return values[name]
  end
end

local function in_workspace(name)
  return once(name, function()
    local entity = internal[name]()
    return entity and rawset(entity, "ws_id", kong.default_workspace)
  end)
end

local route_entity, service_entity = in_workspace("route"), in_workspace("service")

-- Returns the path of a route that has matched: a regular expression without its `~`, or else the longest prefix.
local function matched_path(paths)
  local path, longest = kong.request.get_path(), nil
  for _, candidate in ipairs(paths or {}) do
    if candidate:sub(1, 1) == "~" then
      if #paths == 1 or select(2, pcall(ngx.re.find, path, candidate:sub(2), "a")) == 1 then
        return candidate:sub(2)
      end
    elseif path:sub(1, #candidate) == candidate and #candidate > #(longest or "") then
      longest = candidate
    end
  end
  return longest
end

local function router_matches()
  local route = route_entity()
  if not route then
    return nil
  end
  local captures = kong.request.get_uri_captures()
  local all = kong.table.merge(captures.unnamed, captures.named)
  return { uri = matched_path(route.paths), uri_captures = next(all) and all or nil }
end

-- The members of `balancer_data` that have another name in a service.
local SERVICE_MEMBERS = { send_timeout = "write_timeout", hostname = "host" }
local TIMEOUTS = { connect_timeout = 1, send_timeout = 2, write_timeout = 2, read_timeout = 3 }

local balancer_data = {}

function balancer_data.__index(_, name)
  if name == "scheme" then
    return read_variable("upstream_scheme")
  end
  return internal.destination()[name] or (service_entity() or {})[SERVICE_MEMBERS[name] or name]
end

function balancer_data.__newindex(data, name, value)
  if name == "host" then
    if not service.set_upstream(value) then
      internal.set_target(value, data.port)
    end
  elseif name == "port" then
    internal.set_target(data.host, tonumber(value))
    -- An upstream has its own ports.
    service.set_upstream(data.host)
  elseif name == "scheme" then
    service.request.set_scheme(value)
  elseif name == "retries" then
    service.set_retries(value)
  elseif TIMEOUTS[name] then
    local timeouts = { data.connect_timeout, data.send_timeout, data.read_timeout }
    timeouts[TIMEOUTS[name]] = value
    service.set_timeouts(unpack(timeouts))
  else
    rawset(data, name, value)
  end
end

local READERS = {
  authenticated_consumer = consumer,
  authenticated_credential = credential,
  authenticated_jwt_token = function()
    return (select(2, current()))
  end,
  -- Stored in the table, so that code can add a group to the list.
  authenticated_groups = function()
    local groups = internal.authenticated_groups()
    rawset(current().ngx, "authenticated_groups", groups)
    return groups
  end,
  route = route_entity,
  service = service_entity,
  router_matches = once("router_matches", router_matches),
  balancer_data = once("balancer_data", function()
    return route_entity() and setmetatable({}, balancer_data)
  end),
  workspace = function()
    return kong.default_workspace
  end,
  plugin_id = plugin_id,
  host_port = kong.request.get_port,
  scheme = kong.request.get_scheme,
  request_uri = kong.request.get_path_with_query,
  request_id = function()
    return read_variable("kong_request_id")
  end,
  buffered_proxying = function()
    return internal.is_buffered() or nil
  end,
  KONG_PROXIED = function()
    return internal.timing().KONG_PROXY_LATENCY and true
  end,
}

local WRITERS = {
  authenticated_consumer = set_consumer,
  authenticated_credential = set_credential,
  buffered_proxying = function(is_on)
    if is_on then
      service.request.enable_buffering()
    end
  end,
}

local of_request = {}

-- Code can pass the table to a timer, where the request is gone.
local function is_running(context)
  local values, _, has_request = current()
  return has_request and values.ngx == context
end

function of_request.__index(context, name)
  local read = READERS[name]
  if read and is_running(context) then
    return (read())
  elseif type(name) == "string" and name:sub(1, 5) == "KONG_" and is_running(context) then
    return internal.timing()[name]
  end
  return nil
end

function of_request.__newindex(context, name, value)
  if WRITERS[name] and is_running(context) then
    WRITERS[name](value)
  else
    rawset(context, name, value)
  end
end

function internal.read_context()
  local values = current()
  values.ngx = values.ngx or setmetatable({}, of_request)
  return values.ngx
end

function internal.write_context(context)
  current().ngx = getmetatable(context) and context or setmetatable(context, of_request)
end

-- kong.client, kong.router

local function routed(name)
  return function()
    internal.check_routed()
    return internal.read_context()[name]
  end
end

kong.client.get_consumer = routed("authenticated_consumer")
kong.client.get_credential = routed("authenticated_credential")
kong.router = { get_route = routed("route"), get_service = routed("service") }

function kong.client.authenticate(new_consumer, new_credential)
  internal.check_access()
  if new_consumer ~= nil and type(new_consumer) ~= "table" then
    error("consumer must be a table or nil", 2)
  elseif new_credential ~= nil and type(new_credential) ~= "table" then
    error("credential must be a table or nil", 2)
  elseif not new_consumer and not new_credential then
    error("either credential or consumer must be provided", 2)
  end
  set_consumer(new_consumer)
  set_credential(new_credential)
end
