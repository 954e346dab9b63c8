//! The globals of Lua code, and the limits.

use std::sync::Arc;

use serde_json::{Value, json};
use tidegate_core::plugin::exchange::request_edits::{DestinationEdits, TargetEdit};
use tidegate_core::plugin::tools::NodeIdentity;
use tidegate_core::plugin::tools::lua_policy::{LuaPolicy, UntrustedLua};
use uuid::Uuid;

use super::*;
use crate::lua;
use crate::lua::call::LuaPhase;
use crate::testing::ExchangeFixture;

/// Returns the result of code that runs in the phase `access` of a request.
fn evaluate_with(code: &str, policy: LuaPolicy) -> Result<Value, String> {
    let mut fixture = ExchangeFixture::get("/a%20b?q=v%20w&flag&l=1&l=2")
        .with_header("host", "a.test")
        .with_header("x-id", "1")
        .with_header("x-list", "2")
        .with_header("x-list", "3")
        .with_header("cookie", "c=d")
        .with_body("application/json", r#"{"a":[1,null]}"#);
    let node = NodeIdentity { hostname: "node-1".to_owned(), ..NodeIdentity::default() };
    let mut exchange = fixture.exchange();
    let mut call = LuaCall::new(&mut exchange, LuaPhase::Access, &node, Uuid::nil());
    evaluate(&lua::function(code, &Arc::new(policy))?, &mut call)
}

fn result(code: &str) -> Result<Value, String> {
    evaluate_with(code, LuaPolicy::default())
}

/// Checks the value of an expression.
fn check(expression: &str, expected: Value) {
    assert_eq!(result(&format!("return {expression}")), Ok(expected), "{expression}");
}

/// Checks that code fails with an error that contains `part`.
fn check_error(code: &str, part: &str) {
    let error = result(code).unwrap_err();
    assert!(error.contains(part), "{code}: {error}");
}

#[test]
fn functions_return_parts_of_the_request() {
    check("{kong.request.get_header('X-Id'), kong.request.get_header('x_id')}", json!(["1", "1"]));
    check("kong.request.get_header('x-none')", json!(null));
    check("kong.request.get_headers()['X_List']", json!(["2", "3"]));
    check("kong.request.get_query()", json!({"q": "v w", "flag": true, "l": ["1", "2"]}));
    check("kong.request.get_query_arg('l')", json!("1"));
    check("{kong.request.get_path(), kong.request.get_raw_path()}", json!(["/path", "/a%20b"]));
    check("kong.request.get_path_with_query()", json!("/a%20b?q=v%20w&flag&l=1&l=2"));
    check("kong.request.get_method() .. kong.request.get_http_version()", json!("GET1.1"));
    check(
        "{kong.request.get_scheme(), kong.request.get_host(), kong.request.get_port()}",
        json!(["http", "a.test", 8000]),
    );
    check("kong.request.get_raw_body()", json!(r#"{"a":[1,null]}"#));
    check("kong.request.get_body().a[1]", json!(1));
    check("kong.client.get_ip()", json!("127.0.0.1"));
    check("kong.client.get_consumer()", json!(null));
    check("kong.node.get_hostname()", json!("node-1"));
    check("{kong.version, kong.version_num, kong.client.get_port()}", json!(["3.9.3", 3_009_003, 40_000]));
}

#[test]
fn variables_of_nginx_are_read() {
    check("{ngx.var.http_x_id, ngx.var.arg_q, ngx.var.cookie_c}", json!(["1", "v%20w", "d"]));
    check("{ngx.var.remote_addr, ngx.var.scheme, ngx.var.uri}", json!(["127.0.0.1", "http", "/path"]));
    check("ngx.var.upstream_uri", json!("/up/path"));
    check("ngx.var.nosuch", json!(null));
    check_error("ngx.var.limit_rate = '1'", "tidegate cannot set the variable ngx.var.limit_rate");
}

#[test]
fn context_tables_keep_their_members() {
    check("(function() kong.ctx.shared.a = 1 ngx.ctx.a = 2 return kong.ctx.shared.a + ngx.ctx.a end)()", json!(3));
    check("kong.ctx.plugin.a", json!(null));
}

#[test]
fn json_is_encoded_and_decoded() {
    let requires = vec!["cjson".to_owned(), "cjson.safe".to_owned(), "nosuch".to_owned()];
    let policy = LuaPolicy { requires, ..LuaPolicy::default() };
    let check = |expression: &str, expected: Value| {
        let code = format!("local cjson, safe = require 'cjson', require 'cjson.safe' return {expression}");
        assert_eq!(evaluate_with(&code, policy.clone()), Ok(expected), "{expression}");
    };
    check("cjson.encode({1, 'b', {c = cjson.null}})", json!(r#"[1,"b",{"c":null}]"#));
    check("cjson.encode({}) .. cjson.encode({[1] = 1, x = 0.5})", json!(r#"{}{"x":0.5,"1":1}"#));
    check("cjson.encode(cjson.decode('[[],{\"a\":1e3}]'))", json!(r#"[{},{"a":1000}]"#));
    check("{safe.decode('{') == nil, (select(2, safe.decode('{')):find('invalid JSON'))}", json!([true, 1]));
    check(
        "{pcall(cjson.encode, {f = print or type})}",
        json!([false, "Cannot serialise function: type not supported"]),
    );
    let missing = evaluate_with("require 'nosuch'", policy.clone()).unwrap_err();
    assert!(missing.contains("module 'nosuch' is not supported by tidegate"), "{missing}");
}

#[test]
fn regular_expressions_match_and_replace() {
    check(
        "ngx.re.match('id=17', '(?<name>[a-z]+)=([0-9]+)', 'jo')",
        json!({"0": "id=17", "1": "id", "2": "17", "name": "id"}),
    );
    check("{ngx.re.find('aXb', 'x', 'i')}", json!([2, 2]));
    check("{ngx.re.gsub('a1b22', '([0-9]+)', '<$1>')}", json!(["a<1>b<22>", 2]));
    check("{ngx.re.sub('aa', 'a', function(m) return m[0]:upper() end)}", json!(["Aa", 1]));
    check("{ngx.re.gsub('ab', '', '-')}", json!(["-a-b-", 3]));
    check(
        "(function() local n = 0 for m in ngx.re.gmatch('a b c', '\\\\w') do n = n + 1 end return n end)()",
        json!(3),
    );
    // The position after the match, also if the group took no part in it.
    check("(function() local c = {} ngx.re.find('abcd', '(x)?b(c)', 'jo', c, 1) return c.pos end)()", json!(4));
    check_error("ngx.re.match('a', '(?=a)')", "unsupported regular expression '(?=a)'");
}

#[test]
fn texts_are_encoded_and_decoded() {
    check("ngx.encode_base64('ab') .. ngx.decode_base64('YWI=')", json!("YWI=ab"));
    check("ngx.escape_uri('a b/') .. ngx.unescape_uri('a%20b+c')", json!("a%20b%2Fa b c"));
    check("ngx.encode_args({b = 1, a = {'x', true}})", json!("a=x&a&b=1"));
    check("ngx.encode_base64(ngx.hmac_sha1('key', 'text'))", json!("Np4pWetJRQM4shJ0j3fY3tdIR7s="));
    check("{ngx.md5('hello'), #ngx.md5_bin('')}", json!(["5d41402abc4b2a76b9719d911017c592", 16]));
    check("{ngx.crc32_short('hello'), ngx.crc32_long('')}", json!([907_060_870, 0]));
    check("ngx.http_time(0)", json!("Thu, 01 Jan 1970 00:00:00 GMT"));
}

#[test]
fn the_sandbox_hides_dangerous_functions() {
    for name in
        ["io", "debug", "load", "loadstring", "dofile", "setmetatable", "getmetatable", "getfenv", "package", "jit"]
    {
        check(&format!("type({name})"), json!("nil"));
    }
    check("type(os.execute or os.getenv or os.remove or string.dump or ('').dump or math.randomseed)", json!("nil"));
    check_error("require 'ffi'", "require 'ffi' not allowed within sandbox");
    check_error("string.format = 1", "Can not modify string.format. Protected by the sandbox.");
    check_error("kong.request.get_path = 1", "Can not modify kong.request.get_path. Protected by the sandbox.");
    check_error("ngx.now = 1", "Can not modify ngx.now. Protected by the sandbox.");
}

#[test]
fn settings_allow_more_functions_or_forbid_all_code() {
    let check = |code: &str, policy: &LuaPolicy, expected: Result<Value, &str>| {
        let result = evaluate_with(code, policy.clone());
        assert_eq!(result.as_ref().map_err(String::as_str), expected.as_ref().map_err(|it| *it), "{code}");
    };
    let on = LuaPolicy { access: UntrustedLua::On, ..LuaPolicy::default() };
    check("x = 2 return load('return x')() + require('bit').band(3, 1)", &on, Ok(json!(3)));
    check("return setmetatable({}, {__index = function() return 5 end}).x", &on, Ok(json!(5)));
    check("return {(load('\\27LJ'))}", &on, Ok(json!({})));
    check(
        "return {type(io), type(load('return os.execute')()), type(require)}",
        &on,
        Ok(json!(["nil", "nil", "function"])),
    );
    let globals = LuaPolicy { globals: vec!["bit".to_owned()], ..LuaPolicy::default() };
    check("return bit.lshift(1, 4)", &globals, Ok(json!(16)));
    let off = LuaPolicy { access: UntrustedLua::Off, ..LuaPolicy::default() };
    let reason = "loading of untrusted Lua code disabled because 'untrusted_lua' config option is set to 'off'";
    check("return 1", &off, Err(reason));
}

#[test]
fn errors_name_the_position_and_the_function() {
    let error = "[string \"local a = 1...\"]:2: boom";
    assert_eq!(result("local a = 1\nerror('boom')"), Err(error.to_owned()));
    check_error("kong.request.get_header({})", "]:1: header name must be a string");
    check_error("kong.request.nosuch()", "attempt to call field 'nosuch'");
    check_error("kong.response.set_raw_body('')", "function cannot be called in access phase (only in: body_filter)");
}

#[test]
fn calls_of_unknown_functions_are_refused_by_name() {
    for code in [
        "kong.log('a') kong.log.err(kong.request.get_query_arg('a')) kong.service.request.set_headers({})",
        "ngx.var.host:lower() ngx.ctx.a.b() kong.ctx.shared.f() ngx.re.match('a', 'a') ngx.header.a = ngx.now()",
        "kong.table.clear({}) if kong.cache then ngx.say(kong.version) end",
    ] {
        assert_eq!(check_functions(code), Ok(()), "{code}");
    }
    for name in
        ["kong.cache.get", "kong.request.get_nothing", "kong.nosuch.f", "ngx.timer.at", "ngx.shared.kong", "ngx.f"]
    {
        let expected = format!("the function {name} is not supported by tidegate");
        assert_eq!(check_functions(&format!("x = 1 return {name}('a')")), Err(expected));
    }
    // The limits of calls apply to each check alone.
    (0..1_000).for_each(|_| assert_eq!(check_functions("kong.request.get_path()"), Ok(())));
}

#[test]
fn the_target_of_the_request_is_changed() {
    let code = "kong.service.set_target('other.test', 8443) kong.service.request.set_scheme('https')
        kong.service.set_retries(0) kong.service.set_timeouts(1, 2, 3)";
    let mut fixture = ExchangeFixture::get("/");
    let run_in = |code: &str, fixture: &mut ExchangeFixture| {
        let node = NodeIdentity::default();
        let mut exchange = fixture.exchange();
        let chunk = lua::function(code, &Arc::default()).unwrap();
        run(&[chunk], &mut LuaCall::new(&mut exchange, LuaPhase::Access, &node, Uuid::nil()))
    };
    run_in(code, &mut fixture).unwrap();
    let expected = DestinationEdits {
        target: Some(TargetEdit::Host { host: "other.test".into(), port: 8443 }),
        uses_tls: Some(true),
        retries: Some(0),
        timeouts_ms: Some([1, 2, 3]),
    };
    assert_eq!(fixture.request_edits.destination.as_deref(), Some(&expected));
    run_in("assert(kong.service.set_upstream('up'))", &mut fixture).unwrap();
    let target = fixture.request_edits.destination.as_ref().and_then(|edits| edits.target.clone());
    assert_eq!(target, Some(TargetEdit::Upstream("up".into())));
    check("select(2, kong.service.set_upstream('none'))", json!("could not find an Upstream named 'none'"));
    check_error("kong.service.set_target('a', 65536)", "port must be an integer between 0 and 65535: given 65536");
    check_error("kong.service.set_retries(0.5)", "retries must be an integer");
    check_error("kong.service.request.set_scheme('ftp')", "invalid scheme: ftp");
    check_error("kong.response.get_source()", "function cannot be called in access phase");
}

#[test]
fn endless_code_is_ended() {
    // On a busy machine, the code may exceed the time limit before that of its instructions.
    let limit = "the Lua code runs ";
    check_error("while true do end", limit);
    check_error("while true do pcall(function() while true do end end) end", limit);
    check_error("while true do xpcall(function() while true do end end, function() end) end", limit);
    check_error("while true do coroutine.resume(coroutine.create(function() while true do end end)) end", limit);
    check_error("local function f() return f() end f()", limit);
    check_error("local function f() f() end f()", "stack overflow");
    // The next call has the whole limit again.
    check("1", json!(1));
}

#[test]
fn memory_is_limited() {
    check_error("return #string.rep('x', 1e9)", "not enough memory");
    check_error("t = {} while true do t[#t + 1] = string.rep('x', 1e6) .. #t end", "not enough memory");
    check("#string.rep('x', 1e6)", json!(1_000_000));
    let slow = result("local s = string.rep('x', 2e7) while true do local t = s .. 'y' end").unwrap_err();
    assert!(slow.contains("the Lua code runs longer than") || slow.contains("not enough memory"), "{slow}");
}

proptest::proptest! {
    #[test]
    fn no_code_causes_a_panic(
        function in proptest::sample::select(vec![
            "kong.request.get_header", "kong.service.request.set_query", "kong.service.request.set_header",
            "kong.response.exit", "kong.response.set_header", "ngx.re.match", "ngx.re.gsub", "ngx.encode_args",
            "ngx.exit", "kong.client.authenticate", "kong.log.set_serialize_value", "ngx.print", "ngx.decode_base64",
            "ngx.http_time",
        ]),
        arguments in proptest::collection::vec(
            proptest::sample::select(vec![
                "nil", "1", "-1", "1e300", "0/0", "'a'", "'\\0\\255'", "{}", "{1, a = {}}", "type", "true",
            ]),
            0..4,
        ),
    ) {
        let _ = result(&format!("return {function}({})", arguments.join(", ")));
    }
}
