//! A backup in which a rollout is running does not serve or commit it again.

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, settings_of};
use crate::rollouts::on_call::{aborts_of, assert_has, lasting};
use crate::rollouts::{TIMEOUT, fill, marking, publish, show, start};

fn serves_changes(node: &Node) -> bool {
    let response = node.get(node.proxy, "/shop").unwrap();
    assert_eq!(response.status, 200);
    response.header("x-new").is_some()
}

#[test]
fn a_restored_dump_aborts_its_rollout_on_the_same_nodes_and_on_new_ones() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let mut same = Node::started(settings_of(&database));
    publish(&same, &backend);
    fill(&same, "next", &[marking()]);
    start(&same, "next", lasting());
    assert!(serves_changes(&Node::started(settings_of(&database))), "a new node on the same database aborts nothing");
    let dump = database.dump(&["--clean", "--if-exists"]);
    same.admin_ok("POST", "/rollouts/next/commit", &json!({}));

    database.sql(&dump);
    let copy = Server::shared().create_empty_database();
    copy.sql(&dump);
    let mut new = Node::started(settings_of(&copy));
    assert!(!serves_changes(&new));

    for node in [&mut same, &mut new] {
        node.wait_for("the history lacks the abort", 3 * TIMEOUT, |node| aborts_of(node, "next").len() == 1);
        assert_has(show(node, "next")["reason"].as_str().unwrap(), "a backup");
        assert!(!serves_changes(node));

        fill(node, "again", &[marking()]);
        start(node, "again", lasting());
        assert!(serves_changes(node));
    }
}

#[test]
#[ignore = "suite endurance: starts two servers of its own"]
fn a_rollout_outlasts_a_restart_of_postgres_but_not_a_base_backup() {
    let (backend, server) = (Backend::responding_ok(), Server::start());
    let database = server.create_database();
    let mut node = Node::started(settings_of(&database));
    publish(&node, &backend);
    fill(&node, "next", &[marking()]);
    start(&node, "next", lasting());

    server.stop();
    server.start_again();
    node.restart_with("log_level", "info");
    node.admin_ok("PUT", "/consumers/ann", &json!({}));
    assert!(show(&node, "next")["state"] == "running" && serves_changes(&node));

    let copy = server.start_from_base_backup();
    let new = Node::started(settings_of(&copy.database(&database.name)));
    assert!(!serves_changes(&new));
    assert_eq!(new.read("/cluster")["rollout"], Value::Null);
}
