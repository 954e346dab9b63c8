//! Tokens with one scope share their rollouts, and their drafts block no others.

use serde_json::{Value, json};

use crate::admin::tokens::gateway::{ROOT, TokenClient, guarded_node};
use crate::rollouts::on_call::{assert_has, lasting, output_of};

fn scope(tags: &[&str], hosts: &[&str], paths: &[&str]) -> Value {
    json!({"tags": tags, "hosts": hosts, "paths": paths})
}

#[test]
fn a_token_whose_scope_includes_that_of_the_author_sees_and_aborts_a_rollout() {
    let node = guarded_node();
    let root = TokenClient::of(&node, ROOT);
    let own = scope(&["shop", "eu"], &["a.shop.test"], &["/shop/cart"]);
    let ci = root.issue("ci", "write", own.clone());
    for name in ["new-cart", "reviewed"] {
        ci.expect(201, "POST /rollouts", &json!({"name": name}));
        ci.in_rollout(Some(name)).expect(201, "POST /services", &json!({"host": "127.0.0.1", "tags": own["tags"]}));
    }
    root.expect(200, "POST /rollouts/reviewed/commit", &json!({}));
    let entry = root.read("/history?actor=ci")["data"][0].take();
    assert_eq!([&entry["actor"], &entry["drafted_by"], &entry["action"]], ["admin_token", "ci", "rollout reviewed"]);
    assert_has(&output_of(&node, "history"), "(draft by ci)");
    root.expect(200, "POST /rollouts/new-cart/start", &json!({"stages": lasting()}));
    root.expect(204, "DELETE /admin_tokens/ci", &Value::Null);

    let tokens = [
        ("same", "write", own.clone(), true),
        ("reader", "read", own.clone(), true),
        ("wider", "write", scope(&["shop"], &["*.shop.test"], &["/shop"]), true),
        ("only-tag", "write", scope(&["eu"], &[], &[]), true),
        ("support", "consumers", own, false),
        ("more-tags", "write", scope(&["shop", "us"], &[], &[]), false),
        ("other-host", "write", scope(&["shop"], &["b.shop.test"], &[]), false),
        ("other-path", "write", scope(&["shop"], &[], &["/sho", "/shop/cart/items"]), false),
        ("no-tags", "write", scope(&[], &[], &["/shop"]), false),
    ];
    let tokens = tokens.map(|(name, role, scope, sees)| (name, root.issue(name, role, scope), sees));
    for (name, client, sees) in &tokens {
        assert_eq!(client.read("/rollouts").to_string().contains("new-cart"), *sees, "{name}");
        let warning = client.call("GET /history", &Value::Null).header("warning").unwrap().to_owned();
        for text in [warning, client.call("GET /console/history", &Value::Null).text().to_string()] {
            assert!(text.contains("is running") && text.contains("new-cart") == *sees, "{name}: {text}");
        }
        if !sees {
            client.expect(404, "POST /rollouts/new-cart/abort", &json!({}));
        }
    }

    tokens[1].1.expect(403, "POST /rollouts/new-cart/abort", &json!({}));
    tokens[0].1.expect(200, "POST /rollouts/new-cart/abort", &json!({}));
    root.expect(204, "DELETE /rollouts/new-cart", &Value::Null);
    let entry = root.read("/history")["data"][0].take();
    assert_eq!([&entry["actor"], &entry["drafted_by"], &entry["reason"]], ["same", "ci", "aborted by same"]);
    for (name, client, sees) in &tokens {
        let history = client.read("/history").to_string();
        assert!(history.contains("abort new-cart") == *sees && !history.contains("aborted by"), "{name}: {history}");
    }
}

#[test]
fn a_run_without_changes_leaves_no_draft_and_forgotten_drafts_block_only_their_team() {
    let node = guarded_node();
    let root = TokenClient::of(&node, ROOT);
    for (options, expected) in [("--watch", "is deleted"), ("--json", r#""change_count": 0"#)] {
        assert!(!output_of(&node, "rollout create nightly").contains("Warning"));
        assert_has(&output_of(&node, &format!("rollout start nightly --stage all {options}")), expected);
        assert_eq!(root.read("/rollouts")["data"], json!([]));
    }

    let [ci, mate, other] = [("ci", "a"), ("mate", "a"), ("other", "b")]
        .map(|(name, tag)| root.issue(name, "write", json!({"tags": [tag]})));
    for number in 0..16 {
        ci.expect(201, "POST /rollouts", &json!({"name": format!("run-{number}")}));
    }
    for (client, name, status) in [(&ci, "a", 409), (&mate, "a", 409), (&other, "b", 201), (&root, "c", 201)] {
        client.expect(status, "POST /rollouts", &json!({"name": name}));
    }

    root.in_rollout(Some("c")).expect(201, "POST /consumers", &json!({"username": "ann"}));
    root.expect(409, "DELETE /rollouts/c?if_empty=true", &Value::Null);
}
