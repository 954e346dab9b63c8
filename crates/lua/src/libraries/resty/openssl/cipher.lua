-- `resty.openssl.cipher`, for AES and ChaCha20-Poly1305. `update` collects its input, and `final` returns all output.

local native = require "tidegate.native"

local TAG_BYTES = 16
local IS_AUTHENTICATED = { gcm = true, poly1305 = true }
local MODES = { ecb = true, cbc = true, ctr = true, ofb = true, cfb = true, cfb1 = true, cfb8 = true, gcm = true }
local KEY_BYTES = { ["128"] = 16, ["192"] = 24, ["256"] = 32 }

local Cipher = {}
Cipher.__index = Cipher

function Cipher.new(name)
  local bits, mode = tostring(name):lower():match("^aes%-?(%d+)%-?(%w*)$")
  mode = mode == "" and "cbc" or mode
  if tostring(name):lower() == "chacha20-poly1305" then
    bits, mode = "256", "poly1305"
  elseif not (KEY_BYTES[bits] and MODES[mode]) then
    return nil, 'cipher.new: invalid cipher type "' .. tostring(name) .. '": use AES or chacha20-poly1305'
  end
  return setmetatable({ mode = mode, key_size = KEY_BYTES[bits] }, Cipher)
end

function Cipher.istype(value)
  return getmetatable(value) == Cipher
end

function Cipher:init(key, iv, options)
  if type(key) ~= "string" or #key ~= self.key_size then
    return false, "cipher:init: incorrect key size, expect " .. self.key_size
  end
  options = options or {}
  self.key, self.iv, self.is_encrypt, self.is_padded = key, iv, options.is_encrypt, not options.no_padding
  self.pieces, self.aad, self.tag = {}, nil, nil
  return true
end

function Cipher:update(...)
  if not self.pieces then
    return nil, "cipher:update: cipher not initialized, call cipher:init first"
  end
  self.pieces[#self.pieces + 1] = table.concat { ... }
  return ""
end

function Cipher:update_aead_aad(aad)
  self.aad = (self.aad or "") .. aad
  return true
end

function Cipher:set_aead_tag(tag)
  self.tag = tag
  return true
end

function Cipher:get_aead_tag(size)
  if not self.tag then
    return nil, "cipher:get_aead_tag: nothing was encrypted in an authenticated mode"
  end
  return self.tag:sub(1, size or TAG_BYTES)
end

function Cipher:final(last)
  local ok, message = self:update(last)
  if not ok then
    return nil, message
  end
  local input = table.concat(self.pieces)
  self.pieces = nil
  if not IS_AUTHENTICATED[self.mode] then
    return (self.is_encrypt and native.encrypt or native.decrypt)(self, input)
  elseif not self.is_encrypt then
    if #(self.tag or "") ~= TAG_BYTES then
      return nil, "cipher:final: expect a tag of " .. TAG_BYTES .. " bytes"
    end
    return native.decrypt(self, input .. self.tag)
  end
  local output, reason = native.encrypt(self, input)
  self.tag = output and output:sub(-TAG_BYTES)
  return output and output:sub(1, -TAG_BYTES - 1), reason
end

local function run(cipher, is_encrypt, key, iv, input, no_padding, aad, tag)
  local ok, message = cipher:init(key, iv, { is_encrypt = is_encrypt, no_padding = no_padding })
  if not ok then
    return nil, message
  end
  cipher.aad, cipher.tag = aad, tag
  return cipher:final(input)
end

function Cipher:encrypt(...)
  return run(self, true, ...)
end

function Cipher:decrypt(...)
  return run(self, false, ...)
end

return Cipher
