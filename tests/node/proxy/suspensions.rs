//! A node that was suspended, and resumes.

use std::sync::atomic::Ordering::SeqCst;

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::clock::HOUR;
use crate::harness::fleet::Fleet;
use crate::harness::fly_app::FlyApp;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, settings_of};
use crate::harness::signal::Signal;
use crate::harness::streams::WAIT_MAX;

const CAUGHT_UP: &str = "the node has caught up";

fn status(node: &Node, path: &str) -> u16 {
    node.get(node.proxy, path).unwrap().status
}

#[test]
fn a_node_whose_peers_gave_it_up_refuses_a_revoked_key_once_it_says_that_it_has_caught_up() {
    let (fleet, backend) = (Fleet::start(2, |_| Vec::new()), Backend::responding_ok());
    for (path, entity) in [
        ("/services", json!({"name": "s", "url": backend.url()})),
        ("/services/s/routes", json!({"paths": ["/"]})),
        ("/plugins", json!({"name": "key-auth"})),
        ("/consumers", json!({"username": "ann"})),
        ("/consumers/ann/key-auth", json!({"key": "k"})),
    ] {
        assert_eq!(fleet.admin(0, "POST", &format!("{path}?wait=all&timeout_ms=60000"), entity).status, 201);
    }
    let sleeper = &fleet.nodes[1];
    assert_eq!(status(sleeper, "/?apikey=k"), 200);
    sleeper.signal(Signal::STOP);
    fleet.until_within(WAIT_MAX, "the node is not given up", |fleet| fleet.member_state(0, 1) == "dead");
    assert_eq!(fleet.admin(0, "DELETE", "/consumers/ann", Value::Null).status, 204);
    sleeper.signal(Signal::CONT);
    sleeper.wait_for_log("the node was suspended");
    println!("{}", sleeper.wait_for_log(CAUGHT_UP).lines().find(|line| line.contains(CAUGHT_UP)).unwrap());
    assert_eq!(status(sleeper, "/?apikey=k"), 401);
}

/// Only the wall clock of a Machine that Fly.io has suspended shows it.
#[test]
fn after_a_jump_of_the_clock_nothing_from_before_is_trusted() {
    let (app, database) = (FlyApp::start(), Server::shared().create_database());
    let (writer, mut node) = (Node::started(settings_of(&database)), app.node());
    for (name, value) in settings_of(&database) {
        node.change_setting(&name, &value);
    }
    for (name, value) in [("dns_valid_ttl", "600"), ("db_update_frequency", "600"), ("nginx_worker_processes", "1")] {
        node.change_setting(name, value);
    }
    let mut node = node.into_ready();
    app.add_service(&node, "moved", "fra.shop.internal", &[]);
    app.add_service(&node, "stays", "iad.shop.internal", &[]);
    assert_eq!([status(&node, "/moved"), status(&node, "/stays")], [200, 200]);
    app.publish(&["iad"]);
    writer.admin_ok("POST", "/routes", &json!({"paths": ["/new"]}));
    node.clock.set_offset(HOUR);
    node.wait_for_log(CAUGHT_UP);
    assert_eq!([status(&node, "/moved"), status(&node, "/stays")], [503, 200]);
    assert_eq!(app.machines[1].connections.load(SeqCst), 2);
    node.wait_for("the route is missing", WAIT_MAX, |node| status(node, "/new") == 503);
}
