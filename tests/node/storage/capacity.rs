//! Warnings and refusals before the memory or the volume of a member runs out.
//!
//! The tests set a node's memory limit with `ulimit -m`, which needs no privileges. The node obeys that limit, but Linux
//! does not enforce it, so the tests check the memory in use themselves.

use std::fs::{self, File};

use serde_json::{Value, json};

use crate::harness::fleet::{Fleet, node_name};
use crate::harness::process::{Node, start_all};

const MEMORY_MIB: u64 = 64;
/// The room of the configuration in that memory.
const ROOM_BYTES: f64 = 12.0 * 1_048_576.0;
const SMALL: usize = 2;

fn memory_limit() -> Option<String> {
    Some(format!("ulimit -m {}", MEMORY_MIB << 10))
}

/// Returns a consumer that takes about 50 kB.
fn consumer(number: usize) -> Value {
    json!({ "username": format!("c{number}"), "tags": ["x".repeat(50_000)] })
}

fn problem(fleet: &Fleet, node: usize, code: &str) -> Option<String> {
    let view = fleet.cluster_view(node);
    let problem = view["problems"].as_array()?.iter().find(|problem| problem["code"] == code)?;
    Some(problem["message"].as_str()?.to_owned())
}

#[test]
fn deleted_entities_and_removed_entries_of_the_history_are_counted() {
    const RECORD_BYTES: f64 = 100.0;
    let node = Node::started([("database", "embedded"), ("history_max_size", "64k")]);
    let create_and_delete = |count: usize| {
        for _ in 0..count {
            node.admin_ok("POST", "/consumers", &json!({ "username": "ann", "tags": ["x".repeat(2_000)] }));
            node.admin_ok("DELETE", "/consumers/ann", &Value::Null);
        }
        node.metric("tidegate_tombstones_bytes").unwrap() / RECORD_BYTES
    };

    assert_eq!(create_and_delete(1), 1.0);
    let with_full_history = create_and_delete(20);
    let records_per_entity = (create_and_delete(40) - with_full_history) / 40.0;
    assert!((2.5..3.5).contains(&records_per_entity), "{records_per_entity}");
}

#[test]
fn customers_are_refused_after_a_problem_and_before_the_smallest_member_is_full() {
    let mut fleet = Fleet::new(3, |_| vec![("history_max_size".to_owned(), "64k".to_owned())]);
    fleet.nodes[SMALL].limits = memory_limit();
    let mut fleet = fleet.started();
    let knows_room = |fleet: &Fleet| fleet.metric(0, "tidegate_configuration_max_bytes") == ROOM_BYTES;
    fleet.until("the room of the small node does not arrive", knows_room);
    assert_eq!(fleet.metric(SMALL, "tidegate_memory_limit_bytes"), (MEMORY_MIB << 20) as f64);
    assert_eq!(problem(&fleet, 0, "memory_low"), None);

    let status = |method: &str, path: &str, body: Value| fleet.admin(0, method, path, body).status;
    assert_eq!(status("POST", "/consumers", json!({ "username": "ann" })), 201);
    assert_eq!(status("POST", "/consumers/ann/key-auth", json!({ "key": "old" })), 201);
    let mut added = 0;
    while fleet.metric(0, "tidegate_configuration_bytes") < 0.9 * ROOM_BYTES {
        assert_eq!(status("POST", "/consumers", consumer(added)), 201);
        added += 1;
    }
    fleet.until("not all nodes warn", |fleet| (0..3).all(|node| problem(fleet, node, "memory_low").is_some()));

    let mut responses = (added..2 * added).map(|number| fleet.admin(0, "POST", "/consumers", consumer(number)));
    let refusal = responses.find(|response| response.status != 201).unwrap();
    let numbers = format!("the node '{}' has room for 12.0 MiB in its 64 MiB", node_name(SMALL));
    assert!(refusal.status == 507 && refusal.text().contains(&numbers), "{}", refusal.text());
    assert_eq!(refusal.json().unwrap()["name"], "insufficient memory");
    let batch = json!([{ "method": "POST", "path": "/consumers", "body": consumer(2 * added) }]);
    assert_eq!(status("POST", "/batch", batch), 507);

    // A plugin takes the configuration beyond its room, where revocations still pass.
    let ban = json!({ "name": "ip-restriction", "config": { "deny": ["192.0.2.1"] }, "tags": ["x".repeat(400_000)] });
    assert_eq!(status("POST", "/plugins", ban), 201);
    assert_eq!(status("POST", "/consumers/ann/key-auth", json!({ "key": "other" })), 507);
    assert_eq!(status("PATCH", "/consumers/ann/key-auth/old", json!({ "key": "a-much-longer-key" })), 200);
    assert_eq!(status("POST", "/consumers/ann/blocks", json!({ "reason": "abuse" })), 201);
    assert_eq!(status("DELETE", "/consumers/ann", Value::Null), 204);

    fleet.until("the nodes differ", |fleet| fleet.is_converged(3));
    fleet.nodes[SMALL].kill();
    fleet.nodes[SMALL].start_ready();
    let is_within_limit = |fleet: &Fleet| fleet.nodes[SMALL].memory().data_mb < MEMORY_MIB as f64;
    fleet.until("the small node exceeds its memory", is_within_limit);

    for number in 0..added / 3 {
        assert_eq!(fleet.admin(0, "DELETE", &format!("/consumers/c{number}"), Value::Null).status, 204);
    }
    fleet.until("the problem stays", |fleet| (0..3).all(|node| problem(fleet, node, "memory_low").is_none()));
    assert_eq!(fleet.admin(0, "POST", "/consumers", consumer(0)).status, 201);
}

