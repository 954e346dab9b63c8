//! The facts about each plugin agree with its declaration and its instances, and judge ordinary edits rightly.

use serde_json::{Value, json};
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::{BuildContext, Scope};
use tidegate_entity::kind::plugin_facts::PluginCategory;
use tidegate_entity::kind::plugin_facts::labels::Labels;
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind;
use tidegate_entity::rollout::openings::{AUTHENTICATION, may_restrict_access, restricts_access};
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use super::prepare;
use super::properties::{build, random_config};
use crate::bundled::{PLUGINS, declarations, facts};
use crate::descriptions::has_effect_in_plugin;
use crate::testing::ExchangeFixture;

/// Maximum number of fields that a form shows before its folds.
const SHOWN_FIELDS_MAX: usize = 10;

#[track_caller]
fn complete(name: &str, config: &Value) -> Value {
    let plugin = prepare(&json!({"name": name, "config": config}));
    plugin.unwrap_or_else(|error| panic!("{name} {config}: {error:?}"))["config"].clone()
}

/// Returns the field and the certainty of the weakening by an edit, which replaces fields of `old`.
#[track_caller]
fn judge(name: &str, old: &Value, edit: &Value) -> Option<(String, bool)> {
    let mut new = old.clone();
    new.as_object_mut().unwrap().extend(edit.as_object().unwrap().clone());
    facts(name).weakening(&complete(name, old), &complete(name, &new)).map(|it| (it.field, it.is_certain))
}

#[test]
fn facts_name_only_declared_fields_and_long_configs_have_main_fields() {
    for plugin in PLUGINS.iter().map(|plugin| plugin.declaration) {
        let name = plugin.name;
        let facts = facts(name);
        let declared = Vec::from_iter(plugin.config.fields.iter().map(|field| field.name));
        let rules = facts.protection.map(|protection| protection.rules).unwrap_or_default();
        for named in rules.iter().flat_map(|rule| rule.fields()).chain(facts.main_fields) {
            let is_declared = match named.strip_suffix('*') {
                Some(prefix) => declared.iter().any(|field| field.starts_with(prefix)),
                None => declared.contains(named),
            };
            assert!(is_declared, "{name} has no field {named}");
        }

        let is_shown = |field: &str| facts.main_fields.is_empty() || facts.main_fields.contains(&field);
        let shown = declared.iter().filter(|field| is_shown(field) && has_effect_in_plugin(name, field));
        assert!(shown.count() <= SHOWN_FIELDS_MAX, "{name} needs main_fields, or fewer of them");
        assert!(!facts.keywords.is_empty() && facts.category != PluginCategory::Custom, "{name}");
    }
}

#[tokio::test]
async fn facts_agree_with_the_instances_of_random_configs() {
    let tools = Tools::none();
    for name in PLUGINS.iter().map(|plugin| plugin.declaration.name) {
        let facts = facts(name);
        let seeds = if facts.counting.is_some() { 0..200 } else { 0..10 };
        for seed in seeds {
            let Some((config, instance)) = random_config(name, seed).zip(build(name, seed, &tools)) else { continue };
            let layer = facts.layer(&config);
            assert_eq!((layer.is_shadow, &*layer.stack_key), (instance.is_shadow(), instance.stack_key()), "{config}");

            let is_shared = facts.counting.is_some() && facts.local_count(&config).is_none();
            assert_eq!(is_shared, instance.limits().is_shared, "{name} {config}");
            assert_eq!(facts.weakening(&config, &config), None, "{name} {config}");
            assert_eq!(facts.summary(&config).is_some(), facts.protection.is_some(), "{name} {config}");
        }
    }
}

