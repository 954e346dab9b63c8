//! Tests of the CRUD endpoints: single, nested and parent entities, and lists.

use serde_json::{Value, json};

use crate::tests::AdminTestNode;

const ID: &str = "11111111-2222-4333-8444-555555555555";
const OTHER: &str = "22222222-2222-4333-8444-555555555555";

#[tokio::test]
async fn entity_is_created_read_changed_listed_and_deleted() {
    let node = AdminTestNode::new();
    let created = node.call_with_form("POST /services", "name=s&host=a.test&port=8080&tags[]=t").await;
    created.check(201, json!({ "name": "s", "port": 8080, "tags": ["t"], "path": null }));
    assert_eq!(created.header("x-tidegate-revision"), Some("1.1"));
    let id = created.json()["id"].clone();
    node.call("GET /services/s", Value::Null).await.check(200, json!({ "id": id }));
    let changed = node.call_with_form("PATCH /services/s", "retries=2").await;
    changed.check(200, json!({ "id": id, "retries": 2, "port": 8080 }));
    assert_eq!(changed.header("x-tidegate-revision"), Some("1.2"));
    let list = node.call("GET /services?tags=t", Value::Null).await;
    list.check(200, json!({ "data": [{ "id": id }], "next": null }));
    assert!(list.json().get("offset").is_none());
    for revision in ["1.3", "1.3"] {
        let deleted = node.call("DELETE /services/s", Value::Null).await;
        assert_eq!((deleted.status, deleted.body.len()), (204, 0));
        assert_eq!(deleted.header("x-tidegate-revision"), Some(revision));
    }
    node.call("GET /services/s", Value::Null).await.check(404, json!({ "message": "Not found" }));
}

#[tokio::test]
async fn accepted_write_returns_warnings() {
    let node = AdminTestNode::new();
    let config = json!({ "minute": 1, "policy": "redis", "redis": { "host": "r.test" } });
    let written = node.call("POST /plugins", json!({ "name": "rate-limiting", "config": config })).await;
    written.check(201, json!({ "config": { "policy": "redis" } }));
    let warning = written.header("warning").unwrap_or_default().to_owned();
    assert!(warning.starts_with("299 tidegate \"rate-limiting: redis is not contacted"), "{warning}");
    let id = written.json()["id"].as_str().unwrap_or_default().to_owned();
    let read = node.call(&format!("GET /plugins/{id}"), Value::Null).await;
    assert_eq!(read.header("warning"), None);
    let changed = node.call(&format!("PATCH /plugins/{id}"), json!({ "config": { "policy": "cluster" } })).await;
    changed.check(200, json!({ "config": { "policy": "cluster" } }));
    assert_eq!(changed.header("warning"), None);
}

#[tokio::test]
async fn put_by_id_creates_then_replaces() {
    let node = AdminTestNode::new();
    let line = format!("PUT /services/{ID}");
    let sent = json!({ "id": OTHER, "name": "s", "host": "a.test", "retries": 9 });
    node.call(&line, sent).await.check(200, json!({ "id": ID, "retries": 9 }));
    node.call(&line, json!({ "host": "b.test" })).await.check(200, json!({ "id": ID, "name": null, "retries": 5 }));
    node.call(&line, json!({ "port": 1 })).await.check(400, json!({ "code": 2 }));
}

#[tokio::test]
async fn put_by_name_keeps_the_id_and_the_name() {
    let node = AdminTestNode::new();
    let sent = json!({ "id": ID, "name": "x", "host": "a.test" });
    node.call("PUT /services/s", sent).await.check(200, json!({ "id": ID, "name": "s" }));
    let sent = json!({ "id": OTHER, "host": "b.test" });
    node.call("PUT /services/s", sent).await.check(200, json!({ "id": ID, "host": "b.test" }));
    let taken = json!({ "id": ID, "host": "c.test" });
    node.call("PUT /services/new", taken).await.check(400, json!({ "code": 3 }));
    node.call("GET /services/s", Value::Null).await.check(200, json!({ "host": "b.test" }));
}

