-- `resty.openssl.pkey`: RSA, ECDSA and Ed25519 keys as PEM, DER or JWK.

local cjson = require "cjson.safe"
local encoding = require "tidegate.encoding"
local native = require "tidegate.native"

local PADDINGS = { RSA_PKCS1_PADDING = 1, RSA_NO_PADDING = 3, RSA_PKCS1_OAEP_PADDING = 4, RSA_PKCS1_PSS_PADDING = 6 }
local CURVES = { prime256v1 = "P-256", secp384r1 = "P-384", secp521r1 = "P-521" }
local TYPES = {
  RSA = { id = 6, nid = 6, sn = "rsaEncryption", ln = "rsaEncryption" },
  EC = { id = 408, nid = 408, sn = "id-ecPublicKey", ln = "id-ecPublicKey" },
  OKP = { id = 1087, nid = 1087, sn = "ED25519", ln = "ED25519" },
}
local IS_PUBLIC = { n = true, e = true, x = true, y = true }
-- The numbers of a JWK, with their names in `get_parameters`.
local NUMBERS = { n = "n", e = "e", d = "d", p = "p", q = "q", dp = "dmp1", dq = "dmq1", qi = "iqmp", x = "x", y = "y" }

local Key = { PADDINGS = PADDINGS }
Key.__index = Key

local function read_jwk(text)
  local jwk = cjson.decode(text)
  if type(jwk) ~= "table" then
    return nil, "the JWK is not a JSON object"
  end
  local members = { kty = tostring(jwk.kty), crv = type(jwk.crv) == "string" and jwk.crv or nil }
  for name in pairs(NUMBERS) do
    members[name] = type(jwk[name]) == "string" and encoding.from_base64url(jwk[name]) or nil
  end
  local is_valid, message = native.public_der(members)
  return is_valid and members, message
end

local function read(text, format)
  if format == "JWK" or format == "*" and text:find("^%s*{") then
    return read_jwk(text)
  elseif format ~= "DER" and encoding.is_pem(text) then
    return native.read_key(text)
  end
  local members = format ~= "PEM"
    and (native.read_key(encoding.pem("PRIVATE KEY", text)) or native.read_key(encoding.pem("PUBLIC KEY", text)))
  return members, not members and "expect a key as PEM, DER or JWK" or nil
end

local function generate(config)
  local kind = config.type or "RSA"
  if kind == "RSA" then
    return native.generate_key("RSA-" .. (config.bits or 2048))
  end
  return native.generate_key(kind == "EC" and (CURVES[config.curve] or config.curve or "P-256") or kind)
end

-- Loads a key from a string, or generates one as a table describes it.
function Key.new(source, options)
  options = options or {}
  local members, message
  if type(source) == "string" then
    members, message = read(source, options.format or "*")
  elseif source == nil or type(source) == "table" then
    members, message = generate(source or {})
  else
    message = "unexpected type " .. type(source) .. " at #1"
  end
  if members and options.type == "pr" and not members.d then
    members, message = nil, "not a private key"
  end
  if not members then
    return nil, "pkey.new: " .. message
  end
  return setmetatable({ members = members }, Key)
end

function Key.istype(value)
  return getmetatable(value) == Key
end

function Key:is_private()
  return self.members.d ~= nil
end

function Key:get_key_type(as_number)
  local kind = TYPES[self.members.kty]
  return as_number and kind.nid or kind
end

function Key:get_size()
  return self.members.n and #self.members.n or #self.members.x * 2 + (self.members.y and 8 or 0)
end

function Key:get_parameters()
  local members, parameters = self.members, {}
  if members.kty == "OKP" then
    return { public = members.x, private = members.d }
  end
  local bn = require "resty.openssl.bn"
  for name, parameter in pairs(NUMBERS) do
    parameters[parameter] = members[name] and bn.from_binary(members[name])
  end
  if members.kty == "EC" then
    parameters.public, parameters.private = bn.from_binary("\4" .. members.x .. members.y), parameters.d
  end
  return parameters
end

local function write_jwk(members, is_private, public_der)
  local jwk = { kty = members.kty, crv = members.crv, kid = encoding.base64url(native.digest("sha256", public_der)) }
  for name in pairs(NUMBERS) do
    if members[name] and (is_private or IS_PUBLIC[name]) then
      jwk[name] = encoding.base64url(members[name])
    end
  end
  return cjson.encode(jwk)
end

function Key:tostring(part, format)
  local is_private = part == "private" or part == "PrivateKey"
  if not (is_private or part == nil or part == "public" or part == "PublicKey") then
    return nil, "pkey:tostring: can only export private or public key, not " .. tostring(part)
  end
  local der, message = (is_private and native.private_der or native.public_der)(self.members)
  if not der or format == "DER" then
    return der, message
  elseif format == "JWK" then
    return write_jwk(self.members, is_private, native.public_der(self.members))
  elseif format == nil or format == "PEM" then
    return encoding.pem(is_private and "PRIVATE KEY" or "PUBLIC KEY", der)
  end
  return nil, "pkey:tostring: format must be PEM, DER or JWK, not " .. tostring(format)
end

function Key:to_PEM(part)
  return self:tostring(part, "PEM")
end

-- Returns the digest, the form of the signature and the message. `message` may be a `resty.openssl.digest`.
local function signature_arguments(message, digest, padding, options)
  if type(message) == "table" then
    message, digest = message:message(), message.algorithm
  end
  local form = padding == PADDINGS.RSA_PKCS1_PSS_PADDING and "pss" or options and options.ecdsa_use_raw and "raw" or nil
  return digest or "sha256", form, message
end

function Key:sign(...)
  return native.sign(self.members, signature_arguments(...))
end

function Key:verify(signature, ...)
  if type(signature) ~= "string" then
    return nil, "pkey:verify: expect a string at #1"
  end
  local digest, form, message = signature_arguments(...)
  return native.verify(self.members, digest, form, message, signature)
end

local function rsa(operation, key, data, padding, options)
  if padding == PADDINGS.RSA_PKCS1_OAEP_PADDING then
    return operation(key.members, options and options.oaep_md or "sha1", data)
  elseif padding == nil or padding == PADDINGS.RSA_PKCS1_PADDING then
    return operation(key.members, nil, data)
  end
  return nil, "unsupported padding " .. tostring(padding) .. ": use RSA_PKCS1_PADDING or RSA_PKCS1_OAEP_PADDING"
end

function Key:encrypt(...)
  return rsa(native.rsa_encrypt, self, ...)
end

function Key:decrypt(...)
  return rsa(native.rsa_decrypt, self, ...)
end

return Key
