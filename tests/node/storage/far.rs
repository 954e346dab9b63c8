//! One database for many regions: writes from far away, broken connections, and the number of connections.

use std::thread;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use serde_json::{Value, json};

use crate::harness::fleet::Fleet;
use crate::harness::postgres::{Database, Server};
use crate::harness::process::{Node, START_LIMIT, settings_of};
use crate::harness::relay::Link;
use crate::harness::tcp_relay::{Break, TcpRelay};
use crate::harness::time_limits::until;
use crate::scenario::client::Client;
use crate::storage::going_back::entries;

const SYDNEY: Duration = Duration::from_millis(280);
const FORWARDED: &str = "tidegate_database_forwarded_writes_total";

/// The nodes of `near_and_far`.
const NEAR: usize = 0;
const FAR: usize = 1;

fn settings_through(distance: &TcpRelay, database: &Database) -> Vec<(String, String)> {
    settings_of(&Database { port: distance.port, name: database.name.clone() })
}

/// Starts two nodes with these round trips to the database, and the difference between them.
fn near_and_far(database: &Database, near: Duration, far: Duration) -> Fleet {
    let distances = [near, far].map(|round_trip| TcpRelay::delayed(database.port, round_trip));
    let mut fleet = Fleet::new(2, |node| settings_through(&distances[node], database));
    fleet.relay.set_all(Link { delay: (far - near) / 2, ..Link::default() });
    for node in &mut fleet.nodes {
        node.start_ready();
    }
    fleet
}

/// Writes on the far node until a write is forwarded. All writes must succeed.
fn wait_until_forwarding(fleet: &Fleet) {
    let before = fleet.metric(FAR, FORWARDED);
    fleet.until("no write is forwarded", |fleet| {
        let response = fleet.admin(FAR, "POST", "/services", json!({"host": "probe.test"}));
        assert_eq!(response.status, 201, "{}", response.text());
        fleet.metric(FAR, FORWARDED) > before
    });
}

/// Returns the number of services with this host in the database.
fn stored(database: &Database, host: &str) -> String {
    database.sql(&format!("SELECT count(*) FROM services WHERE host = '{host}'"))
}

#[test]
fn a_far_node_writes_through_a_near_one() {
    let database = Server::shared().create_database();
    let fleet = near_and_far(&database, Duration::ZERO, SYDNEY);
    wait_until_forwarding(&fleet);
    let (far, before) = (&fleet.nodes[FAR], fleet.metric(FAR, FORWARDED));

    let writes = [
        ("POST", "/services", json!({"name": "s", "host": "s.test"})),
        ("POST", "/services/s/routes", json!({"paths": ["/"]})),
        ("POST", "/plugins", json!({"name": "oauth2", "config": {"enable_client_credentials": true}})),
        ("PUT", "/consumers/ann", json!({})),
        ("POST", "/consumers/ann/oauth2", json!({"name": "app", "client_id": "app", "client_secret": "secret"})),
        ("POST", "/batch", json!([{"method": "PUT", "path": "/consumers/bob", "body": {}}])),
        ("PATCH", "/services/s", json!({"retries": 1})),
    ];
    for (method, path, body) in writes {
        far.admin_ok(method, path, &body);
    }

    let grant = b"grant_type=client_credentials&client_id=app&client_secret=secret";
    let token = Client::new(far.proxytls, true).call(
        "POST",
        "/oauth2/token",
        &[("Content-Type", "application/x-www-form-urlencoded")],
        grant,
    );
    assert_eq!(token.status, 200, "{}", token.text());
    assert_eq!(database.sql("SELECT count(*) FROM entities WHERE kind = 'oauth2_tokens'"), "1");
    assert_eq!(fleet.metric(FAR, FORWARDED) - before, 8.0);
    // What a plugin writes has no entry.
    assert_eq!(entries(far, "")[0]["changes"][0]["after"]["retries"], 1);

    // The far node does not have these changes when it decides on its own write.
    database.sql("UPDATE entities SET doc = doc || '{\"port\": 81}' WHERE doc ->> 'name' = 's'");
    let service = far.admin_ok("PATCH", "/services/s", &json!({"retries": 2}));
    assert_eq!((&service["port"], &service["retries"]), (&json!(81), &json!(2)));
    fleet.admin(NEAR, "PUT", "/consumers/eve", json!({}));
    assert_eq!(fleet.admin(FAR, "POST", "/consumers", json!({"username": "eve"})).status, 409);
    fleet.admin(NEAR, "PUT", "/consumers/joe", json!({}));
    assert_eq!(fleet.admin(FAR, "POST", "/consumers/joe/key-auth", json!({})).status, 201);
    fleet.admin(NEAR, "POST", "/consumers/bob/key-auth", json!({"key": "bob"}));
    assert_eq!(fleet.admin(FAR, "DELETE", "/consumers/bob", Value::Null).status, 204);
    assert_eq!(database.sql("SELECT count(*) FROM keyauth_credentials WHERE key = 'bob'"), "0");
}

