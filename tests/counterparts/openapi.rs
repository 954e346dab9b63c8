//! The OpenAPI description is valid, and the requests and responses of all its operations conform to it.

use crate::counterparts::python;
use crate::harness::fleet::SECRET;
use crate::harness::process::{Node, START_LIMIT, free_address};

const TOKEN: &str = "3f1c9a7e5b2d4086a1c3e5f7092b4d6f";

#[test]
fn all_operations_behave_as_described() {
    let mut script = python::script("openapi.py");
    let mesh = free_address().to_string();
    let node = Node::started([
        ("database", "embedded"),
        ("cluster_listen", &mesh),
        ("cluster_seeds", &mesh),
        ("cluster_secret", SECRET),
    ]);
    let mut declarative = Node::new([("database", "off"), ("admin_token", TOKEN)]);
    declarative.start();
    declarative.wait_for("the Admin API does not respond", START_LIMIT, |node| node.get(node.admin, "/").is_ok());
    let strict = Node::started([("database", "embedded")]);
    strict.admin_ok("POST", "/cluster/strict", &serde_json::Value::Null);
    strict.wait_for_log("wrote the weights of strict limits");
    let addresses = [node.admin, node.proxy, strict.admin, declarative.admin].map(|address| address.to_string());
    let report = python::json_output(script.args(addresses).arg(TOKEN));
    assert_eq!(report["problems"], serde_json::json!([]), "{report:#}");
    assert!(report["operations"].as_u64().unwrap() > 300, "{report}");
}
