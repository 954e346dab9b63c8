-- Digests, MACs, key derivation, ciphers and compression. The values are from the RFCs and from `openssl`.

local checks = ...
local equal, refused = checks.equal, checks.refused
local hex, from_hex = require("resty.string").to_hex, require("tidegate.encoding").from_hex

for name, start in pairs { md5 = "90015098", sha1 = "a9993e36", sha224 = "23097d22", sha256 = "ba7816bf",
  sha384 = "cb00753f", sha512 = "ddaf35a1" } do
  local digest = require("resty." .. name):new()
  digest:update("forgotten")
  digest:reset()
  digest:update("a")
  digest:update("bc")
  equal(hex(digest:final()):sub(1, 8), start)
  equal(hex(require("resty.openssl.digest").new(name:upper()):final("abc")):sub(1, 8), start)
end
refused("md4", require("resty.openssl.digest").new("md4"))

local hmac, question = require "resty.hmac", "what do ya want for nothing?"
equal(hmac:new("Jefe", hmac.ALGOS.MD5):final(question, true), "750c783e6ab0b503eaa86e310a5db738")
equal(hex(require("resty.openssl.hmac").new("Jefe", "sha256"):final(question)):sub(1, 16), "5bdcc146bf60754e")
equal(hex(require("resty.openssl.mac").new("Jefe", "HMAC", nil, "sha512"):final(question)):sub(1, 8), "164b7a7b")

local kdf = require "resty.openssl.kdf"
local options = { type = kdf.PBKDF2, pass = "password", salt = "salt", pbkdf2_iter = 2, outlen = 20 }
equal(hex(kdf.derive(options)), "ea6c014dc72d6f8ccd1ed92ace1d41f0d8de8957")
equal(kdf.new("PBKDF2"):derive(20, { pass = "password", salt = "salt", iter = 2 }), kdf.derive(options))
options.pbkdf2_iter = 1e9
refused("iterations", kdf.derive(options))
equal(hex(kdf.derive { type = kdf.HKDF, md = "sha256", hkdf_key = ("\11"):rep(22), outlen = 42 }),
  "8da4e775a563c18f715f802a063c5a31b8a11f5c5ee1879ec3454e5f3c738d2d9d201395faa4b61a96c8")

local aes, cipher = require "resty.aes", require "resty.openssl.cipher"
local key, iv = ("k"):rep(16), ("i"):rep(16)
for mode, expected in pairs { cbc = "a597fad1c9b3932effa04eee528c97c5", ecb = "93d7e8525ac5bf94231b9dd8b6658f56",
  ctr = "34d496938c", ofb = "34d496938c", cfb = "34d496938c", cfb8 = "345df1f4f6" } do
  equal(hex(aes:new(key, nil, aes.cipher(128, mode), { iv = iv }):encrypt("hello")), expected)
  equal(cipher.new("aes-128-" .. mode):decrypt(key, iv, from_hex(expected)), "hello")
end
equal(hex(aes:new("pass"):encrypt("hello")), "0637e9c9f65eda2ed12934cc359b8eed")
local salted = aes:new("pass", "saltsalt", aes.cipher(256), aes.hash.sha512)
equal(salted:decrypt(from_hex("9ed6faee6538836a184b07df56a30efd")), "hello")
refused("bad decrypt", salted:decrypt(("x"):rep(16)))
refused("bad decrypt", salted:decrypt("short"))
refused("bad key length", aes:new("short", nil, nil, { iv = iv }))
refused("key size", cipher.new("aes256"):encrypt(key, iv, "hello"))
refused("iv size", cipher.new("aes128"):encrypt(key, "short", "hello"))

local gcm, zeros, nonce = cipher.new("aes-128-gcm"), ("\0"):rep(16), ("\0"):rep(12)
local ciphertext, tag = gcm:encrypt(zeros, nonce, zeros), gcm:get_aead_tag()
equal(hex(ciphertext .. tag), "0388dace60b6a392f328c2b971b2fe78ab6e47d42cec13bdf53a67b21257bddf")
equal(gcm:decrypt(zeros, nonce, ciphertext, false, nil, tag), zeros)
refused("bad decrypt", gcm:decrypt(zeros, nonce, ciphertext, false, "other data", tag))
refused("tag", gcm:decrypt(zeros, nonce, ciphertext))
equal(aes:new(zeros, nil, aes.cipher(128, "gcm"), { iv = nonce }):encrypt(zeros), { ciphertext, tag })

local random = require "resty.random"
assert(#random.bytes(16) == 16 and random.bytes(16) ~= random.bytes(16))
refused("maximum", random.bytes(1e9))

local gzip = require "kong.tools.gzip"
equal(gzip.inflate_gzip(from_hex("1f8b0800000000000003cb48cdc9c9070086a6103605000000")), "hello")
refused("header", gzip.inflate_gzip("not compressed at all"))

local zlib = require "zlib"
local inflate, compressed = zlib.inflate(), from_hex("789ccb48cdc9c90700062c0215")
equal({ inflate(compressed:sub(1, 6)) }, { "", false, 6, 0 })
equal({ inflate(compressed:sub(7)) }, { "hello", true, 13, 5 })
equal(gzip.inflate_gzip((zlib.deflate(9, 31)("hello", "finish"))), "hello")
refused("", pcall(zlib.inflate(), "not compressed at all"))
