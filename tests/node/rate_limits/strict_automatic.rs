//! Strict limits without weights from an operator: on one node, with PostgreSQL, and with the embedded store.

use std::thread;
use std::time::Instant;

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::clock::HOUR;
use crate::harness::fleet::{Fleet, node_name};
use crate::harness::postgres::Server;
use crate::harness::process::{Node, settings_of, start_all};
use crate::harness::relay::Link;
use crate::harness::requests;
use crate::harness::time_limits::WAIT_MAX;
use crate::rate_limits::limits_cluster::{RequestCounts, limit_by_header, send_request};
use crate::scenario::client::Client;

/// Longest wait for a permit. It is never reached, however busy the machine is.
const PERMIT_WAIT_MS: u64 = 10_000;

/// Adds a route with a strict limit per value of `X-Who`. Returns the warning of the write.
pub(super) fn add_limit(node: &Node, backend: &Backend, period: &str, limit: u64) -> Option<String> {
    node.admin_ok("POST", "/services", &json!({ "name": "s", "url": backend.url() }));
    node.admin_ok("POST", "/services/s/routes", &json!({ "paths": ["/"] }));
    let mut config = limit_by_header(period, limit);
    (config["guarantee"], config["strict_wait_ms"]) = ("strict".into(), PERMIT_WAIT_MS.into());
    let plugin = json!({ "name": "rate-limiting", "instance_name": "quota", "config": config });
    let response = node.admin("POST", "/services/s/plugins?wait=all&timeout_ms=20000", &plugin).unwrap();
    assert_eq!(response.status, 201, "{}", response.text());
    response.header("warning").map(|warning| warning.to_string())
}

/// Sends `count` requests without a pause, and returns how many were admitted.
pub(super) fn admitted(node: &Node, who: &str, count: usize) -> u64 {
    let (mut client, mut counts) = (Client::new(node.proxy, false), RequestCounts::default());
    (0..count).for_each(|_| send_request(&mut client, who, &mut counts));
    assert_eq!(counts.lost, 0);
    counts.admitted
}

fn restart(node: &mut Node) {
    assert_eq!(node.stop(WAIT_MAX), Some(0));
    node.start_ready();
}

/// Returns the sentence of a problem that `GET /cluster` shows.
pub(super) fn problem(node: &Node, code: &str) -> Option<String> {
    let cluster = node.read("/cluster");
    let found = cluster["problems"].as_array()?.iter().find(|problem| problem["code"] == code)?;
    found["message"].as_str().map(str::to_owned)
}

/// Waits until these nodes follow the same weights, and together have the whole of the current window.
pub fn until_settled(fleet: &Fleet, nodes: &[usize]) {
    let is_settled = |fleet: &Fleet, node: usize| {
        let view = fleet.cluster_view(node);
        let alive = view["nodes"].as_array().into_iter().flatten().filter(|node| node["state"] == "alive").count();
        alive == nodes.len()
            && view["converged"] == true
            && fleet.metric(node, "tidegate_limits_strict_standing{standing=\"settled\"}") == 1.0
    };
    fleet.until("the weights do not settle", |fleet| nodes.iter().all(|node| is_settled(fleet, *node)));
}

#[test]
fn a_single_node_admits_at_once_and_keeps_its_windows_over_a_regular_restart() {
    let backend = Backend::responding_ok();
    let mut node = Node::started([("database", "embedded")]);
    assert_eq!(add_limit(&node, &backend, "year", 10), None);
    assert_eq!(admitted(&node, "ann", 4), 4);
    restart(&mut node);
    assert_eq!((admitted(&node, "ann", 20), admitted(&node, "bob", 3)), (6, 3));

    // Neither lists nor exports contain the automatic weights, and an operator's first epoch is free.
    assert_eq!(node.read("/strict_weights")["data"], json!([]));
    node.admin_ok("POST", "/strict_weights", &json!({ "name": "all", "epoch": 1, "weights": { "other": 1 } }));

    node.kill();
    std::fs::remove_file(node.prefix().join("leases")).unwrap();
    node.start_ready();
    assert_eq!(admitted(&node, "bob", 20), 0, "the killed process may have spent the rest");
    node.wait_for_log("strict limits per year admit only 0 % of their requests until 20");
    assert!(problem(&node, "strict_rights_missing").unwrap().contains("-01-01 00:00:00 UTC"));

    // After the crash, a write to the old limit gets a warning. A new limit with other counters admits its full number.
    let raised = node.admin("PATCH", "/plugins/quota", &json!({ "config": { "year": 20, "guarantee": "strict" } }));
    assert!(raised.unwrap().header("warning").unwrap().contains("no permits of the strict limit per year"));
    node.admin_ok("DELETE", "/plugins/quota", &Value::Null);
    let config = json!({ "year": 7, "policy": "cluster", "guarantee": "strict", "strict_wait_ms": PERMIT_WAIT_MS });
    let added = node.admin("POST", "/plugins", &json!({ "name": "rate-limiting", "config": config })).unwrap();
    assert_eq!((added.status, added.header("warning"), admitted(&node, "bob", 20)), (201, None, 7));
}

