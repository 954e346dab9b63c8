//! Clusters of real processes: replication, failure detection, partitions and outages of PostgreSQL.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::customers;
use crate::harness::fleet::{Fleet, node_name};
use crate::harness::postgres::{Database, Server};
use crate::harness::process::{Node, OnDrop, released_program, settings_of};
use crate::harness::relay::Link;
use crate::harness::signal::Signal;
use crate::harness::tcp_relay::TcpRelay;
use crate::harness::time_limits::WAIT_MAX;

/// No settings beyond those of [`Fleet`], so nodes use the embedded store.
fn no_extra_settings(_: usize) -> Vec<(String, String)> {
    Vec::new()
}

/// Adds a service whose backend refuses connections: paths with a route answer 502, others 404.
fn add_service(fleet: &Fleet) {
    fleet.create("/services", json!({ "name": "s", "url": "http://127.0.0.1:1" }));
}

fn add_route(fleet: &Fleet, node: usize, path: &str) {
    let route = fleet.admin(node, "POST", "/services/s/routes", json!({ "paths": [path] }));
    assert_eq!(route.status, 201, "{}", route.text());
}

/// Whether the proxy of a node has a route for this path.
fn has_route(fleet: &Fleet, node: usize, path: &str) -> bool {
    let node = &fleet.nodes[node];
    node.get(node.proxy, path).is_ok_and(|response| response.status == 502)
}

/// Returns the usernames of all consumers on one node, sorted.
pub fn consumers(fleet: &Fleet, node: usize) -> Vec<String> {
    let (mut names, mut next) = (Vec::new(), Some("/consumers?size=1000".to_owned()));
    while let Some(path) = next {
        let page = fleet.admin(node, "GET", &path, Value::Null).json().unwrap();
        let found = page["data"].as_array().unwrap().iter();
        names.extend(found.map(|consumer| consumer["username"].as_str().unwrap().to_owned()));
        next = page["next"].as_str().map(str::to_owned);
    }
    names.sort();
    names
}

#[test]
fn nine_nodes_with_one_seed_become_one_cluster() {
    let fleet = Fleet::start(9, no_extra_settings);
    assert_eq!(fleet.cluster_view(4)["self"], "node-4");
    let id = |fleet: &Fleet, node| fleet.cluster_view(node)["cluster_id"].as_str().map(str::to_owned);
    fleet.until("the nodes have different cluster ids", |fleet| (1..9).all(|node| id(fleet, node) == id(fleet, 0)));
    let status = fleet.admin(3, "GET", "/clustering/status", Value::Null).json().unwrap();
    assert_eq!(status.as_object().unwrap().len(), 9);
}

#[test]
fn a_killed_node_is_detected_and_rejoins() {
    let mut fleet = Fleet::start(3, no_extra_settings);
    add_service(&fleet);
    add_route(&fleet, 2, "/r");
    fleet.until("the route is not active", |fleet| (0..3).all(|node| has_route(fleet, node, "/r")));
    fleet.nodes[2].kill();
    fleet.until("the killed node is not detected", |fleet| {
        assert!(has_route(fleet, 0, "/r") && has_route(fleet, 1, "/r"), "the other nodes must keep serving");
        (0..2).all(|node| matches!(fleet.member_state(node, 2).as_str(), "suspect" | "dead"))
    });
    add_route(&fleet, 0, "/meanwhile");
    fleet.nodes[2].start_ready();
    fleet.until("the restarted node does not become alive", |fleet| {
        (0..2).all(|node| fleet.member_state(node, 2) == "alive")
    });
    fleet.until("the restarted node lacks a route that was added while it was down", |fleet| {
        has_route(fleet, 2, "/meanwhile")
    });
}

#[test]
fn a_node_paused_for_three_seconds_is_not_declared_dead() {
    let fleet = Fleet::start(3, no_extra_settings);
    fleet.nodes[2].signal(Signal::STOP);
    let start = Instant::now();
    let check_states = |fleet: &Fleet| {
        for state in [fleet.member_state(0, 2), fleet.member_state(1, 2)] {
            assert_ne!(state, "dead", "after {:?}", start.elapsed());
        }
    };
    while start.elapsed() < Duration::from_secs(3) {
        check_states(&fleet);
        thread::sleep(Duration::from_millis(20));
    }
    fleet.nodes[2].signal(Signal::CONT);
    fleet.until("the continued node does not become alive", |fleet| {
        check_states(fleet);
        fleet.is_converged(3)
    });
}

