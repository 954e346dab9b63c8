//! Configs, identifiers, headers, throttling, shadow mode and counting by outcome.

use serde_json::{Value, json};
use tidegate_core::plugin::directory::Principal;
use tidegate_core::plugin::tools::Tools;
use tidegate_counters::counter::{AdmissionMode, AnyPeriod, PeerCounts, Window};
use tidegate_entity::Kind;
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::write::{Intent, prepare_standalone};

use super::*;
use crate::bundled::{declarations, definition};
use crate::testing::{ExchangeFixture, NOW_S, build_validated, describe, principal};

const REFUSED: &str = "429 API rate limit exceeded";
/// The start of a minute.
const START_MS: u64 = NOW_S / 60 * 60_000;

/// A request, by what differs from the fixture's.
#[derive(Clone, Copy, Default)]
struct Request<'a> {
    after_ms: u64,
    consumer: Option<&'a Principal>,
    /// Last byte of the client's address.
    host: u8,
    tenant: Option<&'a str>,
    route: u128,
    service: u128,
    /// Status of the service's response; 0 for 200.
    status: u16,
}

/// The result of `access`, and the header lines of the response.
struct Answer(String, Vec<String>);

impl Answer {
    fn header(&self, name: &str) -> Option<&str> {
        self.1.iter().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }
}

fn counters() -> Arc<Counters> {
    ExchangeFixture::get("/").counters
}

fn advanced(config: Value) -> Box<dyn Plugin> {
    build_validated("rate-limiting-advanced", config).unwrap()
}

/// Builds an instance with this id, for a limit of one request per minute.
fn instance(name: &str, id: u128, mut config: Value) -> Box<dyn Plugin> {
    (config["limit"], config["window_size"], config["strategy"]) = (json!([1]), json!([60]), json!("local"));
    let (id, config, tools) = (Uuid::from_u128(id), config.as_object().unwrap(), &Tools::none());
    let context = BuildContext { id, config, scope: Scope::default(), tools, previous_state: None };
    (definition(name).unwrap().build.unwrap())(context).unwrap()
}

fn send(counters: &Arc<Counters>, plugin: &dyn Plugin, request: Request<'_>) -> Answer {
    let mut fixture = ExchangeFixture::get("/");
    fixture.counters = Arc::clone(counters);
    if let Some(tenant) = request.tenant {
        fixture = fixture.with_header("x-tenant", tenant);
    }
    let mut exchange = fixture.exchange();
    (exchange.now_ms, exchange.consumer) = (START_MS + request.after_ms, request.consumer);
    exchange.client_ip = [10, 0, 0, request.host].into();
    (exchange.route_id, exchange.service_id) =
        (Some(Uuid::from_u128(request.route)), Some(Uuid::from_u128(request.service)));
    let step = plugin.access(&mut exchange);
    let mut head = ResponseHead::default();
    head.status = StatusCode::from_u16(request.status.max(200)).unwrap();
    exchange.extensions.limits.fit_to_response(exchange.response_headers, &mut head);
    if plugin.phases().header_filter {
        plugin.header_filter(&mut exchange, &mut head);
    }
    let added = exchange.response_headers.iter().map(|(name, value)| (name.lower, value));
    let all = added.chain(head.headers.iter().map(|(name, value)| (name.as_str(), value)));
    Answer(describe(&step), all.map(|(name, value)| format!("{name}: {}", value.to_str().unwrap())).collect())
}

/// Returns how many of `count` equal requests pass.
fn passed(counters: &Arc<Counters>, plugin: &dyn Plugin, request: Request<'_>, count: usize) -> usize {
    (0..count).filter(|_| send(counters, plugin, request).0 == "continue").count()
}

fn at(after_ms: u64) -> Request<'static> {
    Request { after_ms, ..Request::default() }
}

