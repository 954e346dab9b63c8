//! A successor loads the configuration while the old process serves, and needs no peer to open its proxy.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use serde_json::{Value, json};

use crate::commands::command::check;
use crate::commands::hand_over::shop::{configuration, serving, status_at};
use crate::harness::clock::HOUR;
use crate::harness::customers;
use crate::harness::fleet::Fleet;
use crate::harness::load::beside;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, OnDrop, START_LIMIT, settings_of};
use crate::harness::relay::Link;

fn reload(node: &mut Node, round: usize) {
    node.change_setting("usage_retention_days", &(10 + round).to_string());
    check(node, "reload", 0, "serves now", "");
}

fn status_with(node: &Node, path: &str, key: usize) -> u16 {
    node.status_of(&format!("{path}?apikey=key-{key}"))
}

/// Replaces the key of a consumer again and again at `writer`. Each confirmed change must be in effect at `reader`.
/// Returns the number of the last key.
fn rotate_keys(writer: &Node, reader: &Node, is_over: &AtomicBool) -> usize {
    let keys = "/consumers/ann/key-auth";
    let confirmed = "?wait=all&timeout_ms=60000";
    for key in 1.. {
        let created =
            writer.admin("POST", &format!("{keys}{confirmed}"), &json!({"key": format!("key-{key}")})).unwrap();
        assert_eq!(created.status, 201, "{}", created.text());
        // On a busy machine, the reader can miss its heartbeats. Only a revocation waits for such a node.
        if !created.header("warning").is_some_and(|warning| warning.contains("has no contact")) {
            assert_eq!(status_with(reader, "/free", key), 200);
            if is_over.load(Ordering::Relaxed) {
                return key;
            }
        }
        writer.admin_ok("DELETE", &format!("{keys}/key-{key}{confirmed}"), &Value::Null);
        assert_eq!(status_with(reader, "/free", key), 401);
    }
    unreachable!()
}

/// Reloads `reloaded` twice during `rotate_keys`, and checks all keys afterwards.
fn assert_no_change_is_lost(writer: &Node, reloaded: &Node) -> usize {
    let rotate = |is_over: &AtomicBool| rotate_keys(writer, reloaded, is_over);
    let (last, ()) = beside(rotate, || {
        for days in ["11", "12"] {
            let output = reloaded.command("reload").env("TIDEGATE_USAGE_RETENTION_DAYS", days).output().unwrap();
            assert!(String::from_utf8_lossy(&output.stdout).contains("serves now"), "{output:?}");
        }
    });
    assert_only_valid(reloaded, last);
    last
}

fn assert_only_valid(node: &Node, last: usize) {
    let valid = Vec::from_iter((1..=last).filter(|key| status_with(node, "/free", *key) == 200));
    assert_eq!(valid, [last]);
}

#[test]
fn own_writes_during_a_hand_over_reach_the_successor_and_its_file() {
    let node = Node::new([("database", "embedded")]);
    node.import(&configuration(&node, 1));
    let mut node = node.into_ready();
    let last = assert_no_change_is_lost(&node, &node);

    assert_eq!(node.stop(START_LIMIT), Some(0));
    assert_only_valid(&node.into_ready(), last);
}

#[test]
fn writes_of_a_peer_are_confirmed_only_when_the_successor_has_them() {
    let database = Server::shared().create_database();
    for settings in [settings_of(&database), vec![("database".to_owned(), "embedded".to_owned())]] {
        let fleet = Fleet::new(2, |_| settings.clone());
        fleet.relay.set_all(Link::delayed(20));
        fleet.nodes[0].import(&configuration(&fleet.nodes[0], 1));
        let fleet = fleet.started();
        assert_no_change_is_lost(&fleet.nodes[0], &fleet.nodes[1]);
        assert!(!fleet.nodes[0].log().contains("peer left the cluster"));
    }
}