#[tokio::test]
async fn instances_with_different_labels_share_no_counter() {
    let tools = Tools::none();
    let mut fixture = ExchangeFixture::get("/");
    let limits = PLUGINS.iter().filter(|plugin| facts(plugin.declaration.name).counting.is_some());
    for plugin in limits.filter(|plugin| declarations().labels(plugin.declaration.name) == Labels::Allowed) {
        let name = plugin.declaration.name;
        let mut compared = 0;
        for mut config in (0..10_000).filter_map(|seed| random_config(name, seed)) {
            if let Some(namespace) = config.get_mut("namespace") {
                *namespace = "same".into();
            }
            let mut subjects = Vec::new();
            for label in [None, Some("a"), Some("b")] {
                let config = config.as_object().unwrap();
                let context = BuildContext {
                    id: Uuid::new_v4(),
                    config,
                    scope: Scope::default(),
                    tools: &tools,
                    previous_state: None,
                };
                let Ok(mut instance) = plugin.build.unwrap()(context) else { continue };
                if let Some(label) = label {
                    instance.set_label(label);
                }
                let own = Vec::from_iter(instance.meters(&fixture.exchange()).iter().map(|meter| meter.subject));
                assert!(own.iter().all(|subject| !subjects.contains(subject)), "{name} {label:?} {config:?}");
                subjects.extend(own);
            }
            compared += subjects.len();
            if compared >= 10 {
                break;
            }
        }
        assert!(compared > 0, "{name} has no counters");
    }
}

#[test]
fn the_plugins_that_controlled_access_in_a_release_still_do() {
    for name in PLUGINS.iter().map(|plugin| plugin.declaration.name) {
        let authenticates = facts(name).protection_kind() == Some(ProtectionKind::Authentication);
        assert!(authenticates || !AUTHENTICATION.contains(&name), "{name}");
        assert!(facts(name).controls_access() || !restricts_access(name), "{name}");
    }
}

#[test]
fn all_code_that_can_refuse_is_assumed_to() {
    for (name, config, expected) in [
        ("cors", json!({}), false),
        ("rate-limiting", json!({"minute": 1}), false),
        ("key-auth", json!({"anonymous": "guest"}), true),
        ("own-login", json!({}), true),
        ("post-function", json!({"header_filter": ["return"]}), true),
        ("post-function", json!({"access": [], "log": ["return"]}), false),
    ] {
        let doc = json!({"id": Uuid::nil(), "name": name, "config": config});
        let plugin = Entity::from_doc(Kind::PLUGINS, doc.as_object().unwrap()).unwrap();
        assert_eq!(may_restrict_access(&plugin, &declarations()), expected, "{doc}");
        assert!(may_restrict_access(&plugin, &declarations().without(name)), "{doc}");
    }
}

