//! Plugins as Kong's Enterprise edition exports them: with inert values, and with old names of fields.

use serde_json::{Value, json};
use tidegate_entity::declare::inert::InertValues;
use tidegate_entity::declare::{FieldType, RecordSchema};
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::write::{Intent, prepare_standalone, present};
use tidegate_entity::{Doc, Kind};

use crate::bundled::{declarations, definition};
use crate::inert::FIELDS;
use crate::tests::prepare;

fn stored(kind: Kind, input: &Value, before: Option<&Doc>) -> Result<Doc, Rejection> {
    let intent = before.map_or(Intent::Insert, |stored| Intent::Update { stored });
    Ok(prepare_standalone(kind, input.as_object().unwrap().clone(), intent, &declarations(), 1)?.doc())
}

/// Returns a valid plugin with a value at a JSON pointer.
fn plugin_with(name: &str, pointer: &str, value: &Value) -> Value {
    let model = json!({
        "route_type": "llm/v1/chat", "auth": {},
        "model": {"provider": "openai", "options": {"bedrock": {}}},
    });
    let config = match name {
        "ai-proxy-advanced" => json!({"targets": [model, model]}),
        "ai-request-transformer" => json!({"prompt": "p", "llm": model}),
        "pre-function" => json!({"access": ["return"]}),
        "rate-limiting" => json!({"minute": 1, "redis": {}}),
        "opentelemetry" => json!({"traces_endpoint": "http://a.test"}),
        "http-log" => json!({"http_endpoint": "http://a.test"}),
        _ => json!({}),
    };
    let mut plugin = json!({"name": name, "config": config});
    let (object, member) = pointer.rsplit_once('/').unwrap();
    plugin.pointer_mut(object).unwrap()[member] = value.clone();
    plugin
}

#[test]
fn a_value_without_effect_is_returned_and_one_with_an_effect_is_refused() {
    let timer = |name| json!({"name": name, "stat_type": "timer"});
    let cache_hits = timer("cache_datastore_hits_total");
    let realms = |scope| json!([{"scope": "cp", "id": null, "region": null}, {"scope": scope}]);
    for (name, pointer, inert, effective) in [
        ("key-auth", "/protocols", json!(["grpc", "ws", "https", "wss"]), json!(["ws", "wss"])),
        ("key-auth", "/protocols", json!(["http", "ws"]), json!(["grpc", "ws"])),
        ("key-auth", "/ordering", json!(null), json!({"before": {"access": ["acl"]}})),
        ("key-auth", "/partials", json!([]), json!([{"name": "redis"}])),
        ("key-auth", "/config/identity_realms", realms("cp"), realms("realm")),
        ("key-auth", "/config/principals", json!({"enabled": false, "directory": "\0"}), json!({"enabled": "true"})),
        ("basic-auth", "/config/brute_force_protection", json!({"strategy": "off"}), json!({"strategy": "memory"})),
        ("hmac-auth", "/config/algorithms", json!(["hmac-sha224", "hmac-sha256"]), json!(["hmac-sha224"])),
        ("statsd", "/config/metrics", json!([timer("latency"), cache_hits]), json!([cache_hits])),
        ("session", "/config/bind", json!(null), json!(["ip"])),
        ("cors", "/config/allow_origin_absent", json!(true), json!(false)),
        ("pre-function", "/config/ws_handshake", json!([]), json!(["return"])),
        ("ai-proxy-advanced", "/config/targets/1/auth/azure_use_managed_identity", json!(false), json!(true)),
        ("ai-proxy-advanced", "/config/acls", json!({"allow": null, "deny": []}), json!({"deny": [{}]})),
        ("ai-request-transformer", "/config/llm/model/options/bedrock/aws_assume_role_arn", json!(null), json!("a")),
        ("opentelemetry", "/config/metrics", json!({"push_interval": 60}), json!({"endpoint": "http://a.test"})),
    ] {
        let shown = Value::Object(prepare(&plugin_with(name, pointer, &inert)).unwrap());
        assert_eq!((shown.pointer(pointer), shown.get("as_sent")), (Some(&inert), None), "{name} {pointer}");
        let refusal = Value::Object(prepare(&plugin_with(name, pointer, &effective)).unwrap_err().body());
        let text = refusal["fields"].pointer(pointer).and_then(Value::as_str).unwrap_or_default();
        assert!(text.starts_with("tidegate does not support ") && text.contains("; "), "{name} {pointer}: {refusal}");
    }
    for (name, pointer, value) in [
        ("rate-limiting", "/config/redis/cloud_authentication", json!({"auth_provider": "aws"})),
        ("http-log", "/config/ssl_verify", json!(null)),
        ("session", "/config/cookie_renew", json!(600)),
        ("session", "/config/cookie_samesite", json!("off")),
    ] {
        assert_eq!(Value::Object(prepare(&plugin_with(name, pointer, &value)).unwrap()).pointer(pointer), Some(&value));
    }
}

