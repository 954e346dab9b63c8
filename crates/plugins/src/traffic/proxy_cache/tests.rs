//! Which requests and responses are stored, and what later requests get.

use bytes::Bytes;
use futures_util::FutureExt;
use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use serde_json::{Value, json};
use tidegate_core::plugin::cache_fill::CacheFill;
use tidegate_core::plugin::directory::CredentialRef;
use tidegate_core::plugin::exchange::body_members::MemberEdits;
use tidegate_core::plugin::{PluginResponse, Resume};

use super::*;
use crate::testing::{ExchangeFixture, NOW_S, build_validated, principal};

fn cache(config: Value) -> Box<dyn Plugin> {
    let mut whole = json!({"strategy": "memory", "content_type": ["text/plain"]});
    whole.as_object_mut().unwrap().extend(config.as_object().unwrap().clone());
    build_validated("proxy-cache", whole).unwrap()
}

/// A response of the upstream: status and headers. The body is the request's target.
type Upstream<'a> = (u16, &'a [(&'static str, &'a str)]);

const PLAIN: Upstream<'static> = (200, &[("content-type", "text/plain"), ("x-own", "v")]);

fn value(headers: &HeaderMap, name: &str) -> String {
    headers.get(name).map(|value| value.to_str().unwrap().to_owned()).unwrap_or_default()
}

/// Does what the proxy does when a head has arrived.
fn conclude(exchange: &mut Exchange<'_>) {
    if let Some(fill) = exchange.extensions.remove::<Box<dyn CacheFill>>() {
        assert!(fill.conclude(exchange, Some(&mut ResponseHead::default())).is_none());
    }
}

/// Passes a response that is stored through the plugin.
fn answer(plugin: &dyn Plugin, exchange: &mut Exchange<'_>) {
    conclude(exchange);
    let mut head = ResponseHead::default();
    head.headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    plugin.header_filter(exchange, &mut head);
    plugin.body_filter(exchange, &head).unwrap().filter(b"x", true, &mut Vec::new());
}

fn set_time(exchange: &mut Exchange<'_>, now_s: u64) {
    exchange.now_s = now_s;
    exchange.now_ms = now_s * 1_000;
}

/// Sends a request through the plugin and returns the value of `X-Cache-Status` and the body.
fn fetch_at(
    plugin: &dyn Plugin,
    fixture: &mut ExchangeFixture,
    upstream: Upstream<'_>,
    now_s: u64,
) -> (String, String) {
    let body = String::from_utf8(fixture.request.target.path_and_query().to_vec()).unwrap();
    let mut exchange = fixture.exchange();
    set_time(&mut exchange, now_s);
    // The plugin adds the time that passes until the head arrives.
    let clock = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let _paused = clock.enter();
    match plugin.access(&mut exchange) {
        Step::Continue => conclude(&mut exchange),
        Step::Respond(PluginResponse::Stored { headers, body, .. }) => {
            let headers: HeaderMap = headers.into_iter().collect();
            return (value(&headers, "x-cache-status"), String::from_utf8(body.to_vec()).unwrap());
        }
        Step::Respond(PluginResponse::Exit { status, .. }) => return (status.as_u16().to_string(), String::new()),
        other => panic!("{other:?}"),
    }
    let mut head = ResponseHead::default();
    head.status = StatusCode::from_u16(upstream.0).unwrap();
    for (name, value) in exchange.response_headers.drain(..) {
        head.headers.insert(&name.header, value);
    }
    for (name, value) in upstream.1 {
        head.headers.append(*name, value.parse().unwrap());
    }
    plugin.unfiltered_head(&mut exchange, &head);
    plugin.header_filter(&mut exchange, &mut head);
    let mut out = Vec::new();
    if let Some(mut filter) = plugin.body_filter(&mut exchange, &head) {
        filter.filter(body.as_bytes(), false, &mut out);
        filter.filter(&[], true, &mut out);
        assert_eq!(out, body.as_bytes());
    }
    (value(&head.headers, "x-cache-status"), body)
}

