//! Purges and writes outdate the stored responses of all nodes, without the database and after a partition.

use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::backend::{Backend, response};
use crate::harness::fleet::Fleet;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, settings_of};
use crate::harness::requests;
use crate::harness::tcp_relay::TcpRelay;
use crate::scenario::client::Response;

const LIMIT: Duration = Duration::from_secs(60);

fn service() -> Backend {
    Backend::always(response(
        200,
        "Content-Type: text/plain\r\nCache-Control: max-age=3600\r\nVary: Accept-Language\r\n",
        "ok",
    ))
}

/// Only the route for reads has the cache.
fn configure(node: &Node, backend: &Backend) {
    let config = json!({"strategy": "memory", "cache_control": true});
    node.admin_ok("POST", "/services", &json!({"name": "s", "url": backend.url()}));
    node.admin_ok("POST", "/services/s/routes", &json!({"name": "reads", "methods": ["GET"]}));
    node.admin_ok("POST", "/services/s/routes", &json!({"name": "writes", "methods": ["PUT"]}));
    let plugin = json!({"name": "proxy-cache", "config": config});
    node.admin_ok("POST", "/routes/reads/plugins?wait=all&timeout_ms=20000", &plugin);
}

fn send(node: &Node, method: &str, target: &str, language: &str) -> Response {
    requests::send(node.proxy, method, target, &[("Host", "a.test"), ("Accept-Language", language)], "")
}

/// Requests two variants of a path, and returns the number of hits.
fn hits(node: &Node, path: &str) -> usize {
    let responses = [send(node, "GET", path, "de"), send(node, "GET", &format!("{path}?page=2"), "en")];
    responses.iter().filter(|response| response.header("x-cache-status") == Some("Hit")).count()
}

#[test]
fn purges_and_writes_reach_all_nodes_without_the_database() {
    let database = Server::shared().create_database();
    let forwarder = TcpRelay::to(database.port);
    let settings = [settings_of(&database), vec![("pg_port".to_owned(), forwarder.port.to_string())]].concat();
    let fleet = Fleet::start(3, |_| settings.clone());
    let backend = service();
    configure(&fleet.nodes[0], &backend);
    forwarder.close();

    let purge = |selection: &str| fleet.admin(0, "DELETE", &format!("/proxy-cache{selection}"), Value::Null);
    let stored = |node: usize| ["/x/1", "/x/2", "/y"].map(|path| hits(&fleet.nodes[node], path));
    assert_eq!([stored(1), stored(2)], [[0; 3]; 2]);
    let key = send(&fleet.nodes[2], "GET", "/y", "de").header("x-cache-key").unwrap().to_owned();
    for (selection, expected) in [
        (&*format!("/{key}"), [2, 2, 1]),
        ("?url=http://a.test/x/1", [0, 2, 2]),
        ("?prefix=/x/", [0, 0, 2]),
        ("?prefix=http://b.test", [2, 2, 2]),
        ("", [0, 0, 0]),
    ] {
        assert_eq!(purge(selection).status, 204, "{selection}");
        assert_eq!([stored(1), stored(2)], [expected; 2], "{selection}");
    }
    assert_eq!(purge(&format!("/{:064}", 1)).status, 404);

    send(&fleet.nodes[1], "PUT", "/x/1", "fr");
    assert_eq!(stored(1), [0, 2, 2]);
    fleet.until("the write has not arrived", |fleet| hits(&fleet.nodes[2], "/x/1") < 2);

    // Node 2 can get these only from node 1.
    fleet.relay.partition(&[&[0, 1], &[2]]);
    send(&fleet.nodes[0], "PUT", "/x/2", "fr");
    let purged = purge("?url=/y");
    assert!(purged.status == 204 && purged.header("warning").unwrap().contains("has not confirmed"));
    assert_eq!(stored(2)[1..], [2, 2]);
    fleet.relay.heal();
    fleet.relay.cut(0, 2);
    for path in ["/x/2", "/y"] {
        fleet.until("a missed purge is not fetched", |fleet| hits(&fleet.nodes[2], path) < 2);
    }
    assert_eq!(hits(&fleet.nodes[2], "/x/1"), 2);
}

#[test]
fn a_written_url_stays_out_of_the_cache_of_all_nodes_while_replicas_lag() {
    let fleet = Fleet::start(2, |_| vec![("database".to_owned(), "embedded".to_owned())]);
    let backend = service();
    configure(&fleet.nodes[0], &backend);
    let plugins = fleet.nodes[0].read("/plugins");
    let plugin = format!("/plugins/{}?wait=all&timeout_ms=20000", plugins["data"][0]["id"].as_str().unwrap());
    let set_lag =
        |lag: &str| fleet.nodes[0].admin_ok("PATCH", &plugin, &json!({"tags": [format!("replica-lag:{lag}")]}));
    let status = |node: &Node, path| send(node, "GET", path, "de").header("x-cache-status").unwrap().to_owned();
    set_lag("60s");

    send(&fleet.nodes[0], "PUT", "/x", "de");
    fleet.until("the write has not arrived", |fleet| status(&fleet.nodes[1], "/x") == "Bypass");
    for node in &fleet.nodes {
        assert_eq!(["/x", "/x", "/y", "/y"].map(|path| status(node, path)), ["Bypass", "Bypass", "Miss", "Hit"]);
    }

    set_lag("100ms");
    for node in &fleet.nodes {
        fleet.until("the URL is not stored again", |_| status(node, "/x") == "Hit");
    }
}

#[test]
fn a_node_outside_the_cluster_gets_purges_through_the_database() {
    let database = Server::shared().create_database();
    let settings = [settings_of(&database), vec![("db_update_frequency".to_owned(), "0.2".to_owned())]].concat();
    let fleet = Fleet::start(2, |_| settings.clone());
    let here = &fleet.nodes[0];
    let backend = service();
    configure(here, &backend);
    let mut there = Node::started(settings);
    assert_eq!(["/x", "/y"].map(|path| hits(&there, path)), [0, 0]);

    assert_eq!(here.admin("DELETE", "/proxy-cache?url=/x", &Value::Null).unwrap().status, 204);
    there.wait_for("the purge has not arrived", LIMIT, |there| hits(there, "/x") < 2);
    assert_eq!(hits(&there, "/y"), 2);
}
