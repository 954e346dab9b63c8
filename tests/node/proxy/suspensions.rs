//! A node that was suspended, and resumes.

use std::io::BufReader;
use std::net::TcpStream;
use std::sync::atomic::Ordering::SeqCst;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tidegate_cluster::core::members::DEAD_MS;

use crate::commands::hand_over::shop::restart;
use crate::harness::backend::{Backend, read_head};
use crate::harness::clock::{HOUR, MINUTE};
use crate::harness::fleet::{Fleet, node_name};
use crate::harness::fly_app::FlyApp;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, START_LIMIT, settings_of};
use crate::harness::relay::Link;
use crate::harness::requests;
use crate::harness::signal::{self, Signal};
use crate::harness::time_limits::WAIT_MAX;

const CAUGHT_UP: &str = "the node has caught up";
const LIMIT: usize = 10;
const SHORT_WINDOW: Duration = Duration::from_secs(1_800);
/// A connection survives a suspension of 4 s, but not one of 9 s. Nodes compare their counts often after they reconnect,
/// so the last suspension is likely to end during such a comparison.
const SUSPENSIONS_S: [u64; 3] = [4, 9, 4];

/// Suspends the second node for a time, in which `meanwhile` uses the first. Returns the statuses of the requests to
/// `targets` that wait for the node in its socket.
fn suspend<const N: usize>(
    fleet: &mut Fleet,
    seconds: u64,
    meanwhile: impl FnOnce(&mut Node),
    targets: [&str; N],
) -> [u16; N] {
    let [other, sleeper, rest @ ..] = &mut fleet.nodes[..] else { panic!("too few nodes") };
    fleet.relay.partition(&[&[1], &[0, 2][..=rest.len()]]);
    sleeper.signal(Signal::STOP);
    let end = Instant::now() + Duration::from_secs(seconds);
    meanwhile(other);
    thread::sleep(end.saturating_duration_since(Instant::now()));

    let clients = targets.map(|target| begin(sleeper, target));
    fleet.relay.heal();
    sleeper.signal(Signal::CONT);
    clients.map(status)
}

fn begin(node: &Node, target: &str) -> TcpStream {
    requests::begin(node.proxy, format!("GET {target} HTTP/1.1\r\nHost: a\r\n\r\n"))
}

fn status(client: TcpStream) -> u16 {
    read_head(&mut BufReader::new(client)).unwrap().text[9..12].parse().unwrap()
}

/// Creates a consumer with a key, and returns a path with that key in its query.
fn add_customer(fleet: &Fleet, name: &str) -> String {
    fleet.admin(0, "POST", "/consumers", json!({"username": name}));
    let path = format!("/consumers/{name}/key-auth?wait=all&timeout_ms=60000");
    assert_eq!(fleet.admin(0, "POST", &path, json!({"key": name})).status, 201);
    format!("/?apikey={name}")
}

fn spend_limit(node: &Node, target: &str) {
    assert_eq!([(); LIMIT].map(|()| node.status_of(target)), [200; LIMIT]);
}

fn start_shop(nodes: usize, settings: &[(String, String)], backend: &Backend) -> Fleet {
    let fleet = Fleet::new(nodes, |_| settings.to_vec());
    fleet.clock.reserve(10 * MINUTE, SHORT_WINDOW);
    let mut fleet = fleet.started();
    for (path, entity) in [
        ("/services", json!({"name": "s", "url": backend.url()})),
        ("/services/s/routes", json!({"paths": ["/"]})),
        ("/plugins", json!({"name": "key-auth"})),
        ("/plugins", json!({"name": "rate-limiting", "config": {"year": LIMIT, "policy": "cluster"}})),
    ] {
        assert_eq!(fleet.admin(0, "POST", &format!("{path}?wait=all&timeout_ms=60000"), entity).status, 201);
    }
    fleet.nodes[1].restart_with("cluster_join_timeout", "60");
    fleet.until("the nodes do not form one cluster", |fleet| fleet.is_converged(nodes));
    fleet
}

/// Runs `check` on a shop of two nodes with each store.
fn with_both_stores(check: impl Fn(&mut Fleet) + Sync) {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    thread::scope(|scope| {
        for settings in [Vec::new(), settings_of(&database)] {
            let (mut fleet, check) = (start_shop(2, &settings, &backend), &check);
            scope.spawn(move || check(&mut fleet));
        }
    });
}