fn fetch(plugin: &dyn Plugin, fixture: &mut ExchangeFixture, upstream: Upstream<'_>) -> String {
    fetch_at(plugin, fixture, upstream, NOW_S).0
}

fn get(target: &str) -> ExchangeFixture {
    ExchangeFixture::get(target)
}

#[test]
fn the_second_request_gets_the_stored_response() {
    let plugin = cache(json!({}));
    assert_eq!(fetch(&*plugin, &mut get("/a?x=1&y=2"), PLAIN), "Miss");
    let hit = fetch_at(&*plugin, &mut get("/a?y=2&x=1"), PLAIN, NOW_S + 7);
    assert_eq!(hit, ("Hit".to_owned(), "/a?x=1&y=2".to_owned()));
    for target in ["/a?x=1", "/a?x=1&y=2&x=1", "/a?x=1:y=2", "/a?x=1&x=2", "/a?x=2&x=1", "/b?x=1&y=2", "/a"] {
        assert_eq!(fetch(&*plugin, &mut get(target), PLAIN), "Miss", "{target}");
    }
    let mut exchange = get("/a");
    let mut exchange = exchange.exchange();
    set_time(&mut exchange, NOW_S + 7);
    let Step::Respond(PluginResponse::Stored { headers, status, .. }) = plugin.access(&mut exchange) else { panic!() };
    let headers: HeaderMap = headers.into_iter().collect();
    assert_eq!(
        (status.as_u16(), value(&headers, "age"), value(&headers, "x-own")),
        (200, "7".to_owned(), "v".to_owned())
    );
    assert_eq!(value(&headers, "x-cache-key").len(), 64);
}

#[test]
fn only_configured_requests_and_responses_are_stored() {
    let check = |config: Value, method: Method, upstream: Upstream<'_>, expected: [&str; 2]| {
        let plugin = cache(config.clone());
        let statuses = [(); 2].map(|()| {
            let mut fixture = get("/");
            (fixture.request.method, fixture.body) = (method.clone(), Some(Bytes::new()));
            fetch(&*plugin, &mut fixture, upstream)
        });
        assert_eq!(statuses, expected, "{config} {method} {upstream:?}");
    };
    let plain = ("content-type", "text/plain");
    check(json!({}), Method::POST, PLAIN, ["Bypass", "Bypass"]);
    check(json!({"request_method": ["POST"]}), Method::POST, PLAIN, ["Miss", "Hit"]);
    check(json!({}), Method::HEAD, PLAIN, ["Miss", "Miss"]);
    check(json!({}), Method::GET, (404, &[plain]), ["Miss", "Hit"]);
    check(json!({}), Method::GET, (500, &[plain]), ["Bypass", "Bypass"]);
    check(json!({}), Method::GET, (200, &[]), ["Bypass", "Bypass"]);
    check(json!({}), Method::GET, (200, &[("content-type", "text/plain; charset=utf-8")]), ["Bypass", "Bypass"]);
    check(json!({}), Method::GET, (200, &[plain, ("cache-control", "no-store")]), ["Miss", "Hit"]);
    check(json!({}), Method::GET, (200, &[plain, ("vary", "*")]), ["Bypass", "Bypass"]);
    let control = || json!({"cache_control": true});
    check(control(), Method::GET, (200, &[plain]), ["Bypass", "Bypass"]);
    check(control(), Method::GET, (200, &[plain, ("cache-control", "max-age=5")]), ["Miss", "Hit"]);
    check(control(), Method::GET, (200, &[plain, ("cache-control", "private, max-age=5")]), ["Bypass", "Bypass"]);
}

