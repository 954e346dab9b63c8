-- Runs the routes of a plugin's `api.lua`, with the arguments and results that they have in Kong.
local _, internal = ...

local cjson = require "cjson"

local METHODS = { "DELETE", "GET", "PATCH", "POST", "PUT" }
-- The statuses for the errors of `kong.db`, by their names.
local STATUSES = {
  ["foreign key violation"] = 400, ["foreign keys unresolved"] = 400, ["invalid offset"] = 400,
  ["invalid options"] = 400, ["invalid primary key"] = 400, ["invalid size"] = 400, ["referenced by others"] = 400,
  ["schema violation"] = 400, ["not found"] = 404, ["operation unsupported"] = 405, ["primary key violation"] = 409,
  ["unique constraint violation"] = 409, ["insufficient memory"] = 507,
}

local admin_routes = {}

-- What `yield_error` raises.
local Yielded = {}

local helpers = {
  yield_error = function(problem)
    error(setmetatable({ problem }, Yielded))
  end,
}

function admin_routes.respond_with_error(problem)
  local status = type(problem) == "table" and STATUSES[problem.name]
  if not status then
    error(type(problem) == "table" and problem.message or tostring(problem), 0)
  end
  return kong.response.exit(status, problem)
end

-- Returns the methods of each path, as the header `Allow` lists them.
function admin_routes.describe(routes)
  if type(routes) ~= "table" then
    error("the module must return a table of routes", 0)
  end
  local described = {}
  for path, route in pairs(routes) do
    if type(path) == "string" and path:sub(1, 1) == "/" and type(route) == "table" then
      local functions, names = route.methods or route, { "OPTIONS" }
      for _, name in ipairs(METHODS) do
        names[#names + 1] = functions[name] and name
      end
      names[#names + 1] = functions.GET and "HEAD"
      table.sort(names)
      described[path] = table.concat(names, ", ")
    end
  end
  return described
end

local function new_request(path, captures, body)
  local query, params = kong.request.get_query(1000), {}
  for _, source in ipairs { query, body, captures } do
    for name, value in pairs(source) do
      params[name] = value
    end
  end
  local headers, method = kong.request.get_headers(1000), kong.request.get_method()
  local url = { path = kong.request.get_raw_path(), query = kong.request.get_raw_query() }
  return {
    params = params,
    args = { uri = query, post = body },
    json = tostring(headers["content-type"]):find("^application/json") and body,
    route_name = path,
    GET = query,
    POST = body,
    req = { method = method, cmd_mth = method, headers = headers, params_get = query, params_post = body,
      parsed_url = url },
  }
end

-- Sends what a function has returned in place of calling `kong.response.exit`: a text, or the options of Lapis.
local function respond(result, options)
  options = type(result) == "table" and result or type(options) == "table" and options or {}
  local status = options.status or ngx.status >= 200 and ngx.status or 200
  local body = options.json ~= nil and cjson.encode(options.json) or type(result) == "string" and result or options[1]
  kong.response.set_headers(options.headers or {})
  local content_type = options.content_type or options.json ~= nil and "application/json" or ngx.header["Content-Type"]
  if body or not ngx.headers_sent then
    return kong.response.exit(status, body, { ["Content-Type"] = content_type or body and "text/html" })
  end
end

local function run(functions, method, request)
  if functions.before then
    local result, problem = functions.before(request, kong.db, helpers)
    if problem then
      error("before has failed: " .. tostring(type(problem) == "table" and problem.message or problem), 0)
    elseif result == nil and ngx.status >= 200 then
      return respond()
    end
  end
  local result, second = functions[method](request, kong.db, helpers)
  if result == nil and second then
    helpers.yield_error(second)
  end
  return respond(result, second)
end

local function finish(functions, request, is_ok, problem, yielded)
  if is_ok then
    return
  elseif not yielded then
    error(problem, 0)
  elseif functions.on_error then
    request.errors = { yielded[1] }
    return respond(functions.on_error(request, kong.db, helpers))
  end
  return admin_routes.respond_with_error(yielded[1])
end

-- `captures`: the parameters in the path. `body`: the members of the JSON or the form.
function admin_routes.serve(routes, path, method, captures, body)
  local functions, request, yielded = routes[path].methods or routes[path], new_request(path, captures, body), nil
  local is_ok, problem = xpcall(run, function(raised)
    yielded = getmetatable(raised) == Yielded and raised or nil
    return internal.explain(raised)
  end, functions, method, request)
  return finish(functions, request, is_ok, problem, yielded)
end

return admin_routes
