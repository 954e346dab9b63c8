//! Secrets in code, in the values of transformers and in URLs are masked for the role `admin`, too.

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::process::Node;
use crate::harness::requests::send;
use crate::harness::time_limits::WAIT_MAX;
use crate::rollouts;
use crate::secrets::declared::MARKER;
use crate::secrets::gateway::Outputs;

#[test]
fn changes_are_shown_masked_and_go_back_with_their_values() {
    let node = Node::started([("database", "embedded")]);
    let outputs = Outputs::default();
    let inspect = |method: &str, path: &str| {
        let response = node.admin(method, path, &Value::Null).unwrap();
        assert_eq!(response.status, 200, "{path}: {}", response.text());
        outputs.add(path, &response.body);
        response
    };
    let server = Backend::responding_ok().address;
    let pair = [format!("Authorization:Bearer {MARKER}")];
    let code = format!("return '{MARKER}'");
    let plugins = [
        ("request-transformer", json!({"add": {"headers": pair, "body": pair}, "append": {"querystring": pair}})),
        ("request-transformer-advanced", json!({"replace": {"uri": format!("/{MARKER}:a")}})),
        ("response-transformer", json!({"add": {"headers": pair}, "replace": {"json": pair}})),
        ("response-transformer-advanced", json!({"replace": {"body": format!("{MARKER}:a")}})),
        ("post-function", json!({"log": [code]})),
        ("udp-log", json!({"host": server.ip(), "port": server.port(), "custom_fields_by_lua": {"a": code}})),
        ("zipkin", json!({"http_endpoint": format!("http://a:{MARKER}@{server}/?key={MARKER}")})),
        ("redirect", json!({"location": format!("http://{server}/?a={MARKER}@{MARKER}")})),
    ];
    let plugin = |(name, config): (&str, Value)| ("POST /plugins", json!({"name": name, "config": config}));
    let mut writes = plugins.map(plugin).to_vec();
    writes.push(("POST /routes", json!({"headers": {"x-secret": [MARKER]}})));
    writes.push(("POST /upstreams", json!({"name": "u", "healthchecks": {"active": {"headers": {"a": [MARKER]}}}})));

    rollouts::fill(&node, "next", &writes);
    let shown = inspect("GET", "/rollouts/next").text();
    inspect("GET", "/console/rollouts/next");
    inspect("POST", "/rollouts/next/commit");
    let stored = node.read("/plugins");
    for plugin in stored["data"].as_array().unwrap() {
        let page = format!("/console/config/plugins/{}", plugin["id"].as_str().unwrap());
        inspect("GET", &page);
        assert!(node.get(node.admin, &format!("{page}?secrets=shown")).unwrap().text().contains(MARKER));
    }

    // The second round takes the first one back.
    for _ in 0..2 {
        let history = inspect("GET", "/history").json().unwrap();
        let entry = format!("/history/{}", history["data"][0]["id"].as_str().unwrap());
        for path in [&*entry, &format!("/console{entry}"), "/console/history", "/audit"] {
            inspect("GET", path);
        }
        inspect("POST", "/history/restore?to=1h&dry_run=1");
        inspect("POST", &format!("{entry}/revert"));
    }
    outputs.assert_no_secret(&[]);
    assert!(shown.contains("Authorization:******"), "{shown}");
    assert_eq!(node.read("/plugins"), stored);
}

#[test]
fn failures_quote_neither_code_nor_values() {
    let mut node = Node::started([("database", "embedded"), ("untrusted_lua", "on")]);
    node.admin_ok("PUT", "/services/s", &json!({"url": Backend::responding_ok().url()}));
    let header = |value: String| json!({"add": {"headers": [format!("a:{value}")]}});
    let cases = [
        ("pre-function", json!({"access": [format!("local key='{MARKER}'\nkong.log.err('a') error('boom')")]})),
        ("pre-function", json!({"access": [format!("loadstring([[local key='{MARKER}' error('a')]])()")]})),
        ("request-transformer", header(format!("$('{MARKER}' .. nil)"))),
        ("request-transformer", header(format!("$(1 '{MARKER}')"))),
        ("request-transformer", header(format!("{MARKER}$(query_params.a)"))),
        ("request-transformer", json!({"replace": {"uri": MARKER}})),
        ("response-transformer", header(format!("{MARKER}\u{1}"))),
    ];
    for (number, (name, config)) in cases.iter().enumerate() {
        node.admin_ok("PUT", &format!("/services/s/routes/r{number}"), &json!({"paths": [format!("/{number}")]}));
        node.admin_ok("POST", &format!("/routes/r{number}/plugins"), &json!({"name": name, "config": config}));
        assert_eq!(send(node.proxy, "GET", &format!("/{number}?a=%01"), &[], "").status, 500, "{config}");
    }

    let failures = |node: &Node| node.read("/cluster/failures")["data"].take();
    node.wait_for("a failure is missing", WAIT_MAX, |node| failures(node).as_array().unwrap().len() == cases.len());
    let shown = failures(&node).to_string();
    assert!(shown.contains(":2: boom"), "{shown}");

    node.stop(WAIT_MAX);
    let outputs = Outputs::default();
    outputs.add("failures", shown);
    outputs.add("error log", node.log());
    outputs.assert_no_secret(&[]);
}
