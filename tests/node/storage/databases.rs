//! Clusters whose PostgreSQL database is copied, restarted or replaced by a standby.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::fleet::{Fleet, node_name};
use crate::harness::load::beside;
use crate::harness::postgres::{Database, Server};
use crate::harness::process::{Node, START_LIMIT, settings_of};
use crate::harness::tcp_relay::TcpRelay;
use crate::scenario::client::Client;

const WAIT_ALL: &str = "?wait=all&timeout_ms=50000";
const OTHER_DATABASE: &str = "some nodes use another database than this node";
const UNDONE: &str = "the database lacks changes that were in effect";

/// Starts three nodes with a service, and the route `/both` to it.
fn start(backend: &Backend, database_of: impl Fn(usize) -> Database) -> Fleet {
    let fleet = Fleet::start(3, |node| settings_of(&database_of(node)));
    fleet.nodes[0].admin_ok("POST", "/services", &json!({ "name": "s", "url": backend.url() }));
    add_route(&fleet, 0, "both", WAIT_ALL);
    fleet
}

fn add_route(fleet: &Fleet, node: usize, name: &str, query: &str) {
    let route = json!({ "name": name, "paths": [format!("/{name}")] });
    let created = fleet.admin(node, "POST", &format!("/services/s/routes{query}"), route);
    assert_eq!(created.status, 201, "{}\n{}", created.text(), fleet.nodes[node].log());
}

fn status(proxy: SocketAddr, path: &str) -> Option<u16> {
    Client::new(proxy, false).request("GET", path, &[], b"", START_LIMIT).ok().map(|response| response.status)
}

/// Returns the status of a request on each node.
fn statuses(fleet: &Fleet, path: &str) -> Vec<u16> {
    fleet.nodes.iter().map(|node| status(node.proxy, path).unwrap_or_default()).collect()
}

/// Waits until each node shows exactly those nodes with another database whose number in `databases` differs.
fn until_grouped(fleet: &Fleet, databases: [usize; 3]) {
    let shows = |node: usize, other: usize| {
        let view = fleet.cluster_view(node);
        let member = view["nodes"].as_array().into_iter().flatten().find(|node| node["node_id"] == node_name(other));
        let expected = if databases[node] == databases[other] { "same" } else { "other" };
        member.is_some_and(|member| member["database"] == expected && member["state"] == "alive")
    };
    fleet.until("the databases are not compared", |_| (0..3).all(|node| (0..3).all(|other| shows(node, other))));
}

/// Runs `during` while a client sends requests for `path` to the proxies in `pool`, and checks that none fails.
fn without_failed_requests(pool: &Mutex<Vec<SocketAddr>>, path: &str, during: impl FnOnce()) {
    let client = |is_over: &AtomicBool| {
        let mut statuses = Vec::new();
        while !is_over.load(Ordering::SeqCst) {
            statuses.extend(pool.lock().unwrap().iter().map(|proxy| status(*proxy, path)));
            thread::sleep(Duration::from_millis(10));
        }
        statuses
    };
    let (statuses, ()) = beside(client, during);
    let failed = statuses.iter().filter(|status| **status != Some(200)).count();
    println!("{failed} of {} requests failed", statuses.len());
    assert!(failed == 0 && !statuses.is_empty(), "{statuses:?}");
}

fn epoch(database: &Database) -> String {
    database.sql("SELECT epoch FROM revision")
}

/// Returns the one configuration that a node has saved.
fn saved_file(node: &Node) -> PathBuf {
    let log = node.wait_for_log(UNDONE);
    let files = std::fs::read_dir(node.prefix()).unwrap().map(|entry| entry.unwrap().path());
    let saved: Vec<PathBuf> = files.filter(|path| path.extension().is_some_and(|ending| ending == "yml")).collect();
    assert!(saved.len() == 1 && log.contains(saved[0].to_str().unwrap()), "{saved:?}\n{log}");
    saved[0].clone()
}

