//! Revocations that meet edits of a cut-off node, or the changes of a rollout.

use serde_json::{Value, json};

use crate::harness::fleet::Fleet;
use crate::harness::process::Node;
use crate::revocations::{create_token, delete, protect, with_key};
use crate::rollouts::{fill, start};

/// Creates an entity of `ann`, and returns its path.
fn create(node: &Node, collection: &str, body: &Value) -> String {
    let path = format!("/consumers/ann/{collection}");
    format!("{path}/{}", node.admin_ok("POST", &path, body)["id"].as_str().unwrap())
}

/// Waits until both nodes use the writes of both.
fn settle(fleet: &Fleet) {
    fleet.until("the nodes do not converge", |fleet| fleet.is_converged(2));
    for node in 0..2 {
        assert_eq!(fleet.admin(node, "PUT", "/upstreams/mark?wait=all&timeout_ms=50000", json!({})).status, 200);
    }
}

#[test]
fn revocations_win_over_later_edits_of_a_node_that_is_cut_off() {
    let fleet = Fleet::start(2, |_| Vec::new());
    let [near, far] = &fleet.nodes[..] else { unreachable!() };
    protect(near, &["hashed", "rekeyed", "replaced", "shortened"]);
    near.admin_ok("POST", "/consumers", &json!({"username": "bob"}));
    near.admin_ok("POST", "/consumer_groups", &json!({"name": "gold"}));
    let entities = [
        ("key-auth", json!({"key": "tagged"})),
        ("basic-auth", json!({"username": "ann", "password": "old"})),
        ("hmac-auth", json!({"username": "ann"})),
        ("jwt", json!({})),
        ("oauth2", json!({"name": "app"})),
        ("mtls-auth", json!({"subject_name": "ann"})),
        ("acls", json!({"group": "staff"})),
    ];
    let mut paths: Vec<_> = entities.iter().map(|(collection, body)| create(near, collection, body)).collect();
    paths.push("/consumers/bob".to_owned());
    let block = near.admin_ok("POST", "/blocks", &json!({"ip": "203.0.113.7", "ttl": 3_600}));
    let block = format!("/blocks/{}", block["id"].as_str().unwrap());
    let login = create(near, "basic-auth", &json!({"username": "second", "password": "old"}));
    settle(&fleet);

    fleet.relay.cut(0, 1);
    far.admin_ok("POST", "/consumers/bob/key-auth", &json!({"key": "orphan"}));
    for path in &paths {
        delete(near, path);
        far.admin_ok("PATCH", path, &json!({"tags": ["late"]}));
    }
    delete(near, "/key-auths/hashed");
    delete(near, "/key-auths/rekeyed");
    near.admin_ok("PATCH", "/key-auths/replaced", &json!({"key": "successor"}));
    near.admin_ok("PATCH", "/key-auths/shortened", &json!({"ttl": 3_600}));
    near.admin_ok("PATCH", "/consumers/ann", &json!({"tags": ["early"]}));
    let password = near.admin_ok("PATCH", &login, &json!({"password": "new"}))["password"].take();
    far.admin_ok("PATCH", &login, &json!({"tags": ["late"]}));
    near.admin_ok("PATCH", &block, &json!({"ttl": null}));
    far.admin_ok("PATCH", &block, &json!({"ttl": 600}));
    far.admin_ok("PATCH", "/key-auths/rekeyed", &json!({"key": "other"}));
    far.admin_ok("PATCH", "/key-auths/replaced", &json!({"ttl": 3_600}));
    far.admin_ok("POST", "/api-keys/hash", &json!({}));
    for node in [near, far] {
        create(node, "key-auth", &json!({"key": "twice"}));
        create(node, "acls", &json!({"group": "twice"}));
        node.admin_ok("POST", "/consumer_groups/gold/consumers", &json!({"consumer": "ann"}));
    }
    far.admin_ok("PATCH", "/consumers/ann", &json!({"tags": ["late"]}));
    fleet.relay.heal();
    settle(&fleet);
    for path in ["/key-auths/twice", "/consumers/ann/acls/twice", "/consumer_groups/gold/consumers/ann"] {
        delete(near, path);
        paths.push(path.to_owned());
    }
    settle(&fleet);

    for node in [near, far] {
        let read = |path: &str| node.read(path);
        for key in ["tagged", "hashed", "rekeyed", "other", "replaced", "orphan", "twice"] {
            assert_eq!(with_key(node, key), Some(401), "{key}");
        }
        for path in &paths {
            assert_eq!(node.get(node.admin, path).unwrap().status, 404, "{path}");
        }
        assert_eq!(with_key(node, "successor"), Some(200));
        assert_eq!(read(&login)["password"], password);
        assert!(read(&block)["ttl"].is_null());
        assert!(read("/key-auths/shortened")["ttl"].is_number());
        assert_eq!(read("/consumers/ann")["tags"], json!(["late"]));
    }

    far.admin_ok("PUT", &paths[0], &entities[0].1);
    settle(&fleet);
    assert_eq!(with_key(near, "tagged"), Some(200), "created again with the same id");
}

