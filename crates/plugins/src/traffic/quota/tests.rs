//! Tests of `quota` with exchanges that share their counters.

use std::sync::Arc;

use http::{HeaderValue, StatusCode};
use serde_json::{Value, json};
use tidegate_core::http1::header_name::StaticHeaderName;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::directory::Principal;
use tidegate_core::plugin::{Exchange, Plugin};
use tidegate_counters::counter::consumption::CountQuery;
use tidegate_counters::counter::consumption::thresholds::OutboxPoll;
use tidegate_counters::counter::strict::ShareSchedule;
use tidegate_counters::counter::strict::share::Share;
use tidegate_counters::counter::{Counters, Window};
use tidegate_entity::kinds::consumer::Consumer;
use tidegate_entity::write::{Intent, prepare_standalone, warnings};
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::bundled::declarations;
use crate::testing::{ExchangeFixture, NOW_S, build_validated, describe};
use crate::traffic::quota::calendar::timestamp;

/// A node with one consumer.
struct Shop {
    counters: Arc<Counters>,
    consumer: Option<Principal>,
    now_s: u64,
}

fn entity(kind: Kind, mut doc: Value) -> Arc<Entity> {
    doc["id"] = "00000000-0000-4000-8000-000000000007".into();
    Arc::new(Entity::from_doc(kind, doc.as_object().unwrap()).unwrap())
}

fn unix_s(time: &str) -> u64 {
    time.parse::<jiff::Timestamp>().unwrap().as_second().unsigned_abs()
}

fn quota(config: Value) -> Box<dyn Plugin> {
    build_validated("quota", config).unwrap()
}

fn monthly(name: &str, limit: u64, mode: &str) -> Value {
    json!({"name": name, "limit": limit, "period": "month", "mode": mode})
}

impl Shop {
    fn new(consumer: Value) -> Self {
        let (counters, entity) = (ExchangeFixture::get("/").counters, entity(Kind::CONSUMERS, consumer));
        counters.strict().set_schedule(&ShareSchedule { shares: vec![(0, Share::WHOLE)], until_s: u64::MAX });
        counters.strict().carry_counts_over();
        Self { counters, consumer: Some(Principal::new(entity.read::<Consumer>().unwrap(), entity)), now_s: NOW_S }
    }

