//! Code that refuses requests sees what the service would get, and its refusals hold.

use serde_json::json;
use tidegate_core::plugin::{PluginResponse, Step};

use crate::pdk::tests::{result, step};
use crate::testing::ExchangeFixture;

/// Returns the status with which code ends a request; `None` if the request continues.
fn status(fixture: &mut ExchangeFixture, code: &str) -> Option<u16> {
    match step(fixture, code) {
        Step::Respond(PluginResponse::Error { status, .. } | PluginResponse::Exit { status, .. }) => {
            Some(status.into())
        }
        Step::Continue => None,
        other => panic!("{code}: {other:?}"),
    }
}

#[test]
fn a_header_is_found_in_all_spellings() {
    let code = "local all = kong.request.get_headers()
        return {kong.request.get_header('x-the-role'), kong.request.get_header('X_The_Role'), all['x-the-role'],
            all.x_the_role, ngx.var.http_x_the_role, require('kong.tools.http').get_header('x-the-role')}";
    for name in ["x-the-role", "x_the_role", "x_the-role"] {
        let mut fixture = ExchangeFixture::get("/").with_header(name, "adm");
        assert_eq!(result(&mut fixture, code), json!(vec!["adm"; 6]), "{name}");
        let cleared = format!("kong.service.request.clear_header('X-The-Role') {code}");
        assert_eq!(result(&mut fixture, &cleared), json!({}), "{name}");
        let set = format!("ngx.req.set_header('X-The-Role', 'user') {code}");
        assert_eq!(result(&mut fixture, &set), json!(vec!["user"; 6]), "{name}");
    }
}

#[test]
fn a_spelling_with_underscores_does_not_displace_a_header() {
    let mut fixture = ExchangeFixture::get("/")
        .with_header("content_type", "text/plain")
        .with_header("content_length", "1")
        .with_header("content-type", "application/json");
    let code = "local header = kong.request.get_header
        local found = {ngx.var.content_type, header('content-type'), ngx.var.content_length or header('content-length')}
        ngx.req.clear_header('content_type')
        return {found, header('content-type')}";
    assert_eq!(result(&mut fixture, code), json!([["application/json", "application/json"], "application/json"]));
}

#[test]
fn all_cookies_are_seen() {
    let mut fixture = ExchangeFixture::get("/").with_header("cookie", "a=1, b = 2,3; c=4").with_header("cookie", "d=5");
    let code = "return {kong.request.get_header('cookie'), ngx.var.cookie_b, ngx.var.cookie_d}";
    assert_eq!(result(&mut fixture, code), json!(["a=1, b = 2,3; c=4; d=5", "2,3", "5"]));
}

#[test]
fn only_tables_of_arguments_have_a_maximum() {
    let mut fixture = ExchangeFixture::get(&format!("/?{}role=adm", "a=1&".repeat(100)));
    let code = "local first, reason = kong.request.get_query()
        return {first.role or reason, kong.request.get_query_arg('role'), ngx.var.arg_role,
            kong.request.get_query(1000).role, ngx.req.get_uri_args(0).role}";
    assert_eq!(result(&mut fixture, code), json!(["truncated", "adm", "adm", "adm", "adm"]));
}

#[test]
fn names_of_request_headers_are_percent_encoded() {
    for set in [
        "kong.service.request.set_header(name, '1')",
        "kong.service.request.add_header(name, '1')",
        "kong.service.request.set_headers({[name] = '1'})",
        "ngx.req.set_header(name, '1')",
    ] {
        let mut fixture = ExchangeFixture::get("/");
        let names = r"{'https://ex.test/roles', 'a b(\195\169)%\r\n', ''}";
        result(&mut fixture, &format!("for _, name in ipairs({names}) do {set} end"));
        let added: Vec<_> = fixture.request_edits.headers.lines().map(|(name, _)| name.as_str()).collect();
        assert_eq!(added, ["https%3a%2f%2fex.test%2froles", "a%20b%28%c3%a9%29%%0d%0a"], "{set}");
        result(&mut fixture, &format!("for _, name in ipairs({names}) do kong.service.request.clear_header(name) end"));
        assert_eq!(fixture.request_edits.headers.lines().count(), 0, "{set}");
    }
}

#[test]
fn a_refusal_holds_wherever_the_code_makes_it() {
    for (refusal, expected) in [
        ("kong.response.exit(403)", 403),
        ("kong.response.error(403)", 403),
        ("kong.response.exit(403, '', {['a b'] = 1})", 403),
        ("kong.response.exit(403, {type})", 500),
        ("ngx.exit(403)", 403),
        ("ngx.redirect('/login')", 302),
        ("ngx.status = 403 ngx.exit(201)", 403),
        ("ngx.status = 403 ngx.exit(ngx.OK)", 500),
        ("ngx.status = 302 ngx.exit(ngx.DECLINED)", 500),
        ("kong.response.set_status(403) ngx.sleep(0) ngx.exit(ngx.OK)", 500),
        ("ngx.status = 403 ngx.say('no') ngx.exit(ngx.DONE)", 403),
        ("ngx.exit(ngx.DONE)", 500),
        ("ngx.exit(100)", 500),
        ("ngx.exit(700)", 500),
    ] {
        for caller in [
            "refuse()",
            "pcall(refuse)",
            "xpcall(refuse, tostring)",
            "coroutine.resume(coroutine.create(refuse))",
            "ngx.thread.spawn(refuse)",
            "ngx.thread.spawn(function() ngx.sleep(0) refuse() end)",
        ] {
            let code = format!("local function refuse() {refusal} end {caller}");
            assert_eq!(status(&mut ExchangeFixture::get("/"), &code), Some(expected), "{code}");
        }
    }
}

#[test]
fn a_status_lasts_from_one_plugin_to_the_next() {
    let mut fixture = ExchangeFixture::get("/");
    assert_eq!(status(&mut fixture, "ngx.exit(ngx.OK)"), None);
    assert_eq!(status(&mut fixture, "ngx.status = 403"), None);
    assert_eq!(status(&mut fixture, "ngx.exit(ngx.status)"), Some(403));
    assert_eq!(status(&mut fixture, "ngx.exit(ngx.OK)"), Some(500));
}
