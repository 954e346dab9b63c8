-- `ngx.ssl`, for reading certificates and keys. The parsed forms are PEM texts, which sockets accept.

local pkey = require "resty.openssl.pkey"
local x509 = require "resty.openssl.x509"

local ssl = {}

local function certificates_as(format)
  return function(text)
    local list, message = x509.read_all(text)
    for index, certificate in ipairs(list or {}) do
      list[index] = certificate:tostring(format)
    end
    return list and table.concat(list), message
  end
end

local function key_as(format)
  return function(text)
    local key, message = pkey.new(text or "", { type = "pr" })
    if not key then
      return nil, message
    end
    return key:tostring("private", format)
  end
end

ssl.parse_pem_cert, ssl.parse_der_cert = certificates_as("PEM"), certificates_as("PEM")
ssl.parse_pem_priv_key, ssl.parse_der_priv_key = key_as("PEM"), key_as("PEM")
ssl.cert_pem_to_der, ssl.priv_key_pem_to_der = certificates_as("DER"), key_as("DER")

function ssl.server_name()
  return ngx.var.ssl_server_name
end

return ssl
