//! Rollouts on running nodes: the header, the stages, the guard, and decK.

mod deck;
mod guard;
mod header;
#[cfg(feature = "lua")]
mod random_changes;
mod samples;
mod stages;

use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::process::Node;
use crate::scenario::client::{Client, Response};

const TIMEOUT: Duration = Duration::from_secs(20);

/// Sends a request such as `GET /services` with the header of a rollout.
fn within(node: &Node, rollout: &str, line: &str, body: Value) -> Response {
    let (method, path) = line.split_once(' ').unwrap();
    let headers = [("Tidegate-Rollout", rollout), ("Content-Type", "application/json")];
    let headers = headers.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let body = if body.is_null() { String::new() } else { body.to_string() };
    Client::new(node.admin, false).request(method, path, &headers, body.as_bytes(), TIMEOUT).unwrap()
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
    node.admin_ok("GET", &format!("/rollouts/{name}"), &Value::Null)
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
