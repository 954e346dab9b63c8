-- Uses the clients for HTTP and Redis, and returns their results.

local plain, tls, redis_port, certificate, key = ...
local http, ltn12, ssl = require "resty.http", require "ltn12", require "ngx.ssl"
local results = {}

local function fetch(url, params)
  local response = http.new():request_uri(url, params)
  return response and response.body or false
end

results.pooled = { fetch(plain), fetch(plain) }
results.continued =
  fetch(plain .. "/upload", { method = "PUT", body = ("x"):rep(100000), headers = { Expect = "100-continue" } })
local compressed = fetch(plain .. "/compressed", { headers = { ["Accept-Encoding"] = "gzip" }, keepalive = false })
results.chunked_response = require("kong.tools.gzip").inflate_gzip(compressed)

local source, sink, pieces = ltn12.source.string(("x"):rep(5000)), ltn12.sink.table()
require("socket.http").request { url = plain .. "/upload", method = "PUT", source = source, sink = sink }
results.chunked_request = table.concat(pieces)
results.redirected = require("socket.http").request(plain .. "/moved")

-- The connection with a client certificate is not used for a request without one.
results.tls = {
  fetch(tls, { ssl_server_name = "server.test" }),
  fetch(tls, {
    ssl_server_name = "server.test",
    ssl_client_cert = ssl.parse_pem_cert(certificate),
    ssl_client_priv_key = ssl.parse_pem_priv_key(key),
  }),
  fetch(tls, { ssl_server_name = "server.test" }),
  fetch(tls, { ssl_server_name = "other.test" }),
}

local redis = require("resty.redis"):new()
assert(redis:connect("127.0.0.1", redis_port))
redis:init_pipeline()
redis:set("key", "a\r\nb")
redis:get("key")
redis:get("absent")
redis:incr("key")
results.redis = redis:commit_pipeline()
assert(redis:set_keepalive())
assert(redis:connect("127.0.0.1", redis_port))
results.redis_reuses = redis:get_reused_times()

return results