    /// Runs `act` with a request to a route of this cost. Returns the result, and the fixture that still has the exchange.
    fn with<T>(&self, cost: u64, act: impl FnOnce(&mut Exchange<'_>) -> T) -> (T, ExchangeFixture) {
        let mut fixture = ExchangeFixture::get("/");
        fixture.counters = Arc::clone(&self.counters);
        fixture.details.route = Some(entity(Kind::ROUTES, json!({"tags": ["a:b", format!("cost:{cost}")]})));
        let mut exchange = fixture.exchange();
        (exchange.consumer, exchange.now_ms) = (self.consumer.as_ref(), self.now_s * 1_000);
        (act(&mut exchange), fixture)
    }

    fn passes(&self, plugin: &dyn Plugin, cost: u64) -> bool {
        self.with(cost, |exchange| describe(&plugin.access(exchange)) == "continue").0
    }

    /// Serves a request whose response has a status, and values of the header `X-Cost`.
    fn serve(&self, plugin: &dyn Plugin, cost: u64, status: u16, values: &[&str]) {
        let mut head = ResponseHead::default();
        head.status = StatusCode::from_u16(status).unwrap();
        values.iter().for_each(|value| _ = head.headers.append("x-cost", value.parse().unwrap()));
        self.with(cost, |exchange| {
            assert_eq!(describe(&plugin.access(exchange)), "continue");
            plugin.header_filter(exchange, &mut head);
        });
        assert_eq!(head.header_map().len(), if plugin.is_shadow() { values.len() } else { 0 });
    }

    /// Returns the count of each limit.
    fn counted(&self, plugin: &dyn Plugin) -> Vec<u64> {
        let meters = self.with(1, |exchange| plugin.meters(exchange)).0;
        let query = CountQuery::new(meters.iter(), self.now_s * 1_000);
        self.counters.node_usage(&query).iter().map(|usage| usage.total[0]).collect()
    }
}

#[test]
fn periods_follow_the_zone_and_the_billing_day() {
    let (berlin, santiago) = ("Europe/Berlin", "America/Santiago");
    for (period, zone, tag, now, start, end) in [
        ("month", "UTC", "31", "2027-02-27T23:59Z", "2027-01-31T00:00Z", "2027-02-28T00:00Z"),
        ("month", "UTC", "31", "2027-02-28T00:00Z", "2027-02-28T00:00Z", "2027-03-31T00:00Z"),
        ("month", "UTC", "30", "2028-02-28T12:00Z", "2028-01-30T00:00Z", "2028-02-29T00:00Z"),
        ("month", "UTC", "1", "2028-02-29T12:00Z", "2028-02-01T00:00Z", "2028-03-01T00:00Z"),
        // The consumer was created at the end of 29 February in UTC, which is 1 March in Berlin.
        ("month", "UTC", "none", "2027-03-01T00:00Z", "2027-02-28T00:00Z", "2027-03-29T00:00Z"),
        ("year", "UTC", "none", "2028-02-28T12:00Z", "2027-02-28T00:00Z", "2028-02-29T00:00Z"),
        ("year", "UTC", "15", "2027-01-01T00:00Z", "2026-02-15T00:00Z", "2027-02-15T00:00Z"),
        ("year", berlin, "none", "2027-02-28T23:00Z", "2027-02-28T23:00Z", "2028-02-29T23:00Z"),
        ("month", berlin, "none", "2027-03-31T21:59Z", "2027-02-28T23:00Z", "2027-03-31T22:00Z"),
        ("month", berlin, "31", "2027-10-31T12:00Z", "2027-10-30T22:00Z", "2027-11-29T23:00Z"),
        ("week", berlin, "9", "2027-03-28T12:00Z", "2027-03-21T23:00Z", "2027-03-28T22:00Z"),
        ("week", "UTC", "9", "2027-01-03T23:59Z", "2026-12-28T00:00Z", "2027-01-04T00:00Z"),
        ("day", berlin, "9", "2027-03-28T21:59Z", "2027-03-27T23:00Z", "2027-03-28T22:00Z"),
        ("day", berlin, "9", "2027-10-30T22:00Z", "2027-10-30T22:00Z", "2027-10-31T23:00Z"),
        // This day has no midnight.
        ("day", santiago, "9", "2025-09-07T12:00Z", "2025-09-07T04:00Z", "2025-09-08T03:00Z"),
        ("day", "Pacific/Kiritimati", "9", "2027-01-01T10:00Z", "2027-01-01T10:00Z", "2027-01-02T10:00Z"),
        ("hour", "asia/kathmandu", "9", "2027-01-01T10:00Z", "2027-01-01T09:15Z", "2027-01-01T10:15Z"),
        ("hour", "America/St_Johns", "9", "2027-01-01T10:40Z", "2027-01-01T10:30Z", "2027-01-01T11:30Z"),
        ("minute", berlin, "9", "2027-01-01T10:00Z", "2027-01-01T10:00Z", "2027-01-01T10:01Z"),
    ] {
        let created_at = unix_s("2024-02-29T23:30Z");
        let mut shop = Shop::new(json!({"created_at": created_at, "tags": [format!("billing-day:{tag}")]}));
        let plugin =
            quota(json!({"limits": [{"limit": 1, "period": period}], "time_zone": zone, "anchor": "consumer"}));
        shop.now_s = unix_s(now);
        let found = shop.with(1, |exchange| plugin.meters(exchange)).0[0].period.unwrap();
        let window = Window::at(found, shop.now_s);
        let shown = [window.start_s(), window.end_s()].map(|unix_s| timestamp(unix_s.cast_signed()));
        assert_eq!((shown, found.to_string()), ([start, end].map(|it| it.parse().unwrap()), period.into()), "{now}");
        let passes = [unix_s(start), unix_s(end) - 1, unix_s(end), unix_s(end) + 59].map(|now_s| {
            shop.now_s = now_s;
            shop.passes(&*plugin, 1)
        });
        assert_eq!(passes, [true, false, true, false], "{period} {zone} {now}");
    }
}

#[test]
fn a_request_takes_from_all_limits_or_from_none() {
    for (first, second) in [("hard", "hard"), ("strict", "hard"), ("hard", "strict"), ("strict", "strict")] {
        let shop = Shop::new(json!({}));
        let plugin =
            quota(json!({"limits": [monthly("a", 30, first), monthly("b", 23, second), monthly("c", 0, "soft")]}));
        let passes = [10, 10, 10, 3, 1, 0].map(|cost| shop.passes(&*plugin, cost));
        assert_eq!((passes, shop.counted(&*plugin)), ([true, true, false, true, false, true], vec![23; 3]));
    }
}

#[test]
fn concurrent_requests_count_in_all_limits_alike() {
    let (shop, plugin) =
        (Shop::new(json!({})), quota(json!({"limits": [monthly("a", 9_999, "hard"), monthly("b", 901, "hard")]})));
    let send = || (0..200).filter(|_| shop.passes(&*plugin, 3)).count();
    let passed: usize =
        std::thread::scope(|scope| [(); 4].map(|()| scope.spawn(send)).map(|it| it.join().unwrap()).iter().sum());
    assert_eq!((passed, shop.counted(&*plugin)), (300, vec![900; 2]));
}

#[test]
fn counts_outlast_a_change_of_plan_and_apply_without_a_consumer() {
    let mut shop = Shop::new(json!({}));
    let plan = |limit, mode| quota(json!({"limits": [monthly("calls", limit, mode)], "time_zone": "America/New_York"}));
    for (limit, mode, served) in [(3, "hard", 3), (5, "strict", 2), (1, "soft", 4), (11, "hard", 2), (11, "strict", 0)]
    {
        assert_eq!((0..4).filter(|_| shop.passes(&*plan(limit, mode), 1)).count(), served, "{limit} {mode}");
    }
    shop.consumer = None;
    assert_eq!([1, 1, 1].map(|cost| shop.passes(&*plan(2, "hard"), cost)), [true, true, false]);
}

/// Stored counts and the nodes of other releases find a counter by its subject.
#[test]
fn the_subject_of_a_counter_is_fixed() {
    let (shop, plugin) = (Shop::new(json!({})), quota(json!({"limits": [monthly("calls", 1, "hard")]})));
    let namespace = Uuid::from_u128(0x3f0c_8a52_6d17_4be9_91a4_c7e2_05db_7361);
    let identifier = [&b"i"[..], shop.consumer.as_ref().unwrap().id.as_bytes()].concat();
    let payer = shop.counters.subject(namespace, Uuid::nil(), &identifier);
    assert_eq!(shop.with(1, |exchange| plugin.meters(exchange)).0[0].subject, payer ^ 0xf46f_5990_ebfa_dcab);
}

#[test]
fn the_response_settles_the_cost() {
    for (mode, is_shadow) in [("hard", false), ("strict", false), ("strict", true)] {
        let (shop, limits) = (Shop::new(json!({})), [monthly("a", 20, mode)]);
        let plugin =
            quota(json!({"limits": limits, "cost_header": "X-Cost", "count_statuses": [200], "shadow": is_shadow}));
        let responses: [(u64, u16, &[&str], u64); 6] = [
            (2, 200, &["5"], 5),
            (2, 500, &["5"], 5),
            (2, 200, &[], 7),
            (2, 200, &["-1"], 9),
            (2, 200, &["0"], 9),
            (0, 200, &[], 9),
        ];
        for (cost, status, values, counted) in responses {
            shop.serve(&*plugin, cost, status, values);
            assert_eq!(shop.counted(&*plugin), [counted], "{mode} {status} {values:?}");
        }
        assert!(shop.passes(&*plugin, 2), "its client leaves before the response");
        shop.serve(&*plugin, 0, 200, &["30"]);
        assert_eq!((shop.counted(&*plugin), shop.passes(&*plugin, 1)), (vec![41], is_shadow));
        assert!(shop.passes(&*plugin, 0));
        assert_eq!(shop.counters.shadow().subjects(NOW_S * 1_000).len(), usize::from(is_shadow));
    }
}

#[test]
fn headers_describe_each_limit_and_the_one_that_binds() {
    let limits = json!([monthly("Free_1", 1, "soft"), monthly("calls", 9, "hard"), {"limit": 5, "period": "minute"}]);
    let (shop, plugin) = (Shop::new(json!({})), quota(json!({"limits": limits})));
    let headers = |cost| {
        let headers = shop.with(cost, |exchange| plugin.access(exchange)).1.response_headers;
        let line = |(name, value): &(&StaticHeaderName, HeaderValue)| {
            format!("{}={}", name.lower.replace("ratelimit-", ""), value.to_str().unwrap())
        };
        headers.iter().map(line).collect::<Vec<_>>().join(" ")
    };
    let first = "x-limit-free_1=1 x-remaining-free_1=0 x-limit-calls=9 x-remaining-calls=6";
    let minute = "x-limit-minute=5 x-remaining-minute=2";
    assert_eq!(headers(3), format!("{first} {minute} limit=5 remaining=0 reset=40"), "no further request fits");
    assert_eq!(headers(3), format!("{first} {minute} limit=5 remaining=0 reset=40 retry-after=40"));
    let month = "limit=9 remaining=0 reset=547180 retry-after=547180 x-should-retry=false";
    assert_eq!(headers(7), format!("{first} {minute} {month}"));
}

#[test]
fn each_threshold_of_a_window_has_one_message_with_one_id() {
    let notify = json!({"url": "http://127.0.0.1:9/", "secret": "whsec_a2V5", "at": [50, 100, 150]});
    let plugin = quota(json!({"limits": [monthly("calls", 10, "soft")], "notify": notify}));
    let send = |shop: &Shop, cost| {
        assert!(shop.passes(&*plugin, cost));
        let poll = OutboxPoll { mono_ms: 0, unix_ms: shop.now_s * 1_000, node: 0, attempts_max: 9 };
        shop.counters.outbox().poll(poll)
    };
    let (mut shop, other_cluster) = (Shop::new(json!({"username": "ann"})), Shop::new(json!({})));
    assert_eq!([4, 0, 1, 1, 9, 1].map(|cost| send(&shop, cost).len()), [0, 0, 1, 0, 2, 0]);
    let first = send(&other_cluster, 5).remove(0);
    assert_eq!(first.id, "msg_8e11a7734cb150fea081d7d009e8cace", "nodes of all releases have the same id");
    shop.now_s = unix_s("2025-12-01T00:00Z");
    assert_ne!(send(&shop, 6)[0].id, first.id);

    let again = send(&Shop::new(json!({"username": "ann"})), 7).remove(0);
    let data = json!({
        "name": "calls", "period": "month", "mode": "soft", "limit": 10, "used": 7, "threshold": 50,
        "credit": 0, "refused": false,
        "window_start": unix_s("2025-11-01T00:00Z"), "window_end": shop.now_s,
        "consumer": {"id": "00000000-0000-4000-8000-000000000007", "username": "ann", "custom_id": null},
    });
    let body = json!({"type": "quota.threshold_crossed", "timestamp": "2025-11-24T16:00:20Z", "data": data});
    assert_eq!((&again.id, serde_json::from_str::<Value>(&again.body).unwrap()), (&first.id, body));
}

#[test]
fn wrong_configs_and_tags_are_named() {
    let notify = |url, secret| json!({"notify": {"url": url, "secret": secret}});
    for (members, expected) in [
        (json!({"time_zone": "Berlin"}), "use UTC or a name of the IANA database"),
        (json!({"limits": [monthly("a", 1, "hard"), monthly("A", 2, "soft")]}), "two limits have the name 'A'"),
        (json!({"limits": [monthly("a\r\nb", 1, "hard")]}), "use 1 to 64 letters"),
        (json!({"cost_header": "Content-Length"}), "which clients need"),
        (notify("http://a.test", "whsec_no key"), "must be whsec_ and a key"),
        (notify("ftp://a.test", "whsec_a2V5"), "must begin with http"),
    ] {
        let mut plugin = json!({"name": "quota", "config": {"limits": [monthly("a", 1, "hard")]}});
        plugin["config"].as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
        let input = plugin.as_object().unwrap().clone();
        let error = format!("{:?}", prepare_standalone(Kind::PLUGINS, input, Intent::Insert, &declarations(), 1).err());
        assert!(error.contains(expected) && !error.contains("no key"), "{error}");
    }
    for (kind, tags, count) in [
        (Kind::ROUTES, &["cost:0", "host:a"][..], 0),
        (Kind::ROUTES, &["cost:1.5"], 1),
        (Kind::ROUTES, &["cost:1", "cost:2"], 1),
        (Kind::CONSUMERS, &["billing-day:31"], 0),
        (Kind::CONSUMERS, &["billing-day:32"], 1),
        (Kind::CONSUMERS, &["billing_day:3"], 1),
    ] {
        assert_eq!(
            warnings(kind, json!({"tags": tags}).as_object().unwrap(), &declarations()).len(),
            count,
            "{tags:?}"
        );
    }
}
