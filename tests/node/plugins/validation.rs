//! Request validation on real nodes: what the service receives, what a refusal costs, and what operators see.

use std::io::{BufReader, Write};
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};

use crate::harness::backend::{Backend, read_head, response};
use crate::harness::fleet::Fleet;
use crate::harness::process::{Node, START_LIMIT};
use crate::harness::requests;

const DOCUMENT: &str = "openapi: 3.1.0
paths:
  /orders/{id}:
    put:
      requestBody:
        content:
          application/json: {schema: {items: {type: integer}}}
          image/png: {}";
const JSON: &str = "Content-Type: application/json";

/// Adds a service behind `key-auth`, and its consumer `ann`. Returns the bodies that the service receives.
fn add_shop(create: impl Fn(&str, Value), plugins: &[(&str, Value)]) -> Arc<Mutex<Vec<String>>> {
    let bodies = Arc::<Mutex<Vec<String>>>::default();
    let received = Arc::clone(&bodies);
    let service = Backend::answering(move |request| {
        received.lock().unwrap().push(request.text());
        response("200 OK", "", "")
    });
    create("/services", json!({"name": "shop", "url": service.url()}));
    create("/services/shop/routes", json!({"paths": ["/shop"]}));
    create("/consumers", json!({"username": "ann"}));
    create("/consumers/ann/key-auth", json!({"key": "ann"}));
    for (name, config) in [("key-auth", json!({}))].iter().chain(plugins) {
        create("/services/shop/plugins", json!({"name": name, "config": config}));
    }
    bodies
}

/// Sends a body in chunks, and returns the head of the response.
fn put(node: &Node, headers: &str, body: &str) -> String {
    let head = format!("PUT /shop/orders/7 HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n{headers}\r\n\r\n");
    let mut socket = requests::begin(node.proxy, head);
    for chunk in body.as_bytes().chunks(50_000).chain([&b""[..]]) {
        // The node may have refused the request already.
        let _ = socket.write_all(&[format!("{:x}\r\n", chunk.len()).as_bytes(), chunk, b"\r\n"].concat());
    }
    read_head(&mut BufReader::new(socket)).unwrap().text
}

#[test]
fn only_valid_requests_arrive_and_only_they_are_charged() {
    let node = Node::started([("database", "embedded")]);
    let plugins = [
        ("oas-validation", json!({"api_spec": DOCUMENT})),
        ("quota", json!({"limits": [{"period": "year", "limit": 4}]})),
        ("rate-limiting", json!({"year": 5, "policy": "local"})),
    ];
    let bodies = add_shop(|path, entity| drop(node.admin_ok("POST", path, &entity)), &plugins);
    let long = format!("[{}1]", "1, ".repeat(40_000));
    let huge = " ".repeat(9 << 20);

    let mut expected_bodies = Vec::new();
    for (content_type, body, status) in [
        (JSON, "[1,  2.0]\n", "200"),
        (JSON, "[true]", "400"),
        (JSON, &long.replace("1]", "true]"), "400"),
        (JSON, &huge, "413"),
        ("Content-Type: text/csv", "1", "400"),
        ("Content-Type: text/csv", "", "200"),
        (JSON, &long, "200"),
        ("Content-Type: image/png", &huge, "200"),
        (JSON, "[]", "429"),
    ] {
        let head = put(&node, &format!("apikey: ann\r\n{content_type}"), body);
        assert_eq!(&head[9..12], status, "{content_type} with {} bytes", body.len());
        expected_bodies.extend((status == "200").then(|| body.to_owned()));
    }
    assert!(*bodies.lock().unwrap() == expected_bodies);

    // A stranger is refused before the node asks for the body.
    let waiting = format!("PUT /shop/orders/7 HTTP/1.1\r\nHost: a\r\n{JSON}\r\nContent-Length: 9\r\n\r\n");
    let head = read_head(&mut BufReader::new(requests::begin(node.proxy, waiting))).unwrap();
    assert!(head.text.starts_with("HTTP/1.1 401"));

    let failures = node.read("/cluster/failures").to_string();
    assert!(failures.contains("the body at /0 must be an integer"), "{failures}");
}

#[test]
fn a_refusal_that_needed_a_background_thread_counts_for_rate_limits() {
    let node = Node::started([("database", "embedded")]);
    let plugins = [("oas-validation", json!({"api_spec": DOCUMENT})), ("rate-limiting", json!({"year": 2}))];
    add_shop(|path, entity| drop(node.admin_ok("POST", path, &entity)), &plugins);

    let short = "[true]".to_owned();
    let [moderate, long] = [100 << 10, 1 << 20].map(|blanks| format!("[{}true]", " ".repeat(blanks)));
    for (body, status) in [(&short, "400"), (&moderate, "400"), (&short, "400"), (&long, "400"), (&short, "429")] {
        assert_eq!(&put(&node, &format!("apikey: ann\r\n{JSON}"), body)[9..12], status, "{} bytes", body.len());
    }
}

#[test]
fn compiled_schemas_take_memory_only_while_a_plugin_has_them() {
    let mut node = Node::started([("database", "embedded")]);
    let plugin =
        node.admin_ok("POST", "/plugins", &json!({"name": "oas-validation", "config": {"api_spec": DOCUMENT}}));
    assert!(node.metric("tidegate_compiled_schemas_bytes") > Some(0.0));
    assert!(node.metric("tidegate_configuration_bytes") > node.metric("tidegate_compiled_schemas_bytes"));

    // The worker that serves a request keeps the snapshot for its next one.
    put(&node, JSON, "[1]");

    node.admin_ok("DELETE", &format!("/plugins/{}", plugin["id"].as_str().unwrap()), &Value::Null);
    node.wait_for("the schemas stay", START_LIMIT, |node| node.metric("tidegate_compiled_schemas_bytes") == Some(0.0));
}

#[test]
fn a_validation_that_notifies_shows_the_invalid_requests_of_all_nodes() {
    let fleet = Fleet::start(2, |_| Vec::new());
    let config = json!({"api_spec": DOCUMENT, "notify_only_request_validation_failure": true});
    let bodies = add_shop(|path, entity| drop(fleet.create(path, entity)), &[("oas-validation", config)]);
    for (node, body) in [(0, "[true]"), (1, "[1]"), (1, "[true]"), (1, "[true]")] {
        assert!(put(&fleet.nodes[node], &format!("apikey: ann\r\n{JSON}"), body).starts_with("HTTP/1.1 200"));
    }
    assert_eq!(bodies.lock().unwrap().len(), 4);

    let reason = "request body doesn't conform to schema: the body at /0 must be an integer";
    fleet.until("the requests of a node are missing", |fleet| {
        let list = fleet.nodes[0].read("/cluster/limits/shadow");
        let summary = |row: &Value| json!([row["identifier"], row["operation"], row["reason"], row["requests"]]);
        Vec::from_iter(list["data"].as_array().unwrap().iter().map(summary))
            == [json!(["ann", "PUT /orders/{id}", reason, 3])]
    });
    assert!(fleet.nodes[1].metrics().contains("consumer=\"ann\",operation=\"PUT /orders/{id}\"} 2\n"));
}
