-- `resty.session`.

local checks = ...
local equal = checks.equal
local session = require "resty.session"

local now = 1798288375
rawset(ngx, "time", function() return now end)

-- Starts a request with the cookies of the last response, or with `cookies`.
local function next_request(cookies)
  local variables = {}
  for _, cookie in ipairs(cookies or ngx.header["Set-Cookie"]) do
    local name, value = cookie:match("^(.-)=([^;]*)")
    variables["cookie_" .. name] = value ~= "" and value or nil
  end
  rawset(ngx, "var", variables)
  rawset(ngx, "header", {})
end

local function problem(options)
  return (select(2, session.open(options or { secret = "s3cret" })))
end

-- Issued by lua-resty-session 4.0.5 at the time above.
local issued = "session=AQAAAMqNXLc5R4TIdNX0i6KQpepKY5cHIP6Zd7lPj2Hm2Jz3sy9rAAAAAAAnAAAjVfcjssoaLqlDjaHJAGXuAAAAXGFde5"
  .. "Z2eeoNSAS5_q3pFQGDZp9d0ppdkk291rmKNMtykYcWKEo0V9NDKdtAU"
local remembered = "remember=AQAAFm-02vfLYgVBEX_dr0vVw0YaCWNGn0eyj6VKT4_whVv3sy9rAAAAAAAnAAABff3yxF7smxrl1DMjgUG3AAAAJ6"
  .. "HdDuc78ie58S9_IVZyIAlejRrkOImYJ50zvJHYWUaco6Ie_KKe9D2AE-wMU"

next_request { issued }
local opened = session.open { secret = "new", secret_fallbacks = { "s3cret" } }
equal({ opened:get("k"), opened:get_subject(), opened:get_property("timeout") }, { "v", "ann", 900 })
equal(problem { secret = "other" }, "invalid session message authentication code")
equal(problem { secret = "s3cret", audience = "other" }, "missing session audience")
next_request { issued:sub(1, -4) .. "AAA" }
equal(problem(), "unable to decrypt session data")
-- Padding and unused bits do not give a session another text.
next_request { issued .. "=" }
equal(problem(), "unable to decrypt session data")
next_request { issued:sub(1, -2) .. "V" }
equal(problem(), "unable to decrypt session data")
next_request { issued:sub(1, 117) .. string.char(issued:byte(118) + 1) .. issued:sub(119) }
equal(problem(), "invalid session header")
next_request {}
equal(problem(), "missing session cookie")

-- Each use postpones the idle timeout.
next_request { issued }
now = now + 800
equal(select(4, session.start { secret = "s3cret" }), true)
now = now + 800
equal(problem(), "session idling timeout exceeded")
next_request()
equal(problem(), nil)

next_request { remembered }
equal(session.open({ secret = "s3cret", remember = true, remember_safety = "Low" }):get("k"), "v")
equal(#ngx.header["Set-Cookie"], 2)

-- Large data is compressed and split, and all its cookies are deleted at the end.
next_request {}
local large, text = session.new(), ngx.encode_base64(require("resty.random").bytes(7000))
large:set("text", text)
assert(large:save())
equal(#ngx.header["Set-Cookie"], 3)
equal(ngx.header["Set-Cookie"][3]:match(";.*"), "; Path=/; SameSite=Lax; HttpOnly")
next_request()
equal(session.open():get("text"), text)
equal(session.destroy(), true)
next_request()
equal(ngx.var, {})
checks.refused("lua_package_path", pcall(session.new, { storage = "redis" }))
