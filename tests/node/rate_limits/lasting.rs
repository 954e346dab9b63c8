//! Quotas outlast restarts, crashes, new nodes, another secret and an upgrade.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value, json};
use tidegate_limits::checkpoint::{Checkpoint, MergeRules};

use crate::harness::fleet::{Fleet, SECRET};
use crate::harness::postgres::{Database, Server};
use crate::harness::process::{Node, OnDrop, START_LIMIT, released_program, settings_of, start_all};
use crate::harness::relay::Link;
use crate::scenario::client::Client;

pub const QUOTA: usize = 300;
const OTHER_SECRET: &str = "0b7e1c54d9a2f6803e5d7c19b4a8f2067d3e9c51a6b0f48e2c7d5913a8e6f0b4";
/// Delay of each link in ms, in one direction.
const ONE_WAY_DELAY_MS: u64 = 60;

/// Returns a configuration whose only route admits `quota` requests a year, and answers them itself.
fn configuration(policy: &str, quota: usize) -> Value {
    json!({
        "_format_version": "3.0",
        "routes": [{ "name": "all", "paths": ["/"] }],
        "plugins": [
            { "name": "rate-limiting", "config": { "year": quota, "policy": policy } },
            { "name": "request-termination", "config": { "status_code": 200 } },
        ],
    })
}

/// Writes `configuration` through the Admin API.
pub fn configure(node: &Node, policy: &str, quota: usize) {
    let configuration = configuration(policy, quota);
    for kind in ["routes", "plugins"] {
        for entity in configuration[kind].as_array().unwrap() {
            node.admin_ok("POST", &format!("/{kind}?wait=all&timeout_ms=30000"), entity);
        }
    }
}

/// Sends `count` requests to the nodes in turn, and returns how many were admitted.
pub fn admitted(nodes: &[Node], count: usize) -> usize {
    let status = |node: &Node| node.status_of("/");
    let statuses: Vec<u16> = nodes.iter().cycle().take(count).map(status).collect();
    assert!(statuses.iter().all(|status| matches!(status, 200 | 429)), "{statuses:?}");
    statuses.into_iter().filter(|status| *status == 200).count()
}

/// Returns what the node counts against the quota, with the request that asks.
pub fn used(node: &Node) -> usize {
    let response = node.get(node.proxy, "/").unwrap();
    QUOTA - response.header("ratelimit-remaining").unwrap().parse::<usize>().unwrap()
}

/// Returns the count of the quota in `GET /cluster/limits`.
pub fn listed(node: &Node) -> u64 {
    let page = node.get(node.status, "/cluster/limits").unwrap().json().unwrap();
    ["own", "remote"].iter().filter_map(|member| page["data"][0][member].as_u64()).sum()
}

pub fn stop_all(nodes: &mut [Node]) {
    nodes.iter().for_each(|node| node.signal(Signal::TERM));
    nodes.iter_mut().for_each(|node| assert_eq!(node.wait_for_exit(START_LIMIT), Some(0)));
}

/// Makes a stopped node a new one: an empty disk, and another id.
pub fn replace(node: &mut Node) {
    for entry in std::fs::read_dir(node.prefix()).unwrap().map(|entry| entry.unwrap().path()) {
        if entry != node.log_path() {
            std::fs::remove_file(&entry).or_else(|_| std::fs::remove_dir_all(&entry)).unwrap();
        }
    }
    node.change_setting("node_id", &uuid::Uuid::new_v4().to_string());
}

/// Returns the sum of the totals in checkpoints that follow each other.
fn sum_of(mut bytes: &[u8]) -> u64 {
    let books: Vec<Checkpoint> = std::iter::from_fn(|| Checkpoint::decode(&mut bytes).ok()).collect();
    let book = Checkpoint::merge(&books, MergeRules { now_ms: 0, capacity: 100, is_informed: false });
    book.totals().iter().map(|total| total.count).sum()
}

pub fn sum_in_database(database: &Database) -> u64 {
    let hex = database.sql("SELECT encode(string_agg(book, ''), 'hex') FROM counts");
    let digits = hex.trim().as_bytes().chunks(2).map(|digits| std::str::from_utf8(digits).unwrap());
    sum_of(&digits.map(|digits| u8::from_str_radix(digits, 16).unwrap()).collect::<Vec<_>>())
}

fn sum_on_disk(node: &Node) -> u64 {
    let bytes = std::fs::read(node.prefix().join("counts")).unwrap_or_default();
    sum_of(bytes.strip_prefix(b"tidegate counts 1\n").unwrap_or_default())
}

/// Creates `count` nodes with delays between them, each with all as its seeds.
pub fn fleet(count: usize, settings: &[(String, String)]) -> Fleet {
    let mut fleet = Fleet::new(count, |_| settings.to_vec());
    fleet.relay.set_all(Link::delayed(ONE_WAY_DELAY_MS));
    let seeds: Vec<String> = (0..count).map(|node| fleet.relay.address(node).to_string()).collect();
    fleet.nodes.iter_mut().for_each(|node| node.change_setting("cluster_seeds", &seeds.join(",")));
    fleet
}

