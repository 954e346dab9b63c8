//! The fixed responses, the trigger, and the echoed document.

use super::*;
use crate::testing::{ExchangeFixture, build_validated};

/// Returns status, content type and body of the response; `None` if the request continues.
fn access(config: Value, fixture: &mut ExchangeFixture) -> Option<(u16, Option<String>, String)> {
    match build_validated("request-termination", config).unwrap().access(&mut fixture.exchange()) {
        Step::Continue => None,
        Step::Respond(PluginResponse::Exit { status, headers, body }) => {
            let content_type = headers.iter().find(|(name, _)| *name == CONTENT_TYPE);
            let content_type = content_type.map(|(_, value)| value.to_str().unwrap().to_owned());
            Some((status.as_u16(), content_type, String::from_utf8(body.to_vec()).unwrap()))
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_response_has_the_message_or_the_body() {
    let check = |config: Value, expected: (u16, Option<&str>, &str)| {
        let (status, content_type, body) = access(config, &mut ExchangeFixture::get("/")).unwrap();
        assert_eq!((status, content_type.as_deref(), body.as_str()), expected);
    };
    let json = Some("application/json; charset=utf-8");
    check(json!({}), (503, json, r#"{"message":"Service unavailable"}"#));
    check(json!({"status_code": 403, "message": "a \"b\""}), (403, json, r#"{"message":"a \"b\""}"#));
    check(json!({"status_code": 404}), (404, json, r#"{"message":"Not found"}"#));
    check(json!({"status_code": 204}), (204, None, ""));
    check(json!({"body": "<p>"}), (503, None, "<p>"));
    check(json!({"body": "<p>", "content_type": "text/html"}), (503, Some("text/html"), "<p>"));
}

#[test]
fn only_requests_with_the_trigger_are_terminated() {
    let config = json!({"trigger": "X_Stop"});
    for (target, header, is_terminated) in
        [("/", None, false), ("/?X_Stop", None, true), ("/?x_stop=1", None, false), ("/", Some("x-stop"), true)]
    {
        let fixture = ExchangeFixture::get(target);
        let mut fixture =
            header.map_or(fixture.with_header("x-a", ""), |name| ExchangeFixture::get(target).with_header(name, ""));
        assert_eq!(access(config.clone(), &mut fixture).is_some(), is_terminated, "{target} {header:?}");
    }
}

#[test]
fn echo_describes_the_request() {
    let mut fixture = ExchangeFixture::get("/v1/e%20f?a=1&b")
        .with_body("application/json", r#"{"n":1}"#)
        .with_route_path("~/(?<version>v\\d+)(/none)?", "/v1/e%20f");
    let (status, _, body) = access(json!({"echo": true, "status_code": 200}), &mut fixture).unwrap();
    let document: Value = serde_json::from_str(&body).unwrap();
    assert_eq!((status, document.get("message")), (200, None));
    let request = json!({
        "scheme": "http", "host": "a.test", "port": 8000, "headers": {"content-type": "application/json"},
        "query": {"a": "1", "b": true}, "method": "GET", "path": "/v1/e%20f", "raw_body": "{\"n\":1}", "body": {"n": 1},
        "uri_captures": {"named": {"version": "v1"}, "unnamed": ["v1", false]}
    });
    assert_eq!(document["request"], request);
    assert_eq!(document["kong"]["worker_pid"], std::process::id());
}
