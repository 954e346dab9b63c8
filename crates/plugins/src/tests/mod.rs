//! The plugin configs that the Admin API accepts, rejects and returns, by each plugin's declaration.

mod configs;
mod enterprise;
mod facts;
mod ipv6_prefix;
mod limit_headers;
mod properties;
mod schemas;
#[cfg(feature = "lua")]
mod with_lua;
mod written_conditions;

use serde_json::{Value, json};
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::{BuildContext, Scope};
use tidegate_entity::Doc;
use tidegate_entity::Kind;
use tidegate_entity::kind::plugin_declaration::UnsupportedPlugins;
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::write::{Intent, prepare_standalone, present};
use uuid::Uuid;

use crate::bundled::{PLUGINS, declarations, definition};

/// Validates a plugin as the Admin API does for a POST request. Returns the document of the response.
fn prepare(plugin: &Value) -> Result<Doc, Rejection> {
    let input = plugin.as_object().unwrap().clone();
    let checked = prepare_standalone(Kind::PLUGINS, input, Intent::Insert, &declarations(), 1_764_000_000)?;
    Ok(present(Kind::PLUGINS, checked.doc(), &declarations(), 1_764_000_000))
}

#[test]
fn absent_members_get_their_defaults() {
    let check = |name: &str, config: Value, expected: Value| {
        let doc = prepare(&json!({"name": name, "config": config})).unwrap();
        assert_eq!(doc["config"], expected, "{name}");
        assert!(
            (definition(name).unwrap().build.unwrap())(BuildContext {
                id: Uuid::nil(),
                tools: &Tools::none(),
                config: doc["config"].as_object().unwrap(),
                scope: Scope::default(),
                previous_state: None
            })
            .is_ok(),
            "{name}"
        );
    };
    let key_auth = json!({
        "key_names": ["apikey"], "hide_credentials": false, "anonymous": null, "key_in_header": true,
        "key_in_query": true, "key_in_body": false, "run_on_preflight": true, "realm": null
    });
    check("key-auth", json!({}), key_auth);
    let rate_limiting = json!({
        "second": null, "minute": 5, "hour": null, "day": null, "month": null, "year": null, "limit_by": "consumer",
        "header_name": null, "path": null, "policy": "local", "fault_tolerant": true,
        "redis": {
            "host": "r.test", "port": 6379, "timeout": 2000, "username": null, "password": null, "database": 0,
            "ssl": false, "ssl_verify": false, "server_name": null
        },
        "hide_client_headers": false, "error_code": 429, "error_message": "API rate limit exceeded", "sync_rate": -1,
        "redis_host": "r.test", "redis_port": 6379, "redis_password": null, "redis_username": null, "redis_ssl": false,
        "redis_ssl_verify": false, "redis_server_name": null, "redis_timeout": 2000, "redis_database": 0
    });
    check("rate-limiting", json!({"minute": 5, "redis_host": "r.test"}), rate_limiting.clone());
    check("rate-limiting", json!({"minute": 5, "redis": {"host": "r.test"}}), rate_limiting);
}

#[test]
fn a_tidegate_only_field_is_returned_only_if_it_was_set() {
    let check = |sent: Value, stored: Option<Value>, expected: Option<&str>| {
        let input = json!({"name": "rate-limiting", "config": sent}).as_object().unwrap().clone();
        let stored = stored.map(|config| prepare(&json!({"name": "rate-limiting", "config": config})).unwrap());
        let intent = stored.as_ref().map_or(Intent::Insert, |stored| Intent::Update { stored });
        let checked = prepare_standalone(Kind::PLUGINS, input, intent, &declarations(), 1_764_000_000).unwrap();
        let doc = checked.doc();
        let config = doc["config"].as_object().unwrap();
        assert_eq!(config.get("guarantee"), expected.map(Value::from).as_ref(), "{sent}");
    };
    let strict = json!({"minute": 9, "policy": "cluster", "guarantee": "strict"});
    check(json!({"minute": 9}), None, None);
    check(json!({"minute": 9, "guarantee": null}), None, None);
    check(strict.clone(), None, Some("strict"));
    check(json!({"minute": 8}), Some(strict.clone()), Some("strict"));
    check(json!({"guarantee": null}), Some(strict), None);
    let schema = tidegate_entity::schema::of_config(&definition("rate-limiting").unwrap().declaration.config);
    assert!(
        !schema.to_string().contains("guarantee"),
        "decK expects every field of the schema in each response: {schema}"
    );
}