#[test]
fn concurrent_writes_of_near_and_far_nodes_lose_no_change() {
    let database = Server::shared().create_database();
    let fleet = near_and_far(&database, Duration::ZERO, Duration::from_millis(40));
    wait_until_forwarding(&fleet);
    fleet.admin(FAR, "PUT", "/services/s", json!({"host": "s.test"}));
    let fields = [("port", NEAR), ("read_timeout", FAR), ("write_timeout", FAR), ("connect_timeout", FAR)];
    thread::scope(|scope| {
        for (field, node) in fields {
            let node = &fleet.nodes[node];
            scope.spawn(move || {
                for value in 1..=5 {
                    node.admin_ok("PATCH", "/services/s", &json!({field: value}));
                    assert_eq!(node.read("/services/s")[field], value);
                }
            });
        }
    });
    for (field, _) in fields {
        assert_eq!(database.sql(&format!("SELECT doc -> '{field}' FROM entities WHERE doc ->> 'name' = 's'")), "5");
    }
}

#[test]
fn the_first_writes_succeed_if_connecting_takes_longer_than_a_write_may() {
    let database = Server::shared().create_database();
    let distance = TcpRelay::with_handshake(database.port, Duration::ZERO, Duration::from_millis(2_500));
    let node = Node::started(settings_through(&distance, &database));
    // One writer connects, and the others wait for it.
    thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| node.admin_ok("POST", "/services", &json!({"host": "s.test"})));
        }
    });
    assert_eq!(stored(&database, "s.test"), "3");
}

fn write_alone(idle: Duration) {
    let database = Server::shared().create_database();
    let distance = TcpRelay::delayed(database.port, SYDNEY);
    let mut settings = settings_through(&distance, &database);
    settings.push(("pg_ssl".to_owned(), "on".to_owned()));
    let mut node = Node::started(settings);
    let write = |node: &Node| node.admin_ok("POST", "/services", &json!({"host": "s.test"}));
    write(&node);
    write(&node);
    thread::sleep(idle);
    write(&node);
    node.stop(START_LIMIT);
    node.start_ready();
    write(&node);
    assert_eq!(stored(&database, "s.test"), "4");
}

#[test]
fn a_far_node_without_peers_writes_by_itself() {
    write_alone(Duration::ZERO);
}

#[test]
#[ignore = "suite endurance: waits for longer than the four minutes for which an idle connection is kept"]
fn a_far_node_without_peers_writes_after_a_long_idle_time() {
    write_alone(Duration::from_secs(270));
}

/// Kills the near node `rounds` times, at points that are spread over the duration of a forwarded write.
fn kill_the_forwarding_peer(rounds: u32) {
    let database = Server::shared().create_database();
    let mut fleet = near_and_far(&database, Duration::from_millis(16), Duration::from_millis(60));
    let mut stored_by_peer = 0.0;
    for round in 0..rounds {
        wait_until_forwarding(&fleet);
        let start = Instant::now();
        fleet.admin(FAR, "POST", "/services", json!({"host": "probe.test"}));
        let (point, before) = (start.elapsed() * round / (rounds - 1), fleet.metric(FAR, FORWARDED));
        let host = format!("round-{round}.test");
        let [near, far] = &mut fleet.nodes[..] else { unreachable!() };
        let response = thread::scope(|scope| {
            let writing = scope.spawn(|| far.admin("POST", "/services", &json!({"host": host})).unwrap());
            thread::sleep(point);
            near.kill();
            near.start();
            writing.join().unwrap()
        });
        assert_eq!(response.status, 201, "killed after {point:?}: {}", response.text());
        let id = response.json().unwrap()["id"].as_str().unwrap().to_owned();
        assert_eq!(database.sql(&format!("SELECT id FROM services WHERE host = '{host}'")), id);
        assert_eq!(fleet.admin(FAR, "GET", &format!("/services/{id}"), Value::Null).status, 200);
        assert_eq!(entries(&fleet.nodes[FAR], &format!("entity={id}")).len(), 1);
        stored_by_peer += fleet.metric(FAR, FORWARDED) - before;
    }
    assert_eq!(database.sql("SELECT count(*) FROM services WHERE host LIKE 'round-%'"), rounds.to_string());
    let given_up = database.sql("SELECT count(*) FROM writes WHERE number IS NULL");
    println!("{rounds} kills: each write stored once; {stored_by_peer} by the peer, {given_up} given up and repeated");
}

#[test]
fn a_write_is_stored_once_if_the_forwarding_peer_is_killed() {
    kill_the_forwarding_peer(4);
}

#[test]
#[ignore = "suite endurance: restarts a node 50 times"]
fn a_write_is_stored_once_if_the_forwarding_peer_is_killed_50_times() {
    kill_the_forwarding_peer(50);
}

#[test]
fn the_answer_to_a_write_is_true_if_the_connection_breaks_at_the_commit() {
    let database = Server::shared().create_database();
    let distance = TcpRelay::to(database.port);
    let node = Node::started(settings_through(&distance, &database));
    for (how, host, status, count) in
        [(Break::CloseAfter, "a.test", 201, "1"), (Break::CloseBefore, "b.test", 503, "0")]
    {
        distance.break_at(&["DELETE FROM entity_keys", "COMMIT\0"], how);
        let response = node.admin("POST", "/services", &json!({"host": host})).unwrap();
        assert!(distance.has_broken());
        assert_eq!((response.status, stored(&database, host).as_str()), (status, count), "{}", response.text());
        assert_eq!(response.text().contains("nothing was written"), status == 503);
    }
}