#[test]
fn both_sides_of_a_partition_converge() {
    let duration = Duration::from_secs(10);
    let fleet = Fleet::start(4, no_extra_settings);
    fleet.relay.set_all(Link::delayed(20));
    assert_eq!(fleet.admin(0, "PUT", "/consumers/both?wait=all&timeout_ms=20000", json!({})).status, 200);
    fleet.relay.partition(&[&[0, 1], &[2, 3]]);
    let start = Instant::now();
    let mut expected = vec!["both".to_owned()];
    let mut last = String::new();
    while start.elapsed() < duration {
        let write = expected.len();
        for node in 0..4 {
            let consumer = format!("c{write}-{node}");
            assert_eq!(fleet.admin(node, "POST", "/consumers", json!({ "username": &consumer })).status, 201);
            expected.push(consumer);
            last = format!("by-{node}-{write}");
            let patch = fleet.admin(node, "PATCH", "/consumers/both", json!({ "custom_id": &last }));
            assert_eq!(patch.status, 200, "{}", patch.text());
        }
        thread::sleep(duration / 10);
    }
    expected.sort();
    assert_eq!(fleet.member_state(0, 2), "dead", "the partition is not detected");
    fleet.relay.heal();
    fleet.until("the two sides do not converge", |fleet| {
        fleet.is_converged(4) && (0..4).all(|node| consumers(fleet, node).len() == expected.len())
    });
    for node in 0..4 {
        assert_eq!(consumers(&fleet, node), expected, "acknowledged writes are lost at {}", node_name(node));
        let both = fleet.admin(node, "GET", "/consumers/both", Value::Null).json().unwrap();
        assert_eq!(both["custom_id"], last, "the last write wins, at {}", node_name(node));
    }
}

#[test]
fn a_write_with_wait_all_names_the_missing_nodes() {
    let fleet = Fleet::start(3, no_extra_settings);
    let complete = fleet.admin(1, "POST", "/consumers?wait=all&timeout_ms=20000", json!({ "username": "a" }));
    assert_eq!(complete.status, 201, "{}", complete.text());
    assert!((0..3).all(|node| consumers(&fleet, node) == ["a"]), "the response must wait for all nodes");
    fleet.relay.cut(1, 2);
    fleet.relay.cut(0, 2);
    let late = fleet.admin(1, "POST", "/consumers?wait=all&timeout_ms=300", json!({ "username": "b" }));
    let body = late.json().unwrap();
    assert_eq!((late.status, &body["missing"]), (504, &json!(["node-2"])), "{body}");
    assert_eq!(late.header("x-tidegate-revision"), Some("1.2"));
    assert_eq!(fleet.admin(1, "GET", "/consumers/b", Value::Null).status, 200);
    fleet.relay.heal();
    fleet.until("the write does not reach all nodes", |fleet| fleet.is_converged(3) && consumers(fleet, 2).len() == 2);
}

#[test]
fn a_node_that_leaves_is_marked_left() {
    let mut fleet = Fleet::start(3, no_extra_settings);
    let response = fleet.admin(2, "POST", "/cluster/leave", json!({ "node_id": node_name(2) }));
    assert_eq!(response.status, 202, "{}", response.text());
    assert_eq!(fleet.nodes[2].wait_for_exit(WAIT_MAX), Some(0));
    fleet.until("the departure is not detected", |fleet| (0..2).all(|node| fleet.member_state(node, 2) == "left"));
    assert_eq!(fleet.admin(0, "POST", "/consumers?wait=all&timeout_ms=5000", json!({ "username": "a" })).status, 201);
}

/// Whether `node` sees `other` as alive, but receives nothing from it.
pub fn is_reached_indirectly(fleet: &Fleet, node: usize, other: usize) -> bool {
    let view = fleet.cluster_view(node);
    let mut members = view["nodes"].as_array().map(Vec::as_slice).unwrap_or_default().iter();
    let expected = [("node_id", node_name(other)), ("state", "alive".to_owned()), ("reachable", "indirect".to_owned())];
    members.any(|member| expected.iter().all(|(field, value)| member[*field] == value.as_str()))
}

