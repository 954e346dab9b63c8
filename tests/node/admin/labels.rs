//! Whatever explains a configuration says the same with labels as without, apart from the names.

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::process::Node;

const LABEL: &str = "probe";

/// Returns the plugins with the paths of their scopes.
fn plugins() -> Vec<(&'static str, &'static str, Value)> {
    vec![
        ("", "rate-limiting", json!({"year": 100, "policy": "local"})),
        ("/routes/a", "rate-limiting", json!({"year": 2, "policy": "local"})),
        ("/routes/a", "response-ratelimiting", json!({"limits": {"video": {"year": 5}}})),
        ("/routes/a", "concurrency-limiting", json!({"limit": 5})),
        ("/routes/a", "quota", json!({"limits": [{"period": "year", "limit": 50}]})),
        ("/routes/a", "acl", json!({"deny": ["banned"]})),
        ("/routes/a", "request-transformer", json!({"add": {"headers": ["x-a:b"]}})),
        ("/routes/b", "request-termination", json!({})),
        ("/routes/c", "ip-restriction", json!({"allow": ["192.0.2.0/24"]})),
    ]
}

/// Configures a node with this `suffix` in the names of its plugins, and returns its answers by question.
fn explanations(suffix: &str, backend: &Backend) -> Vec<(String, Value)> {
    let node = Node::started([("database", "embedded"), ("node_id", "one")]);
    let mut ids = (1..).map(|number| format!("00000000-0000-4000-8000-{number:012}"));
    let mut create = |path: &str, mut entity: Value| {
        entity["id"] = ids.next().into();
        node.admin_ok("POST", path, &entity);
    };
    create("/services", json!({"name": "app", "url": backend.url()}));
    for name in ["a", "b", "c"] {
        create("/services/app/routes", json!({"name": name, "paths": [format!("/{name}")]}));
    }
    create("/consumers", json!({"username": "ann"}));
    create("/consumers/ann/key-auth", json!({"key": "key-of-ann"}));
    create("/routes/a/plugins", json!({"name": "key-auth"}));
    for (scope, name, config) in plugins() {
        create(&format!("{scope}/plugins"), json!({"name": format!("{name}{suffix}"), "config": config}));
    }
    let status = |route: &str| node.status_of(&format!("/{route}?apikey=key-of-ann"));
    assert_eq!(["a", "a", "a", "b", "c"].map(status), [200, 200, 429, 503, 403]);

    let mut answers = Vec::new();
    for path in [
        "/debug/routes",
        "/debug/match?url=/a&consumer=ann",
        "/debug/match?url=/b",
        "/usage?consumer=ann&plugin=quota",
        "/usage?consumer=ann&plugin=rate-limiting",
        &format!("/usage?consumer=ann&plugin=rate-limiting{suffix}"),
    ] {
        answers.push((path.to_owned(), node.read(path)));
    }
    answers.push(("diagnosis".to_owned(), node.read("/usage/diagnosis?consumer=ann&route=a")["reasons"].take()));
    for command in ["routes", "explain /a --consumer ann"] {
        answers.push((command.to_owned(), Value::from_iter(node.run(command).split_whitespace())));
    }

    // A rollback lifts none of these bans.
    let before = node.read("/history")["data"][0]["id"].take();
    create("/consumers/ann/acls", json!({"group": "banned"}));
    create("/consumers/ann/plugins", json!({"name": format!("request-termination{suffix}")}));
    let deny = json!({"deny": ["0.0.0.0/0"]});
    create("/consumers/ann/plugins", json!({"name": format!("ip-restriction{suffix}"), "config": deny}));
    let restored = node.admin_ok("POST", &format!("/history/{}/restore", before.as_str().unwrap()), &json!({}));
    assert_eq!(restored["left_out"].as_array().map(Vec::len), Some(3), "{restored}");
    answers.push(("rollback".to_owned(), restored["left_out"].clone()));
    answers
}

/// Removes the label, and all times.
fn comparable(value: &Value) -> Value {
    match value {
        Value::String(text) => text.replace(&format!(".{LABEL}"), "").replace(&format!("{LABEL}."), "").into(),
        Value::Array(elements) => elements.iter().map(comparable).collect(),
        Value::Object(fields) => {
            let is_time = |name: &str| name.ends_with("_ms") || name.ends_with("_at");
            fields.iter().filter(|(name, _)| !is_time(name)).map(|(name, it)| (name.clone(), comparable(it))).collect()
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
    }
}

#[test]
fn labels_change_only_the_names_in_explanations() {
    let backend = Backend::responding_ok();
    let plain = explanations("", &backend);
    let labelled = explanations(&format!(".{LABEL}"), &backend);
    for ((question, plain), (_, labelled)) in plain.iter().zip(&labelled) {
        assert!(labelled.to_string().contains(LABEL), "{question} lacks the label: {labelled}");
        assert_eq!(comparable(labelled), comparable(plain), "{question}");
    }
}

#[test]
fn the_filter_by_plugin_selects_all_labels_one_label_or_an_instance_name() {
    let node = Node::started([("database", "embedded")]);
    node.admin_ok("POST", "/routes", &json!({"paths": ["/"]}));
    for (name, instance_name) in
        [("rate-limiting.b", None), ("rate-limiting.a", None), ("rate-limiting", Some("rate-limiting.old"))]
    {
        let config = json!({"year": 5, "limit_by": "ip"});
        node.admin_ok("POST", "/plugins", &json!({"name": name, "instance_name": instance_name, "config": config}));
    }
    for (key, expected) in [
        ("rate-limiting", &["rate-limiting", "rate-limiting.a", "rate-limiting.b"][..]),
        ("rate-limiting.b", &["rate-limiting.b"]),
        ("rate-limiting.old", &["rate-limiting"]),
    ] {
        let usage = node.read(&format!("/usage?ip=192.0.2.1&plugin={key}"));
        let names = usage["data"].as_array().unwrap().iter().map(|row| row["plugin"]["name"].as_str().unwrap());
        assert_eq!(Vec::from_iter(names), expected, "{key}");
    }
}
