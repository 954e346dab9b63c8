//! The stored responses of the plugin `proxy-cache`.

use std::sync::Arc;

use http::{HeaderName, HeaderValue, StatusCode};
use serde_json::{Value, json};
use tidegate_core::plugin::tools::response_cache::key::CacheKey;
use tidegate_core::plugin::tools::response_cache::{CacheContent, StoredResponse};
use tidegate_entity::Kind;

use crate::tests::AdminTestNode;

/// Stores a response and returns its key.
fn store(node: &AdminTestNode) -> String {
    let headers = Box::new([(HeaderName::from_static("x-own"), HeaderValue::from_static("1"))]);
    let response = StoredResponse { status: StatusCode::OK, headers, body: "hi".into(), stored_at_s: 7, ttl_s: 5 };
    let (cache, key) = (&node.handles.response_cache, "0a".repeat(32));
    let content = CacheContent::Response(Arc::new(response));
    cache.insert(CacheKey::parse(&key).unwrap(), content, u64::MAX, cache.purges());
    key
}

#[tokio::test]
async fn stored_responses_are_shown_and_removed_on_all_nodes() {
    let node = AdminTestNode::new();
    let key = store(&node);
    let plugin = node.create("/plugins", json!({"name": "proxy-cache", "config": {"strategy": "memory"}})).await;
    let of_plugin = format!("/proxy-cache/{plugin}/caches/{key}");
    let expected = json!({"status": 200, "headers": {"X-Own": "1"}, "body": "hi", "timestamp": 7, "ttl": 5});
    for path in [format!("/proxy-cache/{key}"), of_plugin.clone()] {
        node.call(&format!("GET {path}"), Value::Null).await.check(200, expected.clone());
    }
    for (number, request) in [format!("DELETE {of_plugin}"), "DELETE /proxy-cache".to_owned()].into_iter().enumerate() {
        store(&node);
        assert_eq!(node.call(&request, Value::Null).await.status, 204);
        assert_eq!(node.call(&format!("GET {of_plugin}"), Value::Null).await.status, 404);
        let announced = node.handles.ledger.read(|catalog| catalog.all(Kind::CACHE_PURGES).count());
        assert_eq!(announced, number + 1);
    }
    store(&node);
    let other_plugin = format!("GET /proxy-cache/{}/caches/{key}", uuid::Uuid::nil());
    for request in ["GET /proxy-cache/nokey", &other_plugin] {
        assert_eq!(node.call(request, Value::Null).await.status, 404, "{request}");
    }
}

#[tokio::test]
async fn without_a_writable_store_only_this_node_is_purged() {
    let node = AdminTestNode::declarative();
    let key = store(&node);
    assert_eq!(node.call("DELETE /proxy-cache", Value::Null).await.status, 204);
    assert_eq!(node.call(&format!("GET /proxy-cache/{key}"), Value::Null).await.status, 404);
}
