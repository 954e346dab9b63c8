-- `resty.aes`.

local native = require "tidegate.native"

local TAG_BYTES = 16
local IV_BYTES = { ecb = 0, cbc = 16, ctr = 16, ofb = 16, cfb = 16, cfb1 = 16, cfb8 = 16, gcm = 12 }

local aes = { _VERSION = "0.16", hash = {} }
local metatable = { __index = aes }

for _, name in ipairs { "md5", "sha1", "sha224", "sha256", "sha384", "sha512" } do
  aes.hash[name] = name
end

function aes.cipher(bits, mode)
  bits, mode = bits or 128, mode or "cbc"
  local method = mode == "cfb128" and "cfb" or mode
  if IV_BYTES[method] and (bits == 128 or bits == 192 or bits == 256) then
    return { size = bits, cipher = mode, method = method }
  end
end

-- Derives bytes from a password as `openssl enc` does without `-pbkdf2`.
local function derive(digest, password, salt, rounds, length)
  local derived, block = "", ""
  while #derived < length do
    block = block .. password .. salt
    for _ = 1, math.max(rounds, 1) do
      block = assert(native.digest(digest, block))
    end
    derived = derived .. block
  end
  return derived:sub(1, length)
end

-- `hash` is a digest that derives the key and the IV from `key`, or a table with the `iv` for a key that is used as is.
function aes.new(_, key, salt, cipher, hash, rounds, _, is_padded)
  cipher, hash = cipher or aes.cipher(), hash or "md5"
  local key_bytes, iv_bytes = cipher.size / 8, IV_BYTES[cipher.method]
  local iv
  if type(hash) == "table" then
    if not hash.iv then
      return nil, "iv is needed"
    elseif #hash.iv > key_bytes then
      return nil, "bad iv length"
    end
    key = hash.method and hash.method(key) or key
    if #key ~= key_bytes then
      return nil, "bad key length"
    end
    iv = cipher.method == "gcm" and hash.iv or (hash.iv .. ("\0"):rep(iv_bytes)):sub(1, iv_bytes)
  elseif salt and #salt ~= 8 then
    return nil, "salt must be 8 characters or nil"
  else
    local derived = derive(hash, key, salt or "", rounds or 1, key_bytes + iv_bytes)
    key, iv = derived:sub(1, key_bytes), derived:sub(key_bytes + 1)
  end
  is_padded = is_padded ~= false and is_padded ~= 0
  return setmetatable({ mode = cipher.method, key = key, iv = iv, is_padded = is_padded }, metatable)
end

-- In the mode GCM, the result is a list of the ciphertext and the tag.
function aes:encrypt(plaintext, aad)
  self.aad = aad
  local encrypted, message = native.encrypt(self, plaintext)
  if encrypted and self.mode == "gcm" then
    return { encrypted:sub(1, -TAG_BYTES - 1), encrypted:sub(-TAG_BYTES) }
  end
  return encrypted, message
end

function aes:decrypt(ciphertext, tag, aad)
  self.aad = aad
  return native.decrypt(self, self.mode == "gcm" and ciphertext .. (tag or "") or ciphertext)
end

return aes