#[test]
fn the_old_process_serves_on_if_both_would_not_fit_into_memory() {
    let mut node = Node::new([("database", "off")]);
    node.change_setting("declarative_config_string", &configuration(&node, 1));
    node.limits = Some("ulimit -m 32768".to_owned());
    let mut node = node.into_ready();

    node.change_setting("real_ip_recursive", "on");
    for command in ["reload", "restart"] {
        check(&node, command, 1, "", "both processes would not fit into memory");
    }
    assert_eq!(serving(&node), node.pid());
    assert_eq!(status_at(node.proxy, "free"), 200);
}

#[test]
#[ignore = "suite endurance: restarts a node five times under load"]
fn strict_limits_refuse_nobody_with_permits_left_during_hand_overs() {
    let mut fleet = Fleet::new(3, |_| vec![("database".to_owned(), "embedded".to_owned())]);
    fleet.clock.reserve(HOUR / 6, HOUR);
    fleet.relay.set_all(Link::delayed(75));
    let mut configuration: Value = serde_json::from_str(&configuration(&fleet.nodes[0], 1)).unwrap();
    let limit = json!({"day": 5, "policy": "redis", "redis": {"host": "unused"}, "guarantee": "strict"});
    configuration["services"][0]["routes"][2]["plugins"][0]["config"] = limit;
    configuration["consumers"] = customers::generate(2_000, &[]).into();
    fleet.nodes[0].import(&configuration.to_string());
    fleet = fleet.started();
    fleet.until("the nodes take no weights", |fleet| {
        fleet.admin(0, "POST", "/cluster/strict", Value::Null).status < 300
    });
    let mut keys = 0..;
    fleet.until("the nodes have no shares", |fleet| {
        let key = keys.next().unwrap();
        (0..5).all(|_| status_with(&fleet.nodes[1], "/strict", key) == 200)
    });

    let (reloaded, others) = fleet.nodes.split_first_mut().unwrap();
    let proxies = [reloaded.proxy, others[0].proxy];
    let asker = &others[1];
    let is_over = AtomicBool::new(false);
    let clients = |first: usize| {
        let mut statuses = Vec::new();
        for key in (first..2_000).step_by(8).take_while(|_| !is_over.load(Ordering::Relaxed)) {
            let ask = || asker.get(proxies[key % 2], &format!("/strict?apikey=key-{key}")).unwrap().status;
            statuses.push([(); 6].map(|()| ask()));
        }
        statuses
    };
    let statuses = thread::scope(|scope| {
        let end = OnDrop(|| is_over.store(true, Ordering::Relaxed));
        let threads = Vec::from_iter(keys.take(8).map(|first| scope.spawn(move || clients(first))));
        for round in 0..5 {
            reload(reloaded, round);
            // Until the node has its peers again, and has borrowed from them.
            thread::sleep(std::time::Duration::from_secs(3));
        }
        drop(end);
        Vec::from_iter(threads.into_iter().flat_map(|thread| thread.join().unwrap()))
    });

    let wrong = Vec::from_iter(statuses.iter().filter(|it| **it != [200, 200, 200, 200, 200, 429]));
    assert!(wrong.is_empty(), "{} of {} clients: {wrong:?}", wrong.len(), statuses.len());
}

mod upgrade {
    use super::*;
    use crate::commands::hand_over::shop::{LONG_DRAIN, assert_counted, restart, upload};
    use crate::harness::process::released_program;

    #[test]
    #[ignore = "suite upgrade: needs the program of the last release"]
    fn the_last_release_hands_over_to_this_one_beside_an_old_peer() {
        let settings = [("database", "embedded"), LONG_DRAIN].map(|(name, value)| (name.to_owned(), value.to_owned()));
        let mut fleet = Fleet::new(2, |_| settings.to_vec());
        for node in &mut fleet.nodes {
            node.program = Some(released_program());
        }
        fleet.nodes[0].import(&configuration(&fleet.nodes[0], 1));
        let mut fleet = fleet.started();
        let node = &mut fleet.nodes[1];
        let mut upload = upload(node);

        node.program = None;
        let _successor = restart(node);
        reload(node, 1);
        assert_eq!(upload.ask(""), "HTTP/1.1 200 OK");
        assert_eq!(status_at(node.proxy, "counted"), 200);
        assert_counted(node, 2, 3);
        fleet.until("the nodes do not form one cluster again", |fleet| fleet.is_converged(2));
    }
}
