//! Tests of `GET /cluster/check`, and of the problem `plugin_missing`.

use std::time::Duration;

use serde_json::{Value, json};
use tidegate_base::version::VERSION;
use tidegate_cluster::core::view::{Member, MemberState};

use crate::tests::AdminTestNode;
use crate::tests::cluster::member;

/// Checks the response of both listeners, also to `HEAD`.
async fn check(node: &AdminTestNode, status: u16, expected: Value) {
    node.call("GET /cluster/check", Value::Null).await.check(status, expected.clone());
    node.call_status("GET /cluster/check", "").await.check(status, expected);
    assert_eq!(node.call("HEAD /cluster/check", Value::Null).await.status, status);
    assert_eq!(node.call_status("HEAD /cluster/check", "").await.status, status);
}

#[tokio::test(start_paused = true)]
async fn the_check_fails_unless_each_member_is_alive_or_has_left() {
    let node = AdminTestNode::new();
    for (state, status, expected) in [
        (MemberState::Alive, 200, json!({"message": "2 nodes, converged, revision 0.0", "problems": []})),
        (MemberState::Left, 200, json!({"message": "1 node, converged, revision 0.0", "problems": []})),
        (
            MemberState::Suspect,
            503,
            json!({"message": "1 of 2 alive, converged, revision 0.0; node-2 is suspect", "problems": []}),
        ),
        (MemberState::Dead, 503, json!({"problems": [{"code": "nodes_dead", "nodes": ["node-1"]}]})),
    ] {
        *node.cluster.peers.lock().unwrap() = vec![member("node-2", state)];
        check(&node, status, expected).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_check_waits_for_a_change_to_spread() {
    let node = AdminTestNode::new();
    node.cluster.missing.lock().unwrap().push("node-2".to_owned());
    check(&node, 503, json!({"message": "1 node, not converged, revision 0.0", "problems": []})).await;

    let spread = async {
        tokio::time::sleep(Duration::from_secs(4)).await;
        node.cluster.missing.lock().unwrap().clear();
    };
    let (response, ()) = tokio::join!(node.call_status("GET /cluster/check", ""), spread);
    assert_eq!(response.status, 200);
}

#[tokio::test]
async fn only_the_admin_api_asks_for_a_token() {
    let node = AdminTestNode::with(false, |options| options.token = Some("secret".to_owned()));
    assert_eq!(node.call("GET /cluster/check", Value::Null).await.status, 401);
    assert_eq!(node.call_status("GET /cluster/check", "").await.status, 200);
}

#[tokio::test]
async fn a_member_that_is_too_old_for_a_plugin_in_use_fails_the_check() {
    let node = AdminTestNode::new();
    let set_peer = |version: &str, plugins: &str| {
        let peer = Member { version: version.to_owned(), ..member("node-2", MemberState::Alive) };
        *node.cluster.peers.lock().unwrap() = vec![peer];
        node.cluster.plugin_lists.lock().unwrap().insert("node-2".to_owned(), plugins.to_owned());
    };
    let passes = json!({"problems": []});
    set_peer("0.4.0+0b5d4c58", "+quota,-cors");
    node.create("/plugins", json!({"name": "cors"})).await;
    node.publish();
    check(&node, 200, passes.clone()).await;

    let validator = json!({"name": "request-validator", "config": {"version": "draft7", "body_schema": "{}"}});
    let id = node.create("/plugins", validator).await;
    node.publish();
    let message = "the plugin 'request-validator' is missing on node-2, where its requests fail with status 500: upgrade \
                   these nodes, or disable or delete its instances";
    check(&node, 503, json!({"problems": [{"code": "plugin_missing", "message": message}]})).await;

    // The second peer leaves the plugin out of its setting `plugins`, and still runs the stored instance.
    for (version, plugins) in [("0.5.0", "+request-validator"), (VERSION, "")] {
        set_peer(version, plugins);
        check(&node, 200, passes.clone()).await;
    }

    set_peer("0.4.0", "");
    node.call(&format!("PATCH /plugins/{id}"), json!({"enabled": false})).await.check(200, json!({}));
    node.publish();
    check(&node, 200, passes).await;
}
