//! A node that was suspended, and resumes.

use std::io::BufReader;
use std::sync::atomic::Ordering::SeqCst;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::backend::{Backend, read_head};
use crate::harness::clock::HOUR;
use crate::harness::fleet::Fleet;
use crate::harness::fly_app::FlyApp;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, settings_of};
use crate::harness::requests;
use crate::harness::signal::Signal;
use crate::harness::time_limits::WAIT_MAX;

const CAUGHT_UP: &str = "the node has caught up";

/// Stops the second node for a time, in which a key is revoked and a quota is spent. Returns the statuses of the requests
/// that wait for it in its socket.
fn suspend(fleet: &Fleet, customer: &str, length: Duration) -> [u16; 2] {
    let [revoked, spent] = ["revoked", "spent"].map(|fate| format!("{customer}-{fate}"));
    for name in [&revoked, &spent] {
        fleet.admin(0, "POST", "/consumers", json!({"username": name}));
        let path = format!("/consumers/{name}/key-auth?wait=all&timeout_ms=60000");
        assert_eq!(fleet.admin(0, "POST", &path, json!({"key": name})).status, 201);
    }
    let sleeper = &fleet.nodes[1];
    assert_eq!(sleeper.status_of(&format!("/?apikey={revoked}")), 200);

    let end = Instant::now() + length;
    fleet.relay.cut(0, 1);
    sleeper.signal(Signal::STOP);
    assert_eq!(fleet.admin(0, "DELETE", &format!("/consumers/{revoked}"), Value::Null).status, 204);
    fleet.until("the quota is not spent", |fleet| fleet.nodes[0].status_of(&format!("/?apikey={spent}")) == 429);
    thread::sleep(end.saturating_duration_since(Instant::now()));

    let clients = [revoked, spent].map(|key| {
        let client = requests::begin(sleeper.proxy, format!("GET /?apikey={key} HTTP/1.1\r\nHost: a\r\n\r\n"));
        BufReader::new(client)
    });
    fleet.relay.heal();
    sleeper.signal(Signal::CONT);
    clients.map(|mut client| read_head(&mut client).unwrap().text[9..12].parse().unwrap())
}

fn start_shop(settings: &[(String, String)], backend: &Backend) -> Fleet {
    let mut fleet = Fleet::start(2, |_| settings.to_vec());
    for (path, entity) in [
        ("/services", json!({"name": "s", "url": backend.url()})),
        ("/services/s/routes", json!({"paths": ["/"]})),
        ("/plugins", json!({"name": "key-auth"})),
        ("/plugins", json!({"name": "rate-limiting", "config": {"year": 10, "policy": "cluster"}})),
    ] {
        assert_eq!(fleet.admin(0, "POST", &format!("{path}?wait=all&timeout_ms=60000"), entity).status, 201);
    }
    fleet.nodes[1].restart_with("cluster_join_timeout", "60");
    fleet.until("the nodes do not form one cluster", |fleet| fleet.is_converged(2));
    fleet
}

#[test]
fn the_first_requests_after_a_suspension_meet_what_was_revoked_and_counted_meanwhile() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    thread::scope(|scope| {
        for settings in [Vec::new(), settings_of(&database)] {
            let fleet = start_shop(&settings, &backend);
            scope.spawn(move || {
                // Connections outlast only the first.
                for seconds in [4, 9] {
                    assert_eq!(suspend(&fleet, &format!("s{seconds}"), Duration::from_secs(seconds)), [401, 429]);
                }
            });
        }
    });
}

#[test]
fn a_node_that_resumes_alone_serves_after_a_bounded_wait() {
    let backend = Backend::responding_ok();
    let mut fleet = start_shop(&[], &backend);
    fleet.nodes[1].restart_with("cluster_join_timeout", "1");
    fleet.until("the nodes do not form one cluster", |fleet| fleet.is_converged(2));
    fleet.nodes[0].kill();
    fleet.clock.set_offset(HOUR);
    assert_eq!(fleet.nodes[1].status_of("/"), 401);
    fleet.nodes[1].wait_for_log("the node has not caught up");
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
    assert_eq!([node.status_of("/moved"), node.status_of("/stays")], [200, 200]);
    app.publish(&["iad"]);
    writer.admin_ok("POST", "/routes", &json!({"paths": ["/new"]}));
    node.clock.set_offset(HOUR);
    node.wait_for_log(CAUGHT_UP);
    assert_eq!([node.status_of("/moved"), node.status_of("/stays")], [503, 200]);
    assert_eq!(app.machines[1].connections.load(SeqCst), 2);
    node.wait_for("the route is missing", WAIT_MAX, |node| node.status_of("/new") == 503);
}