#[test]
fn a_roaming_client_gets_its_whole_limit_and_then_the_end_of_the_window() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let fleet = Fleet::new(3, |_| settings_of(&database));
    fleet.clock.reserve(HOUR / 4, 24 * HOUR);
    let fleet = fleet.started();
    add_limit(&fleet.nodes[0], &backend, "day", 5);
    until_settled(&fleet, &[0, 1, 2]);
    fleet.relay.set_all(Link::delayed(45));

    let roam = |client: usize| {
        let send = |turn: usize| {
            let node = &fleet.nodes[(client + turn) % 3];
            requests::get(node.proxy, "/", &[("X-Who", &format!("client-{client}"))])
        };
        assert_eq!([0, 1, 2, 3, 4].map(|turn| send(turn).status), [200; 5], "client {client}");

        let refusal = send(5);
        let retry_after_s = refusal.header("retry-after").map(|value| value.parse::<u64>().unwrap());
        assert!(refusal.status == 429 && retry_after_s > Some(60), "client {client}: {retry_after_s:?}");
    };
    (0..3).for_each(roam);
}

#[test]
fn a_quota_follows_changes_of_its_limit_and_of_its_guarantee() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let fleet = Fleet::start(3, |_| settings_of(&database));
    fleet.relay.set_all(Link::delayed(20));
    add_limit(&fleet.nodes[0], &backend, "year", 60);
    until_settled(&fleet, &[0, 1, 2]);
    let change = |config: Value| {
        fleet.nodes[0].admin_ok("PATCH", "/plugins/quota?wait=all&timeout_ms=20000", &json!({ "config": config }))
    };
    let usage = |node: usize| {
        let usage = fleet.nodes[node].read("/usage?header=X-Who:ann");
        ["used", "remaining"].map(|member| usage["data"][0][member].as_u64().unwrap())
    };
    let rush = |nodes: &[Node]| -> u64 {
        thread::scope(|scope| {
            let clients: Vec<_> = nodes.iter().map(|node| scope.spawn(move || admitted(node, "ann", 30))).collect();
            clients.into_iter().map(|client| client.join().unwrap()).sum()
        })
    };
    // Waits until a node has the count of the others, which it shows for a limit without a request of its own.
    let until_reported = |node: usize, count: u64| {
        fleet.until("the counts do not arrive", |fleet| {
            let counters = fleet.nodes[node].read("/cluster/limits");
            counters["data"].as_array().unwrap().iter().any(|row| row["remote"] == count && row["own"] == 0)
        })
    };
    assert_eq!(admitted(&fleet.nodes[0], "ann", 20), 20);
    change(json!({ "year": 30 }));
    assert_eq!(usage(1), [20, 10]);
    let at_once = rush(&fleet.nodes[1..]);
    assert_eq!((at_once + admitted(&fleet.nodes[1], "ann", 30), usage(2)), (10, [30, 0]));
    change(json!({ "year": 63 }));
    assert_eq!((admitted(&fleet.nodes[2], "ann", 40), usage(0)), (33, [63, 0]));

    assert_eq!(admitted(&fleet.nodes[0], "bob", 4), 4);
    until_reported(1, 4);
    change(json!({ "guarantee": "forecast" }));
    assert_eq!((usage(0), admitted(&fleet.nodes[1], "bob", 9)), ([63, 0], 9));
    until_reported(2, 9);
    change(json!({ "guarantee": "strict" }));
    assert_eq!(admitted(&fleet.nodes[2], "bob", 60), 50);
}

#[test]
fn a_single_node_with_a_new_disk_does_not_admit_the_limits_of_its_database_again() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let mut first = Node::started(settings_of(&database));
    add_limit(&first, &backend, "year", 10);
    assert_eq!(admitted(&first, "ann", 4), 4);
    let file = first.prefix().join("export.yml");
    for words in ["config db_export", "config db_import"] {
        assert!(first.command(words).arg(&file).output().unwrap().status.success(), "{words}");
    }
    assert!(!std::fs::read_to_string(&file).unwrap().contains("weights"));
    assert_eq!(admitted(&first, "ann", 20), 6);
    first.kill();
    let second = Node::started(settings_of(&database));
    assert_eq!(admitted(&second, "ann", 3), 0);
    second.wait_for_log("lost its disk");
}