pub fn start_with_quota(fleet: &mut Fleet, quota: usize) {
    start_all(&mut fleet.nodes);
    fleet.until("the nodes do not form one cluster", |fleet| fleet.is_converged(fleet.nodes.len()));
    configure(&fleet.nodes[0], "cluster", quota);
}

#[test]
fn a_single_node_keeps_its_quota_with_every_policy() {
    for policy in ["local", "cluster", "redis"] {
        let mut configuration = configuration(policy, QUOTA);
        configuration["plugins"][0]["config"]["redis"] = json!({ "host": "127.0.0.1" });
        let settings = [("database", "off"), ("declarative_config_string", &configuration.to_string())];
        let mut nodes = [Node::started(settings)];
        // More restarts than a node keeps totals of single processes.
        for _ in 0..5 {
            assert_eq!(admitted(&nodes, 40), 40, "{policy}");
            stop_all(&mut nodes);
            start_all(&mut nodes);
        }
        assert_eq!(admitted(&nodes, 120), 100, "{policy}");
    }
}

#[test]
fn a_killed_node_keeps_what_it_has_saved_although_the_file_ends_within_a_book() {
    let mut nodes = [Node::started([("database", "embedded")])];
    configure(&nodes[0], "local", QUOTA);
    assert_eq!(admitted(&nodes, 200), 200);
    nodes[0].wait_for("the counts are not saved", START_LIMIT, |node| sum_on_disk(node) == 200);
    nodes[0].kill();
    let file = nodes[0].prefix().join("counts");
    std::fs::write(&file, [std::fs::read(&file).unwrap(), vec![99, 0, 0]].concat()).unwrap();
    start_all(&mut nodes);
    nodes[0].wait_for_log("the record is incomplete");
    assert_eq!(admitted(&nodes, 120), 100);
}

#[test]
fn a_disk_that_fails_is_reported_and_requests_pass() {
    let mut nodes = [Node::new([("database", "embedded")])];
    std::fs::create_dir(nodes[0].prefix().join("counts.new")).unwrap();
    start_all(&mut nodes);
    configure(&nodes[0], "cluster", QUOTA);
    nodes[0].wait_for_log("write 'counts'");
    assert_eq!(admitted(&nodes, 20), 20);
    std::fs::remove_dir(nodes[0].prefix().join("counts.new")).unwrap();
    stop_all(&mut nodes);
    start_all(&mut nodes);
    assert_eq!(used(&nodes[0]), 21);
}

#[test]
fn a_new_node_without_a_mesh_continues_the_quota_in_the_database() {
    for policy in ["local", "cluster"] {
        let database = Server::shared().create_database();
        let mut nodes = [Node::started(settings_of(&database))];
        configure(&nodes[0], policy, QUOTA);
        for _ in 0..2 {
            assert_eq!(admitted(&nodes, 100), 100, "{policy}");
            stop_all(&mut nodes);
            // The next insertion finds that the rows have to be merged.
            database.sql("UPDATE counts SET at = at - interval '2 hours'");
            replace(&mut nodes[0]);
            start_all(&mut nodes);
            let old_rows = || database.sql("SELECT count(*) FROM counts WHERE at < now() - interval '1 hour'");
            nodes[0].wait_for("the rows are not merged", START_LIMIT, |_| old_rows().trim() == "0");
        }
        assert_eq!(admitted(&nodes, 120), 100, "{policy}");
    }
}

#[test]
fn three_nodes_keep_a_quota_when_all_restart_and_when_new_nodes_get_a_new_secret() {
    let mut fleet = fleet(3, &[]);
    start_with_quota(&mut fleet, QUOTA);
    assert_eq!(admitted(&fleet.nodes, 100), 100);
    stop_all(&mut fleet.nodes);
    start_all(&mut fleet.nodes);
    assert_eq!(admitted(&fleet.nodes, 100), 100);
    let mut total = 200;
    for (number, node) in fleet.nodes.iter_mut().enumerate() {
        node.stop(START_LIMIT);
        replace(node);
        node.change_setting("cluster_secret_previous", SECRET);
        node.change_setting("cluster_secret", OTHER_SECRET);
        start_all(std::slice::from_mut(node));
        let used = used(node);
        assert!(used > 200, "{number}: {}", node.log());
        // The forecast for the peers may refuse this request, which then does not count.
        total += usize::from(used < QUOTA);
    }
    fleet.until("the nodes count differently", |fleet| fleet.nodes.iter().all(|node| listed(node) == total as u64));
    // The forecast for peers with recent requests could hold back the end of a burst. A restart clears it.
    stop_all(&mut fleet.nodes);
    start_all(&mut fleet.nodes);
    assert_eq!(admitted(&fleet.nodes[..1], 120), QUOTA - total);
}

