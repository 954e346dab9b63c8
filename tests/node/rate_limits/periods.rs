//! A running period keeps its bounds, its count and its credits, whatever is written to its consumer.

use std::time::{Duration, UNIX_EPOCH};

use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::clock::Clock;
use crate::harness::fleet::Fleet;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, settings_of};
use crate::harness::time_limits::WAIT_MAX;
use crate::rate_limits::credits::embedded;
use crate::rate_limits::usage::{admitted, configuration, usage, without_store};
use crate::rollouts;

/// Returns the Unix time of a date in the next year, or some `years` after that.
fn date_s(years: i16, month: i8, day: i8) -> u64 {
    let year = TimeZone::UTC.to_datetime(Timestamp::now()).year() + 1 + years;
    jiff::civil::date(year, month, day).to_zoned_datetime(TimeZone::UTC).unwrap().timestamp().as_second().unsigned_abs()
}

fn move_to(clock: &Clock, month: i8, day: i8) {
    clock.set_offset(Duration::from_secs(date_s(0, month, day) + 43_200) - UNIX_EPOCH.elapsed().unwrap());
}

/// Returns a configuration in which `ann` has a tag, and `bob` has none.
fn file(backend: &Backend, tag: &str) -> Value {
    let limits = json!([{"limit": 10, "period": "month"}, {"limit": 1_000, "period": "year"}]);
    let mut file =
        configuration(backend, json!([{"name": "quota", "config": {"limits": limits, "anchor": "consumer"}}]));
    file["consumers"][0]["tags"] = json!([tag]);
    file
}

fn periods(node: &Node) -> [Vec<String>; 2] {
    ["ann", "bob"].map(|name| usage(node, &format!("consumer={name}"), &["period", "window_end", "counted", "credit"]))
}

/// Uses up the month of `ann`, and gives `bob` a credit.
fn use_plans(node: &Node) {
    node.admin_ok("POST", "/consumers/bob/usage/credit", &json!({"period": "month", "amount": 500}));
    assert_eq!([admitted(node, "/a", "ann", 11), admitted(node, "/a", "bob", 21)], [10, 21]);
}

fn restart_on(node: &mut Node, month: i8, day: i8) {
    assert_eq!(node.stop(WAIT_MAX), Some(0));
    move_to(&node.clock, month, day);
    node.start_ready();
}

fn writes_keep_the_periods(settings: &[(String, String)]) {
    let backend = Backend::responding_ok();
    let mut fleet = Fleet::new(2, |_| settings.to_vec());
    move_to(&fleet.clock, 3, 9);
    let [node, later] = &mut fleet.nodes[..] else { unreachable!() };
    node.import(&file(&backend, "billing-day:5").to_string());
    start(node);
    use_plans(node);
    let expected = [
        [format!("month {} 10 0", date_s(0, 4, 5)), format!("year {} 10 0", date_s(1, 3, 5))],
        [format!("month {} 21 500", date_s(0, 4, 9)), format!("year {} 21 0", date_s(1, 3, 9))],
    ];
    assert_eq!(periods(node), expected);

    assert_eq!(node.stop(WAIT_MAX), Some(0));
    move_to(&node.clock, 4, 2);
    node.import(&file(&backend, "billing-day:5").to_string());
    start(node);
    assert_eq!(periods(node), expected);
    for (method, name, body) in [
        ("PUT", "bob", json!({})),
        ("PUT", "ann", json!({"tags": ["billing-day:5"]})),
        ("PATCH", "ann", json!({"tags": ["vip"]})),
        ("PUT", "ann", json!({"tags": ["billing-day:20"], "created_at": 1_000_000_000})),
    ] {
        let shown = node.admin_ok(method, &format!("/consumers/{name}"), &body);
        assert_eq!(shown.as_object().unwrap().len(), 6, "{shown}");
        assert_eq!(admitted(node, "/a", "ann", 1), 0, "{body}");
        assert_eq!(periods(node), expected, "{body}");
    }

    start(later);
    later.wait_for("a new node has other periods", WAIT_MAX, |later| periods(later) == expected);
    assert_eq!(admitted(later, "/a", "ann", 1), 0);
    assert_eq!(later.stop(WAIT_MAX), Some(0));

    restart_on(node, 4, 10);
    assert_eq!(admitted(node, "/a", "ann", 11), 10);
    let next = [
        [format!("month {} 10 0", date_s(0, 4, 20)), format!("year {} 20 0", date_s(1, 3, 5))],
        [format!("month {} 0 0", date_s(0, 5, 9)), format!("year {} 21 0", date_s(1, 3, 9))],
    ];
    assert_eq!(periods(node), next);

    rollouts::fill(node, "day", &[("PATCH /consumers/ann", json!({"tags": ["billing-day:7"]}))]);
    rollouts::start(node, "day", json!([{"percent": 100, "seconds": 600}]));
    assert_eq!(admitted(node, "/a", "ann", 1), 0);
}

fn start(node: &mut Node) {
    node.start_ready();
}

#[test]
fn writes_to_the_embedded_store_keep_the_periods() {
    writes_keep_the_periods(&embedded());
}

#[test]
fn writes_to_postgres_keep_the_periods() {
    writes_keep_the_periods(&settings_of(&Server::shared().create_database()));
}

#[test]
fn restarts_reloads_and_new_nodes_without_a_store_keep_the_periods() {
    let backend = Backend::responding_ok();
    let files = ["billing-day:5", "billing-day:20"].map(|tag| file(&backend, tag));
    let mut fleet = Fleet::new(2, |node| without_store(&files[node]));
    move_to(&fleet.clock, 3, 9);
    let [node, later] = &mut fleet.nodes[..] else { unreachable!() };
    start(node);
    node.wait_for_log("created_at is missing in 2 of the consumers");
    use_plans(node);
    let expected = [
        [format!("month {} 10 0", date_s(0, 4, 5)), format!("year {} 10 0", date_s(1, 1, 5))],
        [format!("month {} 21 500", date_s(0, 4, 1)), format!("year {} 21 0", date_s(1, 1, 1))],
    ];
    restart_on(node, 3, 10);
    assert_eq!(periods(node), expected);

    start(later);
    later.wait_for("a node with a new file has other periods", WAIT_MAX, |later| periods(later) == expected);
    assert_eq!(later.stop(WAIT_MAX), Some(0));

    let reloaded = node.admin("POST", "/config", &files[1]).unwrap();
    assert!(reloaded.header("warning").unwrap().contains("created_at is missing"));
    assert_eq!(periods(node), expected);
    node.change_setting("declarative_config_string", &files[1].to_string());
    restart_on(node, 3, 25);
    assert_eq!(periods(node), expected);
    restart_on(node, 4, 5);
    assert_eq!(periods(node)[0][0], format!("month {} 0 0", date_s(0, 4, 20)));
}

#[test]
fn a_tier_without_a_namespace_gets_a_warning() {
    let node = Node::started(embedded());
    for (group, namespace) in [("gold", None), ("silver", Some("tiers"))] {
        node.admin_ok("POST", "/consumer_groups", &json!({"name": group}));
        let config = json!({"limit": [5], "window_size": [60], "namespace": namespace});
        let plugin = json!({"name": "rate-limiting-advanced", "config": config});
        let response = node.admin("POST", &format!("/consumer_groups/{group}/plugins"), &plugin).unwrap();
        let warns = response.header("warning").is_some_and(|text| text.contains("give all tiers one namespace"));
        assert_eq!((response.status, warns), (201, namespace.is_none()));
    }
}