#[test]
fn an_absent_member_limits_the_room_after_all_others_have_restarted() {
    let mut fleet = Fleet::new(3, |_| Vec::new());
    fleet.nodes[SMALL].limits = memory_limit();
    let mut fleet = fleet.started();
    let has_stored_room = |node: &Node| {
        let stored = fs::read_to_string(node.prefix().join("peers.json")).unwrap_or_default();
        stored.contains(&(MEMORY_MIB << 20).to_string())
    };
    fleet.until("the room of the small node does not arrive", |fleet| {
        (0..SMALL).all(|node| fleet.metric(node, "tidegate_configuration_max_bytes") == ROOM_BYTES)
    });
    fleet.nodes[SMALL].kill();
    fleet.until("the room of the small node is not stored", |fleet| fleet.nodes[..SMALL].iter().all(has_stored_room));

    for forgets in [false, true] {
        fleet.nodes[..SMALL].iter_mut().for_each(Node::kill);
        if forgets {
            fs::remove_file(fleet.nodes[1].prefix().join("peers.json")).unwrap();
        }
        start_all(&mut fleet.nodes[..SMALL]);
        assert_eq!(fleet.metric(0, "tidegate_configuration_max_bytes"), ROOM_BYTES);
        fleet.until("the other node does not learn the room", |fleet| {
            fleet.metric(1, "tidegate_configuration_max_bytes") == ROOM_BYTES
        });
        fleet.until("the other node does not store the room", |fleet| has_stored_room(&fleet.nodes[1]));
    }
}

#[test]
fn a_declarative_configuration_that_does_not_fit_is_refused() {
    let mut node = Node::new([("database", "off")]);
    node.limits = Some("ulimit -m 8192".to_owned());
    node.start();
    node.wait_for_log(" serves ");

    let configuration = json!({ "_format_version": "3.0", "consumers": Value::from_iter((0..32).map(consumer)) });
    assert_eq!(node.admin("POST", "/config", &configuration).unwrap().status, 507);
    assert_eq!(node.get(node.admin, "/consumers/c1").unwrap().status, 404);

    let status = node.get(node.status, "/status").unwrap().json().unwrap();
    assert_eq!(status["memory"]["lua_shared_dicts"]["kong"]["capacity"], "8.00 MiB");
}

#[test]
fn an_import_that_cannot_fit_is_refused_before_it_begins() {
    let mut node = Node::new([("database", "embedded")]);
    let consumers =
        |count| json!({ "_format_version": "3.0", "consumers": Value::from_iter((0..count).map(consumer)) });
    let file = node.prefix().join("large.json");
    fs::write(&file, consumers(64).to_string()).unwrap();

    node.limits = Some("ulimit -m 8192".to_owned());
    let output = node.command(&format!("config db_import {}", file.display())).output().unwrap();
    assert!(!output.status.success() && output.stdout.is_empty(), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("this machine has room for"), "{output:?}");
    node.import(&consumers(2).to_string());
}

#[test]
fn all_members_warn_of_a_volume_without_room_for_a_rewrite() {
    let fleet = Fleet::start(2, |_| Vec::new());
    // A sparse file that is larger than the volume, and that the embedded store does not read.
    let snapshot = fleet.nodes[1].prefix().join("declarative.snapshot");
    let volume = rustix::fs::statvfs(fleet.nodes[1].prefix()).unwrap();
    File::create(&snapshot).unwrap().set_len(volume.f_blocks * volume.f_frsize).unwrap();

    let names_node =
        |fleet: &Fleet, node| problem(fleet, node, "volume_low").is_some_and(|it| it.contains(&node_name(1)));
    fleet.until("not all nodes warn", |fleet| (0..2).all(|node| names_node(fleet, node)));
    assert!(fleet.metric(1, "tidegate_volume_free_bytes") > 0.0);

    fs::remove_file(snapshot).unwrap();
    fleet.until("the problem stays", |fleet| (0..2).all(|node| !names_node(fleet, node)));
}
