-- `resty.openssl`.

local openssl = { _VERSION = "1.5.1" }

function openssl.get_fips_mode()
  return false
end

function openssl.load_modules()
  for _, name in ipairs { "bn", "cipher", "digest", "hmac", "kdf", "mac", "pkey", "rand", "x509" } do
    openssl[name] = require("resty.openssl." .. name)
  end
end

return openssl
