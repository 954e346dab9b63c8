-- LuaSocket's `socket.url` (RFC 3986).

local url = { _VERSION = "URL 1.0.3" }

local function escape_with(format, pattern, text)
  return (tostring(text):gsub(pattern, function(character) return format:format(character:byte()) end))
end

function url.escape(text)
  return escape_with("%%%02x", "[^%w_]", text)
end

function url.unescape(text)
  return (text:gsub("%%(%x%x)", function(digits) return string.char(tonumber(digits, 16)) end))
end

-- Splits a text at the first occurrence of a character. The second result is nil if there is none.
local function cut(text, character)
  local position = text:find(character, 1, true)
  if not position then
    return text
  end
  return text:sub(1, position - 1), text:sub(position + 1)
end

local function parse_authority(parts, authority)
  local userinfo, rest = cut(authority, "@")
  if rest then
    parts.userinfo = userinfo
    local user, password = userinfo:match("^(.*):([^:]*)$")
    parts.user, parts.password = user or userinfo, password or parts.password
  end
  rest = rest or authority
  local host, port = rest:match("^(.*):([^:%]]*)$")
  host, parts.port = host or rest, port or parts.port
  if host ~= "" then
    parts.host = host:match("^%[(.+)%]$") or host
  end
end

function url.parse(text, defaults)
  if not text or text == "" then
    return nil, "invalid url"
  end
  local parts = {}
  for name, value in pairs(defaults or {}) do
    parts[name] = value
  end
  local found, rest = {}
  rest, found.fragment = cut(text, "#")
  rest, found.query = cut(rest, "?")
  found.scheme = rest:match("^(%w[%w+.-]*):")
  rest = rest:sub(found.scheme and #found.scheme + 2 or 1)
  found.authority = rest:match("^//([^/]*)")
  rest, found.params = cut(rest:sub(found.authority and #found.authority + 3 or 1), ";")
  found.path = rest ~= "" and rest or nil
  for name, value in pairs(found) do
    parts[name] = value
  end
  if parts.authority then
    parse_authority(parts, parts.authority)
  end
  return parts
end

function url.parse_path(path)
  path = path or ""
  local segments = { is_absolute = path:find("^/") and 1, is_directory = path:find("/$") and 1 }
  for segment in path:gmatch("[^/]+") do
    segments[#segments + 1] = url.unescape(segment)
  end
  return segments
end

function url.build_path(segments, is_unescaped)
  local texts = {}
  for index, segment in ipairs(segments) do
    texts[index] = is_unescaped and segment or escape_with("%%%02X", "[^%w_.!~*'():@&=+$,-]", segment)
  end
  local ending = segments.is_directory and #texts > 0 and "/" or ""
  return (segments.is_absolute and "/" or "") .. table.concat(texts, "/") .. ending
end

local function optional(before, text, after)
  return text and before .. text .. (after or "") or ""
end

function url.build(parts)
  local authority = parts.authority
  if parts.host then
    local userinfo = parts.user and parts.user .. optional(":", parts.password) or parts.userinfo
    local host = parts.host:find(":", 1, true) and "[" .. parts.host .. "]" or parts.host
    authority = optional("", userinfo, "@") .. host .. optional(":", parts.port)
  end
  return optional("", parts.scheme, ":") .. optional("//", authority) .. (parts.path or "")
    .. optional(";", parts.params) .. optional("?", parts.query) .. optional("#", parts.fragment)
end

local function without_dot_segments(path)
  local kept, last = {}, nil
  for segment in (path .. "/"):gmatch("([^/]*)/") do
    if segment == ".." and (#kept > 1 or kept[1] ~= "") then
      kept[#kept] = nil
    elseif segment ~= "." and segment ~= ".." then
      kept[#kept + 1] = segment
    end
    last = segment
  end
  return table.concat(kept, "/") .. ((last == "." or last == "..") and "/" or "")
end

function url.absolute(base_url, relative_url)
  local base = type(base_url) == "table" and base_url or url.parse(base_url)
  local parts = url.parse(relative_url)
  if not base or parts and parts.scheme then
    return relative_url
  elseif not parts then
    return url.build(base)
  end
  parts.scheme = base.scheme
  if not parts.authority then
    parts.authority = base.authority
    if parts.path then
      local directory = parts.path:find("^/") and "" or (base.path or "/"):match("^.*/") or ""
      parts.path = without_dot_segments(directory .. parts.path)
    else
      parts.path, parts.query = base.path, parts.query or not parts.params and base.query or nil
      parts.params = parts.params or base.params
    end
  end
  return url.build(parts)
end

require("socket").url = url

return url
