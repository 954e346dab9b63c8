-- Kong's tools, Penlight, and the other small libraries.

local checks = ...
local equal, refused = checks.equal, checks.refused
local utils, stringx, tablex = require "kong.tools.utils", require "pl.stringx", require "pl.tablex"

equal({ utils.split("a,,b,", ","), utils.split(" a  b "), utils.split("a.b.c", ".", 2), utils.split("", ",") },
  { { "a", "", "b", "" }, { "a", "b" }, { "a", "b.c" }, {} })
equal({ utils.strip(" a b\n"), stringx.strip("-]a]", "]-"), stringx.replace("a.b", ".", "%") }, { "a b", "a", "a%b" })
equal({ stringx.startswith("abc", { "x", "ab" }), stringx.endswith("abc", "b") }, { true, false })
equal({ stringx.rpartition("a=b=c", "=") }, { "a=b", "=", "c" })
equal({ utils.validate_utf8("aü€\237\160\128") }, { false, 7 })
equal({ utils.bytes_to_str(1536, "k"), utils.parse_ngx_size("2M") }, { "1.50 KiB", 2097152 })
equal(utils.encode_args { b = { "x y", c = true }, a = 1 }, "a=1&b%5b1%5d=x%20y&b%2ec=true")
equal(utils.parse_directive_header("Public, max-age=60"), { public = true, ["max-age"] = 60 })
refused("bad header name", utils.validate_header_name("a b"))

equal(utils.deep_merge({ a = { b = 1, c = 2 } }, { a = { c = false } }), { a = { b = 1, c = false } })
equal({ utils.is_array { 1, 2 }, utils.is_array { [2] = 1 }, utils.is_array({ ["1"] = 1 }, "lapis") },
  { true, false, true })
equal({ tablex.merge({ a = 1, b = 2 }, { b = 3 }), tablex.find({ "a", "b" }, "b") }, { { b = 3 }, 2 })
refused("read-only", pcall(function() utils.EMPTY.a = 1 end))
equal(require("inspect") { 1, a = { b = "c" } }, '{ 1,\n  a = {\n    b = "c"\n  }\n}')

equal({ _G._KONG._VERSION, ngx.location.capture }, { require("kong.meta").version })

local buffer = require("string.buffer").new():put("ab", 1):putf("%02d", 2)
equal({ #buffer, buffer:get(1), tostring(buffer:put("c")), buffer:skip(1):get(2, nil) },
  { 5, "a", "b102c", "10", "2c" })

local uuid = require "resty.jit-uuid"
assert(utils.is_valid_uuid(utils.uuid()) and uuid():sub(15, 15) == "4" and uuid() ~= uuid())
equal(uuid.generate_v5("6ba7b810-9dad-11d1-80b4-00c04fd430c8", "www.example.com"),
  "2ed6657d-e927-568b-95e1-2665a8aea6a2")
assert(utils.random_string():find("^" .. ("%w"):rep(32) .. "$"))

local ipmatcher = require "resty.ipmatcher"
local matcher = ipmatcher.new_with_value { ["10.0.0.0/9"] = "wide", ["10.0.0.7"] = "one", ["fe80::/10"] = 6 }
equal({ matcher:match("10.127.0.1"), matcher:match("10.0.0.7"), matcher:match("10.128.0.1"), matcher:match("febf::1") },
  { "wide", "one", false, 6 })
refused("invalid ip", matcher:match("nonsense"))
refused("10.0.0.0/33", ipmatcher.new { "10.0.0.0/33" })
equal({ utils.is_valid_cidr("::/0"), utils.is_valid_ip("::/0"), utils.is_valid_ipv4("::1") }, { true, false, false })
equal(utils.format_host(utils.normalize_ip("[::1]:80")), "[0000:0000:0000:0000:0000:0000:0000:0001]:80")
equal(utils.normalize_ip("010.0.0.1:80"), { type = "ipv4", host = "10.0.0.1", port = 80 })
refused("invalid hostname", utils.check_hostname("a..b"))

local leap_day = 1709210096
equal(require("kong.tools.timestamp").get_timestamps(leap_day * 1000 + 500), { second = leap_day * 1000,
  minute = 1709210040000, hour = 1709208000000, day = 1709164800000, month = 1706745600000, year = 1704067200000 })
local date, offset = require("luatz").parse.rfc_3339("2024-02-29T12:34:56-01:30")
equal({ date:timestamp(), offset, date:rfc_3339() }, { leap_day, -5400, "2024-02-29T12:34:56.000" })

local url, text = require "socket.url", "https://ann:pw@[::1]:8443/a/b;p?q=1#f"
equal(url.parse(text), { scheme = "https", authority = "ann:pw@[::1]:8443", userinfo = "ann:pw", user = "ann",
  password = "pw", host = "::1", port = "8443", path = "/a/b", params = "p", query = "q=1", fragment = "f" })
equal(url.build(url.parse(text)), text)
for relative, expected in pairs { g = "/b/c/g", ["../../../g"] = "/g", ["?y"] = "/b/c/d?y", [".."] = "/b/" } do
  equal(url.absolute("http://a/b/c/d?q", relative), "http://a" .. expected)
end

local ltn12 = require "ltn12"
local sink, pieces = ltn12.sink.table()
ltn12.pump.all(ltn12.source.chain(ltn12.source.table { "he", "llo" }, require("mime").encode("base64")), sink)
equal(table.concat(pieces), "aGVsbG8=")

local part = '--b\r\nContent-Disposition: form-data; name="%s"\r\n\r\n%s\r\n'
local form = require("multipart")(part:format("a", "1\r\n") .. part:format("c", "2") .. "--b--\r\n", "x/y; boundary=b")
equal(form:get_all(), { a = "1\r\n", c = "2" })
form:delete("a")
form:set_simple("d", 3)
equal(form:tostring(), part:format("c", "2") .. part:format("d", "3") .. "--b--\r\n")

-- No spelling hides a part, or the end of its value.
for body, fields in pairs {
  [part:format("a", "1\r\n--bx") .. "--b--"] = { a = "1\r\n--bx" },
  [part:format("a", "1"):gsub("name", "NAME") .. "--b--"] = { a = "1" },
  [part:format("a", "1"):gsub("name", 'filename="\\"; name=x"; name') .. "--b--"] = { a = "1" },
  [part:format("a", "1"):sub(1, -3)] = { a = "1" },
  ["--b--\r\n" .. part:format("a", "1"):sub(6)] = {},
} do
  equal(require("multipart")(body, 'x/y; a="; boundary=c"; Boundary="b"'):get_all(), fields)
end

local file, path, name = require "pl.file", require "pl.path", os.tmpname()
equal({ file.write(name, "text"), file.read(name), path.isfile(name), path.isdir(path.dirname(name)) },
  { true, "text", true, true })
file.delete(name)
refused(name, file.read(name))
equal(path.normpath(path.join("/a/b", "../c")), "/a/c")

-- A queue drops its oldest entry, fills batches, and tries again after a failure.
local Queue, batches, done = require "kong.tools.queue", {}, require("ngx.semaphore").new()
local options = { name = "test", max_batch_size = 2, max_entries = 3, max_coalescing_delay = 0 }
for entry = 1, 4 do
  assert(Queue.enqueue(options, function(_, batch)
    batches[#batches + 1] = batch
    if #batches == 3 then
      done:post(1)
    end
    return #batches > 1, "not yet"
  end, nil, entry))
end
assert(done:wait(60))
equal(batches, { { 2, 3 }, { 2, 3 }, { 4 } })
