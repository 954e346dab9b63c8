-- The signature algorithms of JSON Web Tokens (RFC 7518 §3), for Kong's parser and for `resty.jwt`.

local encoding = require "tidegate.encoding"
local native = require "tidegate.native"
local pkey = require "resty.openssl.pkey"

local jws = {}

local ALGORITHMS = { EdDSA = { kty = "OKP", digest = "none" } }
for _, bits in ipairs { 256, 384, 512 } do
  local digest = "sha" .. bits
  ALGORITHMS["HS" .. bits] = { digest = digest }
  ALGORITHMS["RS" .. bits] = { digest = digest, kty = "RSA" }
  ALGORITHMS["PS" .. bits] = { digest = digest, kty = "RSA", form = "pss" }
  ALGORITHMS["ES" .. bits] = { digest = digest, kty = "EC", form = "raw" }
end

function jws.is_supported(name)
  return ALGORITHMS[name] ~= nil
end

function jws.is_symmetric(name)
  return ALGORITHMS[name].kty == nil
end

-- Returns the members of the key in a text, which may be a certificate.
local function read_key(name, text)
  local key, message
  if type(text) ~= "string" then
    return nil, "the key must be a string, not " .. type(text)
  elseif text:find("CERTIFICATE-----", 1, true) and not text:find("KEY-----", 1, true) then
    key, message = require("resty.openssl.x509").new(text)
    key = key and key:get_pubkey()
  else
    key, message = pkey.new(text)
  end
  if key and key.members.kty ~= ALGORITHMS[name].kty then
    return nil, name .. " does not work with a key of the type " .. key.members.kty
  end
  return key and key.members, message
end

-- Returns the bytes of a token's signature, or nil if its text is not canonical. Padding is accepted only where the
-- signed text shows that the issuer pads: by its own padding, or by the `signer` of AWS's load balancers in the header.
function jws.decode_signature(text, message, header)
  local digits, padding = text:match("^([^=]*)(=*)$")
  local is_padded = message:find("=", 1, true) or header.signer ~= nil
  if padding == "" or padding and is_padded and #padding == -#digits % 4 then
    return encoding.from_canonical_base64url(digits)
  end
  return nil
end

function jws.sign(name, key, message)
  local algorithm = ALGORITHMS[name]
  if not algorithm.kty then
    return native.hmac(algorithm.digest, key, message)
  end
  local members, reason = read_key(name, key)
  if not members then
    return nil, reason
  end
  return native.sign(members, algorithm.digest, algorithm.form, message)
end

-- Returns whether the signature is valid, or nil and a message if the key is unusable.
function jws.verify(name, key, message, signature)
  local algorithm = ALGORITHMS[name]
  if not algorithm.kty then
    -- The sender chooses the algorithm, and must not be able to use a public key as a secret.
    return type(key) == "string" and not encoding.is_pem(key) and not key:find('"kty"', 1, true)
      and native.equal(native.hmac(algorithm.digest, key, message), signature)
  end
  local members, reason = read_key(name, key)
  if not members then
    return nil, reason
  end
  return native.verify(members, algorithm.digest, algorithm.form, message, signature)
end

return jws
