//! Responses to preflight requests, and the headers of other responses.

use serde_json::{Value, json};

use super::*;
use crate::testing::{ExchangeFixture, build_validated};

const DEFAULT_METHODS: &str = "allow-methods: GET,HEAD,PUT,PATCH,POST,DELETE,OPTIONS,TRACE,CONNECT";

/// Returns the headers as lines, without the common prefix `access-control-`.
fn lines<'a>(headers: impl Iterator<Item = (&'a HeaderName, &'a HeaderValue)>) -> Vec<String> {
    let short = |name: &'a HeaderName| name.as_str().trim_start_matches("access-control-");
    headers.map(|(name, value)| format!("{}: {}", short(name), value.to_str().unwrap())).collect()
}

/// Creates a preflight request with these additional headers.
fn preflight(headers: &[(&'static str, &str)]) -> ExchangeFixture {
    let mut fixture = ExchangeFixture::get("/").with_header("access-control-request-method", "GET");
    fixture.request.method = Method::OPTIONS;
    headers.iter().fold(fixture, |fixture, (name, value)| fixture.with_header(name, value))
}

#[test]
fn preflight_requests_are_answered() {
    let check = |config: Value, headers: &[(&'static str, &str)], expected: &[&str]| {
        let plugin = build_validated("cors", config.clone()).unwrap();
        let mut fixture = preflight(headers).with_header("origin", "http://a.test");
        let Step::Respond(PluginResponse::Exit { headers, status, body }) = plugin.access(&mut fixture.exchange())
        else {
            panic!("no response")
        };
        assert_eq!((status.as_u16(), body.len()), (200, 0));
        assert_eq!(lines(headers.iter().map(|(name, value)| (name, value))), expected, "{config}");
    };
    let private_network = ("access-control-request-private-network", "true");
    check(json!({}), &[private_network], &["allow-origin: *", DEFAULT_METHODS]);
    check(
        json!({}),
        &[("access-control-request-headers", "X-One, X-Two")],
        &["allow-origin: *", "allow-headers: X-One, X-Two", DEFAULT_METHODS],
    );
    check(
        json!({"credentials": true, "private_network": true}),
        &[private_network],
        &[
            "allow-origin: http://a.test",
            "vary: Origin",
            "allow-credentials: true",
            DEFAULT_METHODS,
            "allow-private-network: true",
        ],
    );
    let config = json!({
        "origins": ["https://one.test"], "methods": ["GET", "POST"], "headers": ["X-A", "X-B"],
        "exposed_headers": ["X-E"], "max_age": 600
    });
    let expected = [
        "allow-origin: https://one.test",
        "vary: Origin",
        "allow-headers: X-A,X-B",
        "allow-methods: GET,POST",
        "max-age: 600",
    ];
    check(config, &[("access-control-request-headers", "X-One")], &expected);
    check(json!({"origins": ["http://b.test", "http://c.test"]}), &[], &["vary: Origin", DEFAULT_METHODS]);
}

/// Returns the headers of a proxied response after the plugin has run. `upstream`: the headers that the upstream sent.
fn filtered(config: Value, fixture: &mut ExchangeFixture, upstream: &[(&'static str, &str)]) -> Vec<String> {
    let plugin = build_validated("cors", config).unwrap();
    let mut head = ResponseHead::default();
    for (name, value) in upstream {
        head.headers.append(*name, value.parse().unwrap());
    }
    let mut exchange = fixture.exchange();
    assert!(matches!(plugin.access(&mut exchange), Step::Continue));
    plugin.header_filter(&mut exchange, &mut head);
    for (name, value) in exchange.response_headers.drain(..) {
        head.headers.insert(&name.header, value);
    }
    lines(head.headers.iter())
}

#[test]
fn other_responses_name_the_allowed_origin() {
    let check = |config: Value, origin: &str, expected: &[&str]| {
        let mut fixture = ExchangeFixture::get("/").with_header("origin", origin);
        let upstream = [("access-control-allow-origin", "theirs"), ("vary", "Accept")];
        assert_eq!(filtered(config.clone(), &mut fixture, &upstream), expected, "{config} {origin}");
    };
    check(json!({}), "http://a.test", &["allow-origin: *", "vary: Accept"]);
    check(json!({"credentials": true}), "", &["allow-origin: *", "vary: Accept"]);
    check(
        json!({"credentials": true, "exposed_headers": ["X-E", "X-F"]}),
        "http://a.test",
        &[
            "allow-origin: http://a.test",
            "vary: Accept",
            "vary: Origin",
            "allow-credentials: true",
            "expose-headers: X-E,X-F",
        ],
    );
    let several = json!({"origins": ["http://a.test", "http://b.test"]});
    check(several.clone(), "http://b.test", &["allow-origin: http://b.test", "vary: Accept", "vary: Origin"]);
    check(several, "http://c.test", &["vary: Accept", "vary: Origin"]);
}

#[test]
fn pages_can_read_the_headers_of_limits_and_those_that_the_service_exposes() {
    static REMAINING: StaticHeaderName = header_name!("ratelimit-remaining");
    let check = |config: Value, origin: &str, expected: &str| {
        let mut fixture = ExchangeFixture::get("/").with_header("origin", origin);
        fixture.response_headers.push((&REMAINING, HeaderValue::from_static("0")));
        let head = [("access-control-expose-headers", "X-A, X-B"), ("retry-after", "7"), ("x-private", "1")];
        let found = filtered(config.clone(), &mut fixture, &head);
        assert_eq!(found[0], format!("expose-headers: {expected}"), "{config} {origin}");
    };
    check(json!({}), "http://a.test", "X-A, X-B,retry-after,ratelimit-remaining");
    check(json!({"exposed_headers": ["X-E"]}), "http://a.test", "X-A, X-B,X-E,retry-after,ratelimit-remaining");
    check(json!({}), "", "X-A, X-B");
    check(json!({"origins": ["http://a.test", "http://b.test"]}), "http://c.test", "X-A, X-B");
}

#[test]
fn preflight_requests_can_be_left_to_the_upstream() {
    let config = json!({"preflight_continue": true});
    let upstream = [("access-control-allow-origin", "theirs")];
    let mut fixture = preflight(&[("origin", "http://a.test")]);
    assert_eq!(filtered(config, &mut fixture, &upstream), ["allow-origin: theirs"]);
}

#[test]
fn an_options_request_without_origin_is_no_preflight() {
    for origin in [&[][..], &[("origin", "")]] {
        assert_eq!(filtered(json!({}), &mut preflight(origin), &[]), ["allow-origin: *"]);
    }
}

proptest::proptest! {
    #[test]
    fn any_origin_gets_a_response(
        origins in proptest::collection::vec("[*a-c:/.()^$|-]{1,12}", 0..4),
        origin in "[ -~]{0,30}",
    ) {
        let is_valid = |text: &String| text == "*" || ConfiguredPattern::anywhere(text).is_ok();
        let origins: Vec<_> = origins.into_iter().filter(is_valid).collect();
        let config = json!({"origins": origins, "credentials": true});
        let Ok(plugin) = build_validated("cors", config) else { return Ok(()) };
        let get = ExchangeFixture::get("/").with_header("origin", &origin);
        for mut fixture in [preflight(&[("origin", &origin)]), get] {
            let mut exchange = fixture.exchange();
            plugin.access(&mut exchange);
            plugin.header_filter(&mut exchange, &mut ResponseHead::default());
        }
    }
}
