//! Counts are compared with their other copies, and merged: after a change of policy, a death, a restore, a full table.

use serde_json::json;
use tidegate_limits::checkpoint::Checkpoint;

use crate::harness::postgres::Server;
use crate::harness::process::{Node, START_LIMIT, settings_of, start_all};
use crate::rate_limits::lasting::{
    QUOTA, admitted, configure, fleet, listed, replace, start_with_quota, stop_all, sum_in_database, used,
};
use crate::scenario::client::Client;

fn share_the_limit(node: &Node) {
    let plugins = node.get(node.admin, "/plugins").unwrap().json().unwrap();
    let plugin = plugins["data"].as_array().unwrap().iter().find(|it| it["name"] == "rate-limiting").unwrap();
    let path = format!("/plugins/{}", plugin["id"].as_str().unwrap());
    node.admin_ok("PATCH", &path, &json!({ "config": { "policy": "cluster" } }));
}

#[test]
fn a_local_count_that_has_become_a_shared_one_is_not_continued_twice() {
    let database = Server::shared().create_database();
    let mut nodes = [Node::started(settings_of(&database))];
    configure(&nodes[0], "local", QUOTA);
    assert_eq!(admitted(&nodes, 60), 60);
    stop_all(&mut nodes);
    start_all(&mut nodes);
    share_the_limit(&nodes[0]);
    assert_eq!(used(&nodes[0]), 61);
    for (expected, is_new) in [(62, false), (63, false), (64, true)] {
        stop_all(&mut nodes);
        if is_new {
            replace(&mut nodes[0]);
        }
        start_all(&mut nodes);
        assert_eq!(used(&nodes[0]), expected);
    }
}

#[test]
fn nodes_add_up_their_local_counts_when_the_policy_becomes_cluster() {
    let mut fleet = fleet(3, &[]);
    start_all(&mut fleet.nodes);
    fleet.until("the nodes do not form one cluster", |fleet| fleet.is_converged(3));
    configure(&fleet.nodes[0], "local", 30);
    assert_eq!(admitted(&fleet.nodes, 12), 12);
    share_the_limit(&fleet.nodes[0]);
    fleet.until("the counts stay apart", |fleet| fleet.nodes.iter().all(|node| listed(node) == 12));
    fleet.nodes[2].kill();
    assert_eq!(admitted(&fleet.nodes[..1], 30), 18);
}

#[test]
fn a_small_count_outlasts_its_only_node() {
    let mut fleet = fleet(3, &[]);
    start_with_quota(&mut fleet, 100_000);
    assert_eq!(admitted(&fleet.nodes[2..], 40), 40);
    fleet.until("the peers lack the count", |fleet| fleet.nodes.iter().all(|node| listed(node) == 40));
    fleet.nodes[2].kill();
    let response = fleet.nodes[0].get(fleet.nodes[0].proxy, "/").unwrap();
    assert_eq!(response.header("ratelimit-remaining").unwrap().parse::<u64>().unwrap(), 100_000 - 41);
}

#[test]
fn a_restored_database_gets_the_counts_back() {
    let database = Server::shared().create_database();
    let mut fleet = fleet(2, &settings_of(&database));
    start_with_quota(&mut fleet, QUOTA);
    assert_eq!(admitted(&fleet.nodes, 30), 30);
    fleet.until("the counts are not stored", |_| sum_in_database(&database) == 30);
    database.sql("CREATE TABLE dump AS SELECT * FROM counts");
    assert_eq!(admitted(&fleet.nodes, 150), 150);
    fleet.until("the counts are not stored", |_| sum_in_database(&database) == 180);
    database.sql("TRUNCATE counts; INSERT INTO counts OVERRIDING SYSTEM VALUE SELECT * FROM dump");
    fleet.until("the counts do not come back", |_| sum_in_database(&database) == 180);
    for node in &mut fleet.nodes {
        node.kill();
        replace(node);
    }
    start_all(&mut fleet.nodes);
    assert_eq!(used(&fleet.nodes[0]), 181);
}

#[test]
fn a_node_stores_the_counts_of_one_that_stopped_while_the_database_was_down() {
    let server = Server::start();
    let database = server.create_database();
    let mut fleet = fleet(2, &settings_of(&database));
    start_with_quota(&mut fleet, QUOTA);
    server.stop();
    assert_eq!(admitted(&fleet.nodes[1..], 50), 50);
    fleet.nodes[1].stop(START_LIMIT);
    server.start_again();
    fleet.until("the counts are not stored", |_| sum_in_database(&database) == 50);
}

#[test]
fn an_evicted_count_is_read_back() {
    let mut nodes = [Node::started([("database", "embedded"), ("limit_counters_max", "1024")])];
    configure(&nodes[0], "cluster", QUOTA);
    let config = json!({ "hour": 10, "limit_by": "header", "header_name": "x-id" });
    nodes[0].admin_ok("POST", "/routes", &json!({ "name": "flood", "paths": ["/flood"] }));
    nodes[0].admin_ok("POST", "/routes/flood/plugins", &json!({ "name": "rate-limiting", "config": config }));
    assert_eq!(admitted(&nodes, 10), 10);
    let mut client = Client::new(nodes[0].proxy, false);
    for id in (0..3_000).map(|id: u32| id.to_string()) {
        assert_eq!(client.request("GET", "/flood", &[("x-id".to_owned(), id)], b"", START_LIMIT).unwrap().status, 200);
    }
    assert_eq!(used(&nodes[0]), 11);
    stop_all(&mut nodes);
    start_all(&mut nodes);
    assert_eq!(used(&nodes[0]), 12);
}

#[test]
fn a_merge_keeps_the_rows_of_a_later_version() {
    // A checkpoint with one group of the period 7, which does not exist.
    const LATER: &str = "0400000035eb5dfc22021007";
    let bytes = (0..LATER.len()).step_by(2).map(|at| u8::from_str_radix(&LATER[at..at + 2], 16).unwrap());
    assert!(Checkpoint::decode(&mut &bytes.collect::<Vec<_>>()[..]).is_ok());
    let database = Server::shared().create_database();
    let mut nodes = [Node::started(settings_of(&database))];
    configure(&nodes[0], "cluster", QUOTA);
    assert_eq!(admitted(&nodes, 1), 1);
    nodes[0].wait_for("the count is not stored", START_LIMIT, |_| sum_in_database(&database) == 1);
    database.sql(&format!(
        "INSERT INTO counts (book) VALUES ('\\x{LATER}'); UPDATE counts SET at = at - interval '2 hours'"
    ));
    assert_eq!(admitted(&nodes, 1), 1);
    let old = || database.sql("SELECT encode(book, 'hex') FROM counts WHERE at < now() - interval '1 hour'");
    nodes[0].wait_for("the rows are not merged", START_LIMIT, |_| old().lines().count() <= 1);
    assert_eq!((old().trim(), sum_in_database(&database)), (LATER, 2));
}
