-- `resty.jit-uuid`. Its random numbers are cryptographically strong, and need no seed.

local encoding = require "tidegate.encoding"
local native = require "tidegate.native"

local uuid = { _VERSION = "0.0.7" }

local PATTERN = ("^xxxxxxxx%-xxxx%-xxxx%-[89abAB]xxx%-xxxxxxxxxxxx$"):gsub("x", "%%x")

local function format(bytes, version)
  local hex = encoding.hex(bytes)
  local variant = 8 + tonumber(hex:sub(17, 17), 16) % 4
  return string.format("%s-%s-%d%s-%x%s-%s", hex:sub(1, 8), hex:sub(9, 12), version, hex:sub(14, 16), variant,
    hex:sub(18, 20), hex:sub(21, 32))
end

function uuid.seed(seed)
  return seed or 0
end

function uuid.is_valid(text)
  return type(text) == "string" and text:find(PATTERN) ~= nil
end

function uuid.generate_v4()
  return format(native.random(16), 4)
end

for version, digest in pairs { [3] = "md5", [5] = "sha1" } do
  local function factory(namespace)
    if not uuid.is_valid(namespace) then
      return nil, "namespace must be a valid UUID"
    end
    local prefix = encoding.from_hex((namespace:gsub("-", "")))
    return function(name)
      if type(name) ~= "string" then
        return nil, "name must be a string"
      end
      return format(native.digest(digest, prefix .. name), version)
    end
  end
  uuid["factory_v" .. version] = factory
  uuid["generate_v" .. version] = function(namespace, name)
    local generate, message = factory(namespace)
    if not generate then
      return nil, message
    end
    return generate(name)
  end
end

return setmetatable(uuid, { __call = uuid.generate_v4 })
