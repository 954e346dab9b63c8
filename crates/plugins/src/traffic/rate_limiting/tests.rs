//! Which requests share a counter, the responses to refused requests, and the exactness of limits.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::{Value, json};
use tidegate_core::plugin::Scope;
use tidegate_core::plugin::directory::CredentialRef;
use tidegate_counters::counter::{AdmissionMode, Counters, PeerCounts, Window};

use super::*;
use crate::testing::{ExchangeFixture, NOW_S, build, describe, directory, principal};

/// The attributes in which a request differs from the fixture's.
#[derive(Clone, Copy, Default)]
struct RequestAttributes<'a> {
    consumer: Option<&'a str>,
    credential: Option<u128>,
    address: Option<&'a str>,
    service: Option<u128>,
    header: Option<&'a str>,
    path: Option<&'a str>,
}

/// The counters of a node, which all instances share, with a function that sends requests of the consumers `ann` and
/// `bob`.
struct SharedCounters(Arc<Counters>);

impl SharedCounters {
    fn new() -> Self {
        Self(Arc::default())
    }

    /// Sends a request through the plugin. Returns `admitted` with the remaining requests of the first limit, or the
    /// error response.
    fn send(&self, plugin: &dyn Plugin, sent: RequestAttributes<'_>) -> String {
        let (ann, bob) = (principal(10, Some("ann"), None), principal(11, Some("bob"), None));
        let people = directory(&[(&ann, "a", None), (&bob, "b", None)]);
        let mut fixture = ExchangeFixture::get("/").with_directory(&people);
        fixture.counters = Arc::clone(&self.0);
        if let Some(value) = sent.header {
            fixture = fixture.with_header("x-tenant", value);
        }
        let mut exchange = fixture.exchange();
        exchange.consumer = sent.consumer.and_then(|name| people.consumer(name));
        exchange.credential = sent.credential.map(|id| CredentialRef { id: Uuid::from_u128(id) });
        exchange.client_ip = sent.address.unwrap_or("10.0.0.1").parse().unwrap();
        exchange.service_id = sent.service.map(Uuid::from_u128);
        exchange.path = sent.path.unwrap_or("/").as_bytes();
        let step = plugin.access(&mut exchange);
        let remaining = exchange.response_headers.iter().find(|(name, _)| name.lower.contains("-remaining-"));
        match (&step, remaining) {
            (Step::Continue, Some((_, value))) => format!("admitted {}", value.to_str().unwrap()),
            (Step::Continue, None) => "admitted".to_owned(),
            _ => describe(&step),
        }
    }
}

const REFUSED: &str = "429 API rate limit exceeded";