#[test]
fn invalid_configs_are_rejected_with_kongs_messages() {
    let limits = "at least one of these fields must be non-empty: 'config.second', 'config.minute', 'config.hour', \
                  'config.day', 'config.month', 'config.year'";
    let check = |name: &str, config: Value, fields: Value| {
        let Err(Rejection::Schema(found)) = prepare(&json!({"name": name, "config": config})) else {
            panic!("{name} {config} was accepted")
        };
        let mut all = found.fields;
        if !found.entity.is_empty() {
            all.insert("@entity".to_owned(), json!(found.entity));
        }
        assert_eq!(Value::Object(all), fields, "{name} {config}");
    };
    check("key-auth", json!({"colour": "red"}), json!({"config": {"colour": "unknown field"}}));
    check(
        "key-auth",
        json!({"key_names": ["ok", "not ok"]}),
        json!({"config": {"key_names":
            [null, "bad header name 'not ok', allowed characters are A-Z, a-z, 0-9, '_', and '-'"]}}),
    );
    check("key-auth", json!({"key_names": [""]}), json!({"config": {"key_names": ["length must be at least 1"]}}));
    check("key-auth", json!({"key_names": null}), json!({"config": {"key_names": "required field missing"}}));
    check("rate-limiting", json!({}), json!({"@entity": [limits]}));
    check("rate-limiting", json!({"minutes": 1}), json!({"@entity": [limits], "config": {"minutes": "unknown field"}}));
    check("rate-limiting", json!({"minute": 0}), json!({"config": {"minute": "value must be greater than 0"}}));
    check(
        "rate-limiting",
        json!({"minute": 20, "hour": 10}),
        json!({"config": "The limit for hour(10.0) cannot be lower than the limit for minute(20.0)"}),
    );
    check(
        "rate-limiting",
        json!({"minute": 20, "hour": 10, "second": "x"}),
        json!({"config": {"second": "expected a number"}}),
    );
    check(
        "rate-limiting",
        json!({"minute": 1, "limit_by": "header"}),
        json!({
            "@entity": ["failed conditional validation given value of field 'config.limit_by'"],
            "config": {"header_name": "required field missing"}
        }),
    );
    check(
        "rate-limiting",
        json!({"minute": 1, "redis_host": "a.test", "redis": {"host": "b.test"}}),
        json!({"config": {"redis_host": "both deprecated and new field are used but their values mismatch: \
            redis_host = a.test vs redis.host = b.test"}}),
    );
    check(
        "rate-limiting",
        json!({"minute": 1, "sync_rate": 1}),
        json!({"config": "sync_rate can only be used with the redis policy"}),
    );
    check(
        "rate-limiting",
        json!({"minute": 1, "policy": "cloud"}),
        json!({"config": {"policy": "expected one of: local, cluster, redis"}}),
    );
    check(
        "rate-limiting",
        json!({"minute": 1, "guarantee": "strict"}),
        json!({"config": {"guarantee": "strict needs the policy cluster: with local each node counts for itself"}}),
    );
}

#[test]
fn plugins_are_listed_in_execution_order() {
    let order: Vec<_> =
        PLUGINS.iter().map(|definition| (definition.declaration.priority, definition.declaration.name)).collect();
    assert!(order.is_sorted_by(|a, b| a > b), "{order:?}");
}

#[test]
fn every_bundled_plugin_runs() {
    for definition in PLUGINS {
        let name = definition.declaration.name;
        assert!(definition.build.is_some() && declarations().refusal(name).is_none(), "{name}");
    }
}

#[test]
fn a_plugin_that_is_only_declared_is_refused_or_stored_without_effect() {
    let plugins = declarations().with_unsupported(["cors"]);
    assert!(plugins.refusal("cors").is_some_and(|text| text.contains("plugin 'cors'")));
    let stored = plugins.with_policy(UnsupportedPlugins::Store);
    assert_eq!((stored.refusal("cors"), stored.without_effect("cors").is_some()), (None, true));
}
