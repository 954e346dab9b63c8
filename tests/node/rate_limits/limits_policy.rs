//! The rate-limiting policies `cluster` and `local` on real nodes: which requests share a counter, the response
//! headers, and the reported state during a partition.

use std::time::Instant;

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::clock::{HOUR, MINUTE};
use crate::harness::fleet::{Fleet, node_name};
use crate::harness::requests;
use crate::harness::time_limits::{WAIT_MAX, in_time};
use crate::scenario::client::Response;

const NODES: usize = 3;
/// Limit per hour. The period is an hour so that no test waits for a new window.
const LIMIT: usize = 6;

/// A GET request with its headers.
#[derive(Clone, Copy)]
struct TestRequest<'a> {
    path: &'a str,
    headers: &'a [(&'a str, &'a str)],
}

impl TestRequest<'_> {
    fn send(&self, fleet: &Fleet, node: usize) -> Response {
        let response = requests::get(fleet.nodes[node].proxy, self.path, self.headers);
        assert!(matches!(response.status, 200 | 429), "{}: {}", response.status, response.text());
        response
    }
}

/// Starts nodes that accept `X-Real-IP` from every client, and a backend.
fn start_fleet() -> (Fleet, Backend) {
    let adjust = |_| vec![("trusted_ips".to_owned(), "0.0.0.0/0".to_owned())];
    let fleet = Fleet::start(NODES, adjust);
    // A new hour during the test would reset the counters.
    fleet.clock.reserve(3 * MINUTE, HOUR);
    (fleet, Backend::responding_ok())
}

/// Adds a service with the routes `/NAME` and `/NAME/other` and a rate limit, and waits until all nodes apply the
/// limit.
fn add_limited_service(fleet: &Fleet, backend: &Backend, service: &str, config: Value) {
    fleet.create("/services", json!({"name": service, "url": backend.url()}));
    for part in ["", "/other"] {
        fleet.create(&format!("/services/{service}/routes"), json!({"paths": [format!("/{service}{part}")]}));
    }
    let path = format!("/services/{service}/plugins");
    fleet.create(&path, json!({"name": "rate-limiting", "config": config}));
    // The write has reached all nodes, but the proxies may still use the previous configuration.
    fleet.until("the limit is not active", |fleet| {
        (0..NODES).all(|node| {
            let probe = [("X-Real-IP", "192.0.2.1"), ("apikey", "key-of-probe"), ("x-tenant", "probe")];
            let request = TestRequest { path: &format!("/{service}/probe"), headers: &probe };
            request.send(fleet, node).header("ratelimit-limit").is_some()
        })
    });
}

