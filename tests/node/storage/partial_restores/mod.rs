//! What going back leaves as it is: bans, replaced secrets, rotations, customers, and all that is not selected.

mod laws;

use serde_json::{Value, json};

use crate::counterparts::clients::program::certificate;
use crate::harness::backend::Backend;
use crate::harness::process::Node;
use crate::harness::requests;
use crate::storage::going_back::{go_back, newest, protect, run, works, write};

/// Creates a consumer whose key is its name.
fn sign_up(node: &Node, name: &str) -> Value {
    write(node, "POST", "/consumers", json!({"username": name}));
    write(node, "POST", &format!("/consumers/{name}/key-auth"), json!({"key": name}))
}

/// Restores an entry, and returns the reason and the kind of each entity that is left out.
#[track_caller]
fn restore(node: &Node, entry: &Value, query: &str) -> Vec<String> {
    let (status, answer) = go_back(node, entry, &format!("restore?{query}"));
    assert_eq!(status, 200, "{answer}");
    let text = |left: &Value| ["reason", "kind"].map(|name| left[name].as_str().unwrap()).join(" ");
    answer["left_out"].as_array().unwrap().iter().map(text).collect()
}

#[test]
fn a_restore_lifts_no_ban_unless_it_is_asked_to() {
    let node = Node::started([("database", "embedded")]);
    let backend = Backend::responding_ok();
    protect(&node, &backend);
    let config = json!({"allow": ["paying"], "include_consumer_groups": true});
    write(&node, "POST", "/services/guarded/plugins", json!({"name": "acl", "config": config}));
    write(&node, "PUT", "/consumer_groups/paying", json!({}));
    let names = ["acl", "member", "plugin", "group", "granted"];
    for name in names {
        sign_up(&node, name);
    }
    for name in ["acl", "plugin", "group"] {
        write(&node, "POST", &format!("/consumers/{name}/acls"), json!({"group": "paying"}));
    }
    let point = write(&node, "POST", "/consumer_groups/paying/consumers", json!({"consumer": "member"}));

    let ban = json!({"name": "request-termination", "config": {"status_code": 403}});
    let removal = write(&node, "DELETE", "/consumers/acl/acls/paying", Value::Null);
    write(&node, "DELETE", "/consumer_groups/paying/consumers/member", Value::Null);
    write(&node, "POST", "/consumers/plugin/plugins", ban.clone());
    write(&node, "PUT", "/consumer_groups/banned", json!({}));
    write(&node, "POST", "/consumer_groups/banned/plugins", ban);
    write(&node, "POST", "/consumer_groups/banned/consumers", json!({"consumer": "group"}));
    write(&node, "POST", "/consumers/granted/acls", json!({"group": "paying"}));

    let statuses = || names.map(|name| node.status_of(&format!("/guarded?apikey={name}")));
    let left_out = restore(&node, &point, "");
    assert_eq!(statuses(), [403; 5]);
    let member = "ban consumer_group_consumers";
    assert_eq!(left_out, ["ban acls", member, member, "ban plugins", "dependent consumer_groups", "dependent plugins"]);
    assert_eq!((go_back(&node, &removal, "revert").0, statuses()[0]), (200, 200));
    assert!(restore(&node, &point, "credentials=true").is_empty());
    assert_eq!(statuses(), [200, 200, 200, 200, 403]);

    // This login needs no credential, so the deletion of a consumer is what revokes it.
    let config = json!({"issuer": backend.url(), "auth_methods": ["bearer"], "consumer_claim": ["sub"]});
    let point = write(&node, "POST", "/plugins", json!({"name": "openid-connect", "enabled": false, "config": config}));
    write(&node, "DELETE", "/consumers/granted", Value::Null);
    assert_eq!(restore(&node, &point, ""), ["credential consumers", "credential keyauth_credentials"]);
}

#[test]
fn a_restore_revives_no_replaced_secret() {
    let node = Node::started([("database", "embedded")]);
    let session = |secret: &str| json!({"name": "session", "config": {"secret": secret}});
    let point = write(&node, "PUT", "/plugins/login", session("leaked"));
    let replace = || ("PATCH", json!({"config": {"secret": "fresh"}}));
    let delete = || ("DELETE", Value::Null);
    for changes in [
        vec![replace()],
        vec![replace(), ("PATCH", json!({"enabled": false}))],
        vec![replace(), delete()],
        vec![delete(), ("PUT", session("fresh"))],
    ] {
        for (method, body) in &changes {
            write(&node, method, "/plugins/login", body.clone());
        }
        let left_out = restore(&node, &point, "");
        let plugin = node.read("/plugins/login");
        assert!(plugin["config"]["secret"] == "fresh" && plugin["enabled"] == true, "{changes:?}: {plugin}");
        assert_eq!(left_out, ["secret plugins"], "{changes:?}");
        restore(&node, &point, "credentials=true");
        assert_eq!(node.read("/plugins/login")["config"]["secret"], "leaked");
    }

    let issue = || {
        let (cert, key) = certificate("a.test");
        write(&node, "POST", "/certificates", json!({"cert": cert, "key": key, "snis": ["a.test"]}))
    };
    let point = issue();
    write(&node, "DELETE", "/certificates/a.test", Value::Null);
    issue();
    let renewed = node.read("/certificates");
    assert_eq!(restore(&node, &point, "")[0], "secret certificates");
    assert_eq!(node.read("/certificates"), renewed);
}