#[test]
fn a_node_that_is_cut_off_within_a_write_does_not_block_the_others() {
    let database = Server::shared().create_database();
    let distance = TcpRelay::to(database.port);
    let (cut_off, other) =
        (Node::started(settings_through(&distance, &database)), Node::started(settings_of(&database)));
    distance.break_at(&["DELETE FROM entity_keys"], Break::Silence);
    assert_eq!(cut_off.admin("POST", "/services", &json!({"host": "a.test"})).unwrap().status, 503);
    assert!(distance.has_broken());
    until("the lock is not released", || {
        other.admin("POST", "/services", &json!({"host": "b.test"})).unwrap().status == 201
    });
    assert_eq!([stored(&database, "a.test"), stored(&database, "b.test")], ["0", "1"]);
}

/// Starts `count` nodes on a server with `max_connections`, and lets all write at once. Returns the fleet and a function
/// that counts its connections.
fn all_nodes_write(server: &Server, count: usize) -> (Fleet, impl Fn() -> usize) {
    let database = server.create_database();
    let fleet = Fleet::start(count, |_| settings_of(&database));
    let counting = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'tidegate'";
    let watched = database.clone();
    let connections = move || watched.try_sql(counting).map_or(usize::MAX, |count| count.parse().unwrap());
    thread::scope(|scope| {
        for node in &fleet.nodes {
            scope.spawn(|| node.admin_ok("POST", "/services", &json!({"host": "s.test"})));
        }
    });
    fleet.until("the connections are not closed", |_| connections() <= 9);
    assert_eq!(stored(&database, "s.test"), count.to_string());
    (fleet, connections)
}

#[test]
fn only_three_nodes_keep_connections() {
    let server = Server::start();
    let (fleet, connections) = all_nodes_write(&server, 6);
    let keepers =
        |fleet: &Fleet| (0..6).map(|node| fleet.metric(node, "tidegate_database_keeps_connections")).sum::<f64>();
    fleet.until("not three nodes keep connections", |fleet| keepers(fleet) == 3.0 && (6..=9).contains(&connections()));
}

#[test]
fn a_period_becomes_final_on_a_far_node_that_connects_for_each_report() {
    let database = Server::shared().create_database();
    // Connecting and logging in take over 3 s, which is all that a report waits on a node near the database.
    let distance = TcpRelay::with_handshake(database.port, SYDNEY, Duration::from_secs(2));
    let fleet = Fleet::start(4, |node| match node {
        FAR => settings_through(&distance, &database),
        _ => settings_of(&database),
    });
    fleet.nodes[NEAR].admin_ok("POST", "/plugins", &json!({"name": "metering"}));
    fleet.until("the far node keeps connections", |it| it.metric(FAR, "tidegate_database_keeps_connections") == 0.0);

    let today = Timestamp::now().strftime("%F");
    let report = format!("/usage/report?from=0&to={today}");
    fleet.until("the period is not final", |it| it.nodes[FAR].read(&report)["final"] == true);
}

mod capacity {
    use super::*;

    #[test]
    #[ignore = "suite capacity: runs 35 nodes"]
    fn a_cluster_of_35_nodes_needs_few_connections() {
        let server = Server::start();
        server.stop();
        server.start_again_with(&["max_connections=20"]);
        let (_fleet, connections) = all_nodes_write(&server, 35);
        thread::sleep(Duration::from_secs(20));
        let sample = |_| {
            thread::sleep(Duration::from_millis(250));
            connections()
        };
        let most = (0..160).map(sample).max().unwrap();
        println!("35 nodes, max_connections 20: all have written, and have at most {most} connections at rest");
        assert!(most <= 10);
    }
}

mod upgrade {
    use super::*;
    use crate::harness::process::{START_LIMIT, released_program};

    #[test]
    #[ignore = "suite upgrade: needs the program of the last release"]
    fn a_condition_is_written_through_a_near_node_of_the_last_release() {
        let database = Server::shared().create_database();
        let mut fleet = near_and_far(&database, Duration::ZERO, SYDNEY);
        fleet.nodes[NEAR].stop(START_LIMIT);
        fleet.nodes[NEAR].program = Some(released_program());
        fleet.nodes[NEAR].start_ready();
        wait_until_forwarding(&fleet);

        let forwarded = fleet.metric(FAR, FORWARDED);
        let plugin = json!({"name": "cors", "condition": "http.path != '/'"});
        fleet.nodes[FAR].write_everywhere("PUT", "/plugins/cors", plugin.clone());
        assert!(fleet.metric(FAR, FORWARDED) > forwarded);
        assert_eq!(fleet.nodes[NEAR].read("/plugins/cors")["condition"], plugin["condition"]);
    }
}