#[test]
fn revocations_name_the_node_that_is_cut_off() {
    let fleet = Fleet::start(2, |_| Vec::new());
    let node = &fleet.nodes[0];
    protect(node, &["revoked", "replaced"]);
    create_token(node);
    fleet.relay.cut(0, 1);
    fleet.until("the node stays alive", |fleet| fleet.member_state(0, 1) != "alive");

    let writes = [
        ("DELETE", "/admin_tokens/ci", Value::Null),
        ("DELETE", "/key-auths/revoked", Value::Null),
        ("DELETE", "/key-auths/revoked", Value::Null),
        ("PATCH", "/key-auths/replaced", json!({"key": "successor"})),
        ("POST", "/blocks", json!({"ip": "203.0.113.7"})),
        ("POST", "/batch", json!([{"method": "DELETE", "path": "/consumers/ann"}])),
    ];
    for (method, path, body) in writes {
        let late = fleet.admin(0, method, &format!("{path}?wait=all&timeout_ms=50"), body);
        assert_eq!(late.status, 504, "{method} {path}");
        assert_eq!(late.json().unwrap()["missing"][0], "node-1");
    }
    let ordinary = fleet.admin(0, "POST", "/consumers?wait=all&timeout_ms=50000", json!({"username": "cy"}));
    assert!(ordinary.status == 201 && ordinary.header("warning").unwrap().contains("node-1"));
}

#[test]
fn an_abort_names_the_node_that_may_still_serve_the_changes() {
    let fleet = Fleet::start(2, |_| Vec::new());
    let node = &fleet.nodes[0];
    fill(node, "next", &[("POST /consumers", json!({"username": "bob"}))]);
    settle(&fleet);
    start(node, "next", json!([{"regions": ["region-1"], "seconds": 3_600}]));

    fleet.relay.cut(0, 1);
    let output = node.command("rollout abort next").output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("may still serve its changes: node-1"), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("node-1 in region-1"), "{output:?}");

    fleet.relay.heal();
    let missing = || node.read("/rollouts/next")["missing"].take();
    fleet.until("the abort does not arrive", |_| missing() == json!([]));
}

#[test]
fn a_key_that_only_a_rollout_has_is_not_reported_as_deleted() {
    let fleet = Fleet::start(1, |_| Vec::new());
    let node = &fleet.nodes[0];
    protect(node, &["old"]);
    let writes = [
        ("POST /consumers/ann/key-auth", json!({"key": "staged"})),
        ("POST /consumers/ann/acls", json!({"group": "staff"})),
        ("PATCH /key-auths/old", json!({"key": "new", "hash_key": true})),
        ("POST /consumers", json!({"username": "bob"})),
    ];
    fill(node, "next", &writes);
    let assert_refused = |way_out: &str| {
        let nested = ["/consumers/ann/key-auth/staged", "/consumers/ann/acls/staff"];
        for path in ["/key-auths/staged", "/key-auths/new", "/consumers/bob"].into_iter().chain(nested) {
            let response = fleet.admin(0, "DELETE", path, Value::Null);
            assert!(response.status == 409 && response.text().contains(way_out), "{path}: {}", response.status);
        }
        delete(node, "/key-auths/unknown");
    };

    assert_refused("the header Tidegate-Rollout");
    start(node, "next", json!([{"seconds": 3_600}]));
    assert_refused("abort the rollout");

    node.admin_ok("POST", "/rollouts/next/abort", &json!({}));
    delete(node, "/key-auths/staged");
    assert_eq!(with_key(node, "staged"), Some(401));
}
