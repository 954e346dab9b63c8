-- The module `kong.db.schema.typedefs`: ready definitions of fields.

local _, internal = ...
local define = require("kong.db.schema").define
local null = ngx.null

local typedefs = {}

local function add(name, definition)
  typedefs[name] = define(definition)
end

-- Returns the validator for one of the formats that tidegate's own entities use.
local function format(name)
  return function(text)
    return internal.check_format(name, text)
  end
end

for _, name in ipairs({
  "certificate", "cidr_v4", "cookie_name", "header_name", "host", "host_with_optional_port", "ip", "ip_or_cidr", "key",
  "path", "router_path", "sni", "url", "wildcard_host",
}) do
  add(name, { type = "string", custom_validator = format(name) })
end
typedefs.cidr = typedefs.cidr_v4
typedefs.redis_host = typedefs.host
typedefs.redis_server_name = typedefs.sni

add("name", {
  type = "string",
  unique = true,
  custom_validator = function(name)
    if name:find("[^%w._~-]") then
      return nil, ("invalid value '%s': it must only contain alphanumeric and '., -, _, ~' characters"):format(name)
    end
    return true
  end,
})
add("utf8_name", { type = "string", unique = true, custom_validator = format("utf8_name") })
add("tag", { type = "string", required = true, custom_validator = format("tag") })
add("tags", { type = "set", elements = typedefs.tag })
add("capability", { type = "string" })
add("uuid", { type = "string", uuid = true, auto = true })
add("semantic_version", {
  type = "string",
  match_all = { { pattern = "^%d", err = "invalid version number: must be in format of X.Y.Z" } },
  match_none = { { pattern = "%.%.", err = "must not have empty version segments" } },
})

add("port", { type = "integer", between = { 0, 65535 } })
add("timeout", { type = "integer", between = { 0, 2 ^ 31 - 2 } })
add("ttl", { type = "number", between = { 0, 1e8 } })
add("auto_timestamp_s", { type = "integer", timestamp = true, auto = true })
add("auto_timestamp_ms", { type = "number", timestamp = true, auto = true })

for _, scope in ipairs({ "route", "service", "consumer", "consumer_group" }) do
  add("no_" .. scope, { type = "foreign", reference = scope .. "s", eq = null })
end

local HTTP = { "grpc", "grpcs", "http", "https" }
add("protocol", {
  type = "string",
  one_of = { "grpc", "grpcs", "http", "https", "tcp", "tls", "tls_passthrough", "udp" },
})
add("protocols", { type = "set", required = true, default = HTTP, elements = typedefs.protocol })
add("protocols_http", { type = "set", required = true, default = HTTP, elements = { type = "string", one_of = HTTP } })

local ADDRESS = {
  type = "record",
  fields = { { ip = typedefs.ip_or_cidr }, { port = typedefs.port } },
  entity_checks = { { at_least_one_of = { "ip", "port" } } },
}
add("sources", { type = "set", elements = ADDRESS })
add("destinations", { type = "set", elements = ADDRESS })
add("http_method", { type = "string", match = "^%u+$" })
add("methods", { type = "set", elements = typedefs.http_method })
add("hosts", { type = "array", elements = { type = "string", custom_validator = format("route_host") } })
add("router_paths", { type = "array", elements = typedefs.router_path })
add("headers", {
  type = "map",
  keys = typedefs.header_name,
  values = { type = "array", elements = { type = "string" } },
})
for _, name in ipairs({ "sources", "destinations", "methods", "hosts", "headers" }) do
  add("no_" .. name, typedefs[name]({ eq = null }))
end
add("no_paths", typedefs.router_paths({ eq = null }))

add("lua_code", {
  type = "map",
  keys = { type = "string" },
  values = {
    type = "string",
    custom_validator = function(code)
      local compiled, problem = loadstring(code, nil, "t")
      return compiled ~= nil, problem and "Error parsing function: " .. problem
    end,
  },
})

add("pem", {
  type = "record",
  required = false,
  fields = {
    { private_key = typedefs.key({ referenceable = true, encrypted = true }) },
    { public_key = { type = "string", referenceable = true, custom_validator = format("public_key") } },
  },
  entity_checks = { { at_least_one_of = { "private_key", "public_key" } } },
})

local JWK_MEMBERS = "issuer kty use key_ops alg kid x5u x5c x5t x5t#S256 k x y crv n e d p q dp dq qi oth r t"
local jwk_fields = {}
for name in JWK_MEMBERS:gmatch("%S+") do
  local is_list = name == "key_ops" or name == "x5c"
  local field = is_list and { type = "array", elements = { type = "string" } } or { type = "string" }
  field.required = name == "kid"
  table.insert(jwk_fields, { [name] = field })
end
add("jwk", { type = "record", required = false, fields = jwk_fields })

add("queue", {
  type = "record",
  fields = {
    { max_batch_size = { type = "integer", default = 1, between = { 1, 1e6 } } },
    { max_coalescing_delay = { type = "number", default = 1, between = { 0, 3600 } } },
    { max_entries = { type = "integer", default = 10000, between = { 1, 1e6 } } },
    { max_bytes = { type = "integer" } },
    { max_retry_time = { type = "number", default = 60 } },
    { initial_retry_delay = { type = "number", default = 0.01, between = { 0.001, 1e6 } } },
    { max_retry_delay = { type = "number", default = 60, between = { 0.001, 1e6 } } },
    { concurrency_limit = { type = "integer", default = 1, one_of = { -1, 1 } } },
  },
})

local READ_FORMATS = { "jaeger", "gcp", "w3c", "aws", "b3", "datadog", "ot" }
local SENT_FORMATS = { "b3-single", unpack(READ_FORMATS) }
add("propagation", {
  type = "record",
  fields = {
    { extract = { type = "array", elements = { type = "string", one_of = READ_FORMATS } } },
    { clear = { type = "array", elements = typedefs.header_name } },
    { inject = { type = "array", elements = { type = "string", one_of = { "preserve", unpack(SENT_FORMATS) } } } },
    { default_format = { type = "string", required = true, one_of = SENT_FORMATS } },
  },
})

return setmetatable(typedefs, {
  __index = function(_, name)
    error(("schema typedef error: definition %s does not exist"):format(tostring(name)), 2)
  end,
})
