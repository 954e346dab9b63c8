-- `kong.plugins.jwt.jwt_parser`.

local add_error = require("kong.tools.table").add_error
local cjson = require "cjson.safe"
local encoding = require "tidegate.encoding"
local jws = require "tidegate.jws"

local Token = {}
Token.__index = Token

local function decode_json(segment)
  local text = segment and encoding.from_base64url(segment)
  local value = text and cjson.decode(text)
  return type(value) == "table" and value or nil
end

-- Parses a token without verifying it.
function Token.new(_, text)
  if type(text) ~= "string" then
    error("Token must be a string, got " .. tostring(text), 2)
  end
  local token = { token = text }
  token.header_64, token.claims_64, token.signature_64 = text:match("^([^.]*)%.([^.]*)%.(.*)$")
  token.header, token.claims = decode_json(token.header_64), decode_json(token.claims_64)
  if not (token.header and token.claims) then
    return nil, "invalid JSON"
  elseif not jws.is_supported(token.header.alg) then
    return nil, "invalid alg"
  end
  token.signature = jws.decode_signature(token.signature_64, token.header_64 .. token.claims_64, token.header)
  if not token.signature then
    return nil, "invalid signature"
  end
  return setmetatable(token, Token)
end

function Token:verify_signature(key)
  return jws.verify(self.header.alg, key, self.header_64 .. "." .. self.claims_64, self.signature) == true
end

function Token.base64_decode(_, text)
  return encoding.from_base64url(text)
end

-- `names` lists `exp` and `nbf`. Returns true, or false and the problem of each claim.
function Token:verify_registered_claims(names)
  local now, problems = ngx.time(), nil
  for _, name in pairs(names or {}) do
    assert(name == "exp" or name == "nbf", "only the claims exp and nbf can be verified")
    local time = self.claims[name]
    local problem = type(time) ~= "number" and "must be a number"
      or name == "exp" and time <= now and "token expired"
      or name == "nbf" and time > now and "token not valid yet"
    problems = problem and add_error(problems, name, problem) or problems
  end
  return problems == nil, problems
end

function Token:check_maximum_expiration(seconds)
  local expiry = self.claims.exp
  if seconds > 0 and (type(expiry) ~= "number" or expiry > ngx.time() + seconds) then
    return false, { exp = "exceeds maximum allowed expiration" }
  end
  return true
end

function Token.encode(claims, key, algorithm, header)
  algorithm = algorithm or "HS256"
  if type(claims) ~= "table" then
    error("Argument #1 must be table", 2)
  elseif type(key) ~= "string" then
    error("Argument #2 must be string", 2)
  elseif not jws.is_supported(algorithm) then
    error("Algorithm not supported", 2)
  end
  local function segment(value)
    return encoding.base64url(assert(cjson.encode(value)))
  end
  local message = segment(header or { typ = "JWT", alg = algorithm }) .. "." .. segment(claims)
  return message .. "." .. encoding.base64url(assert(jws.sign(algorithm, key, message)))
end

return Token
