-- `resty.session` in version 4, with the data in cookies.

local cjson = require "cjson.safe"
local encoding = require "tidegate.encoding"
local native = require "tidegate.native"
local session_cookie = require "tidegate.session_cookie"

local session = { _VERSION = "4.0.5" }

local DEFAULTS = {
  audience = "default",
  cookie_name = "session",
  remember_cookie_name = "remember",
  cookie_path = "/",
  cookie_http_only = true,
  cookie_same_site = "Lax",
  remember_safety = "Medium",
  idling_timeout = 900,
  rolling_timeout = 3600,
  absolute_timeout = 86400,
  remember_rolling_timeout = 604800,
  remember_absolute_timeout = 2592000,
  touch_threshold = 60,
  compression_threshold = 1024,
}
local ITERATIONS = { ["Low"] = 1e3, ["Medium"] = 1e4, ["High"] = 1e5, ["Very High"] = 1e6 }
-- The longest lifetime that browsers give a cookie: 400 days.
local COOKIE_SECONDS_MAX = 34560000
-- Set in the cookie of a user who does not want to be remembered.
local FLAG_FORGET = 2

local initial = {}

function session.init(configuration)
  initial = configuration or {}
end

-- Returns the keys; the first one encrypts.
local function key_materials(options)
  local function hashed(secret)
    return native.digest("sha256", secret)
  end
  assert(not options.ikm or #options.ikm == 32, "invalid ikm size")
  local materials = { options.ikm or options.secret and hashed(options.secret) or native.process_secret() }
  for _, fallback in ipairs(options.ikm_fallbacks or options.secret_fallbacks or {}) do
    materials[#materials + 1] = options.ikm_fallbacks and fallback or hashed(fallback)
  end
  return materials
end

local function cookie_attributes(options)
  local is_host_only = options.cookie_prefix == "__Host-"
  local domain = not is_host_only and options.cookie_domain ~= "localhost" and options.cookie_domain or ""
  local is_secure = options.cookie_secure or options.cookie_prefix or options.cookie_same_site == "None"
  return (domain ~= "" and "; Domain=" .. domain or "")
    .. "; Path=" .. (is_host_only and "/" or options.cookie_path)
    .. "; SameSite=" .. options.cookie_same_site
    .. (options.cookie_priority and "; Priority=" .. options.cookie_priority or "")
    .. (options.cookie_same_party and "; SameParty" or "")
    .. (options.cookie_partitioned and "; Partitioned" or "")
    .. ((is_secure or options.cookie_same_party) and "; Secure" or "")
    .. (options.cookie_http_only and "; HttpOnly" or "")
end

-- `entries` has a list of data, audience and subject for each audience; `entry` is the one in use. `ticket` describes
-- the cookie, and `remembered` the persistent one.
local Session = {}
Session.__index = Session

function session.new(configuration)
  local options = {}
  for _, source in ipairs { DEFAULTS, initial, configuration or {} } do
    for name, value in pairs(source) do
      if value ~= ngx.null then
        options[name] = value
      end
    end
  end
  if options.storage and options.storage ~= "cookie" then
    error("session storage " .. tostring(options.storage) .. " needs lua-resty-session on lua_package_path", 2)
  end
  local entry, prefix = { {}, options.audience, options.subject }, options.cookie_prefix or ""
  return setmetatable({
    options = options,
    materials = key_materials(options),
    attributes = cookie_attributes(options),
    name = prefix .. options.cookie_name,
    remember_name = prefix .. options.remember_cookie_name,
    flags = 0,
    state = "new",
    entry = entry,
    entries = { entry },
  }, Session)
end

-- Returns the seconds that a ticket has left by each timeout that is in effect.
local function timeouts(options, ticket, is_persistent)
  local left, prefix = {}, is_persistent and "remember_" or ""
  for kind, start in pairs { idling = ticket.touched, rolling = ticket.saved, absolute = ticket.created } do
    local seconds = options[prefix .. kind .. "_timeout"] or 0
    left[kind] = seconds > 0 and start + seconds - ngx.time() or nil
  end
  return left
end

local function read(self, is_persistent)
  local iterations = is_persistent and ITERATIONS[self.options.remember_safety] or nil
  local name = is_persistent and self.remember_name or self.name
  local ticket, text = session_cookie.open(name, self.materials, iterations)
  if not ticket then
    return nil, text
  end
  for kind, seconds in pairs(timeouts(self.options, ticket, is_persistent)) do
    if seconds < 0 then
      return nil, "session " .. kind .. " timeout exceeded"
    end
  end
  return ticket, assert(cjson.decode(text))
end

function Session:open()
  local ticket, entries = read(self, false)
  if not ticket and self:get_remember() then
    local remembered, remembered_entries = read(self, true)
    self.remembered, entries = remembered, remembered and remembered_entries or entries
  end
  if not (ticket or self.remembered) then
    return nil, entries
  end
  self.ticket, self.entries, self.flags = ticket, entries, (ticket or self.remembered).flags
  for _, entry in ipairs(entries) do
    if entry[2] == self.entry[2] then
      self.entry, self.state = entry, "open"
      return ticket ~= nil or self:save()
    end
  end
  entries[#entries + 1] = self.entry
  return nil, "missing session audience"
end

local function issue(self, earlier, text, iterations)
  local now = ngx.time()
  local ticket = { material = self.materials[1], flags = self.flags, created = earlier and earlier.created or now }
  ticket.saved = math.max(now, ticket.created)
  return session_cookie.seal(ticket, text, self.options.compression_threshold, iterations)
end

function Session:save()
  assert(self.state ~= "closed", "unable to save closed session")
  local options, entries = self.options, {}
  for _, entry in ipairs(self.entries) do
    entries[#entries + 1] = (not options.enforce_same_subject or entry[3] == self.entry[3]) and entry or nil
  end
  local text, message = cjson.encode(entries)
  if not text then
    return nil, "unable to json encode session data (" .. message .. ")"
  end
  self.ticket, self.state = issue(self, self.ticket, text), "open"
  local ok, reason = session_cookie.send(self.name, self.ticket, self.attributes)
  if not (ok and self:get_remember()) then
    return ok, reason
  end
  self.remembered = issue(self, self.remembered or read(self, true), text, ITERATIONS[options.remember_safety])
  local seconds = options.remember_rolling_timeout
  seconds = seconds > 0 and math.min(seconds, COOKIE_SECONDS_MAX) or COOKIE_SECONDS_MAX
  local lifetime = "; Expires=" .. ngx.http_time(ngx.time() + seconds) .. "; Max-Age=" .. seconds
  return session_cookie.send(self.remember_name, self.remembered, self.attributes, lifetime)
end

local function expect_open(self, action)
  if self.state ~= "open" then
    error("unable to " .. action .. " nonexistent or closed session", 3)
  end
end

function Session:touch()
  expect_open(self, "touch")
  self.ticket.touched = math.max(ngx.time(), self.ticket.saved)
  return session_cookie.send(self.name, self.ticket, self.attributes)
end

function Session:refresh()
  expect_open(self, "refresh")
  local options, now = self.options, ngx.time()
  if options.rolling_timeout > 0 and now - self.ticket.saved > options.rolling_timeout * 3 / 4 then
    return self:save()
  elseif options.idling_timeout > 0 and now - self.ticket.touched > options.touch_threshold then
    return self:touch()
  end
  return true
end

function Session:destroy()
  expect_open(self, "destroy")
  session_cookie.clear(self.name, self.attributes, 1)
  if self.options.remember or ngx.var["cookie_" .. self.remember_name] then
    session_cookie.clear(self.remember_name, self.attributes, 1)
  end
  self.state = "closed"
  return true
end

function Session:logout()
  expect_open(self, "logout")
  if #self.entries == 1 then
    return self:destroy()
  end
  local others = {}
  for _, entry in ipairs(self.entries) do
    others[#others + 1] = entry ~= self.entry and entry or nil
  end
  self.entries = others
  local ok, message = self:save()
  self.state = "closed"
  return ok, message
end

function Session:close()
  self.state = "closed"
end

for position, name in ipairs { "data", "audience", "subject" } do
  Session["get_" .. name] = function(self)
    return self.entry[position]
  end
  Session["set_" .. name] = function(self, value)
    self.entry[position] = value
  end
end

function Session:get(key)
  return self.entry[1][key]
end

function Session:set(key, value)
  self.entry[1][key] = value
end

function Session:get_remember()
  return self.options.remember == true and self.flags ~= FLAG_FORGET
end

function Session:set_remember(wanted)
  self.options.remember, self.flags = wanted, wanted and 0 or FLAG_FORGET
end

function Session:get_property(name)
  local ticket = self.ticket
  if name == "audience" or name == "subject" then
    return self["get_" .. name](self)
  elseif not ticket then
    return nil
  elseif name == "id" or name == "nonce" then
    return name == "id" and encoding.base64url(ticket.id) or ticket.id
  end
  local nearest
  for kind, seconds in pairs(timeouts(self.options, ticket, false)) do
    if name == "timeout" or name == kind .. "-timeout" then
      nearest = math.min(seconds, nearest or seconds)
    end
  end
  return nearest
end

function Session:clear_request_cookie()
  session_cookie.hide { [self.name] = true, [self.remember_name] = true }
end

local function set_headers(self, set, configured, ...)
  for _, name in ipairs(... and { ... } or configured or {}) do
    set("Session-" .. name:gsub("%f[%a]%a", string.upper), self:get_property(name))
  end
end

function Session:set_request_headers(...)
  set_headers(self, ngx.req.set_header, self.options.request_headers, ...)
end

function Session:set_response_headers(...)
  set_headers(self, function(name, value) ngx.header[name] = value end, self.options.response_headers, ...)
end

function Session:set_headers(...)
  self:set_request_headers(...)
  self:set_response_headers(...)
end

function session.open(configuration)
  local opened = session.new(configuration)
  local exists, message = opened:open()
  return opened, message, exists == true
end

function session.start(configuration)
  local opened, message, exists = session.open(configuration)
  if not exists then
    return opened, message, false, false
  end
  local refreshed, reason = opened:refresh()
  return opened, reason, true, refreshed == true
end

for _, action in ipairs { "logout", "destroy" } do
  session[action] = function(configuration)
    local opened, message, exists = session.open(configuration)
    if not exists then
      return nil, message, false, false
    end
    local ok, reason = opened[action](opened)
    return ok, reason, true, ok == true
  end
end

return session
