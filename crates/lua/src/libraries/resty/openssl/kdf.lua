-- `resty.openssl.kdf`: `derive` with PBKDF2 and HKDF.

local native = require "tidegate.native"

local kdf = {
  PBKDF2 = 69,
  HKDF = 1036,
  HKDEF_MODE_EXTRACT_AND_EXPAND = 0,
  HKDEF_MODE_EXTRACT_ONLY = 1,
  HKDEF_MODE_EXPAND_ONLY = 2,
}

-- RFC 5869.
local function hkdf(options, digest)
  local key = options.hkdf_key
  local extracted, message = native.hmac(digest, options.salt or "", key)
  if not extracted or options.hkdf_mode == kdf.HKDEF_MODE_EXTRACT_ONLY then
    return extracted, message
  elseif options.outlen > 255 * #extracted then
    return nil, "kdf.derive: HKDF cannot derive " .. options.outlen .. " bytes"
  elseif options.hkdf_mode ~= kdf.HKDEF_MODE_EXPAND_ONLY then
    key = extracted
  end
  local blocks = { [0] = "" }
  for index = 1, math.ceil(options.outlen / #extracted) do
    blocks[index] = native.hmac(digest, key, blocks[index - 1] .. (options.hkdf_info or "") .. string.char(index))
  end
  return table.concat(blocks):sub(1, options.outlen)
end

function kdf.derive(options)
  local digest = options.md or "sha1"
  if type(options.outlen) ~= "number" then
    return nil, 'kdf.derive: "outlen" must be set'
  elseif options.type == kdf.PBKDF2 then
    return native.pbkdf2(digest, options.pass or "", options.salt or "", options.pbkdf2_iter or 1, options.outlen)
  elseif options.type ~= kdf.HKDF then
    return nil, "kdf.derive: unknown type " .. tostring(options.type) .. ": use kdf.PBKDF2 or kdf.HKDF"
  elseif not options.hkdf_key then
    return nil, 'kdf.derive: "hkdf_key" must be set'
  end
  return hkdf(options, digest)
end

local Context = { reset = function() return true end }
Context.__index = Context

-- The interface of OpenSSL 3, whose parameters have other names.
function kdf.new(name)
  local kind = ({ PBKDF2 = kdf.PBKDF2, HKDF = kdf.HKDF })[tostring(name):upper()]
  if not kind then
    return nil, "kdf.new: unknown type " .. tostring(name) .. ": use PBKDF2 or HKDF"
  end
  return setmetatable({ type = kind }, Context)
end

function Context:derive(length, parameters)
  local mode = parameters.mode
  return kdf.derive {
    type = self.type,
    outlen = length,
    md = parameters.digest,
    salt = parameters.salt,
    pass = parameters.pass,
    pbkdf2_iter = parameters.iter or 2048,
    hkdf_key = parameters.key,
    hkdf_info = parameters.info,
    hkdf_mode = type(mode) == "string" and kdf["HKDEF_MODE_" .. mode:upper()] or mode,
  }
end

return kdf