#[test]
fn two_nodes_without_a_connection_know_each_other_through_a_third() {
    let mut fleet = Fleet::start(3, no_extra_settings);
    add_service(&fleet);
    fleet.relay.cut(0, 2);
    let are_indirect = |fleet: &Fleet| is_reached_indirectly(fleet, 0, 2) && is_reached_indirectly(fleet, 2, 0);
    fleet.until("the cut is not detected", are_indirect);
    // The connection between the two nodes ends meanwhile.
    let start = Instant::now();
    while start.elapsed() < Duration::from_secs(12) {
        assert!([(0, 2), (2, 0)].iter().all(|(node, other)| fleet.member_state(*node, *other) != "dead"));
        thread::sleep(Duration::from_millis(50));
    }
    fleet.until("the nodes do not reach each other", are_indirect);
    add_route(&fleet, 0, "/indirect");
    fleet.until("the change does not arrive", |fleet| has_route(fleet, 2, "/indirect"));
    assert_eq!(fleet.admin(2, "POST", "/consumers?wait=all&timeout_ms=20000", json!({ "username": "a" })).status, 201);

    assert_eq!(fleet.admin(2, "POST", "/cluster/leave", json!({ "node_id": node_name(2) })).status, 202);
    assert_eq!(fleet.nodes[2].wait_for_exit(WAIT_MAX), Some(0));
    fleet.until("the departure is not detected", |fleet| (0..2).all(|node| fleet.member_state(node, 2) == "left"));
}

#[test]
fn a_departure_right_after_a_cut_reaches_all_members() {
    let fleet = Fleet::start_delayed(5, 50);
    fleet.until("the round trip is not shown", |fleet| {
        fleet.cluster_view(0)["nodes"][1]["rtt_ms"].as_f64() >= Some(90.0)
    });
    fleet.relay.cut(0, 4);
    assert_eq!(fleet.admin(4, "POST", "/cluster/leave", json!({ "node_id": node_name(4) })).status, 202);
    fleet.until("the departure is not detected", |fleet| (0..4).all(|node| fleet.member_state(node, 4) == "left"));
}

#[test]
fn a_joining_node_never_responds_404_for_a_configured_route() {
    let mut fleet = Fleet::new(2, no_extra_settings);
    fleet.nodes[0].start_ready();
    add_service(&fleet);
    add_route(&fleet, 0, "/a");
    fleet.nodes[1].start();
    let mut responses = 0;
    fleet.until_within(WAIT_MAX, "the joining node does not serve", |fleet| {
        let response = fleet.nodes[1].get(fleet.nodes[1].proxy, "/a");
        if let Ok(response) = response {
            assert_eq!(response.status, 502, "the route exists since before the node started");
            responses += 1;
        }
        responses == 20
    });
}

#[test]
fn a_node_that_joins_during_writes_serves_every_confirmed_route() {
    const ROUTES: usize = 300;
    let mut fleet = Fleet::new(2, no_extra_settings);
    fleet.nodes[0].start_ready();
    add_service(&fleet);
    // Many routes that are slow to compile, so that writes arrive while the new node builds its first snapshot.
    let route = |number: usize| json!({ "paths": [format!("~/{number}/([a-z]{{1,20}}/){{0,5}}$")] });
    let write = |number| json!({ "method": "POST", "path": "/services/s/routes", "body": route(number) });
    let batch = fleet.admin(0, "POST", "/batch", (0..=ROUTES).map(write).collect());
    assert_eq!(batch.status, 200, "{}", batch.text());
    let (confirmed, is_done) = (AtomicUsize::new(ROUTES), AtomicBool::new(false));
    fleet.nodes[1].start();
    thread::scope(|scope| {
        let _done = OnDrop(|| is_done.store(true, Ordering::SeqCst));
        scope.spawn(|| {
            for number in (ROUTES + 1..).take_while(|_| !is_done.load(Ordering::SeqCst)) {
                let target = "/services/s/routes?wait=all&timeout_ms=50000";
                let added = fleet.admin(0, "POST", target, route(number));
                assert_eq!(added.status, 201, "{}", added.text());
                confirmed.store(number, Ordering::SeqCst);
            }
        });
        let mut responses = 0;
        fleet.until_within(WAIT_MAX, "the joining node does not serve", |fleet| {
            let path = format!("/{}/", confirmed.load(Ordering::SeqCst));
            if let Ok(response) = fleet.nodes[1].get(fleet.nodes[1].proxy, &path) {
                assert_eq!(response.status, 502, "the route {path} was confirmed before this request");
                responses += 1;
            }
            responses == 20
        });
    });
}

