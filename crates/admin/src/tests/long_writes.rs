//! Writes that compile or review for long: no revocation waits for them, and they reserve their memory first.

use std::pin::pin;
use std::sync::mpsc;

use serde_json::{Map, Value, json};
use tidegate_base::memory::{ConfigurationRoom, compilation};
use tidegate_entity::Kind;
use tokio::sync::oneshot;

use crate::entities::pending_review::REVIEWS;
use crate::tests::AdminTestNode;

/// Returns an `oas-validation` whose document has an operation with 100 properties this many times.
fn validation(title: &str, operations: usize) -> Value {
    let properties = Map::from_iter((0..100).map(|at| (format!("p{at}"), json!({"type": "string"}))));
    let body = json!({"content": {"application/json": {"schema": {"properties": properties}}}});
    let paths = Map::from_iter((0..operations).map(|at| (format!("/{at}"), json!({"post": {"requestBody": body}}))));
    let document = json!({"openapi": "3.1.0", "info": {"title": title}, "paths": paths});
    json!({"name": "oas-validation", "config": {"api_spec": document.to_string()}})
}

/// Returns a gate, a function that blocks until the gate is dropped, and a channel that closes when it has begun to.
fn gate() -> (mpsc::Sender<()>, impl FnOnce() + Send + 'static, oneshot::Receiver<()>) {
    let (gate, opened) = mpsc::channel();
    let (waits, is_waiting) = oneshot::channel::<()>();
    let wait = move || {
        drop(waits);
        let _ = opened.recv();
    };
    (gate, wait, is_waiting)
}

async fn node_with_key() -> AdminTestNode {
    let node = AdminTestNode::new();
    assert_eq!(node.call("POST /consumers", json!({"username": "ann"})).await.status, 201);
    assert_eq!(node.call("POST /consumers/ann/key-auth", json!({"key": "leaked"})).await.status, 201);
    node
}

async fn revoke(node: &AdminTestNode) {
    assert_eq!(node.call("DELETE /consumers/ann/key-auth/leaked", Value::Null).await.status, 204);
    assert_eq!(node.handles.ledger.read(|catalog| catalog.count(Kind::KEYAUTH_CREDENTIALS)), 0);
}

#[tokio::test]
async fn a_revocation_waits_for_no_compilation_and_the_write_meets_what_has_changed_meanwhile() {
    let node = node_with_key().await;
    assert_eq!(node.call("POST /services", json!({"name": "app", "host": "app"})).await.status, 201);
    let (gate, wait, is_waiting) = gate();
    std::thread::spawn(|| compilation::exclusively(wait));
    let _ = is_waiting.await;

    let meanwhile = async {
        revoke(&node).await;
        assert_eq!(node.call("DELETE /services/app", Value::Null).await.status, 204);
        drop(gate);
    };
    let global = node.call("POST /plugins", validation("global", 1));
    let attached = node.call("POST /services/app/plugins", validation("attached", 1));
    let (global, attached, ()) = tokio::join!(global, attached, meanwhile);
    assert_eq!([global.status, attached.status], [201, 404]);
}

#[tokio::test]
async fn a_write_is_committed_before_its_review_and_a_revocation_waits_for_no_review() {
    let node = node_with_key().await;
    assert_eq!(node.call("POST /services", json!({"name": "app", "host": "app"})).await.status, 201);
    assert_eq!(node.call("POST /services/app/routes", json!({"paths": ["/"]})).await.status, 201);
    let login = json!({"name": "key-auth", "instance_name": "login"});
    assert_eq!(node.call("POST /plugins", login).await.status, 201);
    let mut gates = Vec::new();
    for _ in 0..2 {
        let (gate, wait, is_waiting) = gate();
        tokio::spawn(REVIEWS.run(wait));
        let _ = is_waiting.await;
        gates.push(gate);
    }

    let mut revisions = node.handles.ledger.revisions();
    let mut opening = pin!(node.call("DELETE /plugins/login", Value::Null));
    tokio::select! {
        response = &mut opening => panic!("the response has not waited for its review: {response:?}"),
        _ = revisions.changed() => {}
    }
    revoke(&node).await;
    drop(gates);
    let response = opening.await;
    assert!(
        response.status == 204 && response.headers["warning"].to_str().unwrap().contains("key-auth"),
        "{response:?}"
    );
}

#[tokio::test]
async fn the_review_of_a_write_sees_a_write_that_was_committed_while_it_was_decided() {
    let node = AdminTestNode::new();
    assert_eq!(node.call("POST /services", json!({"name": "app", "host": "app"})).await.status, 201);
    assert_eq!(node.call("POST /services/app/routes", json!({"name": "all", "paths": ["/"]})).await.status, 201);
    let (gate, wait, is_waiting) = gate();
    std::thread::spawn(|| compilation::exclusively(wait));
    let _ = is_waiting.await;

    let batch = json!([
        {"method": "POST", "path": "/plugins", "body": validation("beside a login", 1)},
        {"method": "POST", "path": "/services/app/routes", "body": {"name": "health", "paths": ["/health"]}},
    ]);
    let meanwhile = async {
        assert_eq!(node.call("POST /routes/all/plugins", json!({"name": "key-auth"})).await.status, 201);
        drop(gate);
    };
    let (response, ()) = tokio::join!(node.call("POST /batch", batch), meanwhile);
    assert!(format!("{:?}", response.headers).contains("key-auth"), "{response:?}");
}

#[tokio::test]
async fn a_document_is_refused_if_the_smallest_member_lacks_room_to_compile_it() {
    let node = node_with_key().await;
    node.handles.ledger.set_room("small".to_owned(), ConfigurationRoom::new(16 << 20, 2 << 20));

    let plugin = validation("too large", 100);
    let batch = json!([{"method": "POST", "path": "/plugins", "body": plugin}]);
    for (line, body) in [("POST /plugins", &plugin), ("POST /plugins?dry_run=1", &plugin), ("POST /batch", &batch)] {
        let response = node.call(line, body.clone()).await;
        let text = String::from_utf8_lossy(&response.body);
        assert_eq!(response.status, 507, "{line}: {text}");
        assert!(text.contains("are compiled") && text.contains("'small' has room for 2.0 MiB"), "{line}: {text}");
    }
    revoke(&node).await;
}