#[test]
fn a_restore_keeps_rotations_and_on_request_all_customers() {
    let node = Node::started([("database", "embedded")]);
    let backend = Backend::responding_ok();
    protect(&node, &backend);
    let names = ["begun", "expiring", "deleted"];
    for name in names {
        sign_up(&node, name);
    }
    let point = write(&node, "DELETE", "/key-auths/deleted", Value::Null);
    for name in names {
        write(&node, "POST", &format!("/consumers/{name}/key-auth"), json!({"key": format!("{name}-2")}));
    }
    write(&node, "PATCH", "/key-auths/expiring", json!({"ttl": 86_400}));
    let left_out = restore(&node, &point, "");
    assert_eq!(names.map(|name| works(&node, &format!("{name}-2"))), [true; 3]);
    assert_eq!(left_out[1..], ["successor keyauth_credentials"; 3]);

    for (plan, limit) in [("free", 1), ("pro", 1_000)] {
        write(&node, "PUT", &format!("/consumer_groups/{plan}"), json!({}));
        let plugin = json!({"name": "rate-limiting", "config": {"year": limit}});
        write(&node, "POST", &format!("/consumer_groups/{plan}/plugins"), plugin);
    }
    let point = write(&node, "POST", "/consumer_groups/free/consumers", json!({"consumer": "begun"}));
    write(&node, "PATCH", "/services/guarded", json!({"enabled": false}));
    write(&node, "DELETE", "/consumer_groups/free/consumers/begun", Value::Null);
    write(&node, "POST", "/consumer_groups/pro/consumers", json!({"consumer": "begun"}));
    sign_up(&node, "new");
    for (options, printed) in [
        ("--dry-run", "(2 of the changes): --keep-customers"),
        ("--kind routes --tag a --actor b", "left out services/guarded: is not selected"),
        ("--keep-customers --yes", "left out consumers/new"),
    ] {
        let words = format!("history restore {} {options}", point["id"].as_str().unwrap());
        let (has_succeeded, output) = run(&node, &words, "");
        assert!(has_succeeded && output.contains(printed), "{options}: {output}");
    }
    assert_eq!(["new", "begun", "begun"].map(|key| node.status_of(&format!("/guarded?apikey={key}"))), [200; 3]);
    assert!(newest(&node)["action"].as_str().unwrap().ends_with(" without customers"));
    for way in ["restore?tag=", "restore?tags=a", "restore?kind=thing", "restore?customers=maybe", "revert?tag=a"] {
        assert_eq!(go_back(&node, &point, way).0, 400, "{way}");
    }
}

#[test]
fn a_selection_leaves_no_route_without_its_login() {
    let node = Node::started([("database", "embedded")]);
    let backend = Backend::responding_ok();
    let empty = sign_up(&node, "ann");
    protect(&node, &backend);
    let protected = newest(&node);
    assert_eq!(restore(&node, &empty, "kind=plugins")[0], "dependent plugins");
    assert_eq!(node.status_of("/guarded"), 401);

    restore(&node, &empty, "");
    for (query, expected) in [("kind=services,routes", 404), ("kind=services,routes&kind=plugins", 401)] {
        restore(&node, &protected, query);
        assert_eq!(node.status_of("/guarded"), expected, "{query}");
    }
}

#[test]
fn a_restore_by_actor_leaves_out_an_entity_whose_name_is_back_with_its_first_owner() {
    let node = Node::started([("database", "embedded")]);
    let point = write(&node, "POST", "/consumer_groups", json!({"name": "gold"}));
    write(&node, "DELETE", "/consumer_groups/gold", Value::Null);
    write(&node, "POST", "/consumer_groups", json!({"name": "gold"}));
    let deletion = requests::send(node.admin, "DELETE", "/consumer_groups/gold", &[("X-Consumer-Username", "ci")], "");
    assert_eq!(deletion.status, 204);
    assert_eq!(restore(&node, &point, ""), [""; 0]);

    assert_eq!(restore(&node, &point, "actor=ci"), ["conflict consumer_groups"]);
}

#[test]
fn a_revert_conflicts_only_with_a_change_of_the_same_field() {
    let node = Node::started([("database", "embedded")]);
    write(&node, "PUT", "/services/orders", json!({"host": "a.test"}));
    let port = write(&node, "PATCH", "/services/orders", json!({"port": 81}));
    let timeout = write(&node, "PATCH", "/services/orders", json!({"read_timeout": 5}));
    write(&node, "PATCH", "/services/orders", json!({"read_timeout": 6}));
    assert_eq!([&port, &timeout].map(|entry| go_back(&node, entry, "revert").0), [200, 409]);
    let service = node.read("/services/orders");
    assert_eq!([&service["port"], &service["read_timeout"]], [80, 6]);

    write(&node, "PUT", "/plugins/limit", json!({"name": "rate-limiting", "config": {"minute": 50, "hour": 90}}));
    let minute = write(&node, "PATCH", "/plugins/limit", json!({"config": {"minute": 5}}));
    for (hour, status, minute_after) in [(10, 400, 5), (70, 200, 50)] {
        write(&node, "PATCH", "/plugins/limit", json!({"config": {"hour": hour}}));
        assert_eq!(go_back(&node, &minute, "revert").0, status, "the merged state is validated");
        let config = node.read("/plugins/limit")["config"].take();
        assert_eq!([&config["minute"], &config["hour"]], [minute_after, hour]);
    }
}
