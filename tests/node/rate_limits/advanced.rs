//! `rate-limiting-advanced` and `service-protection` on real nodes.

use std::thread;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::fleet::Fleet;
use crate::harness::requests;
use crate::scenario::client::Response;

const NODES: usize = 2;
/// A window size that no calendar has. No count of a test fades noticeably in it.
const LONG_S: u64 = 500_000;

fn get(fleet: &Fleet, node: usize, path: &str, key: &str) -> Response {
    requests::get(fleet.nodes[node].proxy, path, &[("apikey", key)])
}

fn statuses<const N: usize>(fleet: &Fleet, path: &str, keys: [&str; N]) -> [u16; N] {
    keys.map(|key| get(fleet, 0, path, key).status)
}

/// Adds a service with the route `/NAME` and these plugins, and waits until all nodes have it.
fn add_service(fleet: &Fleet, backend: &Backend, name: &str, plugins: &[Value]) {
    fleet.create("/services", json!({"name": name, "url": backend.url()}));
    for plugin in [json!({"name": "key-auth"})].iter().chain(plugins) {
        fleet.create(&format!("/services/{name}/plugins"), plugin.clone());
    }
    fleet.create(&format!("/services/{name}/routes"), json!({"paths": [format!("/{name}")]}));
    let is_active = |fleet: &Fleet| (0..NODES).all(|node| get(fleet, node, &format!("/{name}"), "none").status == 401);
    fleet.until("the route is not active", is_active);
}

/// Returns a plugin with a limit in a long sliding window for the cluster, and these further members in its config.
fn advanced(limit: u64, members: Value) -> Value {
    let mut config = json!({"limit": [limit], "window_size": [LONG_S], "strategy": "cluster"});
    config.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
    json!({"name": "rate-limiting-advanced", "config": config})
}

#[test]
fn advanced_limits_work_in_a_cluster() {
    let (fleet, backend) = (Fleet::start(NODES, |_| Vec::new()), Backend::responding_ok());
    for name in ["ann", "bob", "eve"] {
        fleet.create("/consumers", json!({"username": name}));
        fleet.create(&format!("/consumers/{name}/key-auth"), json!({"key": name}));
    }
    a_sliding_window_counts_the_requests_of_all_nodes(&fleet, &backend);
    a_group_shares_its_tier_and_refusals_spare_the_limit_of_the_service(&fleet, &backend);
    shadow_mode_shows_the_refusals_of_all_nodes(&fleet, &backend);
    a_throttled_request_passes_in_a_later_window(&fleet, &backend);
    a_strict_limit_of_any_length_takes_the_rights_of_a_peer(&fleet, &backend);
}

fn a_sliding_window_counts_the_requests_of_all_nodes(fleet: &Fleet, backend: &Backend) {
    add_service(fleet, backend, "shared", &[advanced(3, json!({"ietf_headers": true}))]);
    let first = get(fleet, 0, "/shared", "ann");
    assert_eq!(first.header("x-ratelimit-remaining-500000"), Some("2"));
    assert_eq!(first.header("ratelimit-policy"), Some(r#""500000s";q=3;w=500000"#));
    get(fleet, 0, "/shared", "ann");
    assert_eq!(statuses(fleet, "/shared", ["ann", "ann", "bob"])[1..], [429, 200]);
    fleet.until("the other node lacks the count", |fleet| {
        let list = fleet.admin(1, "GET", "/cluster/limits", Value::Null).json().unwrap();
        list["data"].as_array().unwrap().iter().any(|row| row["period"] == "500000s sliding" && row["remaining"] == 0)
    });
    assert_eq!(get(fleet, 1, "/shared", "ann").status, 429);
    let usage = fleet.admin(1, "GET", "/consumers/bob/usage", Value::Null).json().unwrap();
    assert_eq!([&usage["data"][0]["period"], &usage["data"][0]["remaining"]], [&json!("500000s sliding"), &json!(2)]);
}

fn a_group_shares_its_tier_and_refusals_spare_the_limit_of_the_service(fleet: &Fleet, backend: &Backend) {
    let group = fleet.create("/consumer_groups", json!({"name": "free"}));
    for name in ["ann", "bob"] {
        fleet.create("/consumer_groups/free/consumers", json!({"consumer": name}));
    }
    let mut tier = advanced(2, json!({"identifier": "consumer-group", "strategy": "local"}));
    tier["consumer_group"] = json!({"id": group["id"]});
    let protection =
        json!({"name": "service-protection", "config": {"limit": [3], "window_size": [LONG_S], "error_code": 503}});
    add_service(fleet, backend, "tiers", &[tier, advanced(9, json!({"strategy": "local"})), protection]);
    assert_eq!(statuses(fleet, "/tiers", ["ann", "bob", "ann", "bob", "eve", "eve"]), [200, 200, 429, 429, 200, 503]);
}

fn shadow_mode_shows_the_refusals_of_all_nodes(fleet: &Fleet, backend: &Backend) {
    add_service(fleet, backend, "trial", &[advanced(1, json!({"shadow": true, "strategy": "local"}))]);
    for (node, key) in [(0, "ann"), (0, "ann"), (1, "ann"), (1, "ann"), (1, "ann"), (1, "bob")] {
        assert_eq!(get(fleet, node, "/trial", key).status, 200);
    }
    fleet.until("the refusals of a node are missing", |fleet| {
        let list = fleet.admin(0, "GET", "/cluster/limits/shadow", Value::Null).json().unwrap();
        let rows = list["data"].as_array().unwrap().iter().map(|row| json!([row["identifier"], row["requests"]]));
        rows.collect::<Vec<_>>() == [json!(["ann", 3])]
    });
    assert_eq!(fleet.admin(0, "GET", "/cluster/limits/shadow?plugin=x", Value::Null).status, 400);
}

fn a_throttled_request_passes_in_a_later_window(fleet: &Fleet, backend: &Backend) {
    let throttling = json!({"enabled": true, "interval": 1, "retry_times": 9});
    let members = json!({"window_size": [2], "window_type": "fixed", "strategy": "local", "throttling": throttling});
    add_service(fleet, backend, "patient", &[advanced(1, members)]);
    let window = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() / 2;
    let (first, proxy) = (window(), fleet.nodes[0].proxy);
    let send = move || requests::get(proxy, "/patient", &[("apikey", "ann")]).status;
    assert_eq!([(); 3].map(|()| thread::spawn(send)).map(|client| client.join().unwrap()), [200; 3]);
    assert!(window() >= first + 2, "each window admits one request");
}

fn a_strict_limit_of_any_length_takes_the_rights_of_a_peer(fleet: &Fleet, backend: &Backend) {
    let members = json!({"window_type": "fixed", "guarantee": "strict", "strict_wait_ms": 10_000});
    add_service(fleet, backend, "exact", &[advanced(4, members)]);
    fleet.until("strict limits do not begin", |fleet| {
        fleet.admin(0, "POST", "/cluster/strict", Value::Null).status < 300
    });
    fleet.until("the weights do not settle", |fleet| {
        (0..NODES).all(|node| fleet.metric(node, r#"tidegate_limits_strict_standing{standing="settled"}"#) == 1.0)
    });
    assert_eq!(statuses(fleet, "/exact", ["ann"; 5]), [200, 200, 200, 200, 429]);
    assert_eq!(get(fleet, 1, "/exact", "ann").status, 429);
}