#[tokio::test]
async fn patch_ignores_the_id_of_a_body() {
    let node = AdminTestNode::new();
    node.create("/services", json!({ "id": ID, "name": "s", "host": "a.test" })).await;
    let changed = node.call(&format!("PATCH /services/{ID}"), json!({ "id": OTHER, "port": 1 })).await;
    changed.check(200, json!({ "id": ID, "port": 1 }));
    node.call(&format!("GET /services/{OTHER}"), Value::Null).await.check(404, json!({}));
}

#[tokio::test]
async fn missing_entities_have_kongs_errors() {
    let node = AdminTestNode::new();
    let bare = json!({ "message": "Not found" });
    node.call(&format!("GET /services/{ID}"), Value::Null).await.check(404, bare.clone());
    let by_id = json!({ "code": 6, "name": "not found", "fields": { "id": ID } });
    node.call(&format!("PATCH /services/{ID}"), json!({ "port": 1 })).await.check(404, by_id.clone());
    let by_name = json!({ "code": 6, "message": "could not find the entity with '{name=\"s\"}'" });
    node.call("PATCH /services/s", json!({ "port": 1 })).await.check(404, by_name);
    let answer = node.call(&format!("PATCH /plugins/{ID}"), json!({ "enabled": false })).await;
    assert_eq!((answer.status, answer.json()), (404, bare));
    node.call(&format!("PATCH /plugins/{ID}"), json!({ "name": "key-auth" })).await.check(404, by_id);
    assert_eq!(node.call(&format!("DELETE /plugins/{ID}"), Value::Null).await.status, 204);
}

#[tokio::test]
async fn violated_relations_have_kongs_error_codes() {
    let node = AdminTestNode::new();
    let service = node.create("/services", json!({ "name": "s", "host": "a.test" })).await;
    node.call("POST /services", json!({ "name": "s", "host": "b.test" })).await.check(409, json!({ "code": 5 }));
    let taken = json!({ "id": service, "host": "b.test" });
    node.call("POST /services", taken).await.check(400, json!({ "code": 3, "fields": { "id": service } }));
    let dangling = json!({ "paths": ["/a"], "service": { "id": ID } });
    node.call("POST /routes", dangling).await.check(400, json!({ "code": 4 }));
    let unresolved = json!({ "paths": ["/a"], "service": { "name": "none" } });
    node.call("POST /routes", unresolved).await.check(400, json!({ "code": 13 }));
    let route = node.create("/routes", json!({ "paths": ["/a"], "service": { "name": "s" } })).await;
    let held = json!({ "code": 4, "fields": { "@referenced_by": "routes" } });
    node.call("DELETE /services/s", Value::Null).await.check(400, held);
    assert_eq!(node.call(&format!("DELETE /routes/{route}"), Value::Null).await.status, 204);
    assert_eq!(node.call("DELETE /services/s", Value::Null).await.status, 204);
}

#[tokio::test]
async fn invalid_key_in_the_path_is_rejected_for_every_method() {
    let node = AdminTestNode::new();
    let refused = json!({ "code": 10, "name": "invalid unique name" });
    for line in ["GET /services/a%20b", "DELETE /services/a%20b", "GET /services/a%20b/routes"] {
        node.call(line, Value::Null).await.check(400, refused.clone());
    }
    node.call("PUT /services/a%20b", json!({ "host": "a.test" })).await.check(400, refused);
}

#[tokio::test]
async fn nested_entities_belong_to_their_parent() {
    let node = AdminTestNode::new();
    let one = node.create("/services", json!({ "name": "one", "host": "a.test" })).await;
    let two = node.create("/services", json!({ "name": "two", "host": "a.test" })).await;
    let body = json!({ "name": "r", "paths": ["/a"], "service": { "id": two } });
    let route = node.call("POST /services/one/routes", body).await;
    route.check(201, json!({ "service": { "id": one } }));
    let id = route.json()["id"].clone();
    node.call("GET /services/one/routes/r", Value::Null).await.check(200, json!({ "id": id }));
    for line in ["GET /services/two/routes/r", "DELETE /services/two/routes/r", "GET /services/none/routes"] {
        node.call(line, Value::Null).await.check(404, json!({ "message": "Not found" }));
    }
    let moved = node.call("PATCH /services/one/routes/r", json!({ "service": { "id": two } })).await;
    moved.check(200, json!({ "service": { "id": two } }));
    let back = node.call("PUT /services/one/routes/r", json!({ "paths": ["/b"] })).await;
    back.check(200, json!({ "id": id, "service": { "id": one }, "name": "r", "paths": ["/b"] }));
    let list = node.call("GET /services/one/routes?size=1", Value::Null).await;
    list.check(200, json!({ "data": [{ "id": id }], "next": null }));
    for status in [204, 404] {
        assert_eq!(node.call("DELETE /services/one/routes/r", Value::Null).await.status, status);
    }
}

