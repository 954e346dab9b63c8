//! Rollouts on running nodes: the header, the stages, the guard, and decK.

mod conditions;
mod evidence;
mod guard;
mod harms;
mod header;
mod interop;
mod on_call;
#[cfg(feature = "lua")]
mod random_changes;
mod samples;
mod stages;
mod stops;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::process::Node;
use crate::harness::requests;
use crate::harness::time_limits::in_time;
use crate::scenario::client::{Client, Response};

const TIMEOUT: Duration = Duration::from_secs(20);

/// Sends a request such as `GET /services` with the header of a rollout.
fn within(node: &Node, rollout: &str, line: &str, body: Value) -> Response {
    let (method, path) = line.split_once(' ').unwrap();
    let headers = [("Tidegate-Rollout", rollout), ("Content-Type", "application/json")];
    let body = if body.is_null() { String::new() } else { body.to_string() };
    requests::send(node.admin, method, path, &headers, body)
}

/// Creates a rollout with these writes.
pub fn fill(node: &Node, name: &str, writes: &[(&str, Value)]) {
    node.admin_ok("POST", "/rollouts", &json!({ "name": name }));
    for (line, body) in writes {
        let response = within(node, name, line, body.clone());
        assert!(response.status < 300, "{line}: {}", response.text());
    }
}

pub fn start(node: &Node, name: &str, stages: Value) {
    node.admin_ok("POST", &format!("/rollouts/{name}/start?wait=all"), &json!({ "stages": stages }));
}

fn show(node: &Node, name: &str) -> Value {
    node.read(&format!("/rollouts/{name}"))
}

/// Creates a rollout, and starts it in one stage that may end at once. Returns the warnings.
fn try_out(node: &Node, name: &str, writes: &[(&str, Value)], accept: &[&str]) -> String {
    try_out_for(0, node, name, writes, accept)
}

/// As `try_out`, with a stage of at least this many seconds.
fn try_out_for(seconds: u64, node: &Node, name: &str, writes: &[(&str, Value)], accept: &[&str]) -> String {
    fill(node, name, writes);
    let body = json!({"stages": [{"seconds": seconds}], "accept": accept});
    let started = node.admin("POST", &format!("/rollouts/{name}/start?wait=all"), &body).unwrap();
    assert_eq!(started.status, 200, "{}", started.text());
    started.header("warning").unwrap_or_default().to_owned()
}

/// Sends requests for each path in turn, and returns their statuses; 0 for one without a whole response.
fn send(node: &Node, paths: &[&str], rounds: usize) -> Vec<u16> {
    let mut client = Client::new(node.proxy, false);
    let mut status = |path| client.request("GET", path, &[], b"", TIMEOUT).map_or(0, |response| response.status);
    paths.repeat(rounds).into_iter().map(&mut status).collect()
}

/// Keeps `traffic` going until the state and the reason of a rollout contain `text`, as in `aborted: on the node`.
#[track_caller]
fn until(node: &Node, name: &str, text: &str, mut traffic: impl FnMut()) -> Value {
    let begun = Instant::now();
    loop {
        let shown = show(node, name);
        let line = format!("{}: {}", shown["state"].as_str().unwrap(), shown["reason"].as_str().unwrap_or_default());
        if line.contains(text) {
            return shown;
        }
        assert!(shown["state"] == "running" && in_time(begun.elapsed(), TIMEOUT), "no '{text}' in {line}\n{shown}");
        traffic();
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn abort(node: &Node, name: &str) -> Value {
    node.admin_ok("POST", &format!("/rollouts/{name}/abort"), &Value::Null)
}

/// Starts a service that sends `response` after `delay`, on connections that stay open.
fn answering(delay: Duration, response: impl Fn(&str) -> String + Send + Sync + 'static) -> Backend {
    Backend::answering(move |request| {
        std::thread::sleep(delay);
        response(&request.head)
    })
}

fn with_status(status: u16) -> String {
    format!("HTTP/1.1 {status} X\r\nContent-Type: text/plain\r\nContent-Length: 2\r\n\r\nok")
}

/// Returns the write that sends the requests for `/orders` to another address.
fn moving_orders(to: SocketAddr) -> (&'static str, Value) {
    ("PATCH /services/orders", json!({"port": to.port()}))
}

/// Creates the services and routes `shop` and `orders`, with the paths `/shop` and `/orders`.
fn publish(node: &Node, backend: &Backend) {
    for name in ["shop", "orders"] {
        node.admin_ok("POST", "/services", &json!({"name": name, "url": backend.url(), "retries": 0}));
        let route = json!({"name": name, "paths": [format!("/{name}")]});
        node.admin_ok("POST", &format!("/services/{name}/routes?wait=all"), &route);
    }
}

/// Returns the write that makes responses have the header `X-New`.
fn marking() -> (&'static str, Value) {
    ("POST /plugins", json!({"name": "response-transformer", "config": {"add": {"headers": ["X-New:1"]}}}))
}

#[track_caller]
fn assert_error(response: &Response, status: u16, text: &str) {
    assert!(response.status == status && response.text().contains(text), "{} {}", response.status, response.text());
}
