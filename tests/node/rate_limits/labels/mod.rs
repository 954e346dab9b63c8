//! Plugins with labels, such as `rate-limiting.login`: equal names replace each other, and different names add up.

mod cluster;
mod model;
mod twice;

use serde_json::{Value, json};

use crate::harness::process::Node;

#[test]
fn a_name_with_an_impossible_label_is_refused_with_the_reason() {
    let node = Node::started([("database", "embedded")]);
    for (name, reason) in [
        ("key-auth.second", "key-auth cannot have a label, because it identifies the client"),
        ("proxy-cache.second", "because a response is stored once; write 'proxy-cache'"),
        ("rate-limiting.Login", "has the label 'Login': a label has 1 to 40 lower-case letters"),
        ("rate-limiting.a.b", "has the label 'a.b'"),
        ("rate-limiting.", "has the label ''"),
        ("rate-limting.login", "did you mean 'rate-limiting'?"),
    ] {
        let response = node.admin("POST", "/plugins", &json!({"name": name, "config": {"minute": 1}})).unwrap();
        let shown = format!("{} {:?}", response.text(), response.header("warning"));
        assert!(response.status == 400 && shown.contains(reason), "{name}: {shown}");
    }
    assert_eq!(node.read("/plugins")["data"], Value::Array(Vec::new()));
}

#[test]
fn a_patch_keeps_the_config_whatever_it_does_to_the_label() {
    let node = Node::started([("database", "embedded")]);
    let plugin = json!({"name": "ip-restriction", "config": {"allow": ["10.0.0.0/8"]}});
    let config = node.admin_ok("PUT", "/plugins/office", &plugin)["config"].take();
    for patch in [
        json!({"name": "ip-restriction.a"}),
        json!({"tags": ["kept"]}),
        json!({"name": "ip-restriction.b"}),
        json!({"name": "ip-restriction"}),
    ] {
        assert_eq!(node.admin_ok("PATCH", "/plugins/office", &patch)["config"], config, "{patch}");
    }
}