#[test]
fn headers_name_each_window_and_the_tightest_one() {
    let (counters, plugin) = (counters(), advanced(json!({"limit": [100, 5], "window_size": [3600, 30]})));
    let expected = [
        "x-ratelimit-limit-30: 5",
        "x-ratelimit-remaining-30: 4",
        "x-ratelimit-limit-hour: 100",
        "x-ratelimit-remaining-hour: 99",
        "ratelimit-limit: 5",
        "ratelimit-remaining: 4",
        "ratelimit-reset: 30",
    ];
    assert_eq!(send(&counters, &*plugin, at(0)).1, expected);
    assert_eq!(passed(&counters, &*plugin, at(0), 4), 4);
    let refused = send(&counters, &*plugin, at(0));
    assert_eq!((refused.0.as_str(), refused.header("x-ratelimit-remaining-hour")), (REFUSED, Some("95")));
    // Five requests count, and weigh four once a fifth of the next window has passed.
    assert_eq!([refused.header("ratelimit-reset"), refused.header("retry-after")], [Some("36"); 2]);
    assert_eq!(send(&counters, &*plugin, at(36_000)).0, "continue");
}

#[test]
fn the_limit_of_a_service_does_not_hide_a_tighter_one_of_the_client() {
    let protection = build_validated("service-protection", json!({"limit": [500], "window_size": [30]})).unwrap();
    let mut fixture = ExchangeFixture::get("/");
    for plugin in [advanced(json!({"limit": [5], "window_size": [30]})), protection] {
        assert_eq!(describe(&plugin.access(&mut fixture.exchange())), "continue");
    }
    let remaining = fixture.response_headers.iter().filter(|(name, _)| name.lower.contains("remaining"));
    assert_eq!(remaining.map(|(_, value)| value.to_str().unwrap()).collect::<Vec<_>>(), ["4", "4"]);
}

#[test]
fn window_type_and_penalty_decide_what_passes_after_the_edge() {
    for (window_type, disable_penalty, expected) in [("fixed", false, 10), ("sliding", true, 5), ("sliding", false, 2)]
    {
        let config =
            json!({"limit": [10], "window_size": [60], "window_type": window_type, "disable_penalty": disable_penalty});
        let (counters, plugin) = (counters(), advanced(config));
        // Of the 70 refusals before the edge, six have a penalty.
        assert_eq!([59_000, 90_000].map(|ms| passed(&counters, &*plugin, at(ms), 80)), [10, expected], "{window_type}");
    }
}

#[test]
fn of_two_limits_for_one_window_the_lower_applies() {
    let plugin = advanced(json!({"limit": [9, 3.5], "window_size": [60, 60]}));
    assert_eq!(passed(&counters(), &*plugin, at(0), 9), 3);
}

#[test]
fn the_identifier_selects_the_requests_that_count_together() {
    let (ann, twin, bob) =
        (principal(1, Some("ann"), Some("a")), principal(2, Some("ann"), Some("a")), principal(3, None, None));
    let base = Request { consumer: Some(&ann), tenant: Some("a"), ..Request::default() };
    let others = [
        ("twin", Request { consumer: Some(&twin), ..base }),
        ("bob", Request { consumer: Some(&bob), ..base }),
        ("host", Request { host: 1, ..base }),
        ("tenant", Request { tenant: Some("b"), ..base }),
        ("route", Request { route: 1, ..base }),
        ("service", Request { service: 1, ..base }),
    ];
    for (config, expected) in [
        (json!({"identifier": "consumer"}), &["twin", "bob"][..]),
        (json!({"identifier": "consumer", "counter_key": "consumer.username"}), &["bob"]),
        (json!({"identifier": "consumer", "counter_key": "consumer.custom_id"}), &["bob"]),
        (json!({"identifier": "ip"}), &["host"]),
        (json!({"identifier": "credential"}), &["host"]),
        (json!({"identifier": "header", "header_name": "X-Tenant"}), &["tenant"]),
        (json!({"identifier": "path", "path": "/path"}), &[]),
        (json!({"identifier": "path", "path": "/other"}), &["host"]),
        (json!({"identifier": "route"}), &["route"]),
        (json!({"identifier": "service"}), &["service"]),
        (json!({"identifier": "consumer-group"}), &[]),
        (
            json!({"identifier": "ip", "compound_identifier": ["route", "header"], "header_name": "x-tenant"}),
            &["tenant", "route"],
        ),
    ] {
        let (counters, mut plugin) = (counters(), instance("rate-limiting-advanced", 1, config.clone()));
        plugin.set_consumer_group(Uuid::max());
        assert_eq!(passed(&counters, &*plugin, base, 2), 1);
        let apart = others.iter().filter(|(_, request)| passed(&counters, &*plugin, *request, 1) == 1);
        assert_eq!(apart.map(|(name, _)| *name).collect::<Vec<_>>(), expected, "{config}");
    }
}