#[test]
fn a_node_with_another_secret_never_joins() {
    let wrong = || vec![("cluster_secret".to_owned(), "a different cluster secret".to_owned())];
    let mut fleet = Fleet::new(3, |node| if node == 2 { wrong() } else { Vec::new() });
    fleet.nodes.iter_mut().for_each(Node::start);
    fleet.until("the two members do not form a cluster", |fleet| fleet.is_converged(2));
    fleet.until("the node with another secret does not start", |fleet| fleet.cluster_view(2)["self"] == "node-2");
    let refused_count = |fleet: &Fleet| {
        let page = fleet.nodes[0].metrics();
        let lines = page.lines().filter(|line| line.starts_with("tidegate_cluster_refused_handshakes_total{"));
        lines.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum::<u64>()
    };
    fleet.until("refused handshakes are not counted", |fleet| {
        assert!(fleet.is_converged(2), "the members must stay connected");
        refused_count(fleet) >= 3
    });
    assert_eq!(
        fleet.cluster_view(2)["nodes"].as_array().unwrap().len(),
        1,
        "the node with another secret must stay alone"
    );
    assert_eq!(fleet.admin(0, "POST", "/consumers?wait=all&timeout_ms=5000", json!({ "username": "a" })).status, 201);
    assert!(consumers(&fleet, 2).is_empty());
}

#[test]
fn nodes_restart_and_serve_without_the_database() {
    let server = Server::start();
    let database = server.create_database();
    let mut fleet = Fleet::start(3, |_| settings_of(&database));
    add_service(&fleet);
    add_route(&fleet, 1, "/r");
    fleet.until("the route is not active", |fleet| (0..3).all(|node| has_route(fleet, node, "/r")));
    server.stop();
    for _ in 0..2 {
        for node in 0..3 {
            fleet.nodes[node].kill();
            fleet.nodes[node].start();
            fleet.until("the restarted node does not serve", |fleet| has_route(fleet, node, "/r"));
        }
    }
    assert_eq!(fleet.admin(0, "POST", "/consumers", json!({ "username": "a" })).status, 503);
    server.start_again();
    fleet.until("writes do not work again", |fleet| fleet.admin(2, "PUT", "/consumers/a", json!({})).status == 200);
    add_route(&fleet, 0, "/back");
    fleet.until("changes are not replicated again", |fleet| (0..3).all(|node| has_route(fleet, node, "/back")));
    fleet.until("the nodes do not converge", |fleet| fleet.is_converged(3));
}

#[test]
fn all_nodes_adopt_an_older_copy_of_the_database() {
    let server = Server::start();
    let database = server.create_database();
    let mut fleet = Fleet::new(3, |_| settings_of(&database));
    fleet.nodes[0].start_ready();
    assert_eq!(fleet.admin(0, "POST", "/services", json!({ "name": "s", "url": "http://127.0.0.1:1" })).status, 201);
    add_route(&fleet, 0, "/old");
    fleet.nodes[0].kill();
    let (postgres, name) = (Database { port: database.port, name: "postgres".to_owned() }, &database.name);
    postgres.sql(&format!("CREATE DATABASE older TEMPLATE {name}"));
    fleet.nodes.iter_mut().for_each(Node::start);
    fleet.until("the nodes do not form one cluster", |fleet| fleet.is_converged(3));
    add_route(&fleet, 1, "/new");
    fleet.until("the write does not reach all nodes", |fleet| (0..3).all(|node| has_route(fleet, node, "/new")));
    postgres.sql(&format!("ALTER DATABASE {name} ALLOW_CONNECTIONS false"));
    postgres.sql(&format!("SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE datname = '{name}'"));
    postgres.sql(&format!("ALTER DATABASE {name} RENAME TO newer"));
    postgres.sql(&format!("ALTER DATABASE older RENAME TO {name}"));
    fleet.until("the older copy is not adopted", |fleet| {
        fleet.is_converged(3) && (0..3).all(|node| !has_route(fleet, node, "/new") && has_route(fleet, node, "/old"))
    });
    for node in 0..3 {
        assert_eq!(fleet.metric(node, "tidegate_cluster_epochs_adopted_total"), 1.0, "node {node}");
        let notice = "adopted another history of the configuration";
        let log = fleet.nodes[node].wait_for_log(notice);
        assert_eq!(log.matches(notice).count(), 1, "{log}");
    }
    add_route(&fleet, 2, "/on");
    fleet.until("changes are not replicated", |fleet| (0..3).all(|node| has_route(fleet, node, "/on")));
}

