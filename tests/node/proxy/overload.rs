//! A node that lacks CPU time slows the heaviest client, serves the others, and reports a problem.

use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::Instant;

use serde_json::json;

use crate::harness::backend::Backend;
use crate::harness::process::Node;
use crate::harness::requests;
use crate::harness::time_limits::WAIT_MAX;
use crate::scenario::client::Response;

/// Number of requests to `/costly` that take a worker 1.5 s.
const CONNECTIONS: usize = 150;
/// Keeps the worker busy for 10 ms.
const COSTLY: &str = "ngx.update_time() local done = ngx.now() + 0.01 repeat ngx.update_time() until ngx.now() >= done";

/// Starts a node with one worker and the routes `/cheap` and `/costly`.
fn start(backend: &Backend) -> Node {
    let node =
        Node::started([("database", "embedded"), ("nginx_worker_processes", "1"), ("trusted_ips", "127.0.0.0/8")]);
    node.admin_ok("PUT", "/services/app", &json!({"url": backend.url()}));
    for name in ["cheap", "costly"] {
        node.admin_ok("POST", "/services/app/routes", &json!({"name": name, "paths": [format!("/{name}")]}));
    }
    node.admin_ok("POST", "/routes/costly/plugins", &json!({"name": "pre-function", "config": {"access": [COSTLY]}}));
    node
}

/// Sends a request of the client with this IP address, on a new connection.
fn get(proxy: SocketAddr, client: &str, path: &str) -> Response {
    requests::get(proxy, path, &[("X-Real-IP", client)])
}

fn is_full(node: &Node) -> bool {
    node.read("/cluster")["problems"].to_string().contains("the node is full: it lacks CPU time")
}

#[test]
fn a_pool_of_connections_is_slowed_but_not_refused_and_the_lag_is_reported() {
    let backend = Backend::responding_ok();
    let node = start(&backend);
    let proxy = node.proxy;
    let has_ended = AtomicBool::new(false);
    let began = Instant::now();
    let goes_on = || !has_ended.load(Relaxed) && began.elapsed() < WAIT_MAX;

    thread::scope(|scope| {
        for _ in 0..CONNECTIONS {
            scope.spawn(|| {
                while goes_on() {
                    assert_eq!(get(proxy, "192.0.2.1", "/costly").status, 200);
                }
            });
        }
        while goes_on() && !is_full(&node) {
            assert_eq!(get(proxy, "192.0.2.2", "/cheap").status, 200);
        }
        has_ended.store(true, Relaxed);
    });

    assert!(is_full(&node), "{}", node.log());
    assert_eq!(node.metric("tidegate_requests_shed_total{limit=\"cpu\"}"), Some(0.0));
}

#[test]
fn a_burst_is_served_whole() {
    let backend = Backend::responding_ok();
    let node = start(&backend);
    let proxy = node.proxy;
    thread::scope(|scope| {
        for _ in 0..2 * CONNECTIONS {
            scope.spawn(|| assert_eq!(get(proxy, "192.0.2.1", "/costly").status, 200));
        }
    });
}
