//! Tests of conditional requests, dry runs and batches.

use serde_json::{Value, json};
use tidegate_entity::syntax::x509::test_keys::{EC_CERTIFICATE, EC_KEY};

use crate::tests::{AdminTestNode, AdminTestResponse, request};

/// Sends a request with a JSON body and the given header.
async fn call_with(node: &AdminTestNode, line: &str, header: (&str, &str), body: Value) -> AdminTestResponse {
    let request = request(line).header("content-type", "application/json").header(header.0, header.1);
    node.send(request.body(body.to_string().into()).unwrap()).await
}

/// Returns the `ETag` of a response.
fn tag(response: &AdminTestResponse) -> String {
    response.header("etag").unwrap().to_owned()
}

#[tokio::test]
async fn a_write_is_refused_after_another_change() {
    let node = AdminTestNode::new();
    node.create("/services", json!({ "name": "s", "host": "a.test" })).await;
    let read = tag(&node.call("GET /services/s", Value::Null).await);
    let rename = |host: &str| json!({ "host": host });
    let first = call_with(&node, "PATCH /services/s", ("if-match", &read), rename("b.test")).await;
    first.check(200, rename("b.test"));
    for line in ["PATCH /services/s", "PUT /services/s", "DELETE /services/s"] {
        let second = call_with(&node, line, ("if-match", &read), rename("c.test")).await;
        assert_eq!(second.status, 412, "{line}");
        assert!(second.json()["message"].as_str().unwrap().contains("If-Match"));
    }
    let now = node.call("GET /services/s", Value::Null).await;
    now.check(200, rename("b.test"));
    assert_eq!(tag(&now), tag(&first), "the response to a write has the new tag");
    assert_eq!(call_with(&node, "DELETE /services/s", ("if-match", &tag(&now)), json!({})).await.status, 204);
    assert_eq!(call_with(&node, "PATCH /services/s", ("if-match", "*"), rename("x")).await.status, 412);
}

#[tokio::test]
async fn an_unchanged_entity_or_collection_is_not_sent_again() {
    let node = AdminTestNode::new();
    node.create("/services", json!({ "name": "s", "host": "a.test" })).await;
    let certificate = json!({ "cert": EC_CERTIFICATE, "key": EC_KEY, "snis": ["a.test"] });
    let id = node.create("/certificates", certificate).await;
    for path in ["/services/s", "/services", "/services/s/routes", "/certificates", &format!("/certificates/{id}")] {
        let line = format!("GET {path}");
        let read = tag(&node.call(&line, Value::Null).await);
        let again = call_with(&node, &line, ("if-none-match", &read), Value::Null).await;
        assert_eq!((again.status, again.body.len()), (304, 0), "{path}");
    }
    let certificates = tag(&node.call(&format!("GET /certificates/{id}"), Value::Null).await);
    node.create("/snis", json!({ "name": "b.test", "certificate": { "id": id } })).await;
    let line = format!("GET /certificates/{id}");
    assert_eq!(call_with(&node, &line, ("if-none-match", &certificates), Value::Null).await.status, 200);
}

#[tokio::test]
async fn an_entity_can_be_created_only_if_the_collection_is_unchanged() {
    let node = AdminTestNode::new();
    let read = tag(&node.call("GET /consumers", Value::Null).await);
    let bob = json!({ "username": "bob" });
    call_with(&node, "POST /consumers", ("if-match", &read), bob.clone()).await.check(201, bob.clone());
    assert_eq!(
        call_with(&node, "POST /consumers", ("if-match", &read), json!({ "username": "ann" })).await.status,
        412
    );
    assert_eq!(call_with(&node, "PUT /consumers/bob", ("if-none-match", "*"), json!({})).await.status, 412);
    assert_eq!(call_with(&node, "PUT /consumers/ann", ("if-none-match", "*"), json!({})).await.status, 200);
}

#[tokio::test]
async fn a_dry_run_responds_like_the_write_and_changes_nothing() {
    let node = AdminTestNode::new();
    let service = json!({ "name": "s", "host": "a.test" });
    let tried = node.call("POST /services?dry_run=1", service.clone()).await;
    tried.check(201, service.clone());
    assert_eq!(tried.header("x-tidegate-dry-run"), Some("1"));
    assert_eq!(tried.header("x-tidegate-revision"), None);
    node.call("POST /services?dry_run=1", json!({ "name": "s" })).await.check(400, json!({ "code": 2 }));
    assert_eq!(node.call("GET /services/s", Value::Null).await.status, 404);
    node.create("/services", service.clone()).await;
    node.call("POST /services?dry_run=1", service.clone()).await.check(409, json!({ "code": 5 }));
    assert_eq!(node.call("DELETE /services/s?dry_run=1", Value::Null).await.status, 204);
    for mistake in ["dryrun=1", "dry-run=1", "DRY_RUN=1", "dry_rum=1", "dry_run=", "dry_run=ture"] {
        let message = format!("'{mistake}' is not dry_run=1 or dry_run=0: nothing was done");
        node.call(&format!("DELETE /services/s?{mistake}"), Value::Null)
            .await
            .check(400, json!({ "message": message }));
    }
    node.call("GET /services/s", Value::Null).await.check(200, service);
    node.disconnect_store();
    assert_eq!(node.call("PATCH /services/s?dry_run=1", json!({ "host": "b.test" })).await.status, 200);
    let other = node.call("POST /cluster/leave?dry_run=1", json!({})).await;
    other.check(400, json!({ "message": "dry_run is not available for this path: nothing was done" }));
    assert!(!node.handles.leave.is_cancelled());
}