#[tokio::test]
async fn parent_is_accessible_through_its_child() {
    let node = AdminTestNode::new();
    let line = |verb: &str| format!("{verb} /routes/r/service");
    node.call(&line("GET"), Value::Null).await.check(404, json!({}));
    node.create("/routes", json!({ "name": "r", "paths": ["/a"] })).await;
    for verb in ["GET", "DELETE"] {
        node.call(&line(verb), Value::Null).await.check(404, json!({ "message": "Not found" }));
    }
    node.call(&line("PATCH"), json!({ "port": 1 })).await.check(404, json!({}));
    let made = node.call(&line("PUT"), json!({ "id": ID, "name": "s", "host": "a.test" })).await;
    made.check(200, json!({ "name": "s" }));
    let id = made.json()["id"].clone();
    assert_ne!(id, ID);
    node.call("GET /routes/r", Value::Null).await.check(200, json!({ "service": { "id": id } }));
    node.call(&line("PATCH"), json!({ "port": 1 })).await.check(200, json!({ "id": id, "name": "s", "port": 1 }));
    node.call(&line("PUT"), json!({ "host": "b.test" }))
        .await
        .check(200, json!({ "id": id, "name": null, "port": 80 }));
    node.call(&line("DELETE"), Value::Null).await.check(405, json!({ "message": "Method not allowed" }));
}

#[tokio::test]
async fn credentials_are_accessible_below_their_consumer_and_in_their_own_collection() {
    let node = AdminTestNode::new();
    let consumer = node.create("/consumers", json!({ "username": "bob" })).await;
    let made = node.call("POST /consumers/bob/key-auth", Value::Null).await;
    made.check(201, json!({ "consumer": { "id": consumer }, "ttl": null }));
    let (id, key) = (made.json()["id"].clone(), made.json()["key"].as_str().unwrap().to_owned());
    node.call(&format!("GET /consumers/bob/key-auth/{key}"), Value::Null).await.check(200, json!({ "id": id }));
    node.call(&format!("GET /key-auths/{key}/consumer"), Value::Null).await.check(200, json!({ "id": consumer }));
    let ttl = json!({ "key": "k", "ttl": 100 });
    node.call("POST /consumers/bob/key-auth", ttl).await.check(201, json!({ "key": "k" }));
    let ttl = json!({ "ttl": -1 });
    node.call("POST /consumers/bob/key-auth", ttl).await.check(400, json!({ "code": 11 }));
    assert_eq!(node.call("DELETE /consumers/bob", Value::Null).await.status, 204);
    node.call("GET /key-auths/k", Value::Null).await.check(404, json!({}));
}

#[tokio::test]
async fn form_patch_of_a_plugin_uses_the_types_of_the_stored_plugin() {
    let node = AdminTestNode::new();
    let plugin = node.create("/plugins", json!({ "name": "rate-limiting", "config": { "minute": 5 } })).await;
    let line = format!("PATCH /plugins/{plugin}");
    node.call_with_form(&line, "config.minute=10").await.check(200, json!({ "config": { "minute": 10 } }));
    node.call_with_form(&line, "enabled=false")
        .await
        .check(200, json!({ "enabled": false, "config": { "minute": 10 } }));
}

#[tokio::test]
async fn consumers_are_looked_up_by_custom_id() {
    let node = AdminTestNode::new();
    let id = node.create("/consumers", json!({ "custom_id": "c-1" })).await;
    let found = node.call("GET /consumers?custom_id=c-1", Value::Null).await;
    found.check(200, json!({ "data": [{ "id": id }], "next": null }));
    node.call("GET /consumers?custom_id=x", Value::Null).await.check(200, json!({ "data": [], "next": null }));
    for query in ["custom_id=", "custom_id"] {
        let refused = json!({ "message": "custom_id must be an unempty string" });
        node.call(&format!("GET /consumers?{query}"), Value::Null).await.check(400, refused);
    }
}

