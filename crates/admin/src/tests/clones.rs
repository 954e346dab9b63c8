//! Files of Kong's Enterprise edition with `cloned_plugins`.

use serde_json::{Value, json};
use tidegate_admin_http::reply;

use crate::tests::{AdminTestNode, AdminTestResponse};

/// Returns a document with a global instance of each name.
fn document(clones: &Value, names: &[&str]) -> Value {
    let instance = |name: &&str| {
        let config = match name.to_lowercase() {
            name if name.contains("acl") => json!({ "allow": ["staff"] }),
            name if name.contains("log") => json!({ "host": "127.0.0.1", "port": 9 }),
            name if name == "code" => json!({ "log": ["return"] }),
            _ => json!({}),
        };
        json!({ "name": name, "config": config })
    };
    json!({ "_format_version": "3.0", "cloned_plugins": clones, "plugins": Value::from_iter(names.iter().map(instance)) })
}

async fn load(document: Value) -> AdminTestResponse {
    AdminTestNode::declarative().call("POST /config", document).await
}

/// Returns the ids and names of the loaded plugins.
fn plugins(loaded: &AdminTestResponse) -> Vec<(String, Value)> {
    loaded.check(201, json!({}));
    let body = loaded.json();
    let mut all =
        Vec::from_iter(body["plugins"].as_object().unwrap().iter().map(|(id, it)| (id.clone(), it["name"].clone())));
    all.sort_by(|one, other| one.0.cmp(&other.0));
    all
}

#[tokio::test]
async fn an_instance_of_a_clone_is_the_labelled_instance_at_any_nesting() {
    let with = |name: &str, clones: Value| {
        let list = json!([{ "name": name, "config": { "minute": 5 } }]);
        json!({
            "_format_version": "3.0",
            "plugins": [list[0], { "name": "rate-limiting", "config": { "minute": 9 } }],
            "services": [{ "name": "s", "host": "a.test", "plugins": list, "routes": [{ "name": "r", "paths": ["/"], "plugins": list }] }],
            "consumers": [{ "username": "ann", "plugins": list }],
            "consumer_groups": [{ "name": "gold", "plugins": list }],
            "cloned_plugins": clones,
        })
    };
    let clones = json!([{ "name": "ACME-limit", "ref": "rate-limiting", "priority": null, "tags": ["a"] }]);
    let cloned = plugins(&load(with("ACME-limit", clones)).await);
    assert_eq!(cloned.len(), 6);
    assert_eq!(cloned, plugins(&load(with("rate-limiting.acme-limit", json!([]))).await));
}

#[tokio::test]
async fn what_differs_from_kong_is_named() {
    let clone =
        |name: &str, source: &str, priority: Option<i32>| json!({ "name": name, "ref": source, "priority": priority });
    let transformer = "request-transformer";
    for (clones, names, expected) in [
        (json!([clone("acl-pre", "acl", None)]), &["acl-pre", "acl", "key-auth"][..], &[][..]),
        (json!([clone("acl-pre", "acl", Some(960))]), &["acl-pre", "key-auth"], &[]),
        (json!([clone("log", "tcp-log", Some(5000))]), &["log", "tcp-log", "key-auth"], &[]),
        (json!([clone("a", transformer, None)]), &["a", transformer], &[]),
        (
            json!([clone("z", transformer, None)]),
            &["z", transformer],
            &["runs after 'request-transformer', and in Kong before"],
        ),
        (
            json!([clone("a", transformer, None), clone("b", transformer, None)]),
            &["a", "b"],
            &["before 'request-transformer.b'", "after 'request-transformer.a'"],
        ),
        (
            json!([clone("acl-pre", "acl", Some(2000))]),
            &["acl-pre", "key-auth"],
            &["'acl-pre': as 'acl.acl-pre' with the priority 950 it runs after 'key-auth'"],
        ),
        (json!([clone("code", "pre-function", Some(1))]), &["code", "tcp-log"], &["before 'tcp-log'"]),
        (json!([clone("keys", "key-auth", None)]), &["keys"], &["'keys': its instances are named 'key-auth'"]),
        (json!([clone("policy", "opa", None)]), &["acl"], &["'policy': no instance uses it"]),
    ] {
        let loaded = load(document(&clones, names)).await;
        assert_eq!(plugins(&loaded).len(), names.len());
        let notices = Vec::from_iter(reply::notices(&loaded.headers).filter(|it| it.contains("cloned_")));
        assert_eq!(notices.len(), expected.len(), "{clones}: {notices:?}");
        assert!(notices.iter().zip(expected).all(|(notice, part)| notice.contains(part)), "{clones}: {notices:?}");
    }
}

#[tokio::test]
async fn a_clone_that_cannot_keep_a_name_of_its_own_is_refused() {
    let clone = |name: &str, source: &str| json!({ "name": name, "ref": source });
    for (clones, names, expected) in [
        (
            json!([clone("keys", "key-auth")]),
            &["keys", "key-auth"][..],
            "a request has one identity: name all instances 'key-auth'",
        ),
        (json!([clone("a", "key-auth"), clone("b", "key-auth")]), &["a", "b"], "cannot run beside 'a'"),
        (json!([clone("acl-a", "acl"), clone("ACL-a", "acl")]), &["acl-a", "ACL-a"], "as 'acl-a' does"),
        (json!([clone("acl-a", "acl")]), &["acl-a", "acl.acl-a"], "as 'acl.acl-a' does"),
        (json!([clone("my.acl", "acl")]), &["my.acl"], "a label has 1 to 40"),
        (json!([clone("policy", "opa")]), &["policy"], "the nearest is 'pre-function'"),
        (json!([clone("acl-a", "acl.b")]), &["acl-a"], "plugin 'acl.b' not enabled"),
        (json!([clone("key-auth", "cors")]), &["key-auth"], "has the name 'key-auth'"),
        (json!([clone("a", "cors"), clone("a", "key-auth")]), &["a"], "has the name 'a'"),
        (json!([{ "name": "a" }]), &["a"], "required field missing"),
        (json!([{ "name": "a", "ref": "cors", "priority": "1" }]), &["a"], "expected an integer"),
        (json!([{ "name": "a", "ref": "cors", "priorty": 1 }]), &["a"], "unknown field"),
        (json!(["a"]), &["a"], "expected a record"),
        (json!("a"), &["a"], "expected an array"),
    ] {
        let refused = load(document(&clones, names)).await;
        let fields = refused.json()["fields"].take();
        assert!(refused.status == 400 && fields["cloned_plugins"].to_string().contains(expected), "{clones}: {fields}");
        assert!(fields["plugins"].is_null(), "{fields}");
    }
}
