//! The setting `unsupported_plugins` of earlier releases stays valid, although every bundled plugin runs.

use serde_json::json;

use crate::harness::backend::Backend;
use crate::harness::process::Node;

#[test]
fn a_plugin_that_was_stored_without_effect_runs() {
    let backend = Backend::responding_ok();
    let node = Node::started([("unsupported_plugins", "store")]);
    node.admin_ok("POST", "/services", &json!({"name": "s", "url": backend.url()}));
    node.admin_ok("POST", "/services/s/routes", &json!({"paths": ["/r"]}));
    let plugin = json!({"name": "ai-prompt-guard", "config": {"deny_patterns": ["a"]}});
    let response = node.admin("POST", "/services/s/plugins", &plugin).unwrap();
    assert_eq!((response.status, response.header("warning")), (201, None));
    assert_eq!(node.status_of("/r"), 400, "the request has no prompt");
}