#[test]
fn five_regions_admit_exactly_five_per_hour_without_weights() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let mut fleet = Fleet::new(5, |_| settings_of(&database));
    fleet.relay.set_all(Link::delayed(65));
    fleet = fleet.started();
    // All requests have to be in one window.
    fleet.clock.reserve(WAIT_MAX, HOUR);
    add_limit(&fleet.nodes[3], &backend, "hour", 5);

    for (node, who) in [(0, "ann"), (4, "bob")] {
        assert_eq!(admitted(&fleet.nodes[node], who, 10), 5, "{who} in region {node}");
        let requests = || fleet.metric(node, "tidegate_cluster_frames_total{kind=\"ask\",direction=\"sent\"}");
        let (before, began) = (requests(), Instant::now());
        assert_eq!(admitted(&fleet.nodes[node], who, 50), 0);
        println!("one region: 5 admitted; 50 further refusals took {:?}", began.elapsed());
        assert!(before > 0.0 && requests() - before < 25.0, "refusals of a used-up limit need no peer");
    }
    for who in ["r1", "r2", "r3"] {
        let sum: u64 = thread::scope(|scope| {
            let nodes = fleet.nodes.iter().flat_map(|node| [node; 10]);
            let clients: Vec<_> = nodes.map(|node| scope.spawn(move || admitted(node, who, 1))).collect();
            clients.into_iter().map(|client| client.join().unwrap()).sum()
        });
        println!("10 requests to each region at once: {sum} admitted");
        assert!((1..=5).contains(&sum), "{sum}");
    }
}

#[test]
fn a_quota_survives_restarts_and_the_replacement_of_its_nodes() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let mut fleet = Fleet::new(4, |_| settings_of(&database));
    fleet.nodes[..2].iter_mut().for_each(Node::start);
    fleet.until("the nodes do not form one cluster", |fleet| fleet.is_converged(2));
    fleet.nodes[..2].iter_mut().for_each(|node| _ = node.wait_ready(WAIT_MAX));
    add_limit(&fleet.nodes[0], &backend, "year", 30);
    assert_eq!(admitted(&fleet.nodes[1], "ann", 20), 20);

    // Both nodes stop at the same time.
    thread::scope(|scope| {
        for node in &mut fleet.nodes[..2] {
            scope.spawn(move || assert_eq!(node.stop(WAIT_MAX), Some(0)));
        }
    });
    start_all(&mut fleet.nodes);
    until_settled(&fleet, &[0, 1, 2, 3]);
    assert_eq!(admitted(&fleet.nodes[2], "ann", 4), 4);

    // The two new nodes replace the first two.
    for node in 0..2 {
        let listed = "select jsonb_object_keys(doc->'nodes') from entities where kind = 'automatic_weights'";
        fleet.until("the new nodes get no weights", |_| database.sql(listed).lines().count() == 4 - node);
        fleet.nodes[node].admin_ok("POST", "/cluster/leave", &json!({}));
        assert_eq!(fleet.nodes[node].wait_for_exit(WAIT_MAX), Some(0));
        until_settled(&fleet, &Vec::from_iter(node + 1..4));
    }
    assert_eq!((admitted(&fleet.nodes[3], "ann", 20), admitted(&fleet.nodes[2], "bob", 40)), (6, 30));
}

#[test]
fn the_embedded_store_needs_one_request_and_a_dead_node_one_removal() {
    let backend = Backend::responding_ok();
    let mut fleet = Fleet::start(3, |_| vec![("database".to_owned(), "embedded".to_owned())]);
    let warning = add_limit(&fleet.nodes[1], &backend, "year", 30).unwrap();
    assert!(warning.contains("POST /cluster/strict"), "{warning}");
    fleet.nodes[0].wait_for_log("send POST /cluster/strict to one node");
    assert_eq!(admitted(&fleet.nodes[0], "ann", 3), 0);
    assert!([201, 202].contains(&fleet.admin(2, "POST", "/cluster/strict", Value::Null).status));
    until_settled(&fleet, &[0, 1, 2]);
    assert_eq!(fleet.admin(0, "POST", "/cluster/strict", Value::Null).status, 200);
    assert_eq!(admitted(&fleet.nodes[0], "bob", 40), 30);

    fleet.nodes[2].kill();
    fleet.nodes[0].wait_for_log(&format!("until the node {} has returned", node_name(2)));
    assert_eq!(admitted(&fleet.nodes[0], "cy", 40), 21, "two of three shares");
    let path = format!("/cluster/nodes/{}", node_name(2));
    fleet.until("the node cannot be removed", |fleet| fleet.admin(1, "DELETE", &path, Value::Null).status == 204);
    fleet.until("the weights still name the node", |fleet| {
        problem(&fleet.nodes[0], "strict_rights_missing").is_some_and(|text| text.contains("was removed"))
    });
    until_settled(&fleet, &[0, 1]);
}
