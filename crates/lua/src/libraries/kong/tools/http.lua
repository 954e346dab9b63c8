-- `kong.tools.http`.

local escape = require("socket.url").escape

local http = {}

local function sorted_keys(values)
  local keys = require("tidegate.pl.tablex").keys(values)
  table.sort(keys, function(left, right)
    if type(left) ~= type(right) then
      return type(left) == "number"
    end
    return left < right
  end)
  return keys
end

-- Encodes a form with sorted names. Members of tables are named `a.b` and `a[1]`, or `a[]` without `indexes`.
function http.encode_args(arguments, is_raw, omits_indexes)
  local encode, pieces = is_raw and tostring or escape, {}
  local function add(values, parent)
    for _, key in ipairs(sorted_keys(values)) do
      local value, name = values[key], key
      if parent then
        name = parent .. (type(key) ~= "number" and "." .. key or omits_indexes and "[]" or "[" .. key .. "]")
      end
      if type(value) == "table" then
        add(value, name)
      elseif value == "" and not parent then
        pieces[#pieces + 1] = name
      else
        pieces[#pieces + 1] = encode(name) .. "=" .. (value == ngx.null and "" or encode(value))
      end
    end
  end
  add(arguments)
  return table.concat(pieces, "&")
end

function http.check_https(is_trusted, allows_terminated)
  local is_https = ngx.var.scheme == "https"
  local forwarded = not is_https and is_trusted and allows_terminated and ngx.var.http_x_forwarded_proto or ""
  if forwarded:find(",", 1, true) then
    return nil, "Only one X-Forwarded-Proto header allowed"
  end
  return is_https or forwarded:lower() == "https"
end

function http.validate_http_token(token)
  if (token or "") == "" then
    return nil, "no token provided"
  elseif token:find("[^%w!#$%%&'*+.^_`|~-]") then
    return nil, "contains one or more invalid characters. ASCII control characters (0-31;127), space, tab and the "
      .. 'characters ()<>@,;:\\"/?={}[] are not allowed.'
  end
  return token
end

http.validate_cookie_name = http.validate_http_token

function http.validate_header_name(name)
  if (name or "") == "" then
    return nil, "no header name provided"
  elseif name:find("[^%w_-]") then
    return nil, "bad header name '" .. name .. "', allowed characters are A-Z, a-z, 0-9, '_', and '-'"
  end
  return name
end

function http.get_header(name)
  return kong.request.get_header(name)
end

-- Parses a header such as Cache-Control. A directive without a value is true.
function http.parse_directive_header(header)
  local directives = {}
  for directive in (type(header) == "table" and table.concat(header, ",") or header or ""):gmatch("[^,%s][^,]*") do
    local name, value = directive:match("^([^=]*)=(.+)")
    directives[(name or directive):lower()] = tonumber(value) or value or true
  end
  return directives
end

-- Returns the seconds for which the response may be cached.
function http.calculate_resource_ttl(directives)
  local seconds = directives and (directives["s-maxage"] or directives["max-age"])
  local expires = not seconds and ngx.parse_http_time(ngx.var.sent_http_expires or "")
  return math.max(tonumber(seconds) or expires and expires - ngx.time() or 0, 0)
end

return http
