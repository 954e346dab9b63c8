-- `resty.http`, `socket.http` and `ssl.https`.

local checks = ...
local equal, refused, serve = checks.equal, checks.refused, checks.serve
local http, ltn12 = require "resty.http", require "ltn12"

local OK = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
local CHUNKED = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"

local log
local function fetch(input, params, uri)
  log = serve(input)
  return http.new():request_uri(uri or "http://a.test/p?q=1", params)
end

local function sent(part)
  return log.sent:find(part, 1, true) ~= nil
end

equal(http:parse_uri("https://a.test?q"), { "https", "a.test", 443, "/?q" })
equal(http:parse_uri("http://[::1]:81/p?q#f", false), { "http", "[::1]", 81, "/p", "q" })
for _, uri in ipairs { "a.test", "ftp://a.test", "http://a.test\r\nX: y/", "http://a.test:80@b.test/" } do
  refused("bad uri", http:parse_uri(uri))
end

local response = fetch("HTTP/1.1 103 Early\r\n\r\n"
  .. "HTTP/1.1 404 Not Found\r\nX-A: 1 \r\nx-a:2\r\nContent-Length: 2\r\n\r\nno",
  { method = "post", body = "hello", query = { k = "v" }, headers = { ["X-List"] = { 1, 2 } } })
equal({ response.status, response.reason, response.body }, { 404, "Not Found", "no" })
equal(response.headers["X-a"], { "1", "2" })
assert(sent "POST /p?k=v HTTP/1.1\r\n" and sent "Host: a.test\r\n" and sent "X-List: 1\r\nX-List: 2\r\n")
assert(sent "Content-Length: 5\r\n" and sent "\r\n\r\nhello")
equal({ log.peer, log.fate }, { "a.test:80", "pooled" })

-- The ways in which a body ends.
equal(fetch(CHUNKED .. "2;x=y\r\nab\r\n1\r\nc\r\n0\r\nX-Sum: 3\r\n\r\n").body, "abc")
equal(log.fate, "pooled")
equal(fetch("HTTP/1.0 200 OK\r\n\r\nall of it").body, "all of it")
equal(log.fate, "closed")
equal(fetch("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n", { method = "HEAD" }).body, "")
equal(fetch("HTTP/1.1 204\r\nConnection: Close\r\n\r\n").status, 204)
equal(log.fate, "closed")
refused("closed", fetch(OK:sub(1, -2)))
refused("closed", fetch(CHUNKED .. "1\r\na\r\n"))
refused("chunksize", fetch(CHUNKED .. "1x\r\n"))
refused("longer", fetch(CHUNKED .. "1\r\nab\r\n0\r\n\r\n"))
refused("Content-Length", fetch("HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nab"))
refused("status line", fetch("SSH-2.0\r\n"))
refused("larger than", fetch("HTTP/1.1 200 OK\r\n" .. ("X: " .. ("y"):rep(1000) .. "\r\n"):rep(300)))
refused("interim", fetch(("HTTP/1.1 100 Continue\r\n\r\n"):rep(20)))
equal(log.fate, "closed")

-- Text from a client stays in its place.
refused("line break", fetch(OK, { headers = { X = "a\r\nY: b" } }))
refused("header name", fetch(OK, { headers = { ["X: a\r\nY"] = "b" } }))
refused("method", fetch(OK, { method = "GET / HTTP/1.1\r\n" }))
equal(log.sent, "")
fetch(OK, { path = "/a b\r\nX: y" })
assert(sent "GET /a%20b%0D%0AX:%20y?q=1 HTTP/1.1\r\n")
fetch(OK, { headers = { ["content-length"] = 100 } })
assert(sent "content-length: 0\r\n")
fetch(OK, { body = "0\r\n\r\nGET /", headers = { ["Transfer-Encoding"] = "chunked" } })
assert(sent "Content-Length: 10\r\n" and not sent "chunked")
fetch(OK, { body = "1\r\na\r\n0\r\n\r\n", headers = { ["Transfer-Encoding"] = "chunked" } })
assert(sent "chunked" and not sent "Content-Length")

fetch("HTTP/1.1 100 Continue\r\n\r\n" .. OK, { body = "hello", headers = { Expect = "100-continue" } })
assert(sent "hello")
fetch(OK, { body = "hello", headers = { Expect = "100-continue" } })
assert(not sent "hello" and log.fate == "closed")

-- A connection that was not verified is not used for a request that verifies.
fetch(OK, nil, "https://a.test")
local verified = log
fetch(OK, { ssl_verify = false }, "https://a.test")
equal({ verified.handshake, log.handshake }, { { "a.test", true }, { "a.test", false } })
assert(verified.pool ~= log.pool)

local proxy = { http_proxy = "http://proxy.test:3128", https_proxy = "http://proxy.test:3128", no_proxy = ".b.test" }
fetch(OK, { proxy_opts = proxy })
assert(log.peer == "proxy.test:3128" and sent "GET http://a.test/p?q=1 ")
equal(fetch("HTTP/1.1 200 OK\r\n\r\n" .. OK, { proxy_opts = proxy }, "https://a.test").body, "ok")
assert(sent "CONNECT a.test:443 " and sent "GET / ")
refused("403", fetch("HTTP/1.1 403 No\r\n\r\n", { proxy_opts = proxy }, "https://a.test"))
fetch(OK, { proxy_opts = proxy }, "http://www.b.test")
equal(log.peer, "www.b.test:80")

log = serve(CHUNKED .. "3\r\nabc\r\n0\r\nX-Sum: 3\r\n\r\n" .. OK .. OK)
local client = http.new()
assert(client:connect { scheme = "http", host = "a.test" })
response = client:request { path = "/" }
equal({ response.body_reader(2), response.body_reader(2), (response.body_reader(2)) }, { "ab", "c" })
equal({ response:read_trailers(), response.headers["x-sum"] }, { true, "3" })
local responses = client:request_pipeline { { path = "/1" }, { path = "/2" } }
equal({ responses[1]:read_body(), responses[2].status }, { "ok", 200 })
equal({ client:set_keepalive() }, { 2, "response not fully read" })

log = serve("HTTP/1.1 302 Found\r\nLocation: //b.test/c\r\n\r\n" .. OK)
equal({ require("socket.http").request("http://ann:pw@a.test/") },
  { "ok", 200, { ["content-length"] = "2" }, "HTTP/1.1 200 OK" })
equal({ log.peer, select(2, log.sent:gsub("Basic YW5uOnB3", "")) }, { "b.test:80", 1 })
log = serve(OK)
local sink, pieces = ltn12.sink.table()
local source = ltn12.source.string("hi")
equal(require("ssl.https").request { url = "https://a.test", method = "PUT", source = source, sink = sink }, 1)
assert(pieces[1] == "ok" and sent "\r\n\r\n2\r\nhi\r\n0\r\n\r\n")
