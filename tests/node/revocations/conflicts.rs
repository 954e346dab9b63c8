//! Conflicts of the embedded store: the status reports them, and a write that misses a twin says so.

use serde_json::{Value, json};

use crate::harness::fleet::Fleet;
use crate::harness::process::Node;
use crate::revocations::blocks::run;
use crate::revocations::{delete, protect, with_key};

/// Runs `write` on each of two nodes while they are cut off from each other, and waits until both have all writes.
fn concurrently(fleet: &Fleet, write: impl Fn(usize, &Node)) {
    fleet.until("the nodes do not converge", |fleet| fleet.is_converged(2));
    fleet.relay.partition(&[&[0], &[1]]);
    for (number, node) in fleet.nodes.iter().enumerate() {
        write(number, node);
    }
    fleet.relay.heal();
    for node in 0..2 {
        let mark = format!("/upstreams/mark-{node}?wait=all&timeout_ms=50000");
        fleet.until("the nodes do not converge", |fleet| fleet.is_converged(2));
        assert_eq!(fleet.admin(node, "PUT", &mark, json!({})).status, 200);
    }
}

fn reporting_nodes(fleet: &Fleet) -> f64 {
    (0..2).map(|node| fleet.metric(node, r#"tidegate_cluster_problem{code="conflicts"}"#)).sum()
}

fn warning(fleet: &Fleet, method: &str, path: &str, body: Value) -> String {
    let response = fleet.admin(0, method, path, body);
    assert!(response.status < 300, "{}", response.text());
    response.header("warning").unwrap_or_default().to_owned()
}

/// Returns the id of the entity of a kind that has lost its name or key.
fn loser(node: &Node, kind: &str) -> String {
    let report = node.read("/cluster/conflicts");
    let conflict = report["conflicts"].as_array().unwrap().iter().find(|conflict| conflict["kind"] == kind);
    conflict.unwrap()["losers"][0].as_str().unwrap().to_owned()
}

#[test]
fn twin_consumers_are_a_problem_and_a_revocation_names_the_one_that_it_misses() {
    let fleet = Fleet::start(2, |_| Vec::new());
    let node = &fleet.nodes[0];
    protect(node, &[]);
    concurrently(&fleet, |number, node| {
        node.admin_ok("POST", "/consumers", &json!({"username": "eve"}));
        node.admin_ok("POST", "/consumers/eve/key-auth", &json!({"key": format!("key-{number}")}));
    });
    let twin = format!("consumers/{}", loser(node, "consumers"));
    let admitted = || ["key-0", "key-1"].iter().filter(|key| with_key(node, key) == Some(200)).count();

    fleet.until("the nodes do not report the conflict", |fleet| reporting_nodes(fleet) == 2.0);
    let status = run(node, "cluster status --check", false);
    assert!(status.contains("duplicate names or keys (1 in consumers)"), "{status}");
    node.wait_for_log(r#"problem="conflicts""#);

    assert!(run(node, "block --consumer eve", true).contains(&format!("does not apply to {twin}")));
    assert_eq!(node.admin("POST", "/erasures?dry_run=1", &json!({"consumer": "eve"})).unwrap().status, 409);
    assert_eq!(warning(&fleet, "POST", "/consumers/ben/blocks", json!({})), "");
    assert!(warning(&fleet, "DELETE", "/consumers/eve?wait=all&timeout_ms=50000", Value::Null).contains(&twin));
    assert_eq!(admitted(), 1);

    fleet.until("the problem stays", |fleet| reporting_nodes(fleet) == 0.0);
    assert_eq!(warning(&fleet, "DELETE", &format!("/{twin}"), Value::Null), "");
    assert_eq!(admitted(), 0);
}

#[test]
fn writes_of_other_kinds_name_the_twin_that_they_miss() {
    let fleet = Fleet::start(2, |_| Vec::new());
    let node = &fleet.nodes[0];
    protect(node, &[]);
    concurrently(&fleet, |_, node| {
        node.admin_ok("POST", "/services", &json!({"name": "app", "host": "app.test"}));
        node.admin_ok("POST", "/consumers/ann/key-auth", &json!({"key": "hush"}));
    });
    let [service, key] = ["services", "keyauth_credentials"].map(|kind| loser(node, kind));

    for (method, path, body, twin) in [
        ("POST", "/services/app/plugins", json!({"name": "basic-auth"}), Some(&service)),
        ("DELETE", "/services/app", Value::Null, Some(&service)),
        ("PATCH", "/services/app", json!({"name": "renamed"}), None),
        ("PATCH", "/consumers/ann/key-auth/hush", json!({"key": "a-new-and-longer-key"}), Some(&key)),
        ("DELETE", "/consumers/ann/key-auth/hush", Value::Null, None),
    ] {
        let text = warning(&fleet, method, &format!("{path}?dry_run=1"), body);
        assert_eq!(text.contains("does not apply to"), twin.is_some(), "{method} {path}: {text}");
        assert!(twin.is_none_or(|id| text.contains(id)) && !text.contains("hush"), "{method} {path}: {text}");
    }
}

#[test]
fn a_reference_to_a_deleted_entity_is_a_problem_also_after_a_restart() {
    let mut fleet = Fleet::start(2, |_| Vec::new());
    protect(&fleet.nodes[0], &[]);
    concurrently(&fleet, |number, node| match number {
        0 => delete(node, "/consumers/ann"),
        _ => _ = node.admin_ok("POST", "/consumers/ann/key-auth", &json!({"key": "late"})),
    });
    fleet.until("the nodes do not report the conflict", |fleet| reporting_nodes(fleet) == 2.0);

    fleet.nodes[1].kill();
    fleet.nodes[1].start_ready();
    fleet.until("the restarted node does not report the conflict", |fleet| reporting_nodes(fleet) == 2.0);

    let report = fleet.nodes[0].read("/cluster/conflicts");
    delete(&fleet.nodes[0], &format!("/key-auths/{}", report["dangling"][0]["id"].as_str().unwrap()));
    fleet.until("the problem stays", |fleet| reporting_nodes(fleet) == 0.0);
}