#[test]
fn each_subject_has_its_own_counter() {
    let ann = RequestAttributes { consumer: Some("ann"), ..RequestAttributes::default() };
    let bob = RequestAttributes { consumer: Some("bob"), ..RequestAttributes::default() };
    let key = RequestAttributes { credential: Some(7), ..RequestAttributes::default() };
    let nobody = RequestAttributes::default();
    let elsewhere = RequestAttributes { address: Some("10.0.0.2"), ..RequestAttributes::default() };
    let mapped = RequestAttributes { address: Some("::ffff:10.0.0.1"), ..RequestAttributes::default() };
    let v6 = RequestAttributes { address: Some("2001:db8::1"), ..RequestAttributes::default() };
    let tenant = RequestAttributes { header: Some("a"), ..RequestAttributes::default() };
    let blank = RequestAttributes { header: Some(""), ..RequestAttributes::default() };
    // A header value with the same bytes as the address of `victim`.
    let forged = RequestAttributes { header: Some("1234"), ..RequestAttributes::default() };
    let victim = RequestAttributes { address: Some("49.50.51.52"), ..RequestAttributes::default() };
    let service = |id| RequestAttributes { service: Some(id), ..RequestAttributes::default() };
    let path = |path| RequestAttributes { path: Some(path), ..RequestAttributes::default() };
    // Requests of one group share a counter; different groups do not.
    let check = |config: Value, groups: &[&[RequestAttributes<'_>]]| {
        let mut whole = json!({"minute": 2});
        whole.as_object_mut().unwrap().extend(config.as_object().unwrap().clone());
        let plugin = build("rate-limiting", whole, Scope::default()).unwrap();
        let node = SharedCounters::new();
        for (number, group) in groups.iter().enumerate() {
            let (first, last) = (group[0], group[group.len() - 1]);
            assert_eq!(node.send(&*plugin, first), "admitted 1", "{config} {number}");
            assert_eq!(node.send(&*plugin, last), "admitted 0", "{config} {number}");
            assert!(group.iter().all(|sent| node.send(&*plugin, *sent) == REFUSED), "{config} {number}");
        }
    };
    let ann_by_key = RequestAttributes { credential: Some(7), ..ann };
    check(
        json!({"limit_by": "consumer"}),
        &[&[ann, ann_by_key], &[bob], &[key], &[nobody, mapped], &[elsewhere], &[v6]],
    );
    check(json!({"limit_by": "credential"}), &[&[key, ann_by_key], &[ann, nobody, bob], &[elsewhere]]);
    check(json!({"limit_by": "ip"}), &[&[nobody, ann, key, tenant], &[elsewhere], &[v6]]);
    check(json!({"limit_by": null}), &[&[nobody, ann], &[elsewhere]]);
    check(
        json!({"limit_by": "service"}),
        &[&[service(1), RequestAttributes { service: Some(1), ..ann }], &[service(2)], &[nobody]],
    );
    check(
        json!({"limit_by": "header", "header_name": "X-Tenant"}),
        &[&[tenant, RequestAttributes { header: Some("a"), ..elsewhere }], &[blank], &[forged], &[victim], &[nobody]],
    );
    let on_path = json!({"limit_by": "path", "path": "/a"});
    check(
        on_path,
        &[&[path("/a"), RequestAttributes { path: Some("/a"), ..elsewhere }], &[path("/a/"), path("/b"), nobody]],
    );
}

#[test]
fn instances_with_the_same_route_and_service_share_counters() {
    let ann = RequestAttributes { consumer: Some("ann"), ..RequestAttributes::default() };
    let scope = |ids: [Option<u128>; 3]| {
        let [route, service, consumer] = ids.map(|id| id.map(Uuid::from_u128));
        Scope { route, service, consumer }
    };
    let make = |limit: u32, scope| build("rate-limiting", json!({"minute": limit}), scope).unwrap();
    let node = SharedCounters::new();
    let global = make(3, scope([None, None, None]));
    let for_ann = make(5, scope([None, None, Some(10)]));
    assert_eq!(node.send(&*global, ann), "admitted 2");
    assert_eq!(node.send(&*for_ann, ann), "admitted 3");
    assert_eq!(node.send(&*global, ann), "admitted 0");
    assert_eq!(node.send(&*global, ann), REFUSED);
    assert_eq!(node.send(&*for_ann, ann), "admitted 1");
    for other in [scope([Some(1), None, None]), scope([None, Some(1), None]), scope([Some(1), Some(1), None])] {
        assert_eq!(node.send(&*make(3, other), ann), "admitted 2", "{other:?}");
    }
}

/// Creates a node that has counted one request, and to which other nodes reported `known` requests in the same minute.
fn with_remote(limit: f64, consistency: Consistency, known: u64) -> SharedCounters {
    let node = SharedCounters::new();
    let subject = node.0.subject(Uuid::nil(), Uuid::nil(), &[b'a', 10, 0, 0, 1]);
    node.0.hit(subject, consistency, &[Limit { period: Period::Minute, limit }], NOW_S * 1000);
    // Strict limits do not depend on the counts of other nodes, so there is no counter that receives them.
    let Some(handle) = node.0.find(Counters::key(subject, Period::Minute)) else { return node };
    let remote = PeerCounts {
        window: Window::at(Period::Minute, NOW_S),
        admitted: known,
        rate_per_ms: 0.0,
        forecast_from_ms: NOW_S * 1000,
        next_rate_per_ms: 0.0,
        mode: AdmissionMode::Forecast,
        next_cap: 0,
    };
    node.0.publish(handle, &remote, NOW_S * 1000);
    node
}

#[test]
fn the_policy_selects_which_counts_apply() {
    let check = |config: Value, consistency: Consistency, expected: [&str; 2]| {
        let mut whole = json!({"minute": 6, "limit_by": "ip"});
        whole.as_object_mut().unwrap().extend(config.as_object().unwrap().clone());
        let plugin = build("rate-limiting", whole, Scope::default()).unwrap();
        // One request was counted on this node, three on others.
        let node = with_remote(6.0, consistency, 3);
        assert_eq!([(); 2].map(|()| node.send(&*plugin, RequestAttributes::default())), expected, "{config}");
    };
    check(json!({"policy": "local"}), Consistency::Local, ["admitted 4", "admitted 3"]);
    check(json!({"policy": "cluster"}), Consistency::Cluster, ["admitted 1", "admitted 0"]);
    check(json!({"policy": "redis"}), Consistency::Cluster, ["admitted 1", "admitted 0"]);
    check(json!({"policy": "cluster", "guarantee": "forecast"}), Consistency::Cluster, ["admitted 1", "admitted 0"]);
    // No part of the strict limit was assigned to this node.
    check(json!({"policy": "cluster", "guarantee": "strict"}), Consistency::Strict, ["wait", "wait"]);
    check(json!({"policy": "cluster", "guarantee": "strict", "strict_wait_ms": 0}), Consistency::Strict, [REFUSED; 2]);
}

#[test]
fn a_subject_gets_a_name_when_its_usage_is_significant() {
    let plugin =
        |config: Value| build("rate-limiting", config, Scope { service: Some(Uuid::from_u128(5)), ..Scope::default() });
    let check = |config: Value,
                 sent: RequestAttributes<'_>,
                 period: Period,
                 identifier: &[u8],
                 expected: Option<(&str, &str)>| {
        let node = SharedCounters::new();
        node.send(&*plugin(config.clone()).unwrap(), sent);
        let subject = node.0.subject(Uuid::nil(), Uuid::from_u128(5), identifier);
        let name = node.0.name_of(Counters::key(subject, period));
        let scopes = name.as_ref().map(|name| (name.route, name.service));
        assert!(scopes.is_none_or(|scopes| scopes == (None, Some(Uuid::from_u128(5)))), "{config}: {scopes:?}");
        let found = name.as_ref().map(|name| (name.limit_by, name.identifier.as_str()));
        assert_eq!(found, expected, "{config}");
    };
    let address = [b'a', 10, 0, 0, 1];
    let mut ann = vec![b'i'];
    ann.extend(Uuid::from_u128(10).as_bytes());
    let by_ann = RequestAttributes { consumer: Some("ann"), ..RequestAttributes::default() };
    check(json!({"minute": 3, "policy": "cluster"}), by_ann, Period::Minute, &ann, Some(("consumer", "ann")));
    // Without a consumer, requests are counted by address.
    check(
        json!({"hour": 9, "policy": "cluster"}),
        RequestAttributes::default(),
        Period::Hour,
        &address,
        Some(("ip", "10.0.0.1")),
    );
    let header = json!({"minute": 3, "policy": "cluster", "limit_by": "header", "header_name": "x-tenant"});
    let tenant = RequestAttributes { header: Some("acme"), ..RequestAttributes::default() };
    check(header, tenant, Period::Minute, b"tacme", Some(("header", "a\u{2026}")));
    // One request of a limit of 1,000 is too few for a name.
    check(json!({"minute": 1000, "policy": "cluster"}), by_ann, Period::Minute, &ann, None);
}

#[test]
fn refused_requests_get_the_configured_response() {
    let check = |config: Value, first: &str, expected: &str| {
        let plugin = build("rate-limiting", config.clone(), Scope::default()).unwrap();
        let node = SharedCounters::new();
        assert_eq!(node.send(&*plugin, RequestAttributes::default()), first, "{config}");
        assert_eq!(node.send(&*plugin, RequestAttributes::default()), expected, "{config}");
    };
    check(json!({"hour": 1}), "admitted 0", REFUSED);
    check(json!({"hour": 1, "error_code": 509, "error_message": "slow down"}), "admitted 0", "509 slow down");
    check(json!({"hour": 1, "error_message": null}), "admitted 0", REFUSED);
    check(json!({"hour": 1, "hide_client_headers": true}), "admitted", REFUSED);
    for no_status in [json!(42), json!(1000), json!(429.5), json!(1e99)] {
        check(json!({"hour": 1, "error_code": no_status}), "admitted 0", "fail");
    }
    check(json!({"hour": 0.5}), "admitted 0", REFUSED);
}

#[test]
fn each_period_has_its_own_window() {
    let plugin = build("rate-limiting", json!({"second": 1, "minute": 2}), Scope::default()).unwrap();
    let mut fixture = ExchangeFixture::get("/");
    let mut send_at = |now_s: u64| {
        let mut exchange = fixture.exchange();
        exchange.now_ms = now_s * 1000;
        matches!(plugin.access(&mut exchange), Step::Continue)
    };
    let minute_s = NOW_S / 60 * 60;
    let found = [0, 0, 1, 2, 59, 60].map(|offset_s| send_at(minute_s + offset_s));
    assert_eq!(found, [true, false, true, false, false, true]);
}

#[test]
fn concurrent_clients_get_exactly_the_limit() {
    let plugin = build("rate-limiting", json!({"minute": 1000, "limit_by": "ip"}), Scope::default()).unwrap();
    let counters = Arc::default();
    let admitted = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        for _ in 0..64 {
            scope.spawn(|| {
                let mut fixture = ExchangeFixture::get("/");
                fixture.counters = Arc::clone(&counters);
                for _ in 0..50 {
                    if let Step::Continue = plugin.access(&mut fixture.exchange()) {
                        admitted.fetch_add(1, Ordering::Relaxed);
                    }
                }
            });
        }
    });
    assert_eq!(admitted.into_inner(), 1000);
}