#[test]
fn edits_are_harmless_certainly_weakening_or_undecided() {
    let harmless = None;
    let certain = |field: &'static str| Some((field, true));
    let undecided = |field: &'static str| Some((field, false));
    let check = |name: &str, old: Value, edits: &[(Value, Option<(&str, bool)>)]| {
        for (edit, expected) in edits {
            let expected = expected.map(|(field, is_certain)| (field.to_owned(), is_certain));
            assert_eq!(judge(name, &old, edit), expected, "{name} {old} with {edit}");
        }
    };

    check(
        "key-auth",
        json!({}),
        &[
            (json!({"key_names": ["x-key"], "key_in_query": false, "hide_credentials": true}), harmless),
            (json!({"anonymous": "guest"}), certain("anonymous")),
            (json!({"run_on_preflight": false}), certain("run_on_preflight")),
        ],
    );
    check(
        "jwt",
        json!({"claims_to_verify": ["exp"], "anonymous": "guest"}),
        &[
            (json!({"claims_to_verify": ["exp", "nbf"], "maximum_expiration": 60, "anonymous": null}), harmless),
            (json!({"claims_to_verify": ["nbf"]}), certain("claims_to_verify")),
            (json!({"anonymous": "admin"}), undecided("anonymous")),
        ],
    );
    check(
        "openid-connect",
        json!({"issuer": "https://id.test", "upstream_user_info_header": "x-user"}),
        &[
            (json!({"timeout": 500, "scopes_required": ["read"], "upstream_id_token_header": "x-id"}), harmless),
            (json!({"verify_signature": false}), certain("verify_signature")),
            (json!({"issuer": "https://other.test"}), undecided("issuer")),
            (json!({"upstream_user_info_header": null}), undecided("upstream_user_info_header")),
        ],
    );
    check(
        "request-size-limiting",
        json!({"allowed_payload_size": 1}),
        &[
            (json!({"allowed_payload_size": 1_024, "size_unit": "kilobytes"}), harmless),
            (json!({"allowed_payload_size": 2}), certain("allowed_payload_size")),
        ],
    );
    check(
        "rate-limiting",
        json!({"minute": 6_000, "policy": "cluster"}),
        &[
            (json!({"minute": 5, "hour": 100, "error_message": "Slow down", "fault_tolerant": false}), harmless),
            (json!({"minute": null, "second": 100, "guarantee": "strict", "ipv6_prefix": 64}), harmless),
            (json!({"minute": 6_001}), certain("minute")),
            (json!({"minute": null, "second": 101}), certain("minute")),
            (json!({"minute": 5, "policy": "local"}), certain("policy")),
            (json!({"minute": 5, "limit_by": "ip"}), undecided("limit_by")),
        ],
    );
    let sliding = json!({"limit": [10], "window_size": [60], "strategy": "cluster", "sync_rate": 1});
    check(
        "rate-limiting-advanced",
        sliding,
        &[
            (json!({"limit": [100, 5], "window_size": [3_600, 60], "namespace": "a"}), harmless),
            (json!({"limit": [11]}), certain("limit")),
            (json!({"shadow": true}), certain("shadow")),
            (json!({"sync_rate": -1}), certain("sync_rate")),
            (json!({"count_statuses": [401]}), certain("count_statuses")),
            (json!({"disable_penalty": true}), certain("disable_penalty")),
        ],
    );
    let monthly = |name: &str, limit: u64, mode: &str| {
        let limit = json!({"name": name, "limit": limit, "period": "month", "mode": mode});
        json!({ "limits": [limit] })
    };
    check(
        "quota",
        monthly("calls", 100, "hard"),
        &[
            (monthly("calls", 50, "strict"), harmless),
            (monthly("calls", 200, "hard"), certain("limits")),
            (monthly("calls", 50, "soft"), certain("limits")),
            (monthly("other", 50, "hard"), undecided("limits")),
        ],
    );
    check(
        "response-ratelimiting",
        json!({"limits": {"video": {"minute": 5}}}),
        &[
            (json!({"limits": {"video": {"minute": 4}, "audio": {"day": 9}}}), harmless),
            (json!({"limits": {"audio": {"minute": 1}}}), certain("limits")),
        ],
    );
    let policy =
        |conditions: Value, limit: u64| json!({"match": conditions, "limits": [{"limit": limit, "window_size": 60}]});
    let fallback = |limit| policy(Value::Null, limit);
    let of_model = policy(json!([{"type": "model", "values": ["a"]}]), 900);
    check(
        "ai-rate-limiting-advanced",
        json!({"policies": [fallback(100)]}),
        &[
            (json!({"policies": [fallback(50)]}), harmless),
            (json!({"policies": [fallback(200)]}), certain("policies")),
            (json!({"policies": [fallback(100), of_model]}), undecided("policies")),
        ],
    );
}

#[test]
fn summaries_say_what_is_enforced_and_show_no_secret() {
    let plan = json!({"limits": [{"limit": 9, "period": "week", "mode": "soft"}]});
    for (name, config, summary, has_loophole) in [
        ("ip-restriction", json!({"allow": ["10.0.0.0/8"]}), "allow 10.0.0.0/8", false),
        ("ip-restriction", json!({"allow": ["0.0.0.0/0"]}), "allow 0.0.0.0/0", true),
        ("acl", json!({"allow": ["staff", "admin"]}), "groups staff, admin", false),
        ("key-auth", json!({"anonymous": "guest"}), "API key in apikey", true),
        ("jwt", json!({"run_on_preflight": false}), "JWT, even if expired, except OPTIONS", false),
        ("openid-connect", json!({"issuer": "https://id.test/hunter2"}), "token or login of id.test", false),
        ("standard-webhooks", json!({"secret_v1": "hunter2"}), "webhook signature", false),
        ("request-termination", json!({"trigger": "x-stop"}), "status 503 for requests with x-stop", true),
        ("rate-limiting", json!({"minute": 100}), "100/minute per consumer, on each node", false),
        ("quota", plan, "9/week (soft) per consumer, on all nodes together", true),
    ] {
        let config = complete(name, &config);
        assert_eq!(facts(name).summary(&config).as_deref(), Some(summary));
        assert_eq!(facts(name).loophole(&config).is_some(), has_loophole, "{name} {config}");
    }
}
