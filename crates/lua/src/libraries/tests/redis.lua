-- `resty.redis`.

local checks = ...
local equal, refused = checks.equal, checks.refused

local log
local function connect(input)
  log = checks.serve(input)
  local client = require("resty.redis"):new()
  assert(client:connect("redis.test", 6379))
  return client
end

equal(connect("+OK\r\n"):set("a\r\nb", 1), "OK")
equal(log.sent, "*3\r\n$3\r\nset\r\n$4\r\na\r\nb\r\n$1\r\n1\r\n")
connect("+OK\r\n"):hmset("h", { f = "v" })
equal(log.sent, "*4\r\n$5\r\nhmset\r\n$1\r\nh\r\n$1\r\nf\r\n$1\r\nv\r\n")
assert(connect("$-1\r\n"):get("a") == ngx.null)
equal({ connect("-ERR no\r\n"):get("a") }, { false, "ERR no" })
equal(connect("*3\r\n:-1\r\n*1\r\n$4\r\na\r\nb\r\n-ERR no\r\n"):exec(), { -1, { "a\r\nb" }, { false, "ERR no" } })
refused("closed", connect("$5\r\nab"):get("a"))
refused("unknown prefix", connect("HTTP/1.1 400\r\n"):get("a"))
equal(log.fate, "closed")

local client = connect(":1\r\n-ERR no\r\n")
client:init_pipeline()
client:incr("a")
client:nonsense()
equal(log.sent, "")
equal(client:commit_pipeline(), { 1, { false, "ERR no" } })

client = connect("*3\r\n+subscribe\r\n+c\r\n:1\r\n*3\r\n+message\r\n+c\r\n+hi\r\n*3\r\n+unsubscribe\r\n+c\r\n:0\r\n")
client:subscribe("c")
refused("subscribed state", client:set_keepalive())
equal(client:read_reply(), { "message", "c", "hi" })
client:unsubscribe("c")
equal(client:set_keepalive(), 1)
