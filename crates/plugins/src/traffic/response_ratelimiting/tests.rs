//! Counting the units that responses report, and the consequences of a reached limit.

use http::header::RETRY_AFTER;
use serde_json::json;
use tidegate_core::plugin::PluginResponse;

use super::*;
use crate::testing::{ExchangeFixture, NOW_S, build_validated};

/// Sends a request whose response has this value of `X-Kong-Limit`. Returns the status, the remaining units in the
/// response, and those in the request to the service.
fn fetch(plugin: &dyn Plugin, fixture: &mut ExchangeFixture, used: &str) -> (u16, String, Option<String>) {
    fixture.response_headers.clear();
    let mut exchange = fixture.exchange();
    exchange.extensions.clear();
    if let Step::Respond(PluginResponse::Error { status, message, .. }) = plugin.access(&mut exchange) {
        return (status.as_u16(), message.into_owned(), None);
    }
    let mut head = ResponseHead::default();
    head.headers.insert("x-kong-limit", used.parse().unwrap());
    plugin.header_filter(&mut exchange, &mut head);
    exchange.response_map(&mut head);
    let mut body = Vec::new();
    match plugin.body_filter(&mut exchange, &head) {
        Some(mut filter) => filter.filter(b"hello", true, &mut body),
        None => body.extend_from_slice(b"hello"),
    }
    assert_eq!(body.is_empty(), head.status == StatusCode::TOO_MANY_REQUESTS);
    assert!(!head.headers.contains_key("x-kong-limit"));
    let remaining = head.headers.get("x-ratelimit-remaining-video-minute");
    let remaining = remaining.map(|value| value.to_str().unwrap().to_owned()).unwrap_or_default();
    (head.status.as_u16(), remaining, fixture.header("x-ratelimit-remaining-video"))
}

#[test]
fn units_that_responses_report_are_counted() {
    let plugin =
        build_validated("response-ratelimiting", json!({"limits": {"video": {"minute": 5, "hour": 9}}})).unwrap();
    let mut fixture = ExchangeFixture::get("/");
    for (used, status, remaining, sent) in [
        ("video=2", 200, "3", "5"),
        ("image=7, video = 1", 200, "2", "3"),
        ("video", 200, "2", "2"),
        ("video=x", 200, "2", "2"),
        ("video=4", 200, "0", "2"),
        ("video=1", 429, "0", "0"),
        ("", 200, "0", "0"),
    ] {
        let found = fetch(&*plugin, &mut fixture, used);
        assert_eq!((found.0, &*found.1, found.2.as_deref()), (status, remaining, Some(sent)), "{used}");
    }
}

#[test]
fn requests_can_be_refused_once_a_limit_is_reached() {
    let config =
        json!({"limits": {"video": {"minute": 1}}, "block_on_first_violation": true, "hide_client_headers": true});
    let plugin = build_validated("response-ratelimiting", config).unwrap();
    let mut fixture = ExchangeFixture::get("/");
    assert_eq!(fetch(&*plugin, &mut fixture, "video=1"), (200, String::new(), Some("1".to_owned())));
    assert_eq!(fetch(&*plugin, &mut fixture, "").1, "API rate limit exceeded for 'video'");
}

/// Returns the headers of the refusal of a request, 10 s into an hour, after both units are used up.
fn refusal_headers(mut config: Value, used: &str) -> http::HeaderMap {
    config["limits"] = json!({"image": {"minute": 1}, "video": {"minute": 1, "hour": 1, "day": 9}});
    let plugin = build_validated("response-ratelimiting", config).unwrap();
    let mut fixture = ExchangeFixture::get("/");
    let mut head = ResponseHead::default();
    for used in ["image=1,video=1", used] {
        let mut exchange = Exchange { now_ms: NOW_S / 3_600 * 3_600_000 + 10_000, ..fixture.exchange() };
        exchange.extensions.clear();
        head = ResponseHead::default();
        if let Step::Respond(PluginResponse::Error { .. }) = plugin.access(&mut exchange) {
            return exchange.response_map(&mut head).clone();
        }
        head.headers.insert("x-kong-limit", used.parse().unwrap());
        plugin.header_filter(&mut exchange, &mut head);
        exchange.response_map(&mut head);
    }
    assert_eq!(head.status, StatusCode::TOO_MANY_REQUESTS);
    head.headers
}

#[test]
fn retry_after_is_the_end_of_the_last_window_that_refuses() {
    for (config, used, expected) in [
        (json!({}), "image=1", Some("50")),
        (json!({}), "video=1", Some("3590")),
        (json!({"block_on_first_violation": true}), "", Some("3590")),
        (json!({"hide_client_headers": true}), "video=1", None),
        (json!({"hide_client_headers": true, "block_on_first_violation": true}), "", None),
    ] {
        let headers = refusal_headers(config.clone(), used);
        assert_eq!(headers.get(RETRY_AFTER).map(|value| value.to_str().unwrap()), expected, "{config} {used}");
    }
}

#[test]
fn the_response_of_a_request_that_skipped_access_is_not_counted() {
    let plugin = build_validated("response-ratelimiting", json!({"limits": {"video": {"minute": 1}}})).unwrap();
    let mut head = ResponseHead::default();
    plugin.header_filter(&mut ExchangeFixture::get("/").exchange(), &mut head);
    assert!(head.headers.is_empty());
}

proptest::proptest! {
    #[test]
    fn arbitrary_headers_do_not_panic(used in "[a-z=, 0-9-]{0,40}", unit in "[ -~]{1,9}") {
        let config = json!({"limits": {unit: {"second": 0.5, "year": 1e300}}});
        let Ok(plugin) = build_validated("response-ratelimiting", config) else { return Ok(()) };
        fetch(&*plugin, &mut ExchangeFixture::get("/"), &used);
    }
}
