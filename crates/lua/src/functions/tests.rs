//! Tests of Lua functions in each phase of an exchange.

use std::sync::Arc;

use http::StatusCode;
use serde_json::{Value, json};
use tidegate_core::plugin::PluginResponse;

use super::*;
use crate::options;
use crate::testing::log::proxied_entry;
use crate::testing::{ExchangeFixture, build_validated, describe, patient_options};

fn plugin(config: Value) -> Box<dyn Plugin> {
    options::install(patient_options());
    build_validated("pre-function", config).unwrap()
}

/// Runs one function in the phase `access`.
fn access(code: &str, fixture: &mut ExchangeFixture) -> Step {
    plugin(json!({"access": [code]})).access(&mut fixture.exchange())
}

#[test]
fn functions_change_the_request_for_the_upstream() {
    let mut fixture = ExchangeFixture::get("/a?z=9").with_header("x-gone", "1").with_body("text/plain", "old");
    let code = "
        local request = kong.service.request
        request.set_header('X-Made', 'by lua')
        request.add_header('X-Made', 2)
        request.clear_header('X-Gone')
        request.set_headers({['X-List'] = {'a', 'b'}, Host = 'up.test'})
        request.set_header('Content-Length', '1')
        request.set_query({b = 'x y', a = true})
        request.set_path('/new path')
        request.set_method('PUT')
        request.set_raw_body('new')";
    assert_eq!(describe(&access(code, &mut fixture)), "continue");
    assert_eq!(fixture.header_values("x-made"), ["by lua", "2"]);
    assert_eq!(fixture.header_values("x-list"), ["a", "b"]);
    assert_eq!((fixture.header("x-gone"), fixture.header("content-length")), (None, None));
    let edits = fixture.request_edits;
    assert_eq!(edits.host.unwrap(), "up.test");
    assert_eq!(edits.query.unwrap(), "a&b=x%20y");
    assert_eq!(edits.path.unwrap(), b"/new%20path");
    assert_eq!((edits.method.unwrap().as_str(), &edits.body.unwrap()[..]), ("PUT", &b"new"[..]));
}

/// Returns status, headers and body of the response that a function makes.
fn response(code: &str) -> (u16, Vec<(String, String)>, String) {
    match access(code, &mut ExchangeFixture::get("/")) {
        Step::Respond(PluginResponse::Exit { status, headers, body }) => {
            let text = |(name, value): (http::HeaderName, http::HeaderValue)| {
                (name.to_string(), value.to_str().unwrap().to_owned())
            };
            (status.as_u16(), headers.into_iter().map(text).collect(), String::from_utf8(body.to_vec()).unwrap())
        }
        other => panic!("{code}: {other:?}"),
    }
}

#[test]
fn functions_make_responses() {
    let header = |name: &str, value: &str| vec![(name.to_owned(), value.to_owned())];
    let json = "application/json; charset=utf-8";
    let body = "{\"a\":1}".to_owned();
    assert_eq!(response("kong.response.exit(418, {a = 1})"), (418, header("content-type", json), body));
    assert_eq!(
        response("pcall(kong.response.exit, 200, 'x', {['X-A'] = 'b'}) error('not reached')"),
        (200, header("x-a", "b"), "x".to_owned())
    );
    assert_eq!(response("ngx.status = 403 ngx.say('a', 1, {'b'}) ngx.exit(403)"), (403, vec![], "a1b\n".to_owned()));
    assert_eq!(response("ngx.print('only printed')"), (200, vec![], "only printed".to_owned()));
    assert_eq!(response("ngx.redirect('/new')"), (302, header("location", "/new"), String::new()));
    let error = access("kong.response.error(403, 'no')", &mut ExchangeFixture::get("/"));
    assert_eq!(describe(&error), "403 no");
    assert_eq!(describe(&access("ngx.exit(ngx.OK) error('x')", &mut ExchangeFixture::get("/"))), "continue");
}

#[test]
fn a_failing_function_fails_the_request() {
    assert_eq!(describe(&access("error('boom')", &mut ExchangeFixture::get("/"))), "fail");
    assert_eq!(describe(&access("kong.response.exit('x')", &mut ExchangeFixture::get("/"))), "fail");
}

