-- Globals that plugins and libraries read while they load.

_G._KONG = { _NAME = "kong", _VERSION = kong.version }

-- LuaSocket sets this global, and Kong has loaded it.
_G.socket = require "socket"

-- There are no subrequests, but lua-resty-template looks up `ngx.location.capture` even if it never calls it.
rawset(ngx, "location", {})