#[test]
fn the_first_requests_after_a_suspension_meet_what_was_revoked_and_counted_meanwhile() {
    with_both_stores(|fleet| {
        for (number, seconds) in SUSPENSIONS_S.into_iter().enumerate() {
            let [revoked, spent] = ["revoked", "spent"].map(|it| add_customer(fleet, &format!("{it}{number}")));
            assert_eq!(fleet.nodes[1].status_of(&revoked), 200);
            let meanwhile = |other: &mut Node| {
                other.admin_ok("DELETE", &format!("/consumers/revoked{number}"), &Value::Null);
                spend_limit(other, &spent);
            };
            assert_eq!(suspend(fleet, seconds, meanwhile, [&revoked, &spent]), [401, 429], "{number}");
        }
    });
}

/// Adds customers whose limit has a window of a year and of half an hour, and returns their targets.
fn add_long_and_short(fleet: &Fleet, number: usize) -> [String; 2] {
    let brief = json!({"name": "rate-limiting-advanced", "config": {
        "limit": [LIMIT], "window_size": [SHORT_WINDOW.as_secs()], "window_type": "fixed", "strategy": "cluster", "sync_rate": 1,
    }});
    let unlimited = json!({"name": "rate-limiting", "config": {"year": 1_000, "policy": "cluster"}});
    let targets = ["long", "short"].map(|window| add_customer(fleet, &format!("{window}{number}")));
    for plugin in [&brief, &unlimited] {
        fleet.create(&format!("/consumers/short{number}/plugins"), plugin.clone());
    }
    targets
}

/// Without a change of the configuration to fetch, only the wait for the counts holds the requests.
#[test]
fn the_first_request_after_a_suspension_meets_the_counts_of_long_and_short_windows() {
    let backend = Backend::responding_ok();
    let mut fleet = start_shop(2, &[], &backend);
    let customers = [0, 1, 2].map(|number| add_long_and_short(&fleet, number));
    fleet.relay.set_all(Link::delayed(30));

    for (seconds, [long, short]) in SUSPENSIONS_S.into_iter().zip(&customers) {
        let meanwhile = |other: &mut Node| [long, short].into_iter().for_each(|target| spend_limit(other, target));
        assert_eq!(suspend(&mut fleet, seconds, meanwhile, [long, short]), [429; 2], "{long}");
    }
}

#[test]
fn any_peer_has_the_counts_of_a_node_that_has_left_during_the_suspension() {
    let backend = Backend::responding_ok();
    let mut fleet = start_shop(3, &[], &backend);
    let [long, short] = add_long_and_short(&fleet, 0);
    let meanwhile = |other: &mut Node| {
        [&long, &short].into_iter().for_each(|target| spend_limit(other, target));
        assert_eq!(other.stop(START_LIMIT), Some(0));
    };
    assert_eq!(suspend(&mut fleet, 4, meanwhile, [&long, &short]), [429; 2]);
    fleet.nodes[1].wait_for_log(CAUGHT_UP);
}

#[test]
fn a_further_suspension_does_not_end_the_wait_of_a_request() {
    let backend = Backend::responding_ok();
    let mut fleet = start_shop(2, &[], &backend);
    fleet.nodes[1].restart_with("cluster_join_timeout", "12");
    let target = add_customer(&fleet, "ann");
    let sleeper = &fleet.nodes[1];
    let sleep = |seconds| {
        sleeper.signal(Signal::STOP);
        thread::sleep(Duration::from_secs(seconds));
    };

    fleet.relay.cut(0, 1);
    sleep(4);
    fleet.nodes[0].admin_ok("DELETE", "/consumers/ann", &Value::Null);
    let client = begin(sleeper, &target);
    sleeper.signal(Signal::CONT);
    sleeper.wait_for_log("the node was suspended");
    sleep(14);
    sleeper.signal(Signal::CONT);
    fleet.relay.heal();
    assert_eq!(status(client), 401);
}

/// Revokes a key and uses up two limits. Only the first limit is stored in the database.
fn revoke_and_spend(node: &Node, [_, long, short]: &[String; 3]) {
    node.admin_ok("DELETE", "/consumers/revoked", &Value::Null);
    spend_limit(node, long);
    spend_limit(node, short);
}

fn add_three_customers(fleet: &Fleet) -> [String; 3] {
    let [long, short] = add_long_and_short(fleet, 0);
    [add_customer(fleet, "revoked"), long, short]
}

