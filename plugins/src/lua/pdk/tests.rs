//! The functions of `kong` and `ngx`.

use std::sync::Arc;

use serde_json::{Value, json};
use tidegate_core::plugin::exchange::request_edits::{DestinationEdits, TargetEdit};
use tidegate_core::plugin::tools::NodeIdentity;
use uuid::Uuid;

use crate::lua;
use crate::lua::call::{LuaCall, LuaPhase};
use crate::lua::testing::{check, check_error, evaluate};
use crate::testing::ExchangeFixture;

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
    let check = |expression: &str, expected: Value| {
        let code = format!("local cjson, safe = require 'cjson', require 'cjson.safe' return {expression}");
        assert_eq!(evaluate(&code), Ok(expected), "{expression}");
    };
    check("cjson.encode({1, 'b', {c = cjson.null}})", json!(r#"[1,"b",{"c":null}]"#));
    check("cjson.encode({}) .. cjson.encode({[1] = 1, x = 0.5})", json!(r#"{}{"x":0.5,"1":1}"#));
    check("cjson.encode(cjson.decode('[[],{\"a\":1e3}]'))", json!(r#"[{},{"a":1000}]"#));
    check("{safe.decode('{') == nil, (select(2, safe.decode('{')):find('invalid JSON'))}", json!([true, 1]));
    check(
        "{pcall(cjson.encode, {f = print or type})}",
        json!([false, "test.lua:1: Cannot serialise function: type not supported"]),
    );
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
fn the_target_of_the_request_is_changed() {
    let code = "kong.service.set_target('other.test', 8443) kong.service.request.set_scheme('https')
        kong.service.set_retries(0) kong.service.set_timeouts(1, 2, 3)";
    let mut fixture = ExchangeFixture::get("/");
    let run_in = |code: &str, fixture: &mut ExchangeFixture| {
        let node = NodeIdentity::default();
        let mut exchange = fixture.exchange();
        let chunk = lua::function(code, &Arc::default()).unwrap();
        lua::run(&[chunk], &mut LuaCall::new(&mut exchange, LuaPhase::Access, &node, Uuid::nil()))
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
        let _ = evaluate(&format!("return {function}({})", arguments.join(", ")));
    }
}