#[test]
fn requests_can_restrict_the_use_of_the_cache() {
    let fresh: Upstream<'_> = (200, &[("content-type", "text/plain"), ("cache-control", "max-age=5")]);
    let plugin = cache(json!({"cache_control": true, "storage_ttl": 60}));
    let check = |control: &str, after_s: u64, expected: &str| {
        let mut fixture = get("/").with_header("cache-control", control);
        assert_eq!(fetch_at(&*plugin, &mut fixture, fresh, NOW_S + after_s).0, expected, "{control} {after_s}");
    };
    check("only-if-cached", 0, "504");
    check("", 0, "Miss");
    check("no-cache", 0, "Bypass");
    check("only-if-cached", 0, "Hit");
    check("max-stale=10", 15, "Hit");
    check("max-age=1", 2, "Refresh");
    check("", 8, "Refresh");
    check("", 8, "Hit");
}

#[test]
fn stored_responses_expire() {
    let plugin = cache(json!({"cache_ttl": 5}));
    let kept = cache(json!({"cache_ttl": 5, "storage_ttl": 60}));
    for (after_s, expected, expected_kept) in
        [(0, "Miss", "Miss"), (4, "Hit", "Hit"), (6, "Miss", "Refresh"), (7, "Hit", "Hit")]
    {
        let status = |plugin: &dyn Plugin| fetch_at(plugin, &mut get("/"), PLAIN, NOW_S + after_s).0;
        assert_eq!((&*status(&*plugin), &*status(&*kept)), (expected, expected_kept), "{after_s}");
    }
}

#[test]
fn users_do_not_share_responses() {
    let plugin = cache(json!({}));
    let (ann, bob) = (principal(10, Some("ann"), None), principal(11, Some("bob"), None));
    for (consumer, expected) in [(&ann, true), (&bob, true), (&ann, false)] {
        let mut fixture = get("/");
        let mut exchange = fixture.exchange();
        (exchange.consumer, exchange.credential) = (Some(&**consumer), Some(CredentialRef { id: consumer.id }));
        let is_missing = matches!(plugin.access(&mut exchange), Step::Continue);
        if expected {
            answer(&*plugin, &mut exchange);
        }
        assert_eq!(is_missing, expected);
    }
    for (authorization, expected) in [("one", "Miss"), ("other", "Miss"), ("one", "Hit")] {
        let mut fixture = get("/").with_header("authorization", authorization);
        assert_eq!(fetch(&*plugin, &mut fixture, PLAIN), expected, "{authorization}");
    }
}