#[test]
fn a_successor_that_has_reached_no_peer_yet_waits_for_one_after_a_suspension() {
    with_both_stores(|fleet| {
        let targets = add_three_customers(fleet);
        // The peer's record on the disk becomes older than the silence of a dead peer.
        thread::sleep(Duration::from_millis(DEAD_MS + 1_000));
        let [other, sleeper] = &mut fleet.nodes[..] else { panic!("a fleet of two") };
        fleet.relay.cut(0, 1);
        let successor = restart(sleeper);
        signal::send(successor.0.id(), Signal::STOP);
        revoke_and_spend(other, &targets);

        thread::sleep(Duration::from_secs(4));
        let clients = targets.map(|target| begin(sleeper, &target));
        signal::send(successor.0.id(), Signal::CONT);
        // The link stays cut for longer than the 2 s for which a successor waits for its peers at its start.
        thread::sleep(Duration::from_secs(4));
        fleet.relay.heal();
        assert_eq!(clients.map(status), [401, 429, 429], "{}", fleet.nodes[1].log());
    });
}

/// Kills the first node, and waits until the second has taken it for dead at a reading of its clock.
fn kill_peer(fleet: &mut Fleet) {
    fleet.nodes[0].kill();
    let silence_ms = |node: &Node| node.read("/cluster")["nodes"][1]["last_heard_ms"].as_u64().unwrap();
    fleet.nodes[1].wait_for("the peer still seems to run", WAIT_MAX, |node| silence_ms(node) > DEAD_MS + 2_000);
}

#[test]
fn a_node_that_resumes_meets_what_a_peer_has_done_that_had_left_or_died_before() {
    let stop_peer = |fleet: &mut Fleet| assert_eq!(fleet.nodes[0].stop(START_LIMIT), Some(0));
    let remove_peer = |fleet: &mut Fleet| {
        kill_peer(fleet);
        fleet.nodes[1].admin_ok("DELETE", &format!("/cluster/nodes/{}", node_name(0)), &Value::Null);
    };
    for end_peer in [stop_peer, kill_peer, remove_peer] {
        with_both_stores(|fleet| {
            let targets = add_three_customers(fleet);
            end_peer(fleet);
            let meanwhile = |other: &mut Node| {
                other.change_setting("cluster_join_timeout", "1");
                other.start_ready();
                revoke_and_spend(other, &targets);
            };
            let statuses = suspend(fleet, 4, meanwhile, targets.each_ref().map(String::as_str));
            assert_eq!(statuses, [401, 429, 429], "{}", fleet.nodes[1].log());
        });
    }
}

#[test]
fn while_the_database_is_down_a_node_that_resumes_catches_up_with_a_peer_that_had_left() {
    let (backend, server) = (Backend::responding_ok(), Server::start());
    let database = server.create_database();
    let mut fleet = start_shop(2, &settings_of(&database), &backend);
    let targets = add_three_customers(&fleet);
    assert_eq!(fleet.nodes[0].stop(START_LIMIT), Some(0));
    let meanwhile = |other: &mut Node| {
        other.change_setting("cluster_join_timeout", "1");
        other.start_ready();
        revoke_and_spend(other, &targets);
        server.stop();
    };
    assert_eq!(suspend(&mut fleet, 4, meanwhile, targets.each_ref().map(String::as_str)), [401, 429, 429]);
    fleet.nodes[1].wait_for_log(CAUGHT_UP);
}

#[test]
fn with_a_database_a_peer_that_stays_dead_does_not_keep_a_node_from_catching_up() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let mut fleet = start_shop(2, &settings_of(&database), &backend);
    kill_peer(&mut fleet);
    fleet.clock.set_offset(HOUR);
    fleet.nodes[1].wait_for_log(CAUGHT_UP);
}

#[test]
fn a_node_that_resumes_alone_meets_the_counts_that_another_has_left_in_the_database() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let mut fleet = start_shop(2, &settings_of(&database), &backend);
    let target = add_customer(&fleet, "ann");
    assert_eq!(fleet.nodes[0].stop(START_LIMIT), Some(0));

    let meanwhile = |other: &mut Node| {
        other.change_setting("cluster_join_timeout", "1");
        other.start_ready();
        spend_limit(other, &target);
        assert_eq!(other.stop(START_LIMIT), Some(0));
    };
    assert_eq!(suspend(&mut fleet, 4, meanwhile, [&target]), [429]);
}

#[test]
fn a_node_that_resumes_learns_from_the_database_that_its_peer_has_left() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let mut fleet = start_shop(2, &settings_of(&database), &backend);
    let target = add_customer(&fleet, "ann");
    let meanwhile = |other: &mut Node| {
        spend_limit(other, &target);
        assert_eq!(other.stop(START_LIMIT), Some(0));
    };
    assert_eq!(suspend(&mut fleet, 4, meanwhile, [&target]), [429]);
    fleet.nodes[1].wait_for_log(CAUGHT_UP);
}

#[test]
fn a_node_that_resumes_alone_serves_after_a_bounded_wait() {
    let backend = Backend::responding_ok();
    let mut fleet = start_shop(2, &[], &backend);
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
