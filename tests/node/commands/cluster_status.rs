//! The status compares the cluster with the nodes that the disk, the database and the seeds name.

use std::fs;
use std::net::{Ipv6Addr, SocketAddr, TcpListener};
use std::thread::sleep;
use std::time::Duration;

use serde_json::{Value, json};

use crate::commands::command::check;
use crate::harness::fleet::Fleet;
use crate::harness::postgres::{Database, Server};
use crate::harness::process::{Node, START_LIMIT, free_address, settings_of};
use crate::scenario::client::Client;

/// Pause between two looks at the nodes, because most waits take seconds.
const LOOK_PAUSE: Duration = Duration::from_millis(100);

fn impatient(_: usize) -> Vec<(String, String)> {
    vec![("cluster_join_timeout".to_owned(), "1".to_owned())]
}

/// Returns nodes of one database of which each is its own only seed, as if DNS listed only the own region.
fn without_other_seeds(count: usize, database: &Database) -> Fleet {
    let mut fleet = Fleet::new(count, |_| settings_of(database));
    for (number, node) in fleet.nodes.iter_mut().enumerate() {
        node.change_setting("cluster_seeds", &fleet.relay.address(number).to_string());
    }
    fleet
}

fn start(fleet: &mut Fleet, node: usize) {
    fleet.nodes[node].start_ready();
}

/// Waits until a node shows these states of members, followed by these codes of problems.
fn expect(fleet: &Fleet, node: usize, expected: &str) {
    fleet.until_within(2 * START_LIMIT, &format!("node {node} does not show {expected:?}"), |fleet| {
        sleep(LOOK_PAUSE);
        let view = fleet.cluster_view(node);
        let states = view["nodes"].as_array().into_iter().flatten().map(|member| &member["state"]);
        let codes = view["problems"].as_array().into_iter().flatten().map(|problem| &problem["code"]);
        states.chain(codes).filter_map(Value::as_str).eq(expected.split(' '))
    });
}

/// Checks that the command and the URL of both listeners have the same result, and that they print `text`.
fn assert_check(node: &Node, passes: bool, text: &str) {
    check(node, "cluster status --check", if passes { 0 } else { 2 }, text, "");
    for listener in [node.status, node.admin] {
        let status = if passes { 200 } else { 503 };
        let response = node.get(listener, "/cluster/check").unwrap();
        assert!(response.status == status && response.text().contains(text), "{}", response.text());
        assert_eq!(Client::new(listener, false).call("HEAD", "/cluster/check", &[], "").status, status);
    }
}

#[test]
fn the_url_of_the_check_fails_on_each_node_while_a_member_is_down() {
    let mut fleet = Fleet::start(3, impatient);
    assert_check(&fleet.nodes[0], true, "3 nodes, converged");

    fleet.nodes[2].kill();
    for node in 0..2 {
        expect(&fleet, node, "alive alive dead nodes_dead");
        assert_check(&fleet.nodes[node], false, "the node node-2 is dead");
    }

    start(&mut fleet, 2);
    expect(&fleet, 1, "alive alive alive");
    assert_check(&fleet.nodes[1], true, "3 nodes, converged");
}

