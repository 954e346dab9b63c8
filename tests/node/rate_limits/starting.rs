//! A starting node obeys the limits from its first request on, whatever plugin has them and whatever its disk does.

use std::net::SocketAddr;

use serde_json::{Value, json};

use crate::harness::clock::{HOUR, MINUTE};
use crate::harness::fleet::Fleet;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, START_LIMIT, free_address, settings_of};
use crate::harness::relay::Link;
use crate::harness::streams::{LineClient, line_service};

/// Shell commands after which every write to a file fails, as on a read-only volume.
const NO_WRITES: &str = "trap '' XFSZ; ulimit -f 0";

/// Creates two distant nodes with one plugin and a route for streams, and starts the first. Returns the addresses of
/// their stream listeners.
fn first_of_two(name: &str, config: Value) -> (Fleet, [SocketAddr; 2]) {
    let routes = [json!({"protocols": ["tcp"], "sources": [{"ip": "127.0.0.1"}]})];
    let configuration = json!({
        "_format_version": "3.0",
        "services": [{"name": "lines", "url": format!("tcp://{}", line_service("a")), "routes": routes}],
        "routes": [{"name": "all", "paths": ["/"]}],
        "plugins": [{"id": "7c0e5f0e-3f0b-4d57-9d0c-0c2f6c1b9a11", "name": name, "config": config}],
    });
    let streams = [free_address(), free_address()];
    let mut fleet = Fleet::new(2, |node| {
        let settings = [
            ("database", "off".to_owned()),
            ("declarative_config_string", configuration.to_string()),
            ("stream_listen", streams[node].to_string()),
            ("untrusted_lua", "on".to_owned()),
        ];
        settings.map(|(name, value)| (name.to_owned(), value)).into()
    });
    fleet.relay.set_all(Link::delayed(100));
    fleet.clock.reserve(5 * MINUTE, HOUR);
    start(&mut fleet.nodes[0]);
    (fleet, streams)
}

fn start(node: &mut Node) {
    node.start_ready();
}

/// Returns those of ten new streams that are admitted.
fn streams(address: SocketAddr) -> Vec<LineClient> {
    let admitted = |mut client: LineClient| (client.ask("x") == "a x").then_some(client);
    (0..10).filter_map(|_| admitted(LineClient::connect(address))).collect()
}

fn admitted(node: &Node, path: &str) -> usize {
    (0..10).filter(|_| node.status_of(path) == 200).count()
}

#[test]
fn a_new_node_admits_no_stream_beyond_a_used_quota_or_the_places_in_use() {
    for config in [json!({"hour": 5}), json!({"open": 5})] {
        let (mut fleet, addresses) = first_of_two("connection-limiting", config.clone());
        let mut open = Vec::new();
        // In its first second, a process admits only a part of a quota.
        fleet.until("the limit is not used up", |_| {
            open.extend(streams(addresses[0]));
            open.len() >= 5
        });
        start(&mut fleet.nodes[1]);
        assert_eq!((open.len(), streams(addresses[1]).len()), (5, 0), "{config}");
        assert!(!fleet.nodes[1].log().contains("opening the proxy without"), "{config}");
    }
}

#[test]
fn a_new_node_continues_the_counters_of_lua_code() {
    let code = "local quota = require('tidegate.counters').new('quota', { limit = 5, window = 3600 })
                kong.response.exit(quota:hit('ann') and 200 or 429)";
    let (mut fleet, _) = first_of_two("pre-function", json!({"access": [code]}));
    let mut used = 0;
    fleet.until("the limit is not used up", |fleet| {
        used += admitted(&fleet.nodes[0], "/");
        used >= 5
    });
    start(&mut fleet.nodes[1]);
    assert_eq!((used, admitted(&fleet.nodes[1], "/")), (5, 0));
}

/// Restarts a node twice without any write, and once more with writes.
fn restarts_without_writes(mut node: Node) {
    let strict = json!({"year": 15, "policy": "cluster", "guarantee": "strict", "strict_wait_ms": 0});
    node.admin_ok("POST", "/plugins", &json!({"name": "request-termination", "config": {"status_code": 200}}));
    for name in ["free", "strict"] {
        node.admin_ok("POST", "/routes", &json!({"name": name, "paths": [format!("/{name}")]}));
    }
    node.admin_ok("POST", "/routes/strict/plugins", &json!({"name": "rate-limiting", "config": strict}));
    let view = |node: &Node| node.get(node.status, "/cluster").unwrap().json().unwrap();
    let incarnation = |node: &Node| view(node)["nodes"][0]["incarnation"].as_u64().unwrap();
    let (mut used, mut last) = (admitted(&node, "/strict"), incarnation(&node));
    for limits in [Some(NO_WRITES), Some(NO_WRITES), None] {
        assert_eq!(node.stop(START_LIMIT), Some(0));
        node.limits = limits.map(str::to_owned);
        start(&mut node);
        if limits.is_some() {
            node.wait_for("no problem", START_LIMIT, |node| view(node)["problems"].to_string().contains("prefix_disk"));
            let second = node.command("start").output().unwrap();
            assert!(String::from_utf8_lossy(&second.stderr).contains("already running"), "{second:?}");
        }
        assert_eq!(admitted(&node, "/free"), 10);
        assert!(std::mem::replace(&mut last, incarnation(&node)) < last);
        used += admitted(&node, "/strict");
    }
    assert!(used <= 15, "{used}");
    assert!(!view(&node)["problems"].to_string().contains("prefix_disk"));
}

#[test]
fn a_node_that_cannot_write_restarts_with_the_embedded_store() {
    restarts_without_writes(Node::started([("database", "embedded")]));
}

#[test]
fn a_node_that_cannot_write_restarts_with_postgres() {
    let database = Server::shared().create_database();
    restarts_without_writes(Node::started(settings_of(&database)));
}