#[test]
fn the_side_without_the_database_catches_up_after_a_partition() {
    let database = Server::shared().create_database();
    let forwarder = TcpRelay::to(database.port);
    let settings = |node: usize| {
        let port = if node < 2 { database.port } else { forwarder.port };
        settings_of(&Database { port, name: database.name.clone() })
    };
    let fleet = Fleet::start(4, settings);
    add_service(&fleet);
    fleet.relay.partition(&[&[0, 1], &[2, 3]]);
    forwarder.close();
    let rejected = fleet.admin(2, "POST", "/consumers", json!({ "username": "nobody" }));
    assert_eq!(rejected.status, 503, "{}", rejected.text());
    let start = Instant::now();
    let mut expected = Vec::new();
    while start.elapsed() < Duration::from_secs(5) {
        let consumer = format!("c{}", expected.len());
        let node = expected.len() % 2;
        assert_eq!(fleet.admin(node, "POST", "/consumers", json!({ "username": &consumer })).status, 201);
        expected.push(consumer);
        thread::sleep(Duration::from_millis(300));
    }
    expected.sort();
    forwarder.open();
    fleet.relay.heal();
    fleet.until("the two sides do not converge", |fleet| {
        fleet.is_converged(4) && (0..4).all(|node| consumers(fleet, node) == expected)
    });
}

#[test]
#[ignore = "suite endurance: imports 100,000 entities"]
fn a_joining_node_fetches_100_000_entities_from_a_peer() {
    let server = Server::start();
    let database = server.create_database();
    let mut fleet = Fleet::new(2, |_| settings_of(&database));
    fleet.nodes[0]
        .import(&json!({"_format_version": "3.0", "consumers": customers::generate(50_000, &[])}).to_string());
    fleet.nodes[0].start_ready();

    server.stop();
    fleet.nodes[1].start_ready();
    fleet.until("the nodes do not converge", |fleet| fleet.is_converged(2));
    for number in (0..50_000).step_by(100) {
        fleet.nodes[1].read(&format!("/consumers/customer-{number}/key-auth/key-{number}"));
    }
}

mod upgrade {
    use super::*;

    #[test]
    #[ignore = "suite upgrade: needs the program of the last release"]
    fn changes_of_both_releases_reach_all_nodes_during_a_rolling_upgrade_on_postgres() {
        let database = Server::shared().create_empty_database();
        let mut fleet = Fleet::new(3, |_| settings_of(&database));
        for node in &mut fleet.nodes {
            node.program = Some(released_program());
        }
        fleet.nodes[0].run("migrations bootstrap");
        let mut fleet = fleet.started();
        add_service(&fleet);
        add_route(&fleet, 0, "/before/");
        let mut paths = vec!["/before/".to_owned()];

        Node::new(settings_of(&database)).run("migrations up");
        for upgraded in 0..3 {
            let node = &mut fleet.nodes[upgraded];
            assert_eq!(node.stop(WAIT_MAX), Some(0));
            node.program = None;
            node.start_ready();
            fleet.until("the members do not have the expected versions", |fleet| {
                fleet.is_converged(3) && (0..3).all(|node| upgraded_members(fleet, node) == upgraded + 1)
            });

            for writer in 0..3 {
                let path = format!("/{upgraded}-{writer}/");
                let route = json!({ "paths": [&path] });
                let added = fleet.admin(writer, "POST", "/services/s/routes?wait=all&timeout_ms=50000", route);
                assert_eq!(added.status, 201, "{}", added.text());
                paths.push(path);
            }
            for path in &paths {
                assert_eq!([0, 1, 2].map(|node| has_route(&fleet, node, path)), [true; 3], "{path}");
            }
        }
    }

    /// Returns the number of members that have the version under test, according to `node`.
    fn upgraded_members(fleet: &Fleet, node: usize) -> usize {
        let view = fleet.cluster_view(node);
        let members = view["nodes"].as_array().unwrap();
        members.iter().filter(|member| member["version"] == env!("CARGO_PKG_VERSION")).count()
    }
}