#[test]
fn instances_share_counters_only_within_a_namespace() {
    let counters = counters();
    for (id, (name, namespace, service, expected)) in (1..).zip([
        ("rate-limiting-advanced", None, 0, 1),
        ("rate-limiting-advanced", None, 0, 1),
        ("rate-limiting-advanced", Some("a"), 0, 1),
        ("rate-limiting-advanced", Some("a"), 0, 0),
        ("rate-limiting-advanced", Some("b"), 0, 1),
        ("service-protection", Some("a"), 0, 1),
        ("service-protection", Some("a"), 0, 0),
        ("service-protection", Some("a"), 1, 1),
    ]) {
        let identifier = (name != "service-protection").then_some("service");
        let plugin = instance(name, id, json!({"namespace": namespace, "identifier": identifier}));
        assert_eq!(passed(&counters, &*plugin, Request { service, ..at(0) }, 1), expected, "{id}");
    }
}

#[test]
fn jitter_lengthens_only_retry_after() {
    let config = json!({"limit": [0], "window_size": [20], "window_type": "fixed", "retry_after_jitter_max": 2});
    let (counters, plugin) = (counters(), advanced(config));
    let answers: Vec<_> = (0..100).map(|_| send(&counters, &*plugin, at(5_000))).collect();
    assert!(answers.iter().all(|answer| answer.header("ratelimit-reset") == Some("15")));
    let waits: std::collections::BTreeSet<_> =
        answers.iter().filter_map(|answer| answer.header("retry-after")).collect();
    assert_eq!(Vec::from_iter(waits), ["15", "16", "17"]);
}

