-- `kong.plugins.jwt.jwt_parser`, `resty.jwt` and its validators.

local checks, samples = ...
local equal, refused = checks.equal, checks.refused
local parser, jwt = require "kong.plugins.jwt.jwt_parser", require "resty.jwt"
local validators, pkey = require "resty.jwt-validators", require "resty.openssl.pkey"
local base64url = require("ngx.base64").encode_base64url

-- RFC 7515 A.1.
local token = parser:new("eyJ0eXAiOiJKV1QiLA0KICJhbGciOiJIUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogIm"
  .. "h0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ.dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk")
local secret = token:base64_decode("AyM1SysPpbyDfgZld3umj1qzKObwVMkoqQ-EstJQLr_T-1qS0gZH75aKtMN3Yj0iPS4"
  .. "hcgUuTwjAzZr1Z9CAow")
equal({ token.claims.iss, token:verify_signature(secret), token:verify_signature("other") }, { "joe", true, false })
equal({ token:verify_registered_claims { "exp", "nbf" } },
  { false, { exp = "token expired", nbf = "must be a number" } })
equal(token:check_maximum_expiration(60), true)
refused("invalid JSON", parser:new("a.b.c"))
refused("invalid JSON", parser:new(""))

for algorithm, key in pairs { RS256 = samples.rsa, PS512 = samples.rsa, ES256 = samples.ec, EdDSA = samples.ed } do
  local public = pkey.new(key):to_PEM()
  local text = jwt:sign(key, { header = { alg = algorithm }, payload = { sub = "ann" } })
  equal({ jwt:verify(public, text).verified, parser:new(text):verify_signature(public) }, { true, true })
  local forged = text:gsub("%.[^.]+%.", "." .. base64url('{"sub":"bob"}') .. ".")
  equal({ jwt:verify(public, forged).verified, parser:new(forged):verify_signature(public) }, { false, false })
end
equal(jwt:verify(samples.certificate, parser.encode({}, samples.ec, "ES256")).verified, true)

-- The sender's choice of an algorithm opens nothing.
local confused, unsigned = parser.encode({}, samples.ec_public, "HS256"), base64url('{"alg":"none"}') .. ".e30.AA"
equal(jwt:verify(samples.ec_public, confused).verified, false)
equal(parser:new(confused):verify_signature(samples.ec_public), false)
equal(jwt:verify(samples.ec_public, parser.encode({}, samples.rsa, "RS256")).verified, false)
local jwk = pkey.new(samples.ec):tostring("public", "JWK")
equal(jwt:verify(jwk, parser.encode({}, jwk, "HS256")).verified, false)
equal(jwt:verify("key", unsigned).reason, "Unsupported algorithm none")
refused("invalid alg", parser:new(unsigned))
equal(jwt:verify(nil, confused).verified, false)
equal(jwt:verify("key", "nonsense"), { valid = false, verified = false, reason = "invalid jwt string" })

-- A token has one text, so that a list of revoked texts finds it.
local function verdicts(key, text)
  local parsed = parser:new(text)
  return { jwt:verify(key, text).verified, parsed ~= nil and parsed:verify_signature(key) }
end
for algorithm, key in pairs { HS256 = "key", HS512 = "key", RS256 = samples.rsa, ES256 = samples.ec } do
  local text, public = parser.encode({}, key, algorithm), key == "key" and key or pkey.new(key):to_PEM()
  equal(verdicts(public, text), { true, true })
  -- The lowest bit of the last digit is unused.
  for _, other in ipairs { text .. "=", text .. "==", text:sub(1, -2) .. string.char(text:byte(-1) + 1) } do
    equal(verdicts(public, other), { false, false })
  end
end

-- Some issuers pad all parts of their tokens.
local padded = jwt:sign("key", { header = { alg = "HS256" }, raw_payload = "e30=" })
equal({ verdicts("key", padded .. "="), verdicts("key", padded .. "==") }, { { true, true }, { false, false } })
local of_balancer = parser.encode({}, samples.ec, "ES256", { alg = "ES256", signer = "arn" }) .. "=="
equal(verdicts(pkey.new(samples.ec):to_PEM(), of_balancer), { true, true })

local function reason(claims, ...)
  local result = jwt:verify("key", parser.encode(claims, "key"), ...)
  return result.verified or result.reason
end
equal(reason { exp = ngx.time() + 600 }, true)
equal(reason { exp = 0 }, "'exp' claim expired at Thu, 01 Jan 1970 00:00:00 GMT")
equal(reason { exp = "never" }, "'exp' is malformed.  Expected to be a number.")
equal(reason({ iss = "a" }, { valid_issuers = { "b" } }), "Claim 'iss' ('a') returned failure")
equal(reason({}, { sub = validators.required() }), "'sub' claim is required.")
equal(reason({}, { sub = validators.opt_equals("ann") }), true)
equal(reason({ roles = { "a", "b" } }, { roles = validators.contains_any_of { "b" } }), true)
equal(reason({}, { lifetime_grace_period = 60 }), "Missing one of claims - [ nbf, exp ].")
equal(reason({ exp = ngx.time() - 1 }, { lifetime_grace_period = 600 }), true)

local strict = jwt.new()
strict:set_alg_whitelist { RS256 = 1 }
equal(strict:verify("key", parser.encode({}, "key")).reason, "whitelist unsupported alg: HS256")
