//! Regexes with Unicode classes are small, and count from their validation to their deletion.

use serde_json::{Value, json};

use crate::commands::command::check;
use crate::harness::backend::Backend;
use crate::harness::process::Node;
use crate::harness::requests::get;
use crate::harness::time_limits::WAIT_MAX;
use crate::storage::counted_memory::{counted_mb, node_with};

fn routes(count: usize, pattern: &str, url: &str) -> Value {
    let routes = Value::from_iter((0..count).map(|number| json!({ "paths": [format!("~/a{number}/{pattern}$")] })));
    json!({ "_format_version": "3.0", "services": [{ "url": url, "routes": routes }] })
}

#[test]
fn a_unicode_class_matches_in_little_memory_which_a_deletion_frees() {
    let backend = Backend::responding_ok();
    let mut node = node_with(&routes(100, r"[\w-]{1,64}", &backend.url()), "traditional_compatible");
    let status = |target: &str| get(node.proxy, target, &[]).status;
    assert_eq!(["/a1/ann", "/a2/größe-中", "/a3/€"].map(status), [200, 200, 404]);
    assert!((1.0..3.0).contains(&counted_mb(&node)), "{}", counted_mb(&node));

    node.admin_ok("POST", "/config", &routes(1, "x", &backend.url()));
    node.wait_for("the regexes still count", WAIT_MAX, |node| counted_mb(node) < 0.5);
}

#[test]
fn a_large_regex_is_refused_also_in_the_place_of_a_longer_text() {
    let mut node = Node::new([("database", "embedded")]);
    node.limits = Some("ulimit -m 32768".to_owned());
    let node = node.into_ready();
    node.admin_ok("POST", "/routes", &json!({ "name": "a", "paths": [format!("/{}", "a".repeat(100))] }));

    let paths = Value::from_iter((0..3).map(|number| format!(r"~/{number}/(?!x)\w{{1,64}}")));
    assert_eq!(node.admin("PATCH", "/routes/a", &json!({ "paths": paths })).unwrap().status, 507);
}

#[test]
fn regexes_that_do_not_fit_are_refused_and_leave_their_room() {
    let mut node = Node::new([("database", "off")]);
    // The configuration has room for 3 MiB.
    node.limits = Some("ulimit -m 16384".to_owned());
    node.start();
    node.wait_for_log(" serves ");

    let status =
        |count| node.admin("POST", "/config", &routes(count, r"[\w-]{1,64}", "http://127.0.0.1:1")).unwrap().status;
    assert_eq!(status(300), 507);
    assert_eq!(status(1), 201);
}

#[test]
fn schemas_share_a_pattern_and_count_it_once() {
    let node = Node::started([("database", "embedded")]);
    for number in 0..5 {
        let schema = json!({ "title": number.to_string(), "pattern": r"^[\p{L}\p{M}' .-]{1,100}$" });
        add_validator(&node, &number.to_string(), &schema);
    }
    assert!(counted_mb(&node) < 2.0, "{}", counted_mb(&node));
}

#[test]
fn a_node_that_has_got_less_memory_refuses_a_restart_but_replaces_a_large_schema_by_a_small_one() {
    let mut node = Node::started([("database", "embedded")]);
    // The entity is short, but counts as more than 100 MB.
    let patterns = [r"^(?!a)\p{L}{1,90}$", r"^(?!b)\p{L}{1,90}$", r"^(?!c)\p{L}{1,90}$"];
    let schema = json!({ "anyOf": patterns.map(|pattern| json!({ "pattern": pattern })) });
    let validator = add_validator(&node, "a", &schema);
    node.kill();
    node.limits = Some("ulimit -m 131072".to_owned());
    node.start_ready();
    assert!(counted_mb(&node) > 100.0, "{}", counted_mb(&node));

    node.change_setting("real_ip_recursive", "on");
    check(&node, "reload", 1, "", "both processes would not fit into memory");
    node.admin_ok("PATCH", &validator, &json!({ "config": { "body_schema": r#"{"pattern":"^a+$"}"# } }));
}

/// Adds a route that validates bodies, and returns the path of its plugin.
fn add_validator(node: &Node, name: &str, schema: &Value) -> String {
    node.admin_ok("POST", "/routes", &json!({ "name": name, "paths": [format!("/{name}")] }));
    let plugin =
        json!({ "name": "request-validator", "config": { "version": "draft7", "body_schema": schema.to_string() } });
    let plugin = node.admin_ok("POST", &format!("/routes/{name}/plugins"), &plugin);
    format!("/plugins/{}", plugin["id"].as_str().unwrap())
}