#[test]
fn the_ietf_fields_are_sent_on_request_also_without_kongs_headers() {
    let config = json!({"limit": [600, 9], "window_size": [60, 10], "ietf_headers": true, "hide_client_headers": true});
    let expected = [r#"ratelimit-policy: "10s";q=9;w=10, "minute";q=600;w=60"#, r#"ratelimit: "10s";r=8;t=7"#];
    assert_eq!(send(&counters(), &*advanced(config), at(3_000)).1, expected);
}

#[test]
fn shadow_mode_records_refusals_and_clients_notice_nothing() {
    let (counters, plugin) = (counters(), advanced(json!({"limit": [2], "window_size": [60], "shadow": true})));
    for _ in 0..5 {
        let Answer(step, headers) = send(&counters, &*plugin, at(0));
        assert_eq!((step.as_str(), headers.len()), ("continue", 0));
    }
    let subjects = counters.shadow().subjects(START_MS);
    let shown: Vec<_> = subjects.iter().map(|subject| (subject.name.identifier.as_str(), subject.requests)).collect();
    assert_eq!(shown, [("10.0.0.0", 3)]);
    assert_eq!((counters.stats().admitted, counters.stats().refused), (5, 0));
}

#[test]
fn only_responses_with_a_listed_status_count() {
    let (counters, plugin) =
        (counters(), advanced(json!({"limit": [3], "window_size": [60], "count_statuses": [401, 403]})));
    assert_eq!(passed(&counters, &*plugin, at(0), 10), 10);
    assert_eq!(passed(&counters, &*plugin, Request { status: 401, ..at(0) }, 10), 3);
    assert_eq!(passed(&counters, &*plugin, at(0), 10), 0);
    assert_eq!(passed(&counters, &*plugin, at(80_000), 10), 10, "refusals have not counted");
}

#[test]
fn open_requests_take_room_only_with_hold_until_response() {
    for (holds, expected) in [(false, 9), (true, 3)] {
        let config = json!({"limit": [3], "window_size": [60], "count_statuses": [401], "hold_until_response": holds});
        let (counters, plugin) = (counters(), advanced(config));
        assert_eq!(passed(&counters, &*plugin, at(0), 9), 9, "successes give their unit back");

        let mut fixture = ExchangeFixture::get("/");
        let mut exchange = fixture.exchange();
        let open = (0..9).filter(|_| matches!(plugin.access(&mut exchange), Step::Continue)).count();
        assert_eq!(open, expected);
        assert_eq!(passed(&counters, &*plugin, Request { status: 401, ..at(0) }, 9), 3);
    }
}

#[tokio::test(start_paused = true)]
async fn throttled_requests_wait_in_a_bounded_queue_and_count_once() {
    let throttling = json!({"enabled": true, "interval": 2, "queue_limit": 2, "retry_times": 2});
    let plugin = advanced(json!({"limit": [1], "window_size": [10], "throttling": throttling}));
    let mut fixture = ExchangeFixture::get("/");
    let mut exchange = fixture.exchange();
    let [first, second, third, fourth] = [(); 4].map(|()| plugin.access(&mut exchange));
    assert_eq!([&first, &second, &third, &fourth].map(describe), ["continue", "wait", "wait", REFUSED]);
    drop(third);
    let fifth = plugin.access(&mut exchange);
    assert_eq!(describe(&fifth), "wait", "a client that disconnects leaves the queue");
    let mut retry = async |step: Step, after_ms: u64| {
        let Step::Wait(wait) = step else { panic!("{step:?}") };
        let resume = wait.await;
        exchange.now_ms = NOW_S * 1000 + after_ms;
        resume(&mut exchange)
    };
    let began = tokio::time::Instant::now();
    let second = retry(second, 2_000).await;
    assert_eq!(describe(&retry(second, 4_000).await), REFUSED);
    assert_eq!(began.elapsed().as_secs(), 4);
    // One request has counted, and still weighs one at the end of the next window.
    let fifth = retry(fifth, 19_000).await;
    assert_eq!(describe(&retry(fifth, 20_000).await), "continue");
}

#[tokio::test(start_paused = true)]
async fn a_refusal_by_forecast_comes_after_a_wait_and_has_no_penalty() {
    let plugin = advanced(json!({"limit": [10], "window_size": [3_600], "strategy": "cluster"}));
    let mut fixture = ExchangeFixture::get("/");
    let (counters, mut exchange) = (Arc::clone(&fixture.counters), fixture.exchange());
    assert_eq!(describe(&plugin.access(&mut exchange)), "continue");
    let (subject, period) = (plugin.meters(&exchange)[0].subject, AnyPeriod::sliding(3_600).unwrap());
    let (window, mode) = (Window::at(period, NOW_S), AdmissionMode::Forecast);
    let forecast_from_ms = NOW_S * 1_000 - 100;
    let rush = PeerCounts {
        window,
        admitted: 7,
        rate_per_ms: 1.0,
        forecast_from_ms,
        next_rate_per_ms: 0.0,
        mode,
        next_cap: 0,
    };
    assert!(counters.publish(counters.find(Counters::key(subject, period)).unwrap(), &rush, NOW_S * 1_000));
    let [first, second, third] = [(); 3].map(|()| plugin.access(&mut exchange));
    assert_eq!([&first, &second, &third].map(describe), ["wait", "wait", REFUSED], "the counts have room for two");
    let (Step::Wait(wait), began) = (first, tokio::time::Instant::now()) else { panic!() };
    assert_eq!((describe(&wait.await(&mut exchange)).as_str(), began.elapsed().as_secs()), (REFUSED, 2));
    assert_eq!(
        exchange.response_headers.last().map(|(name, value)| (name.lower, value.as_bytes())),
        Some(("retry-after", &b"1"[..]))
    );
    assert_eq!(counters.window_counts(subject, Consistency::Cluster, period, NOW_S * 1_000).current, 8);
}

#[test]
fn invalid_configs_are_rejected_with_the_reason() {
    let strict = |name: &str, value: Value| {
        let mut config = json!({"guarantee": "strict", "strategy": "cluster", "window_type": "fixed"});
        config[name] = value;
        config
    };
    for (members, expected) in [
        (json!({"limit": [1, 2]}), "You must provide the same number of windows and limits"),
        (json!({"limit": [], "window_size": []}), "list 1 to 16 windows, not 0"),
        (json!({"limit": [-1]}), "0 or greater: it is -1"),
        (json!({"limit": [5e9]}), "use window_type fixed"),
        (json!({"window_size": [0.5]}), "a whole number of seconds"),
        (json!({"sync_rate": 0.01}), "-1, 0, or at least 0.02"),
        (json!({"error_code": 42}), "an HTTP status"),
        (json!({"compound_identifier": ["ip", "header"]}), "required for the identifier header"),
        (json!({"identifier": "path"}), "required for the identifier path"),
        (json!({"identifier": "consumer-group"}), "scoped to a consumer_group"),
        (json!({"identifier": "ip", "counter_key": "consumer.id"}), "with the identifier consumer"),
        (json!({"enforce_consumer_groups": true}), "required field missing"),
        (json!({"hold_until_response": true}), "needs count_statuses"),
        (json!({"count_statuses": []}), "length must be at least 1"),
        (strict("strategy", json!("local")), "strict needs the strategy cluster"),
        (strict("sync_rate", json!(-1)), "strict cannot have sync_rate -1"),
        (strict("window_type", json!("sliding")), "strict needs window_type fixed"),
        (strict("shadow", json!(true)), "cannot be combined with shadow"),
        (strict("count_statuses", json!([401])), "cannot be combined with count_statuses"),
        (strict("window_size", json!([1])), "at least 100 where the window is a second"),
    ] {
        let mut config = json!({"limit": [5], "window_size": [30]});
        config.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
        let plugin = json!({"name": "rate-limiting-advanced", "config": config}).as_object().unwrap().clone();
        let checked = prepare_standalone(Kind::PLUGINS, plugin, Intent::Insert, &declarations(), NOW_S as i64);
        let Err(Rejection::Schema(found)) = checked else { panic!("{members} was accepted") };
        assert!(format!("{found:?}").contains(expected), "{members}: {found:?}");
    }
}

#[test]
fn old_names_in_the_record_redis_are_converted() {
    let redis = json!({"timeout": 50, "read_timeout": 70, "cluster_addresses": ["10.0.0.1:7000"]});
    let config = json!({"limit": [5], "window_size": [30], "strategy": "redis", "redis": redis});
    let plugin = json!({"name": "service-protection", "config": config}).as_object().unwrap().clone();
    let checked = prepare_standalone(Kind::PLUGINS, plugin, Intent::Insert, &declarations(), NOW_S as i64).unwrap();
    let doc = checked.doc();
    let found = ["connect_timeout", "read_timeout", "cluster_nodes"].map(|name| doc["config"]["redis"][name].clone());
    assert_eq!(found, [json!(50), json!(70), json!([{"ip": "10.0.0.1", "port": 7000}])]);
}