#[tokio::test]
async fn list_is_paginated() {
    let node = AdminTestNode::new();
    for port in 1..=5 {
        node.create("/services", json!({ "host": "a.test", "port": port, "tags": ["t", "u"] })).await;
    }
    let (mut line, mut ports, mut sizes) = ("/services?size=2&tags=t,u".to_owned(), Vec::new(), Vec::new());
    loop {
        let page = node.call(&format!("GET {line}"), Value::Null).await;
        page.check(200, json!({}));
        let page = page.json();
        let data = page["data"].as_array().unwrap();
        sizes.push(data.len());
        ports.extend(data.iter().map(|service| service["port"].as_u64().unwrap()));
        let Some(next) = page["next"].as_str() else { break };
        assert!(next.ends_with("&tags=t%2Cu&size=2"), "{next}");
        assert!(page["offset"].is_string());
        line = next.to_owned();
    }
    ports.sort_unstable();
    assert_eq!((ports, sizes), (vec![1, 2, 3, 4, 5], vec![2, 2, 1]));
    node.call("GET /services?size=0", Value::Null).await.check(400, json!({ "code": 9 }));
    node.call("GET /services?offset=not*valid", Value::Null).await.check(400, json!({ "code": 7 }));
    node.call("GET /services?tags=a,b/c", Value::Null).await.check(400, json!({ "code": 11 }));
}

#[tokio::test]
async fn next_links_of_nested_lists_contain_only_the_offset() {
    let node = AdminTestNode::new();
    node.create("/services", json!({ "name": "s", "host": "a.test" })).await;
    for path in ["/a", "/b"] {
        node.create("/services/s/routes", json!({ "paths": [path] })).await;
    }
    let page = node.call("GET /services/s/routes?size=1&tags=x", Value::Null).await.json();
    assert_eq!(page["data"].as_array().map(Vec::len), Some(1));
    let (next, offset) = (page["next"].as_str().unwrap(), page["offset"].as_str().unwrap());
    assert_eq!(next, format!("/services/s/routes?offset={offset}"));
    let rest = node.call(&format!("GET {next}"), Value::Null).await.json();
    assert_eq!((rest["data"].as_array().map(Vec::len), &rest["next"]), (Some(1), &Value::Null));
}

#[tokio::test]
async fn tags_are_listed_across_kinds() {
    let node = AdminTestNode::new();
    let service = node.create("/services", json!({ "host": "a.test", "tags": ["t", "u"] })).await;
    let consumer = node.create("/consumers", json!({ "username": "bob", "tags": ["t"] })).await;
    let of = |kind: &str, id: &str, tag: &str| json!({ "entity_name": kind, "entity_id": id, "tag": tag });
    let both = json!([of("consumers", &consumer, "t"), of("services", &service, "t")]);
    node.call("GET /tags/t", Value::Null).await.check(200, json!({ "data": both, "next": null }));
    node.call("GET /tags/none", Value::Null).await.check(200, json!({ "data": [], "next": null }));
    let mut line = "/tags?size=1".to_owned();
    let mut tags = Vec::new();
    loop {
        let page = node.call(&format!("GET {line}"), Value::Null).await.json();
        tags.push(page["data"][0]["tag"].as_str().unwrap().to_owned());
        let Some(next) = page["next"].as_str() else { break };
        line = next.to_owned();
    }
    assert_eq!(tags, ["t", "t", "u"]);
    let refused = json!({ "code": 2, "fields": { "tags": "does not support insert/upsert/update/delete operations" } });
    node.call("POST /tags", json!({ "tag": "x" })).await.check(400, refused);
}

#[tokio::test]
async fn reads_work_and_writes_fail_without_the_database() {
    let node = AdminTestNode::new();
    node.create("/services", json!({ "name": "s", "host": "a.test" })).await;
    node.disconnect_store();
    let refused = node.call("POST /services", json!({ "host": "b.test" })).await;
    assert_eq!(refused.status, 503);
    assert!(refused.json()["message"].as_str().unwrap().contains("nothing was written"));
    node.call("GET /services/s", Value::Null).await.check(200, json!({ "name": "s" }));
    node.call("GET /status", Value::Null).await.check(200, json!({ "database": { "reachable": false } }));
}