#[test]
fn an_inert_value_is_stored_apart_until_a_write_changes_its_member() {
    let sent = json!({"name": "key-auth", "protocols": ["http", "ws"], "config": {"identity_realms": []}});
    let first = stored(Kind::PLUGINS, &sent, None).unwrap();
    assert_eq!((&first["protocols"], first["config"].get("identity_realms")), (&json!(["http"]), None));
    let check = |patch: Value, protocols: Value, has_realms: bool| {
        let shown = present(Kind::PLUGINS, stored(Kind::PLUGINS, &patch, Some(&first)).unwrap(), &declarations(), 1);
        assert_eq!((&shown["protocols"], shown["config"].get("identity_realms").is_some()), (&protocols, has_realms));
    };
    check(json!({"enabled": false}), json!(["http", "ws"]), true);
    check(json!({"protocols": ["https"]}), json!(["https"]), true);
    check(json!({"config": {"key_in_body": true}}), json!(["http", "ws"]), false);
    check(json!({"name": "basic-auth"}), json!(["http", "ws"]), false);
}

#[test]
fn a_new_name_wins_over_the_old_one_unless_it_has_the_default() {
    for (sent, expected) in [(3600, 5), (60, 60)] {
        let plugin = json!({"name": "session", "config": {"cookie_lifetime": 5, "rolling_timeout": sent}});
        assert_eq!(prepare(&plugin).unwrap()["config"]["rolling_timeout"], expected);
    }
}

#[test]
fn other_entities_drop_inert_values_and_name_the_way_out_of_websocket_protocols() {
    let consumer = stored(Kind::CONSUMERS, &json!({"username": "A", "username_lower": "a", "type": 0}), None).unwrap();
    assert!(consumer.keys().eq(Kind::CONSUMERS.fields.iter().map(|field| field.name)), "{consumer:?}");
    let route = json!({"paths": ["/"], "protocols": ["http", "wss"]});
    let message = stored(Kind::ROUTES, &route, None).unwrap_err().message();
    assert!(message.contains("use http and https, which carry WebSockets too"), "{message}");
}

#[test]
fn a_plugin_that_tidegate_lacks_gets_the_name_of_the_nearest_one() {
    let text = |name: &str| prepare(&json!({"name": name})).unwrap_err().body()["fields"]["name"].to_string();
    assert!(
        text("key-auth-enc").ends_with("lacks this plugin of Kong's Enterprise edition: the nearest is 'key-auth'\"")
    );
    assert!(text("degraphql").contains("remove it") && text("my-own").contains("add it to the 'plugins'"));
}

/// A declared field in the table would lose its value.
#[test]
fn inert_fields_are_in_declared_records_and_are_not_declared_themselves() {
    for fields in FIELDS {
        for ((plugin, object), name) in fields.places.iter().flat_map(|at| fields.names.iter().map(move |it| (at, it)))
        {
            let path = format!("{object}.{name}").replace("[]", "");
            let (records, member) = path.rsplit_once('.').unwrap();
            let inner = |record: &'static RecordSchema, name: &str| {
                let field = record.fields.iter().find(|field| field.name == name).unwrap();
                match field.field_type {
                    FieldType::Record(inner) => inner,
                    FieldType::Array(element) if let FieldType::Record(inner) = element.field_type => inner,
                    _ => panic!("{plugin} {path}"),
                }
            };
            let record = records.split('.').skip(1).fold(&definition(plugin).unwrap().declaration.config, inner);
            let is_declared = matches!(fields.accepted, InertValues::Declared | InertValues::Elements { .. });
            assert_eq!(record.fields.iter().any(|field| field.name == member), is_declared, "{plugin} {path}");
        }
    }
}
