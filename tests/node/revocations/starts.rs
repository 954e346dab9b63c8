//! A node that was stopped during a revocation.

use std::net::TcpListener;
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::fleet::{Fleet, SECRET};
use crate::harness::postgres::Server;
use crate::harness::process::{Node, START_LIMIT, free_address, free_addresses, settings_of};
use crate::harness::relay::Link;
use crate::harness::tcp_relay::TcpRelay;
use crate::revocations::{create_token, delete, protect, with_key, with_token};

/// A `cluster_join_timeout` that no test reaches.
const ENDLESS: &str = "3000";

fn revoke(node: &Node) {
    delete(node, "/key-auths/revoked");
    delete(node, "/admin_tokens/ci");
    node.admin_ok("POST", "/consumers/ben/blocks", &json!({}));
}

/// Sends the revoked key and token, and the key of the blocked consumer, until the node is ready.
fn assert_never_admits(node: &mut Node, token: &str) {
    node.watch("the node is not ready", START_LIMIT, |node| {
        let is_ready = node.get(node.status, "/status/ready").is_ok_and(|response| response.status == 200);
        assert_ne!(with_key(node, "revoked"), Some(200), "the key");
        assert_ne!(with_token(node, token), Some(200), "the token");
        assert_ne!(with_key(node, "blocked"), Some(200), "the blocked consumer");
        is_ready
    });
    assert_eq!([with_key(node, "valid"), with_token(node, token)], [Some(200), Some(401)]);
}

fn serves_from_disk(node: &Node) -> bool {
    node.get(node.status, "/cluster").unwrap().text().contains("not_caught_up")
}

#[test]
fn restarted_nodes_catch_up_with_a_serving_peer_and_not_with_each_other() {
    let mut fleet = Fleet::start(3, |_| vec![("cluster_join_timeout".to_owned(), ENDLESS.to_owned())]);
    protect(&fleet.nodes[2], &["valid", "revoked"]);
    let token = create_token(&fleet.nodes[2]);
    fleet.until("the writes do not arrive", |fleet| fleet.is_converged(3));
    fleet.nodes[0].stop(START_LIMIT);
    fleet.nodes[1].stop(START_LIMIT);
    revoke(&fleet.nodes[2]);

    // Node 2 is no seed.
    fleet.relay.partition(&[&[0, 1], &[2]]);
    fleet.nodes[..2].iter_mut().for_each(Node::start);
    fleet.until("the restarted nodes do not connect", |fleet| {
        (0..2)
            .all(|node| fleet.member_state(node, 1 - node) == "alive" && fleet.cluster_view(node)["converged"] == true)
    });
    for node in &fleet.nodes[..2] {
        assert_eq!([with_key(node, "revoked"), with_token(node, &token)], [None, Some(503)]);
    }

    fleet.relay.heal();
    for node in &mut fleet.nodes[..2] {
        assert_never_admits(node, &token);
    }
}

#[test]
fn a_restarted_node_catches_up_with_a_peer_while_the_database_is_away() {
    let database = Server::shared().create_database();
    let forwarder = TcpRelay::to(database.options().port);
    let own = [("pg_port", forwarder.port.to_string()), ("cluster_join_timeout", ENDLESS.to_owned())];
    let settings = [settings_of(&database), own.map(|(name, value)| (name.to_owned(), value)).to_vec()].concat();
    let mut fleet = Fleet::start(2, |_| settings.clone());
    protect(&fleet.nodes[0], &["valid", "revoked"]);
    let token = create_token(&fleet.nodes[0]);
    fleet.until("the token does not arrive", |fleet| with_token(&fleet.nodes[1], &token) == Some(200));
    fleet.nodes[1].stop(START_LIMIT);
    revoke(&fleet.nodes[0]);

    forwarder.close();
    fleet.relay.set_all(Link::delayed(125));
    fleet.nodes[1].start();
    assert_never_admits(&mut fleet.nodes[1], &token);
}

#[test]
fn a_restarted_node_waits_for_a_distant_database_and_briefly_for_a_silent_one() {
    let database = Server::shared().create_database();
    let forwarder = TcpRelay::to(database.options().port);
    let mut node = Node::new(settings_of(&database));
    node.change_setting("pg_port", &forwarder.port.to_string());
    node.change_setting("pg_timeout", "600000");
    node.change_setting("cluster_join_timeout", ENDLESS);
    let mut node = node.into_ready();
    protect(&node, &["valid", "revoked"]);
    let token = create_token(&node);
    node.stop(START_LIMIT);
    revoke(&Node::started(settings_of(&database)));

    let distance = TcpRelay::delayed(database.options().port, Duration::from_millis(100));
    forwarder.move_to(distance.port);
    node.start();
    assert_never_admits(&mut node, &token);
    assert!(!serves_from_disk(&node));

    forwarder.close();
    node.restart_with("cluster_join_timeout", ENDLESS);
    assert!(serves_from_disk(&node));
    node.kill();

    let silent = TcpListener::bind(free_address()).unwrap();
    forwarder.move_to(silent.local_addr().unwrap().port());
    forwarder.open();
    node.change_setting("cluster_join_timeout", "1");
    let node = node.into_ready();
    assert!(serves_from_disk(&node));
    assert_eq!([with_key(&node, "valid"), with_key(&node, "revoked")], [Some(200), Some(401)]);
}

#[test]
fn a_node_does_not_wait_for_closed_ports() {
    let addresses = free_addresses(2);
    let mut node = Node::started([
        ("cluster_listen", addresses[0].to_string()),
        ("cluster_seeds", addresses[1].to_string()),
        ("cluster_secret", SECRET.to_owned()),
        ("cluster_join_timeout", "0".to_owned()),
    ]);
    protect(&node, &["valid"]);
    node.restart_with("cluster_join_timeout", ENDLESS);
    assert!(serves_from_disk(&node));
}

#[test]
fn a_node_without_contact_serves_from_its_disk_after_the_timeout_and_says_so() {
    let mut fleet = Fleet::start(2, |_| Vec::new());
    protect(&fleet.nodes[0], &["valid", "revoked"]);
    fleet.nodes[0].stop(START_LIMIT);

    // The stored sample replaces the node's own list of peers.
    let sample = include_str!("../../releases/peers-1.json");
    let sample = sample.replace("127.0.0.1:1001", &fleet.relay.address(0).to_string());
    let sample = sample.replace("127.0.0.1:1002", &fleet.relay.address(1).to_string());
    std::fs::write(fleet.nodes[0].prefix().join("peers.json"), sample).unwrap();

    fleet.relay.cut(0, 1);
    let node = &mut fleet.nodes[0];
    node.change_setting("cluster_join_timeout", "1");
    node.start_ready();
    assert!(serves_from_disk(node));
    assert_eq!(with_key(node, "valid"), Some(200));
    let late = fleet.admin(0, "DELETE", "/key-auths/revoked?wait=all&timeout_ms=50", Value::Null);
    assert_eq!((late.status, late.json().unwrap()["missing"][0].clone()), (504, json!("node-1")));

    fleet.relay.heal();
    fleet.until("the problem stays", |fleet| !serves_from_disk(&fleet.nodes[0]));
}