#[tokio::test]
async fn a_configuration_can_be_tried_out() {
    let node = AdminTestNode::declarative();
    let document = json!({ "_format_version": "3.0", "consumers": [{ "username": "bob" }] });
    let tried = node.call("POST /config?dry_run=1", document).await;
    assert_eq!((tried.status, tried.json()["consumers"].as_object().unwrap().len()), (201, 1));
    node.call("GET /consumers", Value::Null).await.check(200, json!({ "data": [] }));
}

#[tokio::test]
async fn a_batch_takes_effect_as_a_whole() {
    let node = AdminTestNode::new();
    let operation = |method: &str, path: &str, body: Value| json!({ "method": method, "path": path, "body": body });
    let mut batch = vec![
        operation("POST", "/services", json!({ "name": "s", "host": "a.test" })),
        operation("POST", "/services/s/routes", json!({ "name": "r", "paths": ["/a"] })),
        operation("PUT", "/consumers/bob", json!({})),
        operation("POST", "/plugins", json!({ "name": "key-auth", "instance_name": "p", "route": { "name": "r" } })),
        operation("PATCH", "/plugins/p", json!({ "config": { "hide_credentials": true } })),
        operation("PUT", "/consumer_groups/g", json!({})),
        operation("POST", "/consumer_groups/g/consumers", json!({ "consumer": "bob" })),
        json!({ "method": "DELETE", "path": "/consumers/nobody" }),
    ];
    batch.push(operation("POST", "/routes", json!({ "paths": ["bad"] })));
    let failed = node.call("POST /batch", json!(batch)).await;
    failed.check(400, json!({ "operation": 8, "error": { "code": 2 } }));
    let message = failed.json()["message"].as_str().unwrap().to_owned();
    assert!(message.starts_with("nothing was written, because operation 8 (POST /routes) failed: schema"), "{message}");
    node.call("GET /services", Value::Null).await.check(200, json!({ "data": [] }));

    batch.pop();
    let tried = node.call("POST /batch?dry_run=1", json!(batch)).await;
    assert_eq!((tried.status, tried.json().as_array().unwrap().len()), (200, 8));
    node.call("GET /services", Value::Null).await.check(200, json!({ "data": [] }));

    let revision_number = || node.handles.ledger.read(|catalog| catalog.revision().number);
    let before = revision_number();
    let written = node.call("POST /batch", json!(batch)).await;
    let results = written.json();
    let statuses: Vec<_> = results.as_array().unwrap().iter().map(|result| result["status"].as_u64()).collect();
    assert_eq!(statuses, [201, 201, 200, 201, 200, 200, 201, 204].map(Some));
    assert_eq!(revision_number(), before + 1);
    node.call("GET /plugins/p", Value::Null).await.check(200, json!({ "config": { "hide_credentials": true } }));
    node.call("GET /consumer_groups/g/consumers", Value::Null).await.check(200, json!({ "data": [{}] }));
}

#[tokio::test]
async fn an_operation_of_a_batch_can_have_a_condition() {
    let node = AdminTestNode::new();
    node.create("/services", json!({ "name": "s", "host": "a.test" })).await;
    let read = tag(&node.call("GET /services/s", Value::Null).await);
    let batch = |host: &str| {
        json!([
            { "method": "PUT", "path": "/consumers/bob", "body": {} },
            { "method": "PATCH", "path": "/services/s", "if_match": read, "body": { "host": host } },
        ])
    };
    assert_eq!(node.call("POST /batch", batch("b.test")).await.status, 200);
    node.call("POST /batch", batch("c.test")).await.check(412, json!({ "operation": 1 }));
    node.call("GET /services/s", Value::Null).await.check(200, json!({ "host": "b.test" }));
}

#[tokio::test]
async fn the_operations_of_a_batch_are_counted_before_they_are_parsed() {
    let answer = AdminTestNode::new().call("POST /batch", json!(vec![json!({"a": [1]}); 1001])).await;
    assert_eq!(answer.json()["message"], "a batch can have 1000 operations, not 1001: split it");
}

#[tokio::test]
async fn invalid_batches_are_rejected() {
    let node = AdminTestNode::new();
    let one = |method: &str, path: &str| json!([{ "method": method, "path": path }]);
    for (batch, status) in [
        (json!({}), 400),
        (json!([1]), 400),
        (json!([{ "method": "POST", "path": "/services", "data": {} }]), 400),
        (json!(vec![one("DELETE", "/services/x")[0].clone(); 1001]), 400),
        (one("GET", "/services"), 405),
        (one("PUT", "/services"), 405),
        (one("POST", "/nowhere"), 404),
        (one("POST", "/batch"), 400),
        (one("POST", "/cluster/leave"), 400),
    ] {
        let answer = node.call("POST /batch", batch.clone()).await;
        assert_eq!(answer.status, status, "{:?}", answer.json());
        assert!(answer.json()["message"].is_string());
    }
    assert_eq!(node.call("POST /batch", json!([])).await.json(), json!([]));
    let declarative = AdminTestNode::declarative();
    assert_eq!(declarative.call("POST /batch", one("DELETE", "/services/x")).await.status, 200);
    let create = json!([{ "method": "PUT", "path": "/consumers/bob" }]);
    declarative.call("POST /batch", create).await.check(405, json!({ "error": { "code": 12 } }));
}