#[test]
fn a_returned_function_takes_the_place_of_the_code() {
    let plugin = plugin(json!({"access": [
        "local count = 0 return function() count = count + 1 kong.service.request.set_header('x-a', count) end",
        "total = (total or 0) + 10 kong.service.request.set_header('x-b', total .. type(count))",
    ]}));
    let mut fixture = ExchangeFixture::get("/");
    for expected in [["1", "10nil"], ["2", "20nil"]] {
        plugin.access(&mut fixture.exchange());
        assert_eq!(["x-a", "x-b"].map(|name| fixture.header(name).unwrap()), expected);
    }
}

#[test]
fn headers_are_set_before_and_after_the_response_exists() {
    let plugin = plugin(json!({
        "access": ["kong.response.set_header('X-Early', '1') ngx.header.x_ngx = {'a', 'b'}"],
        "header_filter": ["
            kong.response.set_header('X-Late', kong.response.get_header('X-Early') .. kong.response.get_status())
            kong.response.clear_header('Server')
            kong.response.set_status(201)"],
    }));
    let mut fixture = ExchangeFixture::get("/");
    plugin.access(&mut fixture.exchange());
    let mut head = ResponseHead::default();
    head.headers.insert(http::header::SERVER, "s".parse().unwrap());
    plugin.header_filter(&mut fixture.exchange(), &mut head);
    assert_eq!((head.status, &head.headers["x-late"]), (StatusCode::CREATED, &"1200".parse().unwrap()));
    assert_eq!((head.headers.get_all("x-ngx").iter().count(), head.headers.get("server")), (2, None));
}

/// Sends the body `one two` in pieces through the function. Returns the resulting body.
fn filter(code: &str) -> String {
    let plugin = plugin(json!({"body_filter": [code]}));
    let mut fixture = ExchangeFixture::get("/a?b=c");
    let mut filter = plugin.body_filter(&mut fixture.exchange(), &ResponseHead::default()).unwrap();
    let mut out = Vec::new();
    for (piece, is_last) in [("one ", false), ("two", false), ("", true)] {
        filter.filter(piece.as_bytes(), is_last, &mut out);
    }
    assert_eq!(filter.buffered_bytes(), 0);
    String::from_utf8(out).unwrap()
}

#[test]
fn bodies_are_filtered_in_pieces_or_as_a_whole() {
    assert_eq!(filter("ngx.arg[1] = ngx.arg[1]:upper()"), "ONE TWO");
    assert_eq!(filter("ngx.arg[1] = nil"), "");
    assert_eq!(filter("kong.response.get_raw_body()"), "one two");
    let code =
        "local body = kong.response.get_raw_body() if body then kong.response.set_raw_body('<' .. body .. '>') end";
    assert_eq!(filter(code), "<one two>");
    assert_eq!(filter("kong.response.set_raw_body(kong.request.get_query_arg('b'))"), "c");
    assert_eq!(filter("if ngx.arg[1] == 'two' then error('x') end"), "one ", "a failure withholds the rest");
    assert_eq!(filter("ngx.arg[2] = true"), "one ");
}

#[test]
fn all_phases_add_to_the_log_document() {
    let plugin = plugin(json!({
        "access": ["kong.log.set_serialize_value('own', 'value') kong.ctx.shared.a = 1"],
        "body_filter": ["kong.log.set_serialize_value('response.body', kong.response.get_raw_body())"],
        "log": ["kong.log.set_serialize_value('deep.er', kong.ctx.shared.a + kong.response.get_status())"],
    }));
    let mut fixture = ExchangeFixture::get("/");
    plugin.access(&mut fixture.exchange());
    let mut filter = plugin.body_filter(&mut fixture.exchange(), &ResponseHead::default()).unwrap();
    filter.filter(b"text", true, &mut Vec::new());
    let mut entry = Arc::new(proxied_entry());
    plugin.log(&mut fixture.exchange(), &mut entry);
    assert_eq!(fixture.log_members["own"], "value");
    let document = entry.to_doc();
    assert_eq!(document["response"]["body"], "text");
    assert_eq!((&document["deep"], &document["response"]["status"]), (&json!({"er": 201}), &json!(200)));
}

#[test]
fn only_the_phases_with_functions_run() {
    let phases = |config: Value| plugin(config).phases();
    let access = Phases { header_filter: true, ..Phases::default() };
    assert_eq!(phases(json!({"access": ["return 1"]})), access);
    assert_eq!(phases(json!({"access": ["kong.request.get_raw_body()"]})), access);
    assert_eq!(phases(json!({"log": ["return 1"]})), Phases { log: true, ..Phases::default() });
    assert_eq!(phases(json!({"certificate": ["return 1"]})), Phases::default());
}
