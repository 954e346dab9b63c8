//! A revocation is in effect when its write has answered, however long a snapshot takes to build.

use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::process::Node;
use crate::revocations::with_key;
use crate::scenario::client::Client;

const ROUTES: usize = 1_000;
/// Time limit for a start or a write. Snapshots are built on a thread of low priority.
const LIMIT: Duration = Duration::from_secs(300);

/// Returns a configuration in which only `key` gets 200. The regular expressions differ for each key.
fn configuration(key: &str) -> Value {
    let routes = (0..ROUTES).map(|number| json!({"paths": [format!("~/{key}{number}/(?<id>[^/]+)$")]}));
    json!({
        "_format_version": "3.0",
        "routes": Vec::from_iter(routes.chain([json!({"paths": ["/"]})])),
        "plugins": [{"name": "key-auth"}, {"name": "request-termination", "config": {"status_code": 200}}],
        "consumers": [{"username": "ann", "keyauth_credentials": [{"key": key}]}],
    })
}

fn write(node: &Node, method: &str, path: &str, body: &str) {
    let headers = [("Content-Type".to_owned(), "application/json".to_owned())];
    let response = Client::new(node.admin, false).request(method, path, &headers, body.as_bytes(), LIMIT).unwrap();
    assert!(response.status < 300, "{}", response.text());
    assert!(!response.header("warning").unwrap_or_default().contains("not yet in effect"));
}

#[test]
fn a_key_that_a_configuration_replaces_is_refused_at_once() {
    let mut node = Node::new([("database", "off")]);
    node.declare(&configuration("first"));
    node.start();
    node.wait_ready(LIMIT);
    assert_eq!(with_key(&node, "first"), Some(200));

    write(&node, "POST", "/config", &configuration("second").to_string());
    assert_eq!([with_key(&node, "first"), with_key(&node, "second")], [Some(401), Some(200)]);
}

#[test]
fn a_key_that_the_first_write_after_a_start_deletes_is_refused_at_once() {
    let mut node = Node::new([("database", "embedded")]);
    node.import(&configuration("first").to_string());
    node.start();
    node.wait_ready(LIMIT);
    assert_eq!(with_key(&node, "first"), Some(200));

    // The new routes keep the build from winning the race against the next request.
    let add = |number| json!({"method": "POST", "path": "/routes", "body": {"paths": [format!("~/n{number}/[^/]+$")]}});
    let operations = (0..50).map(add).chain([json!({"method": "DELETE", "path": "/consumers/ann"})]);
    write(&node, "POST", "/batch", &Value::from_iter(operations).to_string());
    assert_eq!(with_key(&node, "first"), Some(401));
}
