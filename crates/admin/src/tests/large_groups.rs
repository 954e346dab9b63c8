//! A group whose members are too many to be read at once: its responses, its tag, its pages and its deletion.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use serde_json::{Value, json};
use tidegate_admin_http::reply_stream::ReplyStream;
use tidegate_admin_http::server::service::AdminService;
use tidegate_entity::{Entity, Kind, declarative};
use tidegate_store::StoreContents;
use uuid::Uuid;

use crate::tests::scopes::shop_token;
use crate::tests::{AdminTestNode, AdminTestResponse, request};

const MEMBERS: usize = 3_000;

/// Returns a node with `MEMBERS` consumers in the group `free`, and the consumer `outside`. The group and its
/// members have the tag `shop`, except for each tenth member.
fn node() -> AdminTestNode {
    let mut contents = StoreContents::default();
    let mut add = |kind: Kind, mut doc: Value| {
        doc["id"] = json!(Uuid::new_v5(&Uuid::nil(), &contents.entities.len().to_be_bytes()));
        doc["created_at"] = json!(1);
        contents.entities.push(Arc::new(Entity::from_doc(kind, doc.as_object().unwrap()).unwrap()));
        json!({ "id": doc["id"] })
    };
    let group = add(Kind::CONSUMER_GROUPS, json!({"name": "free", "tags": ["shop"]}));
    add(Kind::CONSUMERS, json!({"username": "outside"}));
    for number in 0..MEMBERS {
        let mut consumer = json!({"username": format!("c{number:04}"), "custom_id": format!("\"é\\{number}")});
        consumer["tags"] = json!([if number % 10 == 0 { "other" } else { "shop" }]);
        let consumer = add(Kind::CONSUMERS, consumer);
        add(Kind::CONSUMER_GROUP_CONSUMERS, json!({"consumer_group": group, "consumer": consumer}));
    }
    AdminTestNode::new().containing(contents)
}

async fn stream(node: &AdminTestNode, line: &str) -> BoxStream<'static, Bytes> {
    let reply = node.api.answer(request(line).body(Bytes::new()).unwrap()).await;
    reply.extensions().get::<ReplyStream>().unwrap().take().unwrap()
}

async fn text(parts: BoxStream<'static, Bytes>) -> String {
    String::from_utf8(parts.collect::<Vec<_>>().await.concat()).unwrap()
}

async fn send_with(node: &AdminTestNode, line: &str, name: &str, value: &str) -> AdminTestResponse {
    node.send(request(line).header(name, value).body(Bytes::new()).unwrap()).await
}

async fn tag(node: &AdminTestNode) -> String {
    node.call("GET /consumer_groups/free?list_consumers=false", Value::Null).await.header("etag").unwrap().to_owned()
}

#[tokio::test]
async fn streams_show_one_revision_and_let_writes_pass() {
    let node = node();
    let mut group = node.call("GET /consumer_groups/free?list_consumers=false", Value::Null).await.json();
    let mut consumers = Vec::new();
    let mut next = Some("/consumer_groups/free/consumers".to_owned());
    while let Some(path) = next {
        let page = node.call(&format!("GET {path}"), Value::Null).await.json();
        consumers.extend(page["data"].as_array().unwrap().clone());
        next = page["next"].as_str().map(str::to_owned);
    }
    assert_eq!(consumers.len(), MEMBERS);
    group["consumers"] = consumers.into();
    let export = json!({ "config": declarative::export(&node.handles.ledger.entities().0, &node.handles.plugins) });

    // One at a time, because all tests of the process share the turns.
    for (line, expected) in [("GET /consumer_groups/free", group), ("GET /config?export=true", export)] {
        let node = self::node();
        let parts = stream(&node, line).await;
        assert_eq!(node.call("DELETE /consumers/c2999", Value::Null).await.status, 204);
        let expected_text = expected.to_string();
        assert!(text(parts).await == expected_text, "{line}");
    }
}

#[tokio::test]
async fn a_scoped_token_sees_only_its_own_members() {
    let node = node();
    let request = request("GET /consumer_groups/free").header("kong-admin-token", shop_token(&node).await);
    let reply = node.api.answer(request.body(Bytes::new()).unwrap()).await;
    let parts = reply.extensions().get::<ReplyStream>().unwrap().take().unwrap();
    let group: Value = serde_json::from_str(&text(parts).await).unwrap();

    let mut names =
        Vec::from_iter(group["consumers"].as_array().unwrap().iter().map(|it| it["username"].as_str().unwrap()));
    names.sort_unstable();
    let own = (0..MEMBERS).filter(|number| number % 10 != 0).map(|number| format!("c{number:04}"));
    assert_eq!(names, Vec::from_iter(own));
}

#[tokio::test]
async fn the_tag_changes_with_the_members_and_with_nobody_else() {
    let node = node();
    let first = tag(&node).await;
    node.call("PATCH /consumers/outside", json!({"custom_id": "x"})).await.check(200, json!({}));
    assert_eq!(send_with(&node, "GET /consumer_groups/free", "if-none-match", &first).await.status, 304);

    node.call("POST /consumer_groups/free/consumers", json!({"consumer": "outside"})).await.check(201, json!({}));
    assert_ne!(tag(&node).await, first);
    assert_eq!(node.call("DELETE /consumer_groups/free/consumers/outside", Value::Null).await.status, 204);
    assert_eq!(tag(&node).await, first);
    node.call("PATCH /consumers/c0007", json!({"custom_id": "y"})).await.check(200, json!({}));
    assert_ne!(tag(&node).await, first);
}

#[tokio::test]
async fn a_deletion_in_the_background_keeps_conditions_and_dry_runs() {
    for (path, groups_left) in [("/consumer_groups/free", 0), ("/consumer_groups/free/consumers", 1)] {
        let node = node();
        let count = |kind| node.handles.ledger.read(|catalog| catalog.count(kind));
        let line = format!("DELETE {path}");
        assert_eq!(send_with(&node, &line, "if-match", "\"older\"").await.status, 412);
        assert_eq!(node.call(&format!("{line}?dry_run=1"), Value::Null).await.status, 204);
        assert_eq!(count(Kind::CONSUMER_GROUP_CONSUMERS), MEMBERS);

        assert_eq!(send_with(&node, &line, "if-match", &tag(&node).await).await.status, 204);
        let left = [Kind::CONSUMER_GROUPS, Kind::CONSUMER_GROUP_CONSUMERS, Kind::CONSUMERS].map(count);
        assert_eq!(left, [groups_left, 0, MEMBERS + 1]);
    }
}

#[tokio::test]
async fn the_console_shows_parts_of_long_lists() {
    let node = node();
    for (path, shown, absent) in [
        ("consumer_groups/free", "Show all 3,000 memberships", "outside"),
        ("consumer_groups/free/delete", "2,990 more", "outside"),
        ("consumers", "c0049", "c0050"),
        ("consumers?page=60", "c2950", "c2949"),
        ("consumers?page=61", "outside", "c2999"),
        ("consumer_group_consumers?q=C1234", "c1234", "c1235"),
    ] {
        let page = send_with(&node, &format!("GET /console/config/{path}"), "host", "localhost").await;
        let page = str::from_utf8(&page.body).unwrap();
        assert!(page.contains(shown) && !page.contains(&format!(">{absent}<")), "{path}: {page}");
    }
}
