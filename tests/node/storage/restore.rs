//! Nodes of a cluster whose store file is replaced by an older copy, or damaged.

use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::fleet::Fleet;

/// Maximum time for each wait.
const WAIT_MAX: Duration = Duration::from_secs(60);

fn add_consumer(fleet: &Fleet, node: usize, name: &str, query: &str) {
    let created = fleet.admin(node, "POST", &format!("/consumers{query}"), json!({ "username": name }));
    assert_eq!(created.status, 201, "{}", created.text());
}

/// Returns the usernames of all consumers on one node, sorted.
fn consumers(fleet: &Fleet, node: usize) -> Vec<String> {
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
fn a_node_with_an_older_copy_of_its_store_loses_no_acknowledged_write() {
    let mut fleet = Fleet::start(3, |_| Vec::new());
    let file = fleet.nodes[1].prefix().join("tidegate.redb");
    let copy = fleet.nodes[1].prefix().join("copy");
    let mut expected = Vec::new();
    let mut write = |fleet: &Fleet, name: String, query: &str| {
        add_consumer(fleet, 1, &name, query);
        expected.push(name);
    };
    for number in 0..5 {
        write(&fleet, format!("before-{number}"), "?wait=all&timeout_ms=20000");
    }
    assert_eq!(fleet.nodes[1].stop(WAIT_MAX), Some(0));
    std::fs::copy(&file, &copy).unwrap();
    fleet.nodes[1].start();
    fleet.nodes[1].wait_ready(WAIT_MAX);
    fleet.until("the node does not return", |fleet| fleet.is_converged(3));
    for number in 0..5 {
        write(&fleet, format!("after-the-copy-{number}"), "?wait=all&timeout_ms=20000");
    }
    assert_eq!(fleet.nodes[1].stop(WAIT_MAX), Some(0));
    std::fs::copy(&copy, &file).unwrap();

    // The first writes happen while the node is alone.
    fleet.relay.partition(&[&[0, 2], &[1]]);
    fleet.nodes[1].start();
    fleet.nodes[1].wait_ready(WAIT_MAX);
    for number in 0..1_000 {
        if number == 200 {
            fleet.relay.heal();
        }
        write(&fleet, format!("after-the-restore-{number}"), "");
    }
    expected.sort();
    fleet.until("the nodes do not converge", |fleet| {
        fleet.is_converged(3) && (0..3).all(|node| consumers(fleet, node).len() == expected.len())
    });
    for node in 0..3 {
        assert_eq!(consumers(&fleet, node), expected, "node {node}");
    }
    let notice = "the store of this node is an older copy";
    let log = fleet.nodes[1].wait_for_log(notice);
    assert_eq!(log.matches(notice).count(), 1, "{log}");
}

#[test]
fn a_node_with_an_empty_store_file_does_not_start_and_names_the_choices() {
    let mut fleet = Fleet::start(2, |_| Vec::new());
    add_consumer(&fleet, 1, "a", "?wait=all&timeout_ms=20000");
    assert_eq!(fleet.nodes[1].stop(WAIT_MAX), Some(0));
    let file = fleet.nodes[1].prefix().join("tidegate.redb");
    std::fs::write(&file, b"").unwrap();
    fleet.nodes[1].start();
    assert_eq!(fleet.nodes[1].wait_for_exit(WAIT_MAX), Some(1), "{}", fleet.nodes[1].log());
    let log = fleet.nodes[1].log();
    let command = format!("mv {0} {0}.damaged", file.display());
    assert!(log.contains(&command), "{log}");

    // The node receives the configuration from its peer after the user ran the command.
    std::fs::rename(&file, file.with_extension("redb.damaged")).unwrap();
    fleet.nodes[1].start();
    fleet.until("the node does not receive the configuration", |fleet| {
        fleet.is_converged(2) && consumers(fleet, 1) == ["a"]
    });
}