#[test]
fn a_node_on_a_restored_copy_or_an_empty_database_does_not_affect_the_others() {
    let (server, backend) = (Server::shared(), Backend::responding_ok());
    let (original, copy, empty) = (server.create_database(), server.create_empty_database(), server.create_database());
    let mut fleet = start(&backend, |_| original.clone());
    copy.sql(&original.dump(&[]));
    add_route(&fleet, 0, "later", WAIT_ALL);

    let pool = Mutex::new(vec![fleet.nodes[0].proxy, fleet.nodes[1].proxy]);
    without_failed_requests(&pool, "/later", || {
        for (round, other) in [&copy, &empty].into_iter().enumerate() {
            fleet.nodes[2].restart_with("pg_database", &other.name);
            until_grouped(&fleet, [0, 0, 1]);
            // The other database gets ahead of the original.
            for number in 0..8 {
                fleet.nodes[2].admin_ok("POST", "/consumers", &json!({ "username": format!("c{number}") }));
            }
            let written = fleet.admin(0, "PUT", &format!("/consumers/original-{round}{WAIT_ALL}"), json!({}));
            let body = written.json().unwrap();
            assert_eq!((written.status, &body["missing"]), (504, &json!(["node-2"])));
            assert!(body["message"].as_str().unwrap().contains("another database"), "{body}");
            let has = |node, name: &str| fleet.admin(node, "GET", &format!("/consumers/{name}"), Value::Null).status;
            assert_eq!([0, 1, 2].map(|node| has(node, &format!("original-{round}"))), [200, 200, 404]);
            assert_eq!([0, 1, 2].map(|node| has(node, "c0")), [404, 404, 200]);
            assert_eq!(statuses(&fleet, "/later"), [200, 200, 404]);

            for (node, others) in [(0, 1.0), (1, 1.0), (2, 2.0)] {
                fleet.until("the problem is not shown", |fleet| {
                    fleet.metric(node, "tidegate_cluster_problem{code=\"other_database\"}") == 1.0
                });
                assert_eq!(fleet.metric(node, "tidegate_cluster_nodes_on_other_database"), others);
                assert_eq!(fleet.cluster_view(node)["converged"], false);
                let log = fleet.nodes[node].wait_for_log(OTHER_DATABASE);
                assert!(round > 0 || log.matches(OTHER_DATABASE).count() == 1, "{log}");
            }
            let shown = String::from_utf8(fleet.nodes[0].command("cluster status").output().unwrap().stdout).unwrap();
            assert!(shown.contains("on another database: node-2\n") && shown.contains(OTHER_DATABASE), "{shown}");
        }
        fleet.nodes[2].restart_with("pg_database", &original.name);
        fleet.until("the problem does not end", |fleet| {
            fleet.is_converged(3) && (0..3).all(|node| fleet.cluster_view(node)["problems"] == json!([]))
        });
    });
    assert_eq!([&original, &copy, &empty].map(epoch), ["1", "1", "1"]);
    assert_eq!(statuses(&fleet, "/later"), [200; 3]);
}

#[test]
fn all_nodes_move_to_a_restored_server_without_a_failed_request() {
    let (server, backend) = (Server::start(), Backend::responding_ok());
    let original = server.create_database();
    let mut fleet = start(&backend, |_| original.clone());
    // Otherwise node 0 is its own seed, and has to wait for its peers after a restart.
    let seed = fleet.relay.address(1).to_string();
    fleet.nodes[0].restart_with("cluster_seeds", &seed);
    fleet.until("node 0 does not return", |fleet| fleet.is_converged(3));
    let restored_server = server.start_from_base_backup();
    let restored = restored_server.database(&original.name);
    add_route(&fleet, 0, "later", WAIT_ALL);

    let pool = Mutex::new(fleet.nodes.iter().map(|node| node.proxy).collect::<Vec<_>>());
    without_failed_requests(&pool, "/both", || {
        for node in 0..3 {
            // As a load balancer does.
            pool.lock().unwrap().retain(|proxy| *proxy != fleet.nodes[node].proxy);
            fleet.nodes[node].restart_with("pg_port", &restored.port.to_string());
            pool.lock().unwrap().push(fleet.nodes[node].proxy);
            until_grouped(&fleet, [0, 1, 2].map(|other| usize::from(other <= node)));
            assert_eq!(statuses(&fleet, "/later"), [0, 1, 2].map(|other| if other <= node { 404 } else { 200 }));
        }
        add_route(&fleet, 1, "new", WAIT_ALL);
    });
    assert_eq!(statuses(&fleet, "/new"), [200; 3]);
    assert_eq!([&original, &restored].map(epoch), ["1", "1"]);
    // The nodes have kept what only the original had.
    assert!(std::fs::read_to_string(saved_file(&fleet.nodes[2])).unwrap().contains("/later"));
}

