local cjson = require("cjson.safe")
local http = require("resty.http")

-- Above rate-limiting (910), so that limits apply to requests with a valid token.
local TokenCheck = { PRIORITY = 1000, VERSION = "1.0.0" }

-- Returns the name of the user, nil for an invalid token, or nil and the reason why that is unknown.
local function ask(config, authorization)
  local client = http.new()
  client:set_timeout(config.timeout)
  local response, failure = client:request_uri(config.url, { headers = { Authorization = authorization } })
  if not response then
    return nil, failure
  elseif response.status == 401 then
    return nil
  end
  local answer = response.status == 200 and cjson.decode(response.body)
  if type(answer) ~= "table" or type(answer.user) ~= "string" then
    return nil, "unexpected response with status " .. response.status
  end
  return answer.user
end

function TokenCheck.access(_, config)
  local authorization = kong.request.get_header("Authorization")
  if not authorization then
    return kong.response.exit(401, { message = "no token" })
  end

  -- Concurrent requests with the same token cause one call. The cache keeps answers, but not failures.
  local key = "token-check:" .. config.url .. " " .. authorization
  local lifetimes = { ttl = config.cache_seconds, neg_ttl = config.cache_seconds }
  local user, failure = kong.cache:get(key, lifetimes, ask, config, authorization)
  if failure then
    kong.log.err("cannot check a token: ", failure)
    return kong.response.exit(503, { message = "cannot check the token" })
  elseif not user then
    return kong.response.exit(401, { message = "invalid token" })
  end
  kong.service.request.set_header(config.user_header, user)
end

return TokenCheck
