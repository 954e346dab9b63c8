-- `resty.ada` with random URLs.

local ada = require "resty.ada"

local WORDS = { "a", "B", "1", "/", "\\", ".", "..", "%2e", "%", "@", ":", "?", "#", " ", "\r\n", "[", "]", "ä", "0x" }

local function noise(pick)
  local text = ""
  for _ = 1, pick { 0, 1, 2, 4, 12 } do
    text = text .. pick(WORDS)
  end
  return text
end

local function check_normal_form(url, text)
  local href = url:get_href()
  local again = ada.parse(href)
  assert(again and again:get_href() == href and again:get_host() == url:get_host(), "not stable: " .. text)
  assert(not href:find("[%c ]"), "a space or control character is left: " .. text)
  assert(not (url:get_pathname():gsub("%%2e", ".") .. "/"):find("/%.%.?/"), "a dot segment is left: " .. text)
end

return function(pick)
  local scheme = pick { "http://", "HTTPS://", "ws://" }
  local user = pick { "", "b.test@", noise(pick):gsub("[/\\?#]", "") .. "@" }
  local host = pick { "a.test", "A.Test", "192.0.2.1", "[2001:db8::1]" } .. pick { "", ":8000" }
  local text = scheme .. user .. host .. pick { "/", "\\", "?", "#" } .. noise(pick)
  local url = assert(ada.parse(text), "refused: " .. text)
  assert(url:get_host() == host:lower(), "another host: " .. text)
  check_normal_form(url, text)

  local part = noise(pick)
  url[pick { "set_pathname", "set_search", "set_hash" }](url, part)
  assert(ada.parse(url:get_href()):get_host() == host:lower(), "another host: " .. text .. " with " .. part)

  text = scheme .. noise(pick)
  url = ada.parse(text)
  if url then
    check_normal_form(url, text)
  end
end
