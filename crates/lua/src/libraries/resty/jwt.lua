-- `resty.jwt`, for signed tokens. Encrypted tokens (JWE) are invalid.

local cjson = require "cjson.safe"
local encoding = require "tidegate.encoding"
local jws = require "tidegate.jws"
local validators = require "resty.jwt-validators"

local jwt = { _VERSION = "0.2.3" }

local IS_OLDER_OPTION =
  { lifetime_grace_period = true, require_nbf_claim = true, require_exp_claim = true, valid_issuers = true }

function jwt.new()
  return setmetatable({}, { __index = jwt })
end

for setter, field in pairs {
  set_alg_whitelist = "alg_whitelist",
  set_trusted_certs_file = "trusted_certs_file",
  set_x5u_content_retriever = "x5u_content_retriever",
  set_payload_encoder = "payload_encoder",
  set_payload_decoder = "payload_decoder",
} do
  jwt[setter] = function(self, value)
    self[field] = value
  end
end

function jwt:jwt_encode(value, is_payload)
  if type(value) == "table" then
    value = assert((is_payload and self.payload_encoder or cjson.encode)(value))
  end
  return encoding.base64url(value)
end

function jwt:jwt_decode(text, as_json, is_payload)
  local bytes = encoding.from_base64url(text)
  if bytes and as_json then
    return ((is_payload and self.payload_decoder or cjson.decode)(bytes))
  end
  return bytes
end

-- A secret may be a function that returns the secret for the `kid` of a token.
local function resolve(secret, header)
  if type(secret) == "string" then
    return secret
  elseif type(secret) ~= "function" then
    return nil, "invalid secret type (must be string or function)"
  elseif not jws.is_symmetric(header.alg) then
    return nil, "secret function can only be used with hmac alg: " .. header.alg
  elseif header.kid == nil then
    return nil, "secret function specified without kid in header"
  end
  return secret(header.kid), "function returned nil for kid: " .. tostring(header.kid)
end

local function signed_part(self, token)
  return (token.raw_header or self:jwt_encode(token.header)) .. "."
    .. (token.raw_payload or self:jwt_encode(token.payload, true))
end

-- Raises a table with a `reason` if the token cannot be signed.
function jwt:sign(secret, token)
  local algorithm = token.header.alg
  if token.header.enc or not jws.is_supported(algorithm) then
    error { reason = "unsupported alg: " .. tostring(algorithm) }
  end
  local message = signed_part(self, token)
  local signature, reason = resolve(secret, token.header)
  if signature then
    signature, reason = jws.sign(algorithm, signature, message)
  end
  return message .. "." .. encoding.base64url(signature or error { reason = reason })
end

function jwt:load_jwt(text)
  local token = { valid = true, verified = false }
  token.raw_header, token.raw_payload, token.signature = tostring(text):match("^([^.]+)%.([^.]+)%.([^.]+)$")
  if not token.signature then
    return { valid = false, verified = false, reason = "invalid jwt string" }
  end
  token.header, token.payload = self:jwt_decode(token.raw_header, true), self:jwt_decode(token.raw_payload, true, true)
  for _, part in ipairs { "header", "payload" } do
    if type(token[part]) ~= "table" then
      return { valid = false, verified = false, reason = "invalid " .. part .. ": " .. token["raw_" .. part] }
    end
  end
  return token
end

function jwt.get_default_validation_options(_, token)
  return { require_exp_claim = token.payload.exp ~= nil, require_nbf_claim = token.payload.nbf ~= nil }
end

-- Returns a table of validators for a table of either validators or the older options.
local function claim_validators(options)
  local has_older, has_others = false, false
  for name in pairs(options) do
    has_older, has_others = has_older or IS_OLDER_OPTION[name], has_others or not IS_OLDER_OPTION[name]
  end
  if not has_older then
    return options
  end
  assert(not has_others, "validation options cannot be mixed with validators in one table")
  local claims = { iss = options.valid_issuers and validators.equals_any_of(options.valid_issuers) }
  if options.lifetime_grace_period then
    validators.set_system_leeway(options.lifetime_grace_period)
    claims.__jwt = validators.require_one_of { "nbf", "exp" }
    claims.nbf, claims.exp = validators.opt_is_not_before(), validators.opt_is_not_expired()
  end
  claims.nbf = options.require_nbf_claim and validators.is_not_before() or claims.nbf
  claims.exp = options.require_exp_claim and validators.is_not_expired() or claims.exp
  return claims
end

local function claim_problem(token, specifications)
  local json = cjson.encode(token)
  for _, specification in ipairs(specifications) do
    for claim, validate in pairs(claim_validators(specification)) do
      assert(type(validate) == "function", "Claim spec value must be a function - see jwt-validators.lua")
      local value = token.payload[claim]
      if claim == "__jwt" then
        value = cjson.decode(json)
      end
      local ok, result = pcall(validate, value, claim, json)
      if not ok then
        return type(result) == "table" and tostring(result.reason) or (tostring(result):gsub("^.-:%d+: ", ""))
      elseif result == false then
        return string.format("Claim '%s' ('%s') returned failure", claim, tostring(value))
      end
    end
  end
end

-- Returns the certificate that the header of a token contains or refers to, as PEM, if it is trusted.
local function trusted_certificate(self, token)
  local header, text = token.header, nil
  if type(header.x5c) == "table" then
    text = type(header.x5c[1]) == "string" and ngx.decode_base64(header.x5c[1])
  elseif header.x5u and self.x5u_content_retriever then
    text = self.x5u_content_retriever(header.x5u, token.payload.iss, header.kid)
  end
  local certificate = text and require("resty.evp").Cert:new(text)
  if not certificate then
    return nil, "Unable to extract signing cert from JWT"
  end
  local is_trusted, reason = certificate:verify_trust(self.trusted_certs_file)
  if not is_trusted then
    return nil, "Cert used to sign the JWT isn't trusted: " .. reason
  end
  return certificate.x509:to_PEM()
end

local function signature_problem(self, secret, token)
  local algorithm = token.header.alg
  if algorithm == nil then
    return "No algorithm supplied"
  elseif self.alg_whitelist and not self.alg_whitelist[algorithm] then
    return "whitelist unsupported alg: " .. tostring(algorithm)
  elseif not jws.is_supported(algorithm) then
    return "Unsupported algorithm " .. tostring(algorithm)
  end
  local key, reason
  if self.trusted_certs_file and not jws.is_symmetric(algorithm) then
    key, reason = trusted_certificate(self, token)
  else
    key, reason = resolve(secret, token.header)
  end
  if not key then
    return reason
  end
  local message = signed_part(self, token)
  local signature = jws.decode_signature(token.signature, message, token.header) or ""
  local is_valid, failure = jws.verify(algorithm, key, message, signature)
  if not is_valid then
    return failure and "Decode secret is not a valid cert/public key: " .. failure
      or "signature mismatch: " .. token.signature
  end
end

-- Sets `verified` and `reason` of a loaded token. Without validators, `exp` and `nbf` are checked if they exist.
function jwt:verify_jwt_obj(secret, token, ...)
  if not token.valid then
    return token
  end
  local specifications = {}
  for index = 1, select("#", ...) do
    specifications[#specifications + 1] = select(index, ...)
  end
  specifications[1] = specifications[1] or self:get_default_validation_options(token)
  local problem = claim_problem(token, specifications) or signature_problem(self, secret, token)
  token.verified, token.reason = not problem, problem or "everything is awesome~ :p"
  return token
end

function jwt:verify(secret, text, ...)
  return self:verify_jwt_obj(secret, self:load_jwt(text), ...)
end

return jwt
