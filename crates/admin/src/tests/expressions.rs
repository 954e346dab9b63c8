//! Tests of routes with the setting `router_flavor = expressions`.

use serde_json::{Value, json};
use tidegate_core::router::flavor::RouterFlavor;
use tidegate_plugins::bundled;

use crate::tests::AdminTestNode;

fn node() -> AdminTestNode {
    let plugins = bundled::declarations().with_kind(RouterFlavor::Expressions.route_kind());
    AdminTestNode::with_plugins(false, plugins, |_| {})
}

#[tokio::test]
async fn expressions_are_stored_with_their_priority() {
    let node = node();
    let route = json!({ "expression": r#"http.path ^= "/a""#, "priority": 33_820_977_671_045_i64 });
    let id = node.create("/routes", route.clone()).await;
    node.call(&format!("GET /routes/{id}"), Value::Null).await.check(200, route.clone());
    let changed = node.call(&format!("PATCH /routes/{id}"), json!({ "priority": 0 })).await;
    changed.check(200, json!({ "expression": r#"http.path ^= "/a""#, "priority": 0, "paths": null }));
    let form = node.call_with_form("POST /routes", "expression=net.dst.port+==+80&priority=7").await;
    form.check(201, json!({ "priority": 7 }));
    let ordinary = json!({ "paths": ["/b"], "sources": [{ "ip": "10.0.0.0/8" }] });
    node.call("POST /routes", ordinary).await.check(201, json!({ "expression": null, "priority": 0 }));
    let stream = json!({ "protocols": ["tls"], "expression": r#"tls.sni == "a" && net.dst.port == 1"# });
    node.call("POST /routes", stream).await.check(201, json!({}));
}

#[tokio::test]
async fn invalid_expressions_are_rejected_with_the_texts_of_kong() {
    let node = node();
    let fields = "'methods', 'hosts', 'paths', 'headers', 'snis', 'sources' or 'destinations'";
    for (route, reason) in [
        (json!({ "expression": "x == 1" }), "Unknown LHS field".to_owned()),
        (
            json!({ "expression": "http.path = 1" }),
            " --> 1:11\n  |\n1 | http.path = 1\n  |           ^---\n  |\n  = expected binary_operator".to_owned(),
        ),
        (json!({ "expression": r#"http.path == "/""#, "protocols": ["tcp"] }), "Unknown LHS field".to_owned()),
        (
            json!({ "expression": r#"http.path == "/""#, "paths": ["/"] }),
            format!("cannot set 'expression' with {fields} simultaneously"),
        ),
        (
            json!({ "expression": r#"http.path == "/""#, "regex_priority": 1 }),
            "cannot set 'regex_priority' with 'expression' simultaneously".to_owned(),
        ),
        (json!({ "paths": ["/"], "priority": 1 }), format!("cannot set 'priority' with {fields} simultaneously")),
    ] {
        let text = format!("Router Expression failed validation: {reason}");
        let expected = json!({ "message": format!("schema violation ({text})"), "fields": { "@entity": [text] } });
        node.call("POST /routes", route.clone()).await.check(400, expected.clone());
        node.call("POST /schemas/routes/validate", route).await.check(400, expected);
    }
    let text =
        "must set one of 'methods', 'hosts', 'headers', 'paths', 'snis', 'expression' when 'protocols' is 'https'";
    node.call("POST /routes", json!({})).await.check(400, json!({ "fields": { "@entity": [text] } }));
    let range = json!({ "fields": { "priority": "value should be between 0 and 70368744177663" } });
    let route = json!({ "expression": r#"http.path == "/""#, "priority": 70_368_744_177_664_i64 });
    node.call("POST /routes", route).await.check(400, range);
}

#[tokio::test]
async fn expression_and_priority_are_fields_only_in_the_flavor_expressions() {
    let names = async |node: AdminTestNode| {
        let schema = node.call("GET /schemas/routes", Value::Null).await.json();
        let fields = schema["fields"].as_array().unwrap();
        let names = fields.iter().flat_map(|field| field.as_object().unwrap().keys().cloned());
        names.collect::<Vec<_>>()
    };
    let (with, without) = (names(node()).await, names(AdminTestNode::new()).await);
    assert_eq!(with, [&without[..], &["expression".to_owned(), "priority".to_owned()]].concat());
    let unknown = json!({ "fields": { "expression": "unknown field" } });
    let route = json!({ "paths": ["/"], "expression": "x == 1" });
    AdminTestNode::new().call("POST /routes", route).await.check(400, unknown);
}