/// With four nodes, one keeps no connection to the database.
#[test]
fn new_nodes_with_a_new_secret_continue_the_quota_of_stopped_and_of_killed_ones() {
    let database = Server::shared().create_database();
    let mut fleet = fleet(4, &settings_of(&database));
    start_with_quota(&mut fleet, QUOTA);
    assert_eq!(admitted(&fleet.nodes, 100), 100);
    stop_all(&mut fleet.nodes);
    fleet.nodes.iter_mut().for_each(replace);
    start_all(&mut fleet.nodes);
    assert_eq!(admitted(&fleet.nodes, 100), 100);
    fleet.until("the counts are not stored", |_| sum_in_database(&database) == 200);
    for node in &mut fleet.nodes {
        node.kill();
        replace(node);
        node.change_setting("cluster_secret", OTHER_SECRET);
    }
    start_all(&mut fleet.nodes);
    assert_eq!(admitted(&fleet.nodes[3..], 120), 100);
}

#[test]
fn a_node_whose_peers_are_gone_opens_after_a_logged_wait_with_their_counts() {
    let mut fleet = fleet(2, &[]);
    start_with_quota(&mut fleet, QUOTA);
    assert_eq!(admitted(&fleet.nodes, 200), 200);
    fleet.nodes[1].stop(START_LIMIT);
    fleet.until("the counts of the peer do not arrive", |fleet| listed(&fleet.nodes[0]) == 200);
    fleet.nodes[0].restart_with("cluster_join_timeout", "1");
    fleet.nodes[0].wait_for_log("opening the proxy without the counts of all peers");
    assert_eq!(admitted(&fleet.nodes[..1], 120), 100);
}

/// Restarts each node while clients send 20 requests per second to each. Returns the admitted ones.
fn admitted_while_rolling(fleet: &mut Fleet) -> usize {
    let (is_over, proxies) = (AtomicBool::new(false), fleet.nodes.iter().map(|node| node.proxy).collect::<Vec<_>>());
    let client = |proxy| {
        let mut statuses = Vec::new();
        while !is_over.load(Ordering::Relaxed) || statuses.iter().rev().take(20).any(|status| *status == Some(200)) {
            let response = Client::new(proxy, false).request("GET", "/", &[], b"", START_LIMIT);
            statuses.push(response.ok().map(|response| response.status));
            thread::sleep(Duration::from_millis(50));
        }
        statuses.into_iter().filter(|status| *status == Some(200)).count()
    };
    thread::scope(|scope| {
        let clients: Vec<_> = proxies.iter().map(|proxy| scope.spawn(|| client(*proxy))).collect();
        let over = OnDrop(|| is_over.store(true, Ordering::Relaxed));
        for node in &mut fleet.nodes {
            node.stop(START_LIMIT);
            start_all(std::slice::from_mut(node));
        }
        drop(over);
        clients.into_iter().map(|client| client.join().unwrap()).sum()
    })
}

mod accuracy {
    use super::*;

    #[test]
    #[ignore = "suite accuracy: restarts three clusters under load"]
    fn a_rolling_restart_under_load_admits_at_most_two_more() {
        // The quota runs out before, during and after the restarts.
        for quota in [30, 100, 600] {
            let mut fleet = fleet(3, &[]);
            start_with_quota(&mut fleet, quota);
            let admitted = admitted_while_rolling(&mut fleet);
            println!("rolling restart: {admitted} of {quota} admitted");
            assert!((quota * 95 / 100..=quota + 2).contains(&admitted), "{admitted} of {quota}");
        }
    }
}

mod upgrade {
    use super::*;

    #[test]
    #[ignore = "suite upgrade: needs the program of the last release"]
    fn nodes_of_the_previous_release_share_a_quota_and_pass_it_on() {
        let released = released_program();
        let mut fleet = fleet(3, &[]);
        fleet.nodes.iter_mut().for_each(|node| node.program = Some(released.clone()));
        start_with_quota(&mut fleet, QUOTA);
        for upgraded in 0..3 {
            assert_eq!(admitted(&fleet.nodes, 60), 60);
            let expected = 60 * (upgraded as u64 + 1);
            fleet.until("the nodes count differently", |fleet| fleet.nodes.iter().all(|node| listed(node) == expected));
            fleet.nodes[upgraded].stop(START_LIMIT);
            fleet.nodes[upgraded].program = None;
            start_all(&mut fleet.nodes[upgraded..=upgraded]);
            fleet.until("the counts are not saved", |fleet| sum_on_disk(&fleet.nodes[upgraded]) == expected);
        }
        stop_all(&mut fleet.nodes);
        start_all(&mut fleet.nodes);
        assert_eq!(admitted(&fleet.nodes[..1], 150), 120);
    }
}
