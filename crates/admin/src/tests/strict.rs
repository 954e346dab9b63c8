//! Tests of `/strict_weights`: the validation of the weights that operators assign to nodes. `cluster::core::rights`
//! tests their effect.

use serde_json::{Value, json};

use crate::tests::AdminTestNode;

/// Returns strict weights that give the nodes `a` and `b` half of each limit.
fn halves(name: &str, epoch: u64) -> Value {
    json!({ "name": name, "epoch": epoch, "weights": { "a": 0.5, "b": 0.5 } })
}

#[tokio::test]
async fn weights_are_created_read_changed_listed_and_deleted() {
    let node = AdminTestNode::new();
    let created = node.call("POST /strict_weights", halves("all", 1)).await;
    created.check(
        201,
        json!({ "name": "all", "epoch": 1, "weights": { "a": 0.5, "b": 0.5 }, "gone": null, "tags": null }),
    );
    let id = created.json()["id"].clone();
    node.call("GET /strict_weights/all", Value::Null).await.check(200, json!({ "id": id, "epoch": 1 }));
    let changed = json!({ "epoch": 2, "weights": { "a": 0.25, "b": 0.5, "c": 0.25 } });
    node.call("PATCH /strict_weights/all", changed.clone()).await.check(200, changed);
    // The epoch must grow only if the weights change.
    node.call("PATCH /strict_weights/all", json!({ "tags": ["t"] }))
        .await
        .check(200, json!({ "epoch": 2, "tags": ["t"] }));
    let left = json!({ "name": "all", "epoch": 3, "weights": { "a": 1, "b": 0 }, "gone": ["c"] });
    node.call("PUT /strict_weights/all", left.clone())
        .await
        .check(200, json!({ "id": id, "gone": ["c"], "tags": null }));
    let list = node.call("GET /strict_weights", Value::Null).await;
    list.check(200, json!({ "data": [{ "id": id, "epoch": 3, "weights": { "a": 1 } }], "next": null }));
    assert_eq!(node.call("DELETE /strict_weights/all", Value::Null).await.status, 204);
    node.call("GET /strict_weights/all", Value::Null).await.check(404, json!({ "message": "Not found" }));
    node.call("GET /strict_weights", Value::Null).await.check(200, json!({ "data": [] }));
}

#[tokio::test]
async fn names_are_unique_and_epochs_increase() {
    let node = AdminTestNode::new();
    node.create("/strict_weights", halves("all", 5)).await;
    let twice = node.call("POST /strict_weights", halves("all", 6)).await;
    twice.check(409, json!({ "code": 5, "fields": { "name": "all" } }));
    let text = "must be greater than 5, the epoch of the weights that are stored";
    for epoch in [4, 5] {
        let other = json!({ "name": "other", "epoch": epoch, "weights": { "a": 0.4, "b": 0.5 } });
        node.call("POST /strict_weights", other).await.check(400, json!({ "fields": { "epoch": text } }));
    }
    let moved = json!({ "weights": { "a": 0.4, "b": 0.6 } });
    node.call("PATCH /strict_weights/all", moved).await.check(400, json!({ "fields": { "epoch": text } }));
    node.create("/strict_weights", halves("other", 6)).await;
    let listed = node.call("GET /strict_weights", Value::Null).await.json()["data"].as_array().map(Vec::len);
    assert_eq!(listed, Some(2));
}

#[tokio::test]
async fn node_with_a_weight_cannot_be_omitted() {
    let node = AdminTestNode::new();
    node.create("/strict_weights", halves("all", 1)).await;
    let text = "must name 'b': with weight 0, or in 'gone' when it will never run again";
    let patch = |body: Value| node.call("PATCH /strict_weights/all", body);
    patch(json!({ "epoch": 2, "weights": { "a": 1 } })).await.check(400, json!({ "fields": { "weights": text } }));
    let alone = json!({ "name": "all", "epoch": 2, "weights": { "a": 1 } });
    node.call("PUT /strict_weights/all", alone).await.check(400, json!({ "fields": { "weights": text } }));
    node.call("GET /strict_weights/all", Value::Null).await.check(200, halves("all", 1));
    let gone = json!({ "name": "all", "epoch": 2, "weights": { "a": 1 }, "gone": ["b"] });
    node.call("PUT /strict_weights/all", gone.clone()).await.check(200, gone);
}

#[tokio::test]
async fn invalid_weights_are_rejected() {
    let node = AdminTestNode::new();
    let check = async |changes: Value, fields: Value| {
        let mut body = halves("all", 1);
        for (name, value) in changes.as_object().unwrap() {
            body[name] = value.clone();
        }
        node.call("POST /strict_weights", body).await.check(400, json!({ "code": 2, "fields": fields }));
    };
    let long = "n".repeat(65);
    check(json!({ "name": null }), json!({ "name": "required field missing" })).await;
    check(json!({ "epoch": null }), json!({ "epoch": "required field missing" })).await;
    check(json!({ "epoch": 0 }), json!({ "epoch": "value should be between 1 and 9007199254740992" })).await;
    check(json!({ "epoch": 1.5 }), json!({ "epoch": "expected an integer" })).await;
    check(json!({ "weights": null }), json!({ "weights": "required field missing" })).await;
    check(json!({ "weights": {} }), json!({ "weights": "length must be at least 1" })).await;
    check(json!({ "weights": "a" }), json!({ "weights": "expected a map" })).await;
    check(json!({ "weights": { "a": 0.7, "b": 0.5 } }), json!({ "weights": "must add up to at most 1, not 1.2" }))
        .await;
    check(json!({ "weights": { "a": -0.5 } }), json!({ "weights": "value should be between 0 and 1" })).await;
    check(json!({ "weights": { "a": "much" } }), json!({ "weights": "expected a number" })).await;
    check(json!({ "weights": { long.clone(): 1 } }), json!({ "weights": "length must be at most 64" })).await;
    check(json!({ "gone": ["a"] }), json!({ "gone": "'a' has a weight" })).await;
    check(json!({ "share": 1 }), json!({ "share": "unknown field" })).await;
    node.call("GET /strict_weights", Value::Null).await.check(200, json!({ "data": [] }));
}
