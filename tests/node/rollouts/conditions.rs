//! Conditions in rollouts and rollbacks: what may open access, what counts as evidence, and which bans stay.

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::process::Node;
use crate::rollouts::{abort, marking, publish, send, try_out, try_out_for, until};
use crate::storage::going_back::{go_back, write};

const READER: &str = "credential.tags != null && 'reader' in credential.tags";
const KEY: &str = "/consumers/ann/key-auth/00000000-0000-4000-8000-000000000001";

fn shop() -> (Node, Backend) {
    let backend = Backend::responding_ok();
    let node = Node::started([("region", "fra")]);
    publish(&node, &backend);
    (node, backend)
}

#[test]
fn a_rollout_waits_unless_a_condition_provably_skips_no_more() {
    let (node, _backend) = shop();
    let condition = "route.name != 'up' && !cidr('10.0.0.0/8').containsIP(net.src.ip)";
    node.admin_ok("PUT", "/plugins/login", &json!({"name": "key-auth", "condition": condition}));
    node.admin_ok("POST", "/plugins", &json!({"name": "request-termination", "condition": READER}));
    node.admin_ok("POST", "/consumers", &json!({"username": "ann"}));
    node.admin_ok("PUT", KEY, &json!({"tags": ["reader"]}));

    let edit = |condition: &str| ("PATCH /plugins/login", json!({"condition": condition}));
    let edit_key = format!("PATCH {KEY}");
    for (name, change, opens) in [
        ("unclear", edit("net.src.port != 7"), true),
        ("renamed", ("PATCH /routes/shop", json!({"name": "up"})), true),
        ("untagged", (&edit_key, json!({"tags": []})), true),
        ("narrower", edit("!cidr('10.1.0.0/16').containsIP(net.src.ip)"), false),
        ("harmless", ("PATCH /routes/shop", json!({"name": "store"})), false),
    ] {
        // A long stage, because a harmless change would otherwise be committed before the abort.
        let warning = try_out_for(3_600, &node, name, &[change], &["untried"]);
        assert_eq!(warning.contains("may open access"), opens, "{name}: {warning}");
        abort(&node, name);
    }
}

#[test]
fn requests_that_skip_a_plugin_are_no_evidence_for_it() {
    let (node, _backend) = shop();
    let (line, mut plugin) = marking();
    plugin["condition"] = "http.path == '/shop/new'".into();
    try_out(&node, "next", &[(line, plugin)], &[]);
    send(&node, &["/shop"], 100);
    send(&node, &["/shop/new"], 7);
    until(&node, "next", "7 of 50 have succeeded", || {});
    until(&node, "next", "committed", || drop(send(&node, &["/shop/new"], 10)));
}

#[test]
fn a_restore_takes_a_condition_back_and_keeps_the_bans_by_one() {
    let (node, _backend) = shop();
    let condition = format!("({READER}) || consumer.tags == ['banned'] || consumer_group.names == ['banned']");
    write(&node, "POST", "/plugins", json!({"name": "request-termination", "condition": condition}));
    write(&node, "POST", "/consumer_groups", json!({"name": "banned"}));
    write(&node, "POST", "/consumers", json!({"username": "ann"}));
    write(&node, "PUT", KEY, json!({"key": "ann"}));
    let start = write(&node, "PUT", "/plugins/login", json!({"name": "key-auth"}));

    let exempted = write(&node, "PATCH", "/plugins/login", json!({"condition": "route.name != 'up'"}));
    assert!(exempted.to_string().contains("route.name != 'up'"), "{exempted}");
    write(&node, "PATCH", KEY, json!({"tags": ["reader"]}));
    write(&node, "PATCH", "/consumers/ann", json!({"tags": ["banned"]}));
    write(&node, "POST", "/consumer_groups/banned/consumers", json!({"consumer": "ann"}));

    let (_, report) = go_back(&node, &start, "restore");
    assert_eq!(report["left_out"].to_string().matches(r#""reason":"ban""#).count(), 3, "{report}");
    assert_eq!(node.read("/plugins/login")["condition"], Value::Null);
    go_back(&node, &exempted, "restore");
    assert_eq!(node.read("/plugins/login")["condition"], "route.name != 'up'");
}
