//! The conditions of single consumers take no memory in routes.

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::requests::get;
use crate::storage::counted_memory::{counted_mb, node_with};

#[test]
fn a_condition_of_a_consumer_on_the_route_decides_without_memory_for_each_pair() {
    let backend = Backend::responding_ok();
    let route = |number| json!({ "name": format!("r{number}"), "paths": [format!("/r{number}/")] });
    let consumer = |number| {
        json!({
            "username": format!("c{number}"),
            "keyauth_credentials": [{ "key": format!("k{number}") }],
            "plugins": [{ "name": "request-termination", "condition": format!("route.name != 'r{number}'") }],
        })
    };
    let file = json!({
        "_format_version": "3.0",
        "services": [{ "url": backend.url(), "routes": Value::from_iter((0..200).map(route)) }],
        "consumers": Value::from_iter((0..200).map(consumer)),
        "plugins": [{ "name": "key-auth" }],
    });
    let node = node_with(&file, "traditional_compatible");

    let status = |target: &str| get(node.proxy, target, &[("apikey", "k1")]).status;
    assert_eq!(["/r1/", "/r2/"].map(status), [200, 503]);
    // A value for each pair would take 4 MB more.
    assert!(counted_mb(&node) < 2.5, "{}", counted_mb(&node));
}