#[test]
fn cookies_separate_responses_that_are_not_public() {
    let check = |headers: &[(&'static str, &str)], expected: [&str; 5]| {
        let (plugin, headers) = (cache(json!({})), [&[("content-type", "text/plain")], headers].concat());
        let statuses = ["sid=ann", "sid=bob", "", "sid=ann", "sid=eve"].map(|cookie| {
            let mut fixture = if cookie.is_empty() { get("/") } else { get("/").with_header("cookie", cookie) };
            fetch(&*plugin, &mut fixture, (200, &headers))
        });
        assert_eq!(statuses, expected, "{headers:?}");
    };
    let (separate, public) = (["Miss", "Miss", "Miss", "Hit", "Miss"], ("cache-control", "public, max-age=60"));
    check(&[], separate);
    check(&[public, ("vary", "cookie")], separate);
    for control in ["public, private, max-age=60", "public", "public, max-age=0", "public, max-age=60, s-maxage=0"] {
        check(&[("cache-control", control)], separate);
    }
    check(&[public, ("age", "60")], separate);
    check(&[("cache-control", "public"), ("expires", "0")], separate);
    check(&[public], ["Miss", "Hit", "Hit", "Hit", "Hit"]);
    check(&[public, ("set-cookie", "sid=new")], ["Miss"; 5]);
}

#[test]
fn bodies_and_the_edits_of_plugins_separate_responses() {
    let plugin = cache(json!({"request_method": ["GET", "POST"], "vary_query_params": ["a"]}));
    let changes: [fn(&mut ExchangeFixture, &'static str); 10] = [
        |fixture, user| *fixture = get(&format!("/?apikey={user}")),
        |fixture, user| *fixture = get("/").with_header("access_token", user),
        |fixture, user| fixture.request_edits.body = Some(user.into()),
        |fixture, user| {
            *fixture = get(&format!("/?a={user}"));
            fixture.request_edits.query = Some(String::new());
        },
        |fixture, user| *fixture = get("/").with_body(&format!("text/{user}"), "x"),
        |fixture, user| (fixture.request.method, fixture.body) = (Method::POST, Some(user.into())),
        |fixture, user| fixture.request_edits.path = Some(user.into()),
        |fixture, user| fixture.request_edits.host = Some(HeaderValue::from_static(user)),
        |fixture, user| fixture.request_edits.query = Some(format!("access_token={user}")),
        |fixture, user| fixture.request_edits.headers.set(&http::header::AUTHORIZATION, HeaderValue::from_static(user)),
    ];
    for (number, change) in changes.iter().enumerate() {
        let statuses = ["ann", "bob", "ann"].map(|user| {
            let mut fixture = get("/");
            change(&mut fixture, user);
            fetch(&*plugin, &mut fixture, PLAIN)
        });
        assert_eq!(statuses, ["Miss", "Miss", "Hit"], "{number}");
    }
    assert_eq!(fetch(&*plugin, &mut get("/").with_header("content-length", "9999999"), PLAIN), "Bypass");
    assert_eq!(fetch(&*plugin, &mut get("/").with_header("upgrade", "WebSocket"), PLAIN), "Bypass");
}

#[test]
fn codings_and_ranges_are_only_for_requests_that_ask_for_them() {
    for (stated, asked) in [("content-encoding", "accept-encoding"), ("content-range", "range")] {
        let (plugin, headers) = (cache(json!({})), [("content-type", "text/plain"), (stated, "a")]);
        let statuses = ["a", "b", "a"].map(|it| fetch(&*plugin, &mut get("/").with_header(asked, it), (200, &headers)));
        assert_eq!(statuses, ["Miss", "Miss", "Hit"], "{stated}");
        assert_eq!(fetch(&*plugin, &mut get("/"), PLAIN), "Miss", "{stated}");
    }
}

#[test]
fn clients_with_other_codings_do_not_share_a_response_that_plugins_edit() {
    for (has_response_code, expected) in [(false, ["Miss", "Hit"]), (true, ["Miss", "Miss"])] {
        let plugin = cache(json!({}));
        let statuses = ["identity", "gzip"].map(|coding| {
            let mut request = get("/").with_header("accept-encoding", coding);
            request.exchange().extensions.insert(MemberEdits { has_response_code, ..MemberEdits::default() });
            fetch(&*plugin, &mut request, PLAIN)
        });
        assert_eq!(statuses, expected);
    }
}

#[test]
fn a_header_counts_however_it_reaches_the_service() {
    let plugin = cache(json!({"vary_headers": ["x-a"]}));
    let renamed = |value| {
        let mut fixture = get("/").with_header("x-a", value);
        fixture.request_edits.headers.remove(&HeaderName::from_static("x-a"));
        fixture
    };
    let plain = || get("/").with_header("x-a", "1");
    let requests = [get("/"), get("/").with_header("x_a", "1"), renamed("1"), renamed("2"), plain()];
    for (number, mut request) in requests.into_iter().chain([plain().with_header("connection", "x-a")]).enumerate() {
        assert_eq!(fetch(&*plugin, &mut request, PLAIN), "Miss", "{number}");
    }
    assert_eq!(fetch(&*plugin, &mut plain().with_header("connection", "close"), PLAIN), "Hit");
}

#[test]
fn replays_and_failed_calls_are_not_stored() {
    let plain = ("content-type", "text/plain");
    let replay = ("content-type", "Application/vnd.fly.replay+json");
    for headers in [&[plain, ("fly-replay", "region=iad")][..], &[replay], &[plain, ("grpc-status", "5")]] {
        let plugin = cache(json!({"content_type": ["*/*"]}));
        assert_eq!([(); 2].map(|()| fetch(&*plugin, &mut get("/"), (200, headers))), ["Bypass"; 2], "{headers:?}");
    }
    let is_stored = |content_type: &'static str, body: &[u8], status: Option<&'static str>| {
        let (plugin, mut fixture, mut head) =
            (cache(json!({"content_type": ["*/*"]})), get("/"), ResponseHead::default());
        let mut exchange = fixture.exchange();
        assert!(matches!(plugin.access(&mut exchange), Step::Continue));
        conclude(&mut exchange);
        head.headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        let mut filter = plugin.body_filter(&mut exchange, &head).unwrap();
        let field = |status| (HeaderName::from_static("grpc-status"), HeaderValue::from_static(status));
        filter.trailers(&mut status.map(|status| HeaderMap::from_iter([field(status)])));
        filter.filter(body, true, &mut Vec::new());
        matches!(plugin.access(&mut get("/").exchange()), Step::Respond(_))
    };
    let (grpc, message) = ("application/grpc", b"\0\0\0\0\x01a");
    assert!(is_stored(grpc, message, Some("0")) && !is_stored("text/plain", b"a", Some("3")));
    assert!(is_stored("text/event-stream", b"data: {\"text\":\"error\"}\n\n", None));
    assert!(!is_stored("text/event-stream", b"data: {}\n\ndata: {\"error\":{}}\r\n\r\n", None));
    for (body, status) in [(6, Some("3")), (6, Some("")), (6, None), (5, Some("0")), (2, Some("0")), (0, Some("0"))] {
        assert!(!is_stored(grpc, &message[..body], status), "{body} {status:?}");
    }
}

#[test]
fn the_age_from_other_caches_counts() {
    let check = |cache_control: bool, age: &str, after_s: u64, expected: Option<&str>| {
        let plugin = cache(json!({"cache_control": cache_control}));
        let headers = [("content-type", "text/plain"), ("cache-control", "max-age=60"), ("age", age)];
        fetch(&*plugin, &mut get("/"), (200, &headers));
        let mut fixture = get("/");
        let mut exchange = fixture.exchange();
        set_time(&mut exchange, NOW_S + after_s);
        let found = match plugin.access(&mut exchange) {
            Step::Respond(PluginResponse::Stored { headers, .. }) => Some(value(&headers.into_iter().collect(), "age")),
            _ => None,
        };
        assert_eq!(found.as_deref(), expected, "{cache_control} {age} {after_s}");
    };
    check(true, "100", 0, None);
    check(true, "60", 0, None);
    check(true, "99999999999999999999999", 0, None);
    check(true, "50", 9, Some("59"));
    check(true, "50, 1", 10, None);
    check(true, "soon", 9, Some("9"));
    check(false, "1000", 299, Some("1299"));
    check(false, "1000", 300, None);
}

#[test]
fn responses_can_forbid_their_use_when_stale() {
    for (control, accepted, expected) in [
        ("max-age=5", "max-stale", "Hit"),
        ("max-age=5, must-revalidate", "max-stale", "Refresh"),
        ("max-age=5, proxy-revalidate", "max-stale", "Refresh"),
        ("s-maxage=5", "max-stale", "Refresh"),
        ("max-age=5, must-revalidate", "max-stale, only-if-cached", "504"),
        ("max-age=9, must-revalidate", "max-stale", "Hit"),
    ] {
        let plugin = cache(json!({"cache_control": true, "storage_ttl": 60}));
        let headers = [("content-type", "text/plain"), ("cache-control", control)];
        fetch(&*plugin, &mut get("/"), (200, &headers));
        let mut fixture = get("/").with_header("cache-control", accepted);
        assert_eq!(fetch_at(&*plugin, &mut fixture, (200, &headers), NOW_S + 8).0, expected, "{control}");
    }
}

#[test]
fn a_stale_response_is_offered_only_within_the_stated_times() {
    for (control, after_s, expected) in [
        ("max-age=5, stale-while-revalidate=10", 14, (true, false)),
        ("s-maxage=5, stale-while-revalidate=10", 14, (true, false)),
        ("max-age=5, stale-while-revalidate=10", 15, (false, false)),
        ("max-age=5, stale-while-revalidate=1, stale-if-error=100", 6, (false, true)),
        ("max-age=5, stale-if-error=10", 15, (false, false)),
        ("max-age=5, stale-while-revalidate=100, stale-if-error=100, must-revalidate", 6, (false, false)),
    ] {
        let plugin = cache(json!({"cache_control": true, "storage_ttl": 600}));
        fetch(&*plugin, &mut get("/"), (200, &[("content-type", "text/plain"), ("cache-control", control)]));
        let mut fixture = get("/");
        let mut exchange = fixture.exchange();
        set_time(&mut exchange, NOW_S + after_s);
        plugin.access(&mut exchange);
        let mut fill = exchange.extensions.remove::<Box<dyn CacheFill>>().unwrap();
        assert_eq!((fill.serve_stale(&mut exchange).is_some(), fill.has_fallback()), expected, "{control} {after_s}");
    }
}

#[test]
fn requests_wait_for_each_other_only_if_the_last_response_gives_hope() {
    let plain = ("content-type", "text/plain");
    for (status, control, cookies, expected) in [
        (200, "max-age=5", ["a", "a"], true),
        (503, "no-store", ["a", "a"], true),
        (200, "no-store", ["a", "a"], false),
        (200, "max-age=0, stale-if-error=60", ["a", "a"], false),
        (200, "public, max-age=5", ["b", "c"], true),
        (200, "max-age=5", ["b", "c"], false),
    ] {
        let plugin = cache(json!({"cache_control": true}));
        let with = |cookie| get("/").with_header("cookie", cookie);
        fetch_at(&*plugin, &mut with("a"), (status, &[plain, ("cache-control", control)]), NOW_S - 9);
        let waits = cookies.map(with).each_mut().map(|it| matches!(plugin.access(&mut it.exchange()), Step::Wait(_)));
        assert_eq!(waits, [false, expected], "{status} {control} {cookies:?}");
    }
}

#[test]
fn a_response_that_is_not_reusable_ends_the_waiting_of_its_class_only() {
    let check = |cache_control: bool, (earlier, status): (&str, u16), target: &str, expected: bool| {
        let plugin = cache(json!({"cache_control": cache_control}));
        fetch(&*plugin, &mut get(earlier), (status, &[("content-type", "text/plain"), ("cache-control", "no-store")]));
        let waits =
            [target; 2].map(get).each_mut().map(|it| matches!(plugin.access(&mut it.exchange()), Step::Wait(_)));
        assert_eq!(waits, [false, expected], "{cache_control} {earlier} {status} {target}");
    };
    for cache_control in [false, true] {
        check(cache_control, ("/poll?since=1&a", 200), "/poll?a&since=2", false);
        check(cache_control, ("/jobs/1/wait", 204), "/jobs/f47ac10b-58cc-4372-a567-0e02b2c3d479/wait", false);
        check(cache_control, ("/jobs/1/wait", 200), "/jobs/1/result", true);
        check(cache_control, ("/v1/jobs", 200), "/v2/jobs", true);
        check(cache_control, ("/jobs?watch=1", 200), "/jobs?page=1", true);
        check(cache_control, ("/jobs/1", 403), "/jobs/2", true);
    }
}

#[test]
fn users_do_not_wait_for_each_other_where_responses_are_not_public() {
    for (control, expected) in [("max-age=60", false), ("public, max-age=60", true)] {
        let plugin = cache(json!({"cache_control": true}));
        let headers = [("content-type", "text/plain"), ("cache-control", control)];
        fetch(&*plugin, &mut get("/?q=1").with_header("cookie", "a"), (200, &headers));
        let mut requests = ["a", "b"].map(|cookie| get("/?q=2").with_header("cookie", cookie));
        let waits = requests.each_mut().map(|it| matches!(plugin.access(&mut it.exchange()), Step::Wait(_)));
        assert_eq!(waits, [false, expected], "{control}");
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_similar_response_a_fill_is_waited_for_only_briefly() {
    let plugin = cache(json!({}));
    let mut first = get("/");
    assert!(matches!(plugin.access(&mut first.exchange()), Step::Continue));
    let Step::Wait(wait) = plugin.access(&mut get("/").exchange()) else { panic!("does not wait") };
    let resume = wait.await;
    assert!(matches!(resume(&mut get("/").exchange()), Step::Continue));

    let fill = first.exchange().extensions.remove::<Box<dyn CacheFill>>().unwrap();
    assert_eq!(fill.wait_without_client().as_millis().div_ceil(1_000), 3);
}

#[test]
fn signed_conditions_are_left_as_they_are() {
    let aws = |names| format!("AWS4-HMAC-SHA256 Credential=a/b, SignedHeaders={names}, Signature=0");
    for (target, name, value, is_kept) in [
        ("/", "authorization", &*aws("host;if-none-match;x-amz-date"), true),
        ("/", "authorization", &*aws("host;x-amz-date"), false),
        ("/", "authorization", "SharedKey account:c2ln", true),
        ("/", "signature", r#"keyId="a",headers="date If-Modified-Since""#, true),
        ("/", "signature-input", r#"sig=("@method" "if-none-match")"#, true),
        ("/?X-Amz-SignedHeaders=host%3Bif-none-match", "accept", "*/*", true),
        ("/?X-Amz-SignedHeaders=host&q=if-none-match", "accept", "*/*", false),
    ] {
        let mut fixture = get(target).with_header("if-none-match", "\"v\"").with_header(name, value);
        let mut exchange = fixture.exchange();
        assert!(matches!(cache(json!({})).access(&mut exchange), Step::Continue));
        exchange.extensions.remove::<Box<dyn CacheFill>>().unwrap().edit_request(exchange.request_edits);
        assert_eq!(fixture.header("if-none-match").is_some(), is_kept, "{target} {value}");
    }
}

#[test]
fn a_successful_write_outdates_the_responses_of_all_users() {
    let headers = [("content-type", "text/plain"), ("cache-control", "max-age=60"), ("vary", "accept")];
    for (cache_control, method, status, expected) in [
        (true, Method::PUT, 204, "Miss"),
        (true, Method::POST, 303, "Miss"),
        (true, Method::DELETE, 200, "Miss"),
        (true, Method::PUT, 403, "Hit"),
        (true, Method::OPTIONS, 200, "Hit"),
        (false, Method::PUT, 204, "Hit"),
    ] {
        let plugin = cache(json!({"cache_control": cache_control}));
        let read = || {
            ["ann", "bob"]
                .map(|user| fetch(&*plugin, &mut get("/").with_header("authorization", user), (200, &headers)))
        };
        assert_eq!(read(), ["Miss"; 2]);
        let mut write = get("/");
        write.request.method = method.clone();
        fetch(&*plugin, &mut write, (status, &[]));
        assert_eq!([read(), read()], [[expected; 2], ["Hit"; 2]], "{cache_control} {method} {status}");
    }
}

#[test]
fn request_headers_in_vary_distinguish_responses() {
    let plugin = cache(json!({}));
    let vary: Upstream<'_> = (200, &[("content-type", "text/plain"), ("vary", "Accept-Language, Accept-Encoding")]);
    for (language, expected) in [("de", "Miss"), ("en", "Miss"), ("de", "Hit"), ("en", "Hit"), ("fr", "Miss")] {
        let mut fixture = get("/").with_header("accept-language", language);
        assert_eq!(fetch(&*plugin, &mut fixture, vary), expected, "{language}");
    }
    let configured = cache(json!({"vary_headers": ["X-A"], "vary_query_params": ["a"]}));
    for (target, header, expected) in
        [("/?a=1&b=1", "1", "Miss"), ("/?a=1&b=2", "1", "Hit"), ("/?a=1", "2", "Miss"), ("/?a=2", "1", "Miss")]
    {
        assert_eq!(
            fetch(&*configured, &mut get(target).with_header("x-a", header), PLAIN),
            expected,
            "{target} {header}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn requests_wait_for_the_response_to_an_earlier_request() {
    let plugin = cache(json!({}));
    let mut similar = get("/0");
    assert!(matches!(plugin.access(&mut similar.exchange()), Step::Continue));
    answer(&*plugin, &mut similar.exchange());

    let mut first = get("/1");
    let mut exchange = first.exchange();
    assert!(matches!(plugin.access(&mut exchange), Step::Continue));
    let wait = || match plugin.access(&mut get("/1").exchange()) {
        Step::Wait(wait) => wait,
        other => panic!("{other:?}"),
    };
    let mut waits = wait();
    assert!((&mut waits).now_or_never().is_none());
    let resume_at = |resume: Resume, fixture: &mut ExchangeFixture, after_s| {
        let mut exchange = fixture.exchange();
        set_time(&mut exchange, NOW_S + after_s);
        resume(&mut exchange)
    };
    let mut second = get("/1");
    assert!(matches!(resume_at(wait().await, &mut get("/1"), 9), Step::Wait(_)), "a slow service gets one request");
    assert!(matches!(resume_at(wait().await, &mut second, 10), Step::Continue), "an overdue one is repeated");
    let mut step = Step::Wait(wait());
    for _ in 0..30 {
        let Step::Wait(wait) = step else { panic!("others wait for either") };
        step = resume_at(wait.await, &mut get("/1"), 10);
    }
    assert!(matches!(step, Step::Continue), "no request waits longer than 60 s");

    answer(&*plugin, &mut exchange);
    let resume = waits.await;
    assert!(matches!(resume(&mut get("/1").exchange()), Step::Respond(PluginResponse::Stored { .. })));
}

#[tokio::test]
async fn a_waiting_request_does_not_get_the_personal_response_of_another() {
    for (name, value) in [("set-cookie", "sid=1"), ("cache-control", "private"), ("cdn-cache-control", "no-store")] {
        let plugin = cache(json!({}));
        let [mut first, mut second] = ["ann", "bob"].map(|user| get("/").with_header("private-token", user));
        let mut exchange = first.exchange();
        assert!(matches!(plugin.access(&mut exchange), Step::Continue));
        let Step::Wait(wait) = plugin.access(&mut second.exchange()) else { panic!("does not wait") };

        let mut head = ResponseHead::default();
        head.headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
        head.headers.insert(name, HeaderValue::from_static(value));
        conclude(&mut exchange);
        plugin.header_filter(&mut exchange, &mut head);
        if let Some(mut filter) = plugin.body_filter(&mut exchange, &head) {
            filter.filter(b"ann", true, &mut Vec::new());
        }

        let resume = wait.await;
        assert!(matches!(resume(&mut second.exchange()), Step::Continue), "{name}");
    }
}

#[tokio::test]
async fn after_an_aborted_request_a_waiting_one_goes_to_the_upstream() {
    let plugin = cache(json!({}));
    let mut aborted = get("/");
    assert!(matches!(plugin.access(&mut aborted.exchange()), Step::Continue));
    let Step::Wait(wait) = plugin.access(&mut get("/").exchange()) else { panic!("does not wait") };
    drop(aborted);
    let resume = wait.await;
    assert!(matches!(resume(&mut get("/").exchange()), Step::Continue));
}

proptest::proptest! {
    #[test]
    fn arbitrary_headers_do_not_panic(
        control in "[a-z=0-9, \"-]{0,40}",
        range in "bytes=[0-9]{0,21}-[0-9, -]{0,21}",
        vary in "[a-z*, -]{0,20}",
        content_type in "[a-z/;= *\"]{0,20}",
        target in "[!-\"$-~]{0,20}",
    ) {
        let plugin = cache(json!({"cache_control": true, "content_type": ["*/*"]}));
        let headers = [("cache-control", &*control), ("vary", &*vary), ("content-type", &*content_type)];
        for _ in 0..2 {
            let mut fixture = get(&format!("/{target}")).with_header("cache-control", &control);
            for name in ["if-none-match", "if-modified-since"] {
                fixture = fixture.with_header(name, &content_type);
            }
            fetch(&*plugin, &mut fixture.with_header("range", &range), (200, &headers));
        }
    }
}