/// Sends requests to the nodes in turn until the limit is used up, and waits after each until all nodes have counted
/// it. Checks that exactly the limit is admitted in total, and that the remaining number never rises on any node.
fn exhaust_limit(fleet: &Fleet, counter: (&str, &str), request: &[TestRequest<'_>]) {
    let start = Instant::now();
    let (mut admitted, mut refused_in_a_row) = (0, 0);
    let mut remaining = [usize::MAX; NODES];
    for (number, node) in (0..NODES).cycle().enumerate() {
        let response = request[number % request.len()].send(fleet, node);
        let remaining_now: usize = response.header("x-ratelimit-remaining-hour").unwrap().parse().unwrap();
        assert!(remaining_now <= remaining[node], "{counter:?}: {remaining_now} remain after {}", remaining[node]);
        remaining[node] = remaining_now;
        if response.status == 200 {
            (admitted, refused_in_a_row) = (admitted + 1, 0);
            wait_until_counted(fleet, counter, admitted);
        } else {
            assert_eq!(remaining_now, 0, "{counter:?}: rejected although requests remain");
            refused_in_a_row += 1;
        }
        if admitted >= LIMIT && refused_in_a_row >= 2 * NODES {
            break;
        }
        // A node that rejected a request because of its forecast admits requests again once it has the actual counts.
        assert!(
            in_time(start.elapsed(), WAIT_MAX),
            "{counter:?}: {admitted} of {LIMIT} admitted\n{}",
            limits(fleet, node)
        );
    }
    assert_eq!(admitted, LIMIT, "{counter:?}");
    let own: u64 = counts(fleet, counter).iter().map(|(own, _)| own).sum();
    assert_eq!(own, LIMIT as u64, "{counter:?}");
}

fn wait_until_counted(fleet: &Fleet, counter: (&str, &str), admitted: usize) {
    fleet.until(&format!("{counter:?}: not every node has counted {admitted} requests"), |fleet| {
        let counts = counts(fleet, counter);
        counts.len() == NODES && counts.iter().all(|(own, remote)| own + remote == admitted as u64)
    });
}

/// Returns the own and the remote count of a counter, for each node that has it. `counter`: its `limit_by` and its
/// `identifier` in `GET /cluster/limits`. Nodes that have only received a count from peers do not have the counter's
/// identifier, so the key of another node is used to find it.
fn counts(fleet: &Fleet, counter: (&str, &str)) -> Vec<(u64, u64)> {
    let rows = |node| limits(fleet, node)["data"].as_array().cloned().unwrap_or_default();
    let all: Vec<Vec<Value>> = (0..NODES).map(rows).collect();
    let has_name = |row: &&Value| row["limit_by"] == counter.0 && row["identifier"] == counter.1;
    let Some(key) = all.iter().flatten().find(has_name).map(|row| &row["key"]) else { return Vec::new() };
    let of = |rows: &Vec<Value>| {
        let row = rows.iter().find(|row| row["key"] == *key)?;
        Some((row["own"].as_u64()?, row["remote"].as_u64()?))
    };
    all.iter().filter_map(of).collect()
}

fn limits(fleet: &Fleet, node: usize) -> Value {
    let node = &fleet.nodes[node];
    node.get(node.status, "/cluster/limits?size=1000").unwrap().json().unwrap_or_default()
}

#[test]
fn requests_with_the_same_identifier_share_a_limit_in_the_whole_cluster() {
    let (fleet, backend) = start_fleet();
    let limit = |more: Value| {
        let mut config = json!({"hour": LIMIT, "policy": "cluster"});
        config.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        config
    };
    for user in ["ann", "bob", "probe"] {
        fleet.create("/consumers", json!({"username": user}));
    }
    let key_of = |user: &str, key: &str| {
        let made = fleet.create(&format!("/consumers/{user}/key-auth"), json!({"key": key}));
        made["id"].as_str().unwrap().to_owned()
    };
    let (first, second) = (key_of("ann", "key-of-ann"), key_of("ann", "other-of-ann"));
    key_of("bob", "key-of-bob");
    key_of("probe", "key-of-probe");
    for service in ["consumer", "credential"] {
        add_limited_service(&fleet, &backend, service, limit(json!({"limit_by": service})));
        fleet.create(&format!("/services/{service}/plugins"), json!({"name": "key-auth"}));
    }
    add_limited_service(&fleet, &backend, "ip", limit(json!({"limit_by": "ip"})));
    add_limited_service(&fleet, &backend, "header", limit(json!({"limit_by": "header", "header_name": "x-tenant"})));
    add_limited_service(&fleet, &backend, "path", limit(json!({"limit_by": "path", "path": "/path/here"})));

    let ann = TestRequest { path: "/consumer", headers: &[("apikey", "key-of-ann")] };
    let ann_again =
        TestRequest { path: "/consumer/other", headers: &[("apikey", "other-of-ann"), ("X-Real-IP", "10.0.0.9")] };
    exhaust_limit(&fleet, ("consumer", "ann"), &[ann, ann_again]);
    exhaust_limit(&fleet, ("consumer", "bob"), &[TestRequest { headers: &[("apikey", "key-of-bob")], ..ann }]);
    exhaust_limit(&fleet, ("credential", &first), &[TestRequest { path: "/credential", ..ann }]);
    exhaust_limit(&fleet, ("credential", &second), &[TestRequest { path: "/credential/other", ..ann_again }]);
    let here = TestRequest { path: "/ip", headers: &[("X-Real-IP", "10.0.0.1")] };
    exhaust_limit(&fleet, ("ip", "10.0.0.1"), &[here, TestRequest { path: "/ip/other", ..here }]);
    exhaust_limit(&fleet, ("ip", "2001:db8::1"), &[TestRequest { headers: &[("X-Real-IP", "2001:db8::1")], ..here }]);
    let acme = TestRequest { path: "/header", headers: &[("x-tenant", "acme")] };
    let acme_elsewhere = TestRequest { headers: &[("x-tenant", "acme"), ("X-Real-IP", "10.0.0.2")], ..acme };
    exhaust_limit(&fleet, ("header", "a\u{2026}"), &[acme, acme_elsewhere]);
    exhaust_limit(&fleet, ("header", "um\u{2026}"), &[TestRequest { headers: &[("x-tenant", "umbrella")], ..acme }]);
    // Without the header, requests are counted by client address.
    exhaust_limit(&fleet, ("ip", "10.0.0.3"), &[TestRequest { headers: &[("X-Real-IP", "10.0.0.3")], ..acme }]);
    let path = TestRequest { path: "/path/here", headers: &[] };
    exhaust_limit(
        &fleet,
        ("path", "/path/here"),
        &[path, TestRequest { headers: &[("X-Real-IP", "10.0.0.4")], ..path }],
    );
    exhaust_limit(
        &fleet,
        ("ip", "10.0.0.5"),
        &[TestRequest { path: "/path/there", headers: &[("X-Real-IP", "10.0.0.5")] }],
    );

    // All requests to this service share one counter, so the requests of `add_limited_service` count as well.
    add_limited_service(&fleet, &backend, "service", json!({"hour": 1000, "policy": "cluster", "limit_by": "service"}));
    let one = TestRequest { path: "/service", headers: &[] };
    let other = TestRequest { path: "/service/other", headers: &[("X-Real-IP", "10.0.0.6")] };
    let before = (0..NODES).map(|node| remaining(&one.send(&fleet, node))).min().unwrap();
    fleet.until("the routes of a service do not share a counter", |fleet| {
        (0..NODES).all(|node| remaining(&other.send(fleet, node)) < before - 9)
    });
}

fn remaining(response: &Response) -> usize {
    response.header("ratelimit-remaining").unwrap().parse().unwrap()
}

#[test]
fn the_policy_local_counts_on_each_node_separately() {
    let (fleet, backend) = start_fleet();
    add_limited_service(&fleet, &backend, "local", json!({"hour": LIMIT, "policy": "local", "limit_by": "ip"}));
    let request = TestRequest { path: "/local", headers: &[("X-Real-IP", "10.0.0.1")] };
    for node in 0..NODES {
        let statuses: Vec<u16> = (0..2 * LIMIT).map(|_| request.send(&fleet, node).status).collect();
        assert_eq!(statuses, [[200; LIMIT], [429; LIMIT]].concat(), "{}", node_name(node));
    }
}

#[test]
fn a_partition_is_reported_and_blocks_no_request() {
    let (fleet, backend) = start_fleet();
    add_limited_service(&fleet, &backend, "s", json!({"hour": 100_000, "policy": "cluster", "limit_by": "ip"}));
    let request = TestRequest { path: "/s", headers: &[("X-Real-IP", "10.0.0.1")] };
    let status = |fleet: &Fleet, node: usize| {
        let node = &fleet.nodes[node];
        node.get(node.status, "/status").unwrap().json().unwrap()["limits"].clone()
    };
    fleet.until("the limits are not in mode whole", |fleet| {
        (0..NODES).all(|node| status(fleet, node) == json!({"mode": "whole"}))
    });
    fleet.relay.partition(&[&[0, 1], &[2]]);
    fleet.until("the partition is not reported", |fleet| {
        for node in 0..NODES {
            assert_eq!(request.send(fleet, node).status, 200);
        }
        (0..NODES).all(|node| status(fleet, node)["mode"] == "degraded")
    });
    let reason = status(&fleet, 0)["reason"].as_str().unwrap().to_owned();
    assert!(reason.contains(&node_name(2)) && !reason.contains(&node_name(1)), "{reason}");
    assert_eq!(limits(&fleet, 2)["summary"]["mode"], "degraded");
    assert_eq!(fleet.cluster_view(1)["limits"]["mode"], "degraded");
    assert!(fleet.metric(0, "tidegate_limits_degraded") > 0.0);
    fleet.relay.heal();
    fleet.until("the limits do not return to mode whole", |fleet| {
        (0..NODES).all(|node| status(fleet, node)["mode"] == "whole")
    });
}
