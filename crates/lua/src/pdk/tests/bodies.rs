//! The bodies of the request and of the upstream's response.

use http::{HeaderMap, StatusCode};
use serde_json::json;
use tidegate_core::plugin::Step;
use tidegate_core::plugin::exchange::body_demand::BodyDemand;
use tidegate_core::plugin::exchange::response_control::BufferedResponse;

use crate::pdk::tests::{function, later, result};
use crate::testing::{ExchangeFixture, describe};
use crate::testing::{block_on, last_step};

fn with_body(content_type: &str, body: &str) -> ExchangeFixture {
    ExchangeFixture::get("/").with_body(content_type, body)
}

/// Runs a function for a request whose body the proxy has not read. Returns the result, and how many bytes it demanded.
fn demand(code: &str, body: Option<&'static str>) -> (String, Option<usize>) {
    let mut fixture = ExchangeFixture::get("/");
    fixture.details.may_have_body = true;
    let step = function("access", code).access(&mut fixture.exchange());
    let demanded = fixture.exchange().extensions.remove::<BodyDemand>().map(|demand| demand.bytes_max);
    assert_eq!(matches!(step, Step::Wait(_)), demanded.is_some());
    fixture.body = body.map(Into::into);
    (describe(&block_on(last_step(step, &mut fixture))), demanded)
}

#[test]
fn the_body_is_received_only_when_code_asks_for_it() {
    let reads = "local body, reason = kong.request['get_raw_' .. 'body']() kong.response.error(400, body or reason)";
    assert_eq!(demand("kong.request.get_header('body')", None), ("continue".to_owned(), None));
    assert_eq!(demand(reads, Some("text")), ("400 text".to_owned(), Some(1 << 20)));
    assert!(demand(reads, None).0.starts_with("400 request body did not fit into client body buffer"));
    let nginx = "ngx.req.read_body() kong.response.error(400, ngx.req.get_body_data())";
    assert_eq!(demand(nginx, Some("text")), ("400 text".to_owned(), Some(16 << 20)));
    // A body that is too long does not pass as an empty one.
    assert_eq!(demand(nginx, None).0, "fail");
    assert_eq!(
        result(&mut ExchangeFixture::get("/"), "return {kong.request.get_raw_body(), ngx.req.get_body_data()}"),
        json!([""])
    );
}

#[test]
fn a_body_that_was_too_long_for_kong_does_not_pass_as_empty_in_nginx() {
    let mut fixture = ExchangeFixture::get("/");
    fixture.details.may_have_body = true;
    let code = "kong.request.get_raw_body() ngx.req.get_body_data()";
    let mut step = function("access", code).access(&mut fixture.exchange());
    for expected in [1 << 20, 16 << 20] {
        assert_eq!(fixture.exchange().extensions.remove::<BodyDemand>().map(|demand| demand.bytes_max), Some(expected));
        let Step::Wait(wait) = step else { panic!("{step:?}") };
        step = block_on(wait)(&mut fixture.exchange());
    }
    assert_eq!(describe(&step), "fail");
    assert_eq!(demand("ngx.req.read_body() kong.request.get_raw_body() ngx.req.get_body_data()", None).0, "fail");
}

#[test]
fn a_form_that_is_not_read_whole_has_a_reason() {
    let form = |body: &str| with_body("application/x-www-form-urlencoded", body);
    let code = "local body, reason = kong.request.get_body()
        return {reason, select(2, ngx.req.get_post_args()), body and kong.request.get_body(nil, 1000).role}";
    let long = format!("{}role=adm", "a=1&".repeat(100));
    assert_eq!(result(&mut form(&long), code), json!(["truncated", "truncated", "adm"]));
    let mut compressed = form("x").with_header("content-encoding", "gzip");
    let reason = "unsupported content encoding 'gzip'";
    assert_eq!(result(&mut compressed, code), json!([reason, reason]));
    result(&mut compressed, "kong.service.request.set_body({a = 1})");
    assert!(compressed.header("content-encoding").is_none());
}

#[test]
fn empty_arrays_remain_arrays_when_a_body_is_passed_on() {
    let mut fixture = with_body("application/json; charset=utf-8", r#"{"x":1,"list":[[],{},[1]]}"#);
    result(
        &mut fixture,
        "local b = kong.request.get_body() b.x = nil b.list[3][1] = nil kong.service.request.set_body(b)",
    );
    assert_eq!(fixture.request_edits.body.as_deref().unwrap(), br#"{"list":[[],{},[]]}"#);
    assert_eq!(fixture.header("content-type").unwrap(), "application/json; charset=utf-8");
}

#[test]
fn get_body_returns_the_table_the_reason_and_the_type() {
    for (content_type, body, expected) in [
        (
            "application/x-www-form-urlencoded",
            "a=1&b",
            json!([{"a": "1", "b": true}, null, "application/x-www-form-urlencoded"]),
        ),
        ("Application/JSON", "1", json!([null, "invalid json body", "application/json"])),
        ("text/Plain; a=b", "", json!([null, "unsupported content type 'text/Plain; a=b'", "text/plain"])),
    ] {
        assert_eq!(result(&mut with_body(content_type, body), "return {kong.request.get_body()}"), expected);
    }
}

#[test]
fn multipart_forms_are_read_and_written() {
    let part =
        |name: &str, value: &str| format!("--x\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n");
    let body = [part("a", "1"), part("b", "2"), part("b", "3"), "--x--\r\n".to_owned()].concat();
    let mut fixture = with_body("multipart/form-data; boundary=x", &body);
    let passed_on = "local b = kong.request.get_body() kong.service.request.set_body(b) return b";
    assert_eq!(result(&mut fixture, passed_on), json!({"a": "1", "b": ["2", "3"]}));
    assert_eq!(fixture.request_edits.body.as_deref().unwrap(), body.as_bytes());
    // A value cannot add a part, although the client chose the boundary.
    let forged = "kong.service.request.set_body({a = '1\\r\\n--x--'}) return (kong.request.get_body())";
    assert_eq!(result(&mut fixture, forged), json!({"a": "1\r\n--x--"}));
}

#[test]
fn a_buffered_response_is_read_in_all_later_phases() {
    let mut fixture = ExchangeFixture::get("/");
    let error = later(&mut fixture, "header_filter", "select(2, pcall(kong.service.response.get_raw_body))");
    assert!(error.as_str().unwrap().contains("only available with buffered proxying"), "{error}");
    let headers = HeaderMap::from_iter([(http::header::CONTENT_TYPE, "application/json".parse().unwrap())]);
    fixture.exchange().extensions.insert(BufferedResponse { status: StatusCode::OK, headers, body: "[1]".into() });
    for phase in ["header_filter", "body_filter", "log"] {
        let both = "{kong.service.response.get_raw_body(), (kong.service.response.get_body())}";
        assert_eq!(later(&mut fixture, phase, both), json!(["[1]", [1]]), "{phase}");
    }
}
