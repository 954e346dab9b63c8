//! Tests of warnings, scopes and rollouts with the setting `router_flavor = traditional`.

use serde_json::{Value, json};
use tidegate_access::effects::review::rollout;
use tidegate_admin_http::reply;
use tidegate_core::router::flavor::RouteOrder;
use tidegate_entity::catalog::draft::{Draft, EntityEdit};
use tidegate_entity::kinds::route;
use tidegate_entity::{Entity, Kind};
use tidegate_plugins::bundled;

use crate::tests::AdminTestNode;
use crate::tests::scopes::{call_with, shop_token};

pub(super) fn node() -> AdminTestNode {
    AdminTestNode::with_plugins(false, bundled::declarations().with_kind(Kind::of(&route::TRADITIONAL)), |_| {})
}

/// Gives a node the routes `admin` and `open` of one service, and then `admin` a login. Returns the warnings about that.
async fn protect(node: &AdminTestNode, [admin, open]: [&Value; 2]) -> Vec<String> {
    node.create("/services", json!({"name": "app", "host": "app.test"})).await;
    for (name, fields) in [("admin", admin), ("open", open)] {
        let mut fields = fields.clone();
        fields["name"] = name.into();
        fields["strip_path"] = false.into();
        node.create("/services/app/routes", fields).await;
    }
    warnings(node, "POST /routes/admin/plugins", json!({"name": "key-auth"})).await
}

async fn warnings(node: &AdminTestNode, line: &str, body: Value) -> Vec<String> {
    let response = node.call(line, body).await;
    assert!(response.status < 300, "{response:?}");
    reply::notices(&response.headers).map(str::to_owned).collect()
}

#[tokio::test]
async fn warnings_follow_the_order_of_the_flavor() {
    let regex = |path: &str, created_at: u32| json!({"paths": [path], "created_at": created_at});
    for (admin, open, expected) in [
        (regex(r"~/v\d+/admin", 1), regex(r"~/v\d+/", 2), None),
        (regex(r"~/v\d+/admin", 2), regex(r"~/v\d+/", 1), Some("the older route wins")),
        (json!({"paths": ["/admin"]}), json!({"hosts": ["*.shop.test"]}), Some("has a higher priority")),
        (json!({"paths": ["/admin"], "methods": ["POST"]}), json!({"hosts": ["shop.test"]}), None),
        (json!({"paths": ["/admin"]}), json!({"paths": ["/"], "path_handling": "v1"}), None),
    ] {
        let found = protect(&node(), [&admin, &open]).await;
        assert_eq!(found.len(), usize::from(expected.is_some()), "{admin} {open}: {found:?}");
        assert!(found.iter().zip(expected).all(|(text, part)| text.contains(part)), "{found:?}");
    }
}

#[tokio::test]
async fn path_handling_v1_gets_a_warning_only_in_other_flavors() {
    for (node, count) in [(node(), 0), (AdminTestNode::new(), 1)] {
        assert_eq!(warnings(&node, "POST /routes", json!({"paths": ["/"], "path_handling": "v1"})).await.len(), count);
    }
}

/// The regex `~/` of any route makes the prefix `/` the key of all requests, so `/` then wins over `/admin`.
#[tokio::test]
async fn a_route_that_reorders_two_others_is_noticed() {
    let node = node();
    // The first token makes the node accept named tokens.
    shop_token(&node).await;
    let team = json!({"name": "api", "role": "write", "scope": {"tags": ["shop"], "hosts": ["api.a.test"]}});
    let issued = node.call("POST /admin_tokens", team).await.json();
    let token = issued["token"].as_str().unwrap();
    let [admin, open] = ["/admin", "/"].map(|path| json!({"hosts": ["ops.test"], "paths": [path]}));
    assert_eq!(protect(&node, [&admin, &open]).await, [""; 0]);

    let of_team = |path: &str| json!({"hosts": ["api.a.test"], "paths": [path], "tags": ["shop"]});
    for (path, status) in [("/", 201), ("~/orders/[0-9]+", 201), ("~/", 403)] {
        let response = call_with(&node, token, "POST /routes", &of_team(path)).await;
        assert_eq!(response.status, status, "{path}: {response:?}");
    }

    let tried = node.call("POST /routes?dry_run=1", of_team("~/")).await;
    let route = Entity::from_doc(Kind::ROUTES, tried.json().as_object().unwrap()).unwrap();
    let edits = [EntityEdit { kind: Kind::ROUTES, id: route.id(), before: None, after: Some(route.into()) }];
    for (order, count) in [(RouteOrder::Traditional, 1), (RouteOrder::ByPriority, 0)] {
        let review = node.handles.ledger.read(|catalog| rollout::of(order, &Draft::new(catalog, 0), &edits));
        assert_eq!(review.openings.len(), count, "{order:?}");
    }

    // The router first tries the routes that share the host or the path, whichever are fewer. These add to the host.
    for path in ["/x", "/y"] {
        node.create("/routes", json!({"hosts": ["ops.test"], "paths": [path]})).await;
    }
    let found = warnings(&node, "POST /routes", of_team("~/")).await;
    assert!(found.len() == 1 && found[0].contains("(example: GET ops.test/admin)"), "{found:?}");
}
