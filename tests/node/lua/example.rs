//! The plugin `token-check` of the documentation.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use serde_json::json;

use crate::commands::command::check;
use crate::harness::backend::{Backend, response};
use crate::harness::process::Node;
use crate::lua::plugin_folder::add_route;
use crate::scenario::client::Client;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/traffic/lua");

/// Returns the settings with which a node loads the plugin.
pub fn settings() -> Vec<(String, String)> {
    vec![("plugins".into(), "bundled,token-check".into()), ("lua_package_path".into(), format!("{FOLDER}/?.lua"))]
}

#[test]
fn the_example_asks_once_for_each_token_and_fails_closed() {
    let calls = Arc::new(AtomicUsize::new(0));
    let counted = calls.clone();
    let identities = Backend::answering(move |request| {
        counted.fetch_add(1, Ordering::SeqCst);
        let known = [("Bearer good", 200), ("Bearer bad", 401)].into_iter().find(|it| request.head.contains(it.0));
        response(known.map_or(500, |(_, status)| status), "", r#"{"user":"ann"}"#)
    });
    let (backend, node) = (Backend::responding_ok(), Node::started(settings()));
    add_route(&node, "r", &backend.url(), &[("token-check", json!({"url": identities.url(), "timeout": 30_000}))]);
    let status = |token: &str| {
        let headers = [("Authorization".to_owned(), format!("Bearer {token}")), ("X-User".into(), "root".into())];
        Client::new(node.proxy, false).request("GET", "/r", &headers, b"", Duration::from_secs(60)).unwrap().status
    };
    assert_eq!(["good", "good", "bad", "bad", "odd", "odd"].map(status), [200, 200, 401, 401, 503, 503]);
    assert_eq!(calls.load(Ordering::SeqCst), 4);
    let forwarded = backend.last_head().to_lowercase();
    assert!(forwarded.contains("x-user: ann") && !forwarded.contains("root"), "{forwarded}");
    assert_eq!(node.status_of("/r"), 401);
    check(&node, &format!("plugin check {FOLDER}"), 0, "token-check: tidegate has all that the code needs", "");
}
