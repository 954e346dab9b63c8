-- `resty.evp`, which comes with `resty.jwt`: RSA signatures and encryption, and certificates.

local encoding = require "tidegate.encoding"
local native = require "tidegate.native"
local pkey = require "resty.openssl.pkey"
local x509 = require "resty.openssl.x509"

local evp = { _VERSION = "0.2.3", CONST = { SHA256_DIGEST = "SHA256", SHA512_DIGEST = "SHA512" } }
for name, number in pairs(pkey.PADDINGS) do
  evp.CONST[name] = number
end

-- Defines a class. `build` gets the arguments of `new`, and returns the fields of an object, or nil and a message.
local function class(name, build)
  local methods = {}
  function methods.new(_, ...)
    local fields, message = build(...)
    return fields and setmetatable(fields, { __index = methods }), message
  end
  evp[name] = methods
  return methods
end

local function from_pem(text, _, padding, digest)
  local key, message = pkey.new(text or "")
  return key and { public_key = key, padding = padding, digest = digest }, message
end

local function from_source(source, padding, digest)
  if not source then
    return nil, "You must pass in a key_source for a public key"
  end
  return { public_key = source.public_key, padding = padding, digest = digest }
end

class("PublicKey", from_pem)

for _, kind in ipairs { "RSA", "EC" } do
  class(kind .. "Signer", from_pem).sign = function(self, message, digest)
    return self.public_key:sign(message, digest, self.padding)
  end
  class(kind .. "Verifier", from_source).verify = function(self, message, signature, digest)
    local options = { ecdsa_use_raw = kind == "EC" }
    local is_valid, reason = self.public_key:verify(signature, message, digest, self.padding, options)
    return is_valid == true, not is_valid and (reason or "Verification failed") or nil
  end
end

-- Converts a signature from a sequence of two integers in DER to two numbers of the length of the curve.
function evp.ECSigner:get_raw_sig(signature)
  local length, position, numbers = #self.public_key.members.x, signature:byte(2) > 128 and 4 or 3, {}
  for index = 1, 2 do
    local stop = position + 1 + signature:byte(position + 1)
    numbers[index], position = (("\0"):rep(length) .. signature:sub(position + 2, stop)):sub(-length), stop + 1
  end
  return table.concat(numbers)
end

local function encryption(self)
  return self.padding or evp.CONST.RSA_PKCS1_OAEP_PADDING, { oaep_md = self.digest or "sha256" }
end

class("RSAEncryptor", from_source).encrypt = function(self, plaintext)
  return self.public_key:encrypt(plaintext, encryption(self))
end

class("RSADecryptor", from_pem).decrypt = function(self, ciphertext)
  return self.public_key:decrypt(ciphertext, encryption(self))
end

local Cert = class("Cert", function(text)
  local certificate, message = x509.new(text)
  return certificate and { x509 = certificate, public_key = certificate:get_pubkey() }, message
end)

function Cert:get_der()
  return self.x509:tostring("DER")
end

function Cert:get_public_key()
  return self.public_key
end

function Cert:get_fingerprint(digest)
  local bytes, message = self.x509:digest(digest)
  return bytes and encoding.hex(bytes):upper():gsub("..", "%0:"):sub(1, -2), message
end

-- Whether the certificates of a PEM file form a valid chain from this one to a root.
function Cert:verify_trust(path)
  local trusted, message = require("pl.file").read(path)
  if not trusted then
    return false, message
  end
  local is_valid, reason = native.verify_certificate(self:get_der(), trusted)
  if not is_valid then
    return false, reason
  end
  return true
end

return evp
