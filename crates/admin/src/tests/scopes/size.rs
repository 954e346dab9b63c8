//! The writes of a team in a large configuration.

use std::sync::Arc;
use std::time::Instant;

use serde_json::{Value, json};
use tidegate_entity::{Entity, Kind};
use tidegate_store::StoreContents;
use uuid::Uuid;

use crate::tests::AdminTestNode;
use crate::tests::scopes::writes::SHOP;
use crate::tests::scopes::{call_with, issue};

/// No check may exceed its bound of comparisons. Prints the time of each write.
#[tokio::test]
#[ignore = "suite endurance: creates 120,000 entities"]
#[allow(clippy::print_stdout)]
async fn a_team_works_beside_10_000_routes_with_plugins_and_100_000_consumers() {
    let node = large_node().await;
    let token = issue(&node, SHOP).await;
    let route = |name: String| {
        let paths = [format!("/shop/{name}/")];
        json!({"name": name, "hosts": [SHOP.host], "paths": paths, "service": {"name": "shop"}, "tags": ["shop"]})
    };
    let batch = (0..500).map(|at| json!({"method": "POST", "path": "/routes", "body": route(format!("r{at}"))}));
    let limit = json!({"name": "rate-limiting", "config": {"minute": 5}, "tags": ["shop"]});
    node.create("/services", json!({"name": "shop", "host": "127.0.0.1", "tags": ["shop"]})).await;
    node.create("/services/shop/plugins", json!({"name": "key-auth"})).await;

    for (line, body) in [
        ("POST /consumers", json!({"username": "ann", "tags": ["shop"]})),
        ("POST /routes", route("cart".to_owned())),
        ("PATCH /routes/cart", json!({"strip_path": false})),
        ("POST /routes/cart/plugins", limit.clone()),
        ("POST /batch", batch.collect()),
        ("PATCH /services/shop", json!({"port": 81})),
        ("POST /services/shop/plugins", limit),
    ] {
        let began = Instant::now();
        let response = call_with(&node, &token, line, &body).await;
        println!("{line}: {:?}", began.elapsed());
        assert!(response.status < 300, "{line}: {response:?}");
    }
}

async fn large_node() -> AdminTestNode {
    let small = AdminTestNode::new();
    let route = small.call("POST /routes", json!({"hosts": [SHOP.host]})).await.json();
    let plugin = small.call("POST /plugins", json!({"name": "rate-limiting", "config": {"minute": 5}})).await.json();

    let mut contents = StoreContents::default();
    let mut add = |kind: Kind, model: &Value, field: &str, value: Value| {
        let id = Uuid::from_u128(contents.entities.len() as u128 + 1);
        let mut doc = model.clone();
        doc["id"] = json!(id);
        doc[field] = value;
        contents.entities.push(Arc::new(Entity::from_doc(kind, doc.as_object().unwrap()).unwrap()));
        id
    };
    for at in 0..10_000 {
        let path = if at % 10 == 0 { format!("~/team-{at}/\\d+") } else { format!("/team-{at}") };
        let id = add(Kind::ROUTES, &route, "paths", json!([path]));
        add(Kind::PLUGINS, &plugin, "route", json!({"id": id}));
    }
    for at in 0..100_000 {
        add(Kind::CONSUMERS, &json!({}), "username", json!(format!("customer-{at}")));
    }
    AdminTestNode::new().containing(contents)
}
