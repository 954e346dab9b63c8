//! The conditions that writes and files accept for the bundled plugins.

use serde_json::{Value, json};
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind;
use tidegate_entity::kinds::plugin::LOGIN_PRIORITIES;
use tidegate_entity::write::{Intent, prepare_standalone};
use tidegate_entity::{Entity, Kind, declarative};

use super::prepare;
use crate::bundled::{PLUGINS, declarations, facts};

const CONDITION: &str = "http.path != '/health'";

#[test]
fn a_field_of_the_consumer_needs_an_earlier_login() {
    for (name, condition, is_accepted) in [
        ("cors", CONDITION, true),
        ("cors", "consumer.username != 'ann'", false),
        ("cors", "consumer.id == null", false),
        ("key-auth", "consumer.username != 'ann'", false),
        ("key-auth", "consumer.id != null", false),
        ("key-auth", "consumer.id == null", true),
        ("forward-auth", "consumer.username != 'ann'", true),
        ("rate-limiting", "consumer.username != 'ann'", true),
    ] {
        let config = match name {
            "forward-auth" => json!({"url": "http://auth.test/"}),
            "rate-limiting" => json!({"minute": 1}),
            _ => json!({}),
        };
        let written = prepare(&json!({"name": name, "config": config, "condition": condition}));
        assert_eq!(written.is_ok(), is_accepted, "{name}, {condition}: {written:?}");
        if let Err(rejection) = written {
            assert!(rejection.message().contains("is known only after the login"), "{rejection:?}");
        }
    }
}

#[test]
fn the_login_priorities_span_the_bundled_logins() {
    let all = PLUGINS.iter().map(|plugin| &plugin.declaration);
    let logins = all.filter(|plugin| facts(plugin.name).protection_kind() == Some(ProtectionKind::Authentication));
    let priorities: Vec<i32> = logins.map(|plugin| plugin.priority).collect();
    assert_eq!(priorities.iter().min(), Some(LOGIN_PRIORITIES.start()));
    assert_eq!(priorities.iter().max(), Some(LOGIN_PRIORITIES.end()));
}

#[test]
fn a_patch_keeps_a_stored_condition_unless_it_has_an_empty_one() {
    let stored = serde_json::from_str(include_str!("../../../../tests/releases/condition-1.json")).unwrap();
    assert!(Entity::from_doc(Kind::PLUGINS, &stored).unwrap().condition().unwrap().is_some());
    let after = |patch: Value| {
        let input = patch.as_object().unwrap().clone();
        let intent = Intent::Update { stored: &stored };
        prepare_standalone(Kind::PLUGINS, input, intent, &declarations(), 1).unwrap().doc().remove("condition")
    };

    assert_eq!(after(json!({"tags": ["a"]})).as_ref(), stored.get("condition"));
    for empty in [json!(null), json!(""), json!(false)] {
        assert_eq!(after(json!({ "condition": empty })), None);
        assert_eq!(prepare(&json!({"name": "cors", "condition": empty})).unwrap()["condition"], empty);
    }
}

#[test]
fn a_condition_needs_an_http_protocol() {
    let with = |protocols: &[&str]| {
        let config = json!({"deny": ["192.0.2.1"]});
        prepare(&json!({"name": "ip-restriction", "config": config, "protocols": protocols, "condition": CONDITION}))
    };
    assert!(with(&["http", "tcp"]).is_ok());
    assert!(with(&["tcp"]).unwrap_err().message().contains("only stream protocols: remove the condition"));
}

#[test]
fn an_error_in_a_file_names_its_place() {
    for (scheme, condition, reason) in
        [("tcp", CONDITION, "on a stream service"), ("http", "principal.id", "principal")]
    {
        let file = format!(
            "_format_version: '3.0'\nservices:\n- name: shop\n  url: {scheme}://shop.test:1\n  plugins:\n  \
             - name: prometheus\n    condition: {condition}\n"
        );
        let report = declarative::load(file.as_bytes(), &declarations(), 1).unwrap_err().report_on(file.as_bytes());
        assert!([reason, "shop", "condition", "line 7"].iter().all(|part| report.contains(part)), "{report}");
    }
}
