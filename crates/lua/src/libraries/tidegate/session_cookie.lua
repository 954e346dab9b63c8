-- The cookies of `resty.session`, in the format of version 4 of that library. Sessions that Kong issued stay valid.
--
-- The value is a header and the encrypted data, both in base64url. A long one is split over `name`, `name2` and so on.

local encoding = require "tidegate.encoding"
local kdf = require "resty.openssl.kdf"
local native = require "tidegate.native"

local session_cookie = {}

local FORMAT, FLAG_DEFLATE = 1, 0x10
local RAW_DEFLATE = -15
local HEADER_CHARACTERS = 110
local COOKIE_BYTES_MAX, COOKIES_MAX = 4096, 9

-- Little-endian numbers.
local function pack(number, size)
  return size == 0 and "" or string.char(number % 256) .. pack(math.floor(number / 256), size - 1)
end

local function unpack_number(bytes, first, last)
  return first > last and 0 or bytes:byte(first) + 256 * unpack_number(bytes, first + 1, last)
end

local function derive(material, purpose, length, iterations)
  if iterations then
    return assert(native.pbkdf2("sha256", material, purpose, iterations, length))
  end
  return kdf.derive { type = kdf.HKDF, md = "sha256", hkdf_key = material, hkdf_info = purpose, outlen = length }
end

local function cipher(material, id, aad, iterations)
  local derived = derive(material, "encryption:" .. id, 44, iterations)
  return { mode = "gcm", key = derived:sub(1, 32), iv = derived:sub(33), aad = aad }
end

local function mac(material, id, header)
  return native.hmac("sha256", derive(material, "authentication:" .. id, 32), header):sub(1, 16)
end

-- Encrypts `text` under a new id. `ticket` has `material`, `flags`, `created` and `saved`, and gets the other fields.
function session_cookie.seal(ticket, text, compression_threshold, iterations)
  local flags, deflated = ticket.flags, compression_threshold > 0 and #text > compression_threshold
  deflated = deflated and native.deflate(text, RAW_DEFLATE)
  if deflated and #deflated < #text then
    text, flags = deflated, flags + FLAG_DEFLATE
  end
  ticket.id, ticket.touched = native.random(32), ticket.saved
  local aad = pack(FORMAT, 1) .. pack(flags, 2) .. ticket.id .. pack(ticket.created, 5)
    .. pack(ticket.saved - ticket.created, 4) .. pack(math.ceil(#text * 4 / 3), 3)
  local sealed = assert(native.encrypt(cipher(ticket.material, ticket.id, aad, iterations), text))
  ticket.header, ticket.payload = aad .. sealed:sub(-16), encoding.base64url(sealed:sub(1, -17))
  return ticket
end

-- Returns the ticket and the text in the request's cookie `name`, or nil and a message. Tries each of `materials`.
function session_cookie.open(name, materials, iterations)
  local value = ngx.var["cookie_" .. name]
  if not value then
    return nil, "missing session cookie"
  end
  local header = encoding.from_canonical_base64url(value:sub(1, HEADER_CHARACTERS))
  if not header or #header ~= 82 or header:byte(1) ~= FORMAT then
    return nil, "invalid session header"
  end
  local ticket = { id = header:sub(4, 35), header = header:sub(1, 63), payload = value:sub(HEADER_CHARACTERS + 1) }
  for _, material in ipairs(materials) do
    if native.equal(mac(material, ticket.id, header:sub(1, 66)), header:sub(67)) then
      ticket.material = material
    end
  end
  if not ticket.material then
    return nil, "invalid session message authentication code"
  end
  local flags = unpack_number(header, 2, 3)
  ticket.flags, ticket.created = flags % FLAG_DEFLATE, unpack_number(header, 36, 40)
  ticket.saved = ticket.created + unpack_number(header, 41, 44)
  ticket.touched = ticket.saved + unpack_number(header, 64, 66)
  for index = 2, COOKIES_MAX do
    if #ticket.payload < unpack_number(header, 45, 47) then
      ticket.payload = ticket.payload .. (ngx.var["cookie_" .. name .. index] or "")
    end
  end
  local sealed = (encoding.from_canonical_base64url(ticket.payload) or "") .. header:sub(48, 63)
  local text = native.decrypt(cipher(ticket.material, ticket.id, header:sub(1, 47), iterations), sealed)
  if text and flags >= FLAG_DEFLATE then
    text = native.inflate(text, RAW_DEFLATE)
  end
  if not text then
    return nil, "unable to decrypt session data"
  end
  return ticket, text
end

local function chunk_name(name, index)
  return index == 1 and name or name .. index
end

local function set_cookie(name, rest)
  local earlier, cookies = ngx.header["Set-Cookie"], {}
  for _, cookie in ipairs(type(earlier) == "table" and earlier or { earlier }) do
    cookies[#cookies + 1] = cookie:sub(1, #name + 1) ~= name .. "=" and cookie or nil
  end
  cookies[#cookies + 1] = name .. "=" .. rest
  ngx.header["Set-Cookie"] = cookies
end

-- Makes the client delete the cookies of `name`, beginning with the one at `first`.
function session_cookie.clear(name, attributes, first)
  for index = first, COOKIES_MAX do
    if index == 1 or ngx.var["cookie_" .. name .. index] then
      set_cookie(chunk_name(name, index), attributes .. "; Expires=Thu, 01 Jan 1970 00:00:01 GMT; Max-Age=0")
    end
  end
end

function session_cookie.send(name, ticket, attributes, lifetime)
  local header = ticket.header .. pack(ticket.touched - ticket.saved, 3)
  local value, chunks = encoding.base64url(header .. mac(ticket.material, ticket.id, header)) .. ticket.payload, {}
  while value ~= "" do
    if #chunks == COOKIES_MAX then
      return nil, "cookie size limit exceeded"
    end
    local size = COOKIE_BYTES_MAX - #chunk_name(name, #chunks + 1) - 1
    chunks[#chunks + 1], value = value:sub(1, size), value:sub(size + 1)
  end
  for index, chunk in ipairs(chunks) do
    set_cookie(chunk_name(name, index), chunk .. attributes .. (lifetime or ""))
  end
  session_cookie.clear(name, attributes, #chunks + 1)
  return true
end

-- Removes the cookies of some names from the request for the service.
function session_cookie.hide(names)
  local kept = {}
  for cookie in (ngx.var.http_cookie or ""):gmatch("[^;%s][^;]*") do
    local name = cookie:match("^[^=]*")
    kept[#kept + 1] = not (names[name] or names[name:match("^(.*)[2-9]$") or name]) and cookie or nil
  end
  ngx.req.set_header("Cookie", kept[1] and table.concat(kept, "; "))
end

return session_cookie
