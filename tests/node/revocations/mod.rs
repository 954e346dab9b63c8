//! Revoked stays revoked: through starts, partitions and rollouts.

mod blocked_users;
mod blocks;
mod conflicts;
mod floods;
mod partitions;
mod slow_builds;
mod starts;

use std::net::SocketAddr;

use serde_json::{Value, json};

use crate::harness::process::{Node, START_LIMIT};
use crate::scenario::client::Client;

/// Creates a route that answers 200 to a valid key, the consumer `ann` with these keys, and `ben` with the key `blocked`.
fn protect(node: &Node, keys: &[&str]) {
    node.admin_ok("POST", "/routes", &json!({"paths": ["/"]}));
    node.admin_ok("POST", "/plugins", &json!({"name": "key-auth"}));
    node.admin_ok("POST", "/plugins", &json!({"name": "request-termination", "config": {"status_code": 200}}));
    node.admin_ok("POST", "/consumers", &json!({"username": "ann"}));
    node.admin_ok("POST", "/consumers", &json!({"username": "ben"}));
    node.admin_ok("POST", "/consumers/ben/key-auth", &json!({"key": "blocked"}));
    for key in keys {
        node.admin_ok("POST", "/consumers/ann/key-auth", &json!({ "key": key }));
    }
}

/// Creates the admin token `ci`, and returns its secret.
fn create_token(node: &Node) -> String {
    let token = node.admin_ok("POST", "/admin_tokens", &json!({"name": "ci", "role": "admin"}));
    token["token"].as_str().unwrap().to_owned()
}

fn delete(node: &Node, path: &str) {
    node.admin_ok("DELETE", path, &Value::Null);
}

fn with_key(node: &Node, key: &str) -> Option<u16> {
    status(node.proxy, "apikey", key)
}

fn with_token(node: &Node, token: &str) -> Option<u16> {
    status(node.admin, "Kong-Admin-Token", token)
}

/// Returns the status of a request with one header; `None` if the port is closed.
fn status(address: SocketAddr, name: &str, value: &str) -> Option<u16> {
    let headers = [(name.to_owned(), value.to_owned())];
    let response = Client::new(address, false).request("GET", "/services", &headers, b"", START_LIMIT);
    response.ok().map(|response| response.status)
}
