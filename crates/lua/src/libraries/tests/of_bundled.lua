-- The modules that copies of Kong's bundled plugins need.

local checks = ...
local equal, refused = checks.equal, checks.refused

local mime_type = require "kong.tools.mime_type"
equal({ mime_type.parse_mime_type('Text/HTML; Charset=UTF-8;q="a b"') },
  { "text", "html", { charset = "UTF-8", q = "a b" } })
equal({ mime_type.parse_mime_type("*") }, { "*", "*", {} })
for _, invalid in ipairs { "", "text", "text/html;", "a/b; c=", "a/b c" } do
  equal(mime_type.parse_mime_type(invalid), nil)
end
for subtype, is_included in pairs { json = true, ["hal+json"] = true, jsonp = false } do
  equal(mime_type.includes({ type = "a", subtype = "json" }, { type = "a", subtype = subtype }), is_included)
end

local sandbox = require "kong.tools.sandbox"
local options = { env = { kong = kong, given = 1 } }
equal(sandbox.sandbox("own = given + 1 return kong.request.get_header('x-id')", options)(), "1")
equal(options.env.own, 2)
equal({ sandbox.sandbox("return io, os.execute, getfenv, kong, ngx, _G.io, type(os.time())")() }, { [7] = "number" })
refused("Protected by the sandbox", pcall(sandbox.sandbox("kong.request.get_header = nil", options)))
refused("not allowed within sandbox", pcall(sandbox.sandbox("require 'io'")))
refused("Error parsing function", sandbox.validate_safe("x y"))
refused("expected function type, got number", sandbox.validate("return 1"))
equal(sandbox.parse("return function() return 1 end")(), 1)
equal(require("pl.tablex").keys(sandbox.configuration.environment), { "require" })

local template = require "pl.template"
equal(template.substitute("# for i = 1, n do\n$(i)$(absent)\n# end\n'$(('a'):rep(n))\"", { n = 2 }), "1\n2\n'aa\"")
equal(template.compile("#$(a)", { escape = "\255" }):render({ a = 1 }), "#1")
refused("TMP", template.compile("$(a b)"))
refused("attempt to index", template.compile("$(a.b)"):render({}))

local headers = require "kong.pdk.private.rate_limiting"
headers.store_response_header(ngx.ctx, "X-Left", 3)
equal({ headers.get_stored_response_header(ngx.ctx, "X-Left"), ngx.header["X-Left"] }, { 3 })
headers.apply_response_headers(ngx.ctx)
equal(ngx.header["X-Left"], "3")

local validators = require("kong.db.schema").validators
equal({ validators.is_regex("a|b"), validators.between(3, { 1, 2 }) }, { true, nil, "value should be between 1 and 2" })

local lfs, folder = require "lfs", os.tmpname()
equal({ lfs.attributes(folder).mode, lfs.attributes(folder, "size"), os.remove(folder) }, { "file", 0, true })
refused("cannot obtain information", lfs.attributes(folder))
equal({ lfs.mkdir(folder), lfs.attributes(folder, "mode"), lfs.dir(folder)(), lfs.rmdir(folder) },
  { true, "directory", ".", true })

local url = require("resty.ada").parse("HTTPS://u@A.test:443/x?y#z")
equal(url:set_pathname("/a b/../c d/."):set_search("q=<1>"):get_href(), "https://u@a.test/c%20d/?q=%3C1%3E#z")
equal(url:set_search(""):set_port(81):get_href(), "https://u@a.test:81/c%20d/#z")
local ada = require "resty.ada"
refused("invalid url", ada.parse("/a"))
for host, expected in pairs {
  ["0x7f.1"] = "127.0.0.1", ["2130706433"] = "127.0.0.1", ["0177.0.0.1."] = "127.0.0.1", ["%31%327.1"] = "127.0.0.1",
  ["[0:0::0001]"] = "[::1]", ["Bücher.test"] = "xn--bcher-kva.test", ["a。te\tst"] = "a.test",
} do
  equal(ada.parse("http://" .. host .. ":81/"):get_origin(), "http://" .. expected .. ":81")
  equal(url:set_hostname(host):get_hostname(), expected)
end
for _, host in ipairs { "256.0.0.1", "a.1", "[1::2::3]", "a b", "\255", ("a"):rep(2 ^ 20) } do
  refused("invalid url", ada.parse("http://" .. host))
end
refused("unable to set port", url:set_port(65536))
equal(url:set_host("b.test:80"):set_protocol("http"):set_pathname("\255"):get_href(), "http://u@b.test/%FF#z")
equal(ada.parse("blob:blob:http://a.test"):get_origin(), "null")

local mlcache = require "kong.resty.mlcache"
local first, second = mlcache.new("first", "kong_db_cache"), mlcache.new("second", "kong_db_cache")
equal({ (first:get("k", nil, tostring, 1)), (first:get("k", nil, tostring, 2)), second:set("k", nil, 3) },
  { "1", "1", true })
first:purge()
equal({ (first:get("k")), (second:get("k")) }, { nil, 3 })

local ticks, ended = 0, require("ngx.semaphore").new()
kong.timer:cancel(kong.timer:at(0, function() ticks = ticks + 100 end))
kong.timer:named_every("tick", 0.001, function(_, last)
  ticks = ticks + 1
  if ticks == last then
    kong.timer:cancel("tick")
    ended:post()
  end
end, 2)
refused("already exists", kong.timer:named_at("tick", 1, print))
equal({ ended:wait(60), ticks, kong.timer:is_managed("tick") }, { true, 2, false })

equal(kong.vault.try(function(config) return config.a end, { a = 1 }), 1)
equal(require("kong.workspaces").get_workspace_name(), "default")
equal(require("kong.tools.module").load_module_if_exists("absent"), false)