#[test]
fn each_node_names_all_members_that_lack_the_plugin_of_a_newer_release() {
    let database = Server::shared().create_database();
    let fleet = Fleet::start(2, |_| settings_of(&database));
    fleet.create("/routes", json!({"paths": ["/"]}));
    fleet.create("/plugins", json!({"name": "cors"}));
    database.sql(r#"UPDATE entities SET doc = doc || '{"name": "of-the-future"}' WHERE kind = 'plugins'"#);

    for (node, names) in fleet.nodes.iter().zip(["node-0, node-1", "node-1, node-0"]) {
        let text = format!("'of-the-future' is missing on {names}, where its requests fail with status 500: upgrade");
        fleet.until("the node does not name both", |_| node.read("/cluster").to_string().contains(&text));
        assert_check(node, false, &text);
        assert_eq!(node.status_of("/"), 500);
    }
}

#[test]
fn nodes_of_one_database_expect_each_other_until_they_leave() {
    let database = Server::shared().create_database();
    let mut fleet = without_other_seeds(2, &database);
    fleet.relay.cut(0, 1);
    start(&mut fleet, 0);
    start(&mut fleet, 1);
    for node in 0..2 {
        expect(&fleet, node, "alive dead nodes_dead");
        let command = format!("run 'tidegate cluster remove node-{}'", 1 - node);
        check(&fleet.nodes[node], "cluster status --check", 2, &command, "");
        assert_eq!(fleet.cluster_view(node)["limits"]["mode"], "degraded");
        assert_eq!(fleet.metric(node, "tidegate_cluster_members{state=\"dead\"}"), 1.0);
    }

    fleet.relay.heal();
    expect(&fleet, 0, "alive alive");

    // Only the database knows that the second node has left.
    fleet.nodes[0].stop(START_LIMIT);
    fleet.nodes[1].stop(START_LIMIT);
    start(&mut fleet, 0);
    expect(&fleet, 0, "alive");
    check(&fleet.nodes[0], "cluster status --check", 0, "1 node, converged", "");
}

#[test]
fn rows_of_a_copied_database_are_not_expected_and_old_ends_are_deleted() {
    let database = Server::shared().create_database();
    let mut fleet = without_other_seeds(2, &database);
    let address = fleet.relay.address(1);
    database.sql(&format!(
        "INSERT INTO cluster_members VALUES ('original', '{address}', '', '', 1, 0, 0, now(), 1, 1), \
         ('past', '{address}', '', '', 1, 0, 3, now() - interval '31 days', 1, 1)"
    ));
    start(&mut fleet, 0);
    let ids = "SELECT string_agg(node_id, ' ' ORDER BY node_id) FROM cluster_members";
    fleet.until("the rows are not updated", |_| database.sql(ids) == "node-0 original");
    check(&fleet.nodes[0], "cluster status --check", 0, "1 node, converged", "");
}

#[test]
fn restarted_nodes_miss_a_member_and_stay_behind_until_it_is_removed() {
    let mut fleet = Fleet::start(3, impatient);
    fleet.nodes[2].admin_ok("POST", "/consumers?wait=all&timeout_ms=60000", &json!({"username": "ann"}));
    fleet.nodes[0].stop(START_LIMIT);
    fleet.nodes[1].stop(START_LIMIT);
    fleet.nodes[2].kill();
    start(&mut fleet, 0);
    start(&mut fleet, 1);
    for node in 0..2 {
        expect(&fleet, node, "alive alive dead nodes_dead not_caught_up");
    }
    let late = fleet.admin(0, "DELETE", "/consumers/ann?wait=all&timeout_ms=50", Value::Null);
    assert!(late.status == 504 && late.text().contains("node-2"), "{}", late.text());
    check(&fleet.nodes[0], "cluster status --check", 2, "node-2 (region-2) is dead", "");

    check(&fleet.nodes[0], "cluster remove node-2", 0, "was removed", "");
    expect(&fleet, 0, "alive alive");
    expect(&fleet, 1, "alive alive");

    // The seed of the second node has left.
    fleet.nodes[0].stop(START_LIMIT);
    expect(&fleet, 1, "alive left");
    fleet.nodes[1].restart_with("cluster_join_timeout", "1");
    expect(&fleet, 1, "alive");
}

#[test]
fn a_new_id_replaces_the_former_one_on_its_disk_but_not_on_a_copy() {
    let mut fleet = Fleet::new(3, impatient);
    start(&mut fleet, 0);
    start(&mut fleet, 1);
    let original = fleet.nodes[1].prefix().join("peers.json");
    fleet.until("the members are not stored", |_| fs::read_to_string(&original).is_ok_and(|it| it.contains("node-0")));
    fs::copy(&original, fleet.nodes[2].prefix().join("peers.json")).unwrap();
    start(&mut fleet, 2);
    expect(&fleet, 2, "alive alive alive");
    fleet.until("the original is not renewed", |_| fs::read_to_string(&original).unwrap().contains("\"renewals\":1,"));

    fleet.nodes[1].kill();
    expect(&fleet, 0, "alive dead alive nodes_dead");
    fleet.nodes[1].change_setting("node_id", "successor");
    start(&mut fleet, 1);
    for node in 0..3 {
        expect(&fleet, node, "alive alive alive");
    }
}

#[test]
fn a_new_node_gets_the_age_of_a_departure() {
    let mut fleet = Fleet::new(3, impatient);
    start(&mut fleet, 0);
    start(&mut fleet, 1);
    fleet.until("the nodes do not connect", |fleet| fleet.is_converged(2));
    let gossip = "tidegate_cluster_frames_total{kind=\"gossip\",direction=\"received\"}";
    fleet.until("the nodes do not gossip", |fleet| fleet.metric(0, gossip) >= 6.0);
    fleet.nodes[1].stop(START_LIMIT);
    expect(&fleet, 0, "alive left");
    let heard_ms = |fleet: &Fleet, node: usize, row: usize| {
        sleep(LOOK_PAUSE);
        fleet.cluster_view(node)["nodes"][row]["last_heard_ms"].as_u64().unwrap()
    };
    fleet.until("the departure does not age", |fleet| heard_ms(fleet, 0, 1) >= 6_000);

    start(&mut fleet, 2);
    expect(&fleet, 2, "alive alive left");
    assert!(heard_ms(&fleet, 2, 2) >= 5_000);
}

#[test]
fn all_nodes_name_a_broken_link() {
    let fleet = Fleet::start(3, impatient);
    fleet.relay.cut_one_way(0, 2);
    let link = format!("between node-0 ({}) and node-2 ({})", fleet.relay.address(0), fleet.relay.address(2));
    for node in 0..3 {
        expect(&fleet, node, "alive alive alive link_broken");
        check(&fleet.nodes[node], "cluster status --check", 2, &link, "");
    }
    let far = &fleet.cluster_view(0)["nodes"][2];
    assert_eq!((&far["broken_links"], &far["rtt_ms"]), (&json!(["node-0"]), &Value::Null));
    check(&fleet.nodes[0], "cluster status", 0, "region-2  indirect", "");
    check(&fleet.nodes[1], "cluster status", 0, "NO LINK TO", "");

    fleet.relay.heal();
    for node in 0..3 {
        expect(&fleet, node, "alive alive alive");
    }
}

#[test]
#[ignore = "suite endurance: a seed is missing only after a minute"]
fn a_silent_seed_is_a_problem_and_a_second_address_of_a_member_is_not() {
    let mut fleet = Fleet::new(3, impatient);
    let port = free_address().port();
    let silent = fleet.relay.address(2);
    fleet.nodes[0].change_setting("cluster_listen", &format!("0.0.0.0:{port}"));
    fleet.nodes[0].change_setting("cluster_advertise", &format!("127.0.0.1:{port}"));
    for node in 0..2 {
        fleet.nodes[node].change_setting("cluster_seeds", &format!("127.0.0.2:{port}, {silent}"));
        start(&mut fleet, node);
    }
    for node in 0..2 {
        expect(&fleet, node, "alive alive seeds_missing");
        // The problem may have come from the peer, which has started earlier.
        fleet.until("the mode of the limits does not name the seed", |fleet| {
            fleet.cluster_view(node)["limits"]["reason"] == format!("the seed {silent} does not answer")
        });
    }
    check(&fleet.nodes[0], &format!("cluster remove {silent}"), 0, "was removed", "");
    expect(&fleet, 1, "alive alive");
}

#[test]
fn the_stored_sample_of_the_members_opens() {
    let mut fleet = Fleet::new(2, impatient);
    let sample = include_str!("../../releases/peers-2.json");
    let sample = sample.replace("127.0.0.1:1001", &fleet.relay.address(0).to_string());
    let sample = sample.replace("127.0.0.1:1002", &fleet.relay.address(1).to_string());
    fs::write(fleet.nodes[0].prefix().join("peers.json"), sample).unwrap();
    start(&mut fleet, 0);

    let view = fleet.cluster_view(0);
    let [_, silent] = &view["nodes"].as_array().unwrap()[..] else { panic!("{view}") };
    assert!(silent["node_id"] == "silent" && silent["region"] == "syd", "{silent}");
    assert!(silent["last_heard_ms"].as_u64() > Some(24 * 3_600_000), "{silent}");
}

mod privileged {
    use super::*;

    #[test]
    fn the_status_listener_of_the_file_for_fly_answers_by_ipv4_and_ipv6() {
        let line =
            include_str!("../../../fly.toml").lines().find(|line| line.contains("TIDEGATE_STATUS_LISTEN")).unwrap();
        let listen = line.split('"').nth(1).unwrap();
        assert_eq!(listen, "0.0.0.0:8007, [::]:8007");

        assert!(TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok(), "this test needs IPv6");
        let mut node = Node::new([("database", "embedded")]);
        let port = node.status.port();
        node.change_setting("status_listen", &listen.replace("8007", &port.to_string()));
        let node = node.into_ready();
        assert_eq!(node.get(SocketAddr::from((Ipv6Addr::LOCALHOST, port)), "/cluster").unwrap().status, 200);
    }
}
