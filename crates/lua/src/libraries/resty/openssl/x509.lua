-- `resty.openssl.x509`: reads certificates. It cannot create or change them.

local bn = require "resty.openssl.bn"
local encoding = require "tidegate.encoding"
local native = require "tidegate.native"
local pkey = require "resty.openssl.pkey"

local LONG_NAMES = {
  commonName = "CN",
  countryName = "C",
  localityName = "L",
  organizationName = "O",
  organizationalUnitName = "OU",
  stateOrProvinceName = "ST",
}

-- A distinguished name. `pairs` is a list of types and values.
local Name = {}
Name.__index = Name

function Name:find(kind, last_position)
  for position = (last_position or 0) + 1, #self.pairs do
    local pair = self.pairs[position]
    if pair[1] == (LONG_NAMES[kind] or kind) then
      return { sn = pair[1], blob = pair[2] }, position
    end
  end
end

function Name:each()
  local position = 0
  return function()
    position = position + 1
    local pair = self.pairs[position]
    if pair then
      return pair[1], { sn = pair[1], blob = pair[2] }
    end
  end
end

function Name:all()
  local attributes = {}
  for kind, attribute in self:each() do
    attributes[kind] = attribute
  end
  return attributes
end

local function joined(list)
  local texts = {}
  for position, pair in ipairs(list) do
    texts[position] = pair[1] .. "=" .. pair[2]
  end
  table.sort(texts)
  return table.concat(texts, "/")
end

function Name:tostring()
  return joined(self.pairs)
end

Name.__tostring, Name.__pairs = Name.tostring, Name.each

-- The alternative names of a subject.
local AlternativeNames = { tostring = Name.tostring, __tostring = Name.tostring }
AlternativeNames.__index = AlternativeNames

function AlternativeNames:count()
  return #self.pairs
end

function AlternativeNames:index(position)
  return self.pairs[position]
end

function AlternativeNames:each()
  local next_attribute = Name.each(self)
  return function()
    local kind, attribute = next_attribute()
    return kind, attribute and attribute.blob
  end
end

AlternativeNames.__pairs = AlternativeNames.each

local Certificate = {}
Certificate.__index = Certificate

-- Returns all certificates of a PEM text, or the one of a DER string.
function Certificate.read_all(text)
  if type(text) ~= "string" then
    return nil, "x509.new: expect a certificate as PEM or DER, got " .. type(text)
  end
  local list, message = native.read_certificates(encoding.is_pem(text) and text or encoding.pem("CERTIFICATE", text))
  if not list then
    return nil, "x509.new: " .. message
  end
  for position, fields in ipairs(list) do
    list[position] = setmetatable({ fields = fields }, Certificate)
  end
  return list
end

function Certificate.new(text)
  local list, message = Certificate.read_all(text)
  return list and list[1], message
end

function Certificate.istype(value)
  return getmetatable(value) == Certificate
end

function Certificate:get_pubkey()
  return pkey.new(self.fields.public_key, { format = "DER" })
end

function Certificate:get_subject_name()
  return setmetatable({ pairs = self.fields.subject }, Name)
end

function Certificate:get_issuer_name()
  return setmetatable({ pairs = self.fields.issuer }, Name)
end

function Certificate:get_subject_alt_name()
  return self.fields.alt_names and setmetatable({ pairs = self.fields.alt_names }, AlternativeNames)
end

function Certificate:get_serial_number()
  return bn.from_binary(self.fields.serial)
end

function Certificate:get_version()
  return self.fields.version
end

function Certificate:get_not_before()
  return self.fields.not_before
end

function Certificate:get_not_after()
  return self.fields.not_after
end

function Certificate:get_lifetime()
  return self.fields.not_before, self.fields.not_after
end

function Certificate:get_basic_constraints(name)
  if name then
    return name:lower() == "ca" and self.fields.is_ca
  end
  return { ca = self.fields.is_ca }
end

function Certificate:digest(algorithm)
  return native.digest(algorithm or "sha1", self.fields.der)
end

-- Whether the certificate was signed with `key`.
function Certificate:verify(key)
  local digest = (self.fields.signature_name or ""):lower():match("sha%d+") or "none"
  return key:verify(self.fields.signature, self.fields.signed_part, digest)
end

function Certificate:check_private_key(key)
  if key:is_private() and key:tostring("public", "DER") == self.fields.public_key then
    return true
  end
  return false, "x509:check_private_key: key values mismatch"
end

function Certificate:tostring(format)
  return format == "DER" and self.fields.der or encoding.pem("CERTIFICATE", self.fields.der)
end

function Certificate:to_PEM()
  return self:tostring("PEM")
end

return Certificate