#[test]
fn a_restart_of_postgres_does_not_split_off_a_node_that_cannot_reach_it() {
    let (server, backend) = (Server::start(), Backend::responding_ok());
    let database = server.create_database();
    let detour = TcpRelay::to(database.port);
    let port_of = |node| if node == 2 { detour.port } else { database.port };
    let mut fleet = start(&backend, |node| Database { port: port_of(node), ..database.clone() });
    detour.close();
    for name in ["first", "second"] {
        server.stop();
        server.start_again();
        fleet.until("writes do not work again", |fleet| fleet.admin(0, "PUT", "/consumers/a", json!({})).status == 200);
        add_route(&fleet, 0, name, WAIT_ALL);
        assert_eq!(statuses(&fleet, &format!("/{name}")), [200; 3]);
        // The next process has only its local snapshot to recognise the database.
        fleet.nodes[2].stop(START_LIMIT);
        fleet.nodes[2].start();
        fleet.until("the restarted node does not join", |fleet| fleet.is_converged(3));
    }
    assert_eq!(epoch(&database), "1");
    for node in &fleet.nodes {
        assert!(!node.log().contains(OTHER_DATABASE) && !node.log().contains(UNDONE), "{}", node.log());
    }
}

#[test]
fn writes_that_a_promoted_standby_lacks_are_listed_and_can_be_imported() {
    let (primary, backend) = (Server::start(), Backend::responding_ok());
    let database = primary.create_database();
    let [replication, address, detour] = [(); 3].map(|()| TcpRelay::to(database.port));
    let standby = primary.start_standby(replication.port);
    let promoted = standby.database(&database.name);
    let port_of = |node| if node == 2 { detour.port } else { address.port };
    let fleet = start(&backend, |node| Database { port: port_of(node), ..database.clone() });
    let node = &fleet.nodes[0];
    node.admin_ok("POST", "/consumers", &json!({ "username": "ann" }));
    let key = node.admin_ok("POST", "/consumers/ann/key-auth", &json!({ "key": "revoked-secret" }));
    let key = key["id"].as_str().unwrap();
    let revision = |database: &Database| database.sql("SELECT number FROM revision");
    fleet.until("the standby does not stream", |_| revision(&promoted) == revision(&database));

    replication.close();
    node.admin_ok("DELETE", &format!("/consumers/ann/key-auth/{key}"), &Value::Null);
    node.admin_ok("PATCH", "/services/s", &json!({ "retries": 1 }));
    add_route(&fleet, 1, "lost", WAIT_ALL);
    // Node 2 never reaches the promoted server.
    detour.close();
    without_failed_requests(&Mutex::new(fleet.nodes.iter().map(|node| node.proxy).collect()), "/both", || {
        primary.stop();
        standby.promote();
        address.move_to(promoted.port);
        fleet.until("the nodes do not follow the promoted server", |fleet| {
            fleet.is_converged(3) && statuses(fleet, "/lost") == [404; 3]
        });
    });
    assert_eq!(epoch(&promoted), "2");
    for node in &fleet.nodes {
        let (log, saved) = (node.wait_for_log(UNDONE), std::fs::read_to_string(saved_file(node)).unwrap());
        assert_eq!(log.matches("undone change: ").count(), 3, "{log}");
        for line in [&format!("reappeared keyauth_credentials {key}"), "reverted services ", "removed routes "] {
            assert!(log.contains(line) && saved.contains(&format!("\n# {line}")), "{line}\n{log}\n{saved}");
        }
        assert!(log.contains("then delete the entities that reappeared"), "{log}");
        assert!(!log.contains("revoked-secret") && !log.contains(OTHER_DATABASE), "{log}");
    }

    let imported = node.command("config db_import").arg(saved_file(node)).output().unwrap();
    assert!(imported.status.success(), "{}", String::from_utf8_lossy(&imported.stderr));
    fleet.until("the import does not take effect", |fleet| statuses(fleet, "/lost") == [200; 3]);
    assert_eq!(fleet.nodes[2].read("/services/s")["retries"], 1);
    assert_eq!(epoch(&promoted), "2");
}

#[test]
fn an_empty_local_snapshot_is_compared_with_the_database() {
    let database = Server::shared().create_database();
    let mut node = Node::started(settings_of(&database));
    node.stop(START_LIMIT);
    // Rows without a new revision, as a restore of only the data adds them.
    database.sql(
        "SET tidegate.writer = 'on'; INSERT INTO entities (kind, id, doc) \
         SELECT 'consumers', id, jsonb_build_object('id', id, 'username', 'ann') FROM gen_random_uuid() AS id",
    );
    node.start();
    node.wait_for("the consumer is not read", START_LIMIT, |node| {
        node.admin("GET", "/consumers/ann", &Value::Null).is_ok_and(|response| response.status == 200)
    });
    assert_eq!(epoch(&database), "1");
}
