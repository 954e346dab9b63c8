//! The header `Tidegate-Rollout`: what calls with it read and write, and conflicts with ordinary writes.

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::process::Node;
use crate::harness::requests;
use crate::rollouts::{assert_error, fill, publish, show, within};

#[test]
fn calls_with_the_header_see_and_change_only_the_rollout() {
    let (backend, node) = (Backend::responding_ok(), Node::started([("region", "fra")]));
    publish(&node, &backend);
    node.admin_ok("POST", "/consumers", &json!({"username": "ann", "tags": ["team"]}));
    let route = |name: &str| json!({"name": name, "paths": [format!("/{name}")], "tags": ["team"]});
    let batch = json!([
        {"method": "POST", "path": "/services/shop/routes", "body": route("a")},
        {"method": "POST", "path": "/services/shop/routes", "body": route("undone")},
    ]);
    let writes = [
        ("POST /batch", batch),
        ("POST /services/shop/routes", route("b")),
        ("POST /services/shop/routes?dry_run=1", route("tried")),
        ("DELETE /routes/undone", Value::Null),
        ("DELETE /routes/shop", Value::Null),
        ("PATCH /consumers/ann", json!({"tags": []})),
        ("POST /consumers/ann/key-auth", json!({"key": "ann-secret"})),
    ];
    fill(&node, "next", &writes);
    let call = |line: &str, body| within(&node, "next", line, body);
    let list = |path: &str, member: &str| {
        let (mut found, mut next) = (Vec::new(), Some(path.to_owned()));
        while let Some(page) = next.map(|path| call(&format!("GET {path}"), Value::Null).json().unwrap()) {
            found.extend(page["data"].as_array().unwrap().iter().map(|it| it[member].as_str().unwrap().to_owned()));
            next = page["next"].as_str().map(str::to_owned);
        }
        found.sort();
        found
    };
    assert_eq!(list("/routes?size=1", "name"), ["a", "b", "orders"]);
    assert_eq!([list("/routes?size=1&tags=team", "name"), list("/services/shop/routes", "name")], [["a", "b"]; 2]);
    assert_eq!(list("/tags?size=1", "entity_name"), ["routes", "routes"]);
    let explained = call("GET /debug/match?url=http://a.test/b", Value::Null);
    assert_eq!(
        (&explained.json().unwrap()["route"]["name"], explained.header("tidegate-rollout")),
        (&json!("b"), Some("next"))
    );
    let served = || ["/shop", "/a"].map(|path| node.status_of(path));
    assert_eq!(served(), [200, 404]);

    assert_error(&call("POST /services/shop/routes", route("a")), 409, "UNIQUE violation");
    assert_error(
        &call("POST /batch", json!([{"method": "DELETE", "path": "/services/shop"}])),
        400,
        "nothing was written",
    );
    assert_error(&call("POST /api-keys/hash", json!({})), 400, "without the header");
    assert_error(&within(&node, "typo", "DELETE /routes/orders", Value::Null), 404, "no rollout 'typo': create it");
    let shown = show(&node, "next");
    assert!(shown["change_count"] == 5 && !shown.to_string().contains("ann-secret"), "{shown}");

    let entries = || node.read("/history")["data"].as_array().unwrap().len();
    let earlier = entries();
    assert_eq!(node.admin_ok("POST", "/rollouts/next/commit", &json!({}))["state"], "committed");
    assert_eq!((served(), entries()), ([404, 200], earlier + 1));
    assert_error(&call("DELETE /routes/a", Value::Null), 409, "is committed");
    assert_error(&node.admin("POST", "/rollouts/next/abort", &json!({})).unwrap(), 409, "history revert");

    let conflicts = [
        (
            ("PATCH /routes/a", json!({"tags": []})),
            ("PATCH /routes/a", json!({"tags": ["x"]})),
            "routes 'a' was written",
        ),
        (("POST /routes", route("c")), ("POST /routes", route("c")), "UNIQUE violation"),
        (("POST /routes/b/plugins", json!({"name": "cors"})), ("DELETE /routes/b", Value::Null), "does not reference"),
        (("DELETE /consumers/ann", Value::Null), ("POST /consumers/ann/key-auth", json!({})), "was added"),
    ];
    for (staged, (line, body), expected) in conflicts {
        fill(&node, "conflict", &[staged]);
        let (method, path) = line.split_once(' ').unwrap();
        node.admin_ok(method, path, &body);
        assert_error(&node.admin("POST", "/rollouts/conflict/start", &json!({"stages": [{}]})).unwrap(), 409, expected);
        assert_error(&node.admin("POST", "/rollouts/conflict/commit", &json!({})).unwrap(), 409, expected);
        node.admin_ok("DELETE", "/rollouts/conflict", &Value::Null);
    }
}

#[test]
fn a_write_with_a_misspelt_header_is_refused() {
    let node = Node::started([("database", "embedded")]);
    for name in ["Tidegate-Rolout", "X-Tidegate-Rollout", "Tidegate_Rollout"] {
        let put = requests::send(node.admin, "PUT", "/consumers/ann", &[(name, "next")], "");
        assert_error(&put, 400, "is called Tidegate-Rollout");
    }
}
