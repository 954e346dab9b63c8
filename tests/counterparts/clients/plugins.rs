//! A state file with all plugins of a node, built from their schemas.

use serde_json::{Map, Value, json};

use crate::harness::process::Node;
use crate::plugins::reference::examples::PluginExample;

/// Values, as JSON, of fields that do not accept an arbitrary value.
const VALUES: &[(&str, &str)] = &[
    ("account_email", r#""operator@example.test""#),
    ("allow_status_codes", r#"["200-299"]"#),
    ("api_uri", r#""http://127.0.0.1:9/directory""#),
    ("aws_sts_endpoint_url", r#""http://backend.test/""#),
    ("ca_certificates", r#"["5b7c1f0e-3a52-4d6b-9c1e-0f2a8d4e6b71"]"#),
    ("custom_base_path", r#""/path""#),
    ("custom_fields_by_lua", r#"{ "field": "return 1" }"#),
    ("enable_client_credentials", "true"),
    ("http_endpoint", r#""http://backend.test/path""#),
    ("http_method", r#""POST""#),
    ("if_status", r#"["200-299"]"#),
    ("location", r#""http://backend.test/path""#),
    ("logs_endpoint", r#""http://backend.test/path""#),
    ("proxy_url", r#""http://backend.test/""#),
    ("traces_endpoint", r#""http://backend.test/path""#),
    ("upstream_url", r#""http://127.0.0.1:9/path""#),
    ("uri", r#""/path""#),
    ("url", r#""http://backend.test/path""#),
    // No provider is called.
    ("using_pseudo_issuer", "true"),
];

/// Ends of the names of the fields of `openid-connect` that are URLs.
const URL_ENDINGS: &[&str] = &["issuer", "_endpoint", "_proxy", "_uri", "_uris"];

/// Fields, as JSON, that are changed in the full configuration of a plugin, because its fields exclude or need each
/// other.
const EXCEPTIONS: &[(&str, &str)] = &[
    ("acl", r#"{ "deny": null }"#),
    (
        "ai-rate-limiting-advanced",
        r#"{ "policies": null, "path": "/path", "request_prompt_count_function": null, "custom_cost_count_function": null }"#,
    ),
    ("ip-restriction", r#"{ "allow": ["192.0.2.0/24"], "deny": ["2001:db8::1"] }"#),
    (
        "quota",
        r#"{ "usage_path": "/path", "notify": { "url": "http://backend.test/path", "secret": "whsec_a2V5", "at": [80] } }"#,
    ),
    ("rate-limiting", r#"{ "path": "/path", "limit_by": "path" }"#),
    // decK refuses `consumer_groups`, whatever the gateway is.
    ("rate-limiting-advanced", r#"{ "consumer_groups": null, "path": "/path" }"#),
    ("request-termination", r#"{ "message": null }"#),
    (
        "request-validator",
        r#"{ "parameter_schema": [{ "in": "query", "name": "a", "required": false, "style": "form", "explode": true, "schema": "{}" }] }"#,
    ),
];

/// Fields without which a configuration is invalid, although each of them is optional.
///
/// Kong's schemas of `datadog` and `statsd` leave out the null members of the default metrics, and responses contain
/// them. decK therefore updates these plugins at every sync unless the state file lists the metrics. The same is true
/// of the empty record `storage_config.kong` of `acme`.
const NEEDED: &[(&str, &str)] = &[
    ("acl", "allow"),
    ("acme", "api_uri"),
    ("acme", "storage_config"),
    ("ai-prompt-decorator", "prompts"),
    ("ai-prompt-guard", "allow_patterns"),
    ("ai-proxy", "model"),
    ("ai-rate-limiting-advanced", "llm_providers"),
    ("ai-request-transformer", "llm"),
    ("ai-response-transformer", "llm"),
    ("connection-limiting", "open"),
    ("datadog", "metrics"),
    ("ip-restriction", "allow"),
    ("oauth2", "enable_client_credentials"),
    ("openid-connect", "using_pseudo_issuer"),
    ("openid-connect", "cache_tokens_salt"),
    ("opentelemetry", "traces_endpoint"),
    ("post-function", "access"),
    ("pre-function", "access"),
    ("rate-limiting", "minute"),
    ("request-validator", "body_schema"),
    ("request-validator", "version"),
    ("statsd", "metrics"),
];

/// Returns a state file in which each plugin is global with defaults, and belongs to a service with all fields set.
/// The default of `api_uri` is a real authority, so that field is always set.
pub fn all(node: &Node) -> String {
    let root = node.read("/");
    let (mut global, mut of_service) = (Vec::new(), Vec::new());
    for name in root["plugins"]["available_on_server"].as_object().unwrap().keys() {
        let schema = node.read(&format!("/schemas/plugins/{name}"));
        let config = fields(&schema).find(|(field, _)| *field == "config").unwrap().1;
        let mut full = value(name, "config", config);
        for (field, value) in lookup(EXCEPTIONS, name).into_iter().flat_map(object) {
            full[field] = value;
        }
        let allows_service = fields(&schema).all(|(field, schema)| field != "service" || schema.get("eq").is_none());
        // The example of a plugin has valid values for the fields that the tables above do not know.
        if allows_service && !is_valid(node, name, &full) {
            full.as_object_mut().unwrap().extend(PluginExample::config_of(name));
        }
        global.push(json!({ "name": name, "config": needed(name, config, &full) }));
        if allows_service {
            of_service.push(json!({ "name": name, "config": full, "enabled": false, "tags": ["z", "a"] }));
        }
    }
    for bundled in tidegate_plugins::bundled::PLUGINS.iter().map(|plugin| plugin.declaration.name) {
        assert!(global.iter().any(|plugin| plugin["name"] == bundled), "the node does not offer {bundled}");
    }
    let service = json!({ "name": "all-plugins", "host": "backend.test", "plugins": of_service });
    json!({ "_format_version": "3.0", "plugins": global, "services": [service] }).to_string()
}

/// Returns a state file with one disabled plugin for each old name of a field.
pub fn old_names(node: &Node) -> String {
    let mut services = Vec::new();
    for name in tidegate_plugins::bundled::PLUGINS.iter().map(|plugin| plugin.declaration.name) {
        let schema = node.read(&format!("/schemas/plugins/{name}"));
        let config = fields(&schema).find(|(field, _)| *field == "config").unwrap().1;
        // `acme` can only be global, and has aliases like those of `rate-limiting`.
        for (field, old) in with_old_name(name, config).into_iter().filter(|_| name != "acme") {
            let mut config = needed(name, config, &value(name, "config", config));
            config.insert(field, old);
            let plugins = json!([{ "name": name, "config": config, "enabled": false }]);
            services.push(json!({ "name": format!("old-{}", services.len()), "host": "a.test", "plugins": plugins }));
        }
    }
    json!({ "_format_version": "3.0", "services": services }).to_string()
}

/// Returns the members of a record that are an old name with a value that is not the default, or contain one.
fn with_old_name(plugin: &str, record: &Value) -> Vec<(String, Value)> {
    let shorthands = record["shorthand_fields"].as_array().into_iter().flatten().flat_map(|it| it.as_object().unwrap());
    let own = shorthands.map(|(name, schema)| {
        let old = match name.as_str() {
            "endpoint" => json!("http://backend.test/path"),
            _ if name.ends_with("_addresses") => json!(["10.0.0.1:7000"]),
            _ if name.ends_with("_samesite") => json!("off"),
            _ if schema["type"] == "string" => json!("old.test"),
            _ => value(plugin, name, schema),
        };
        (name.clone(), old)
    });
    let nested = fields(record).flat_map(|(field, inner)| {
        with_old_name(plugin, inner).into_iter().map(move |(name, old)| (field.to_owned(), json!({ name: old })))
    });
    own.chain(nested).collect()
}

fn is_valid(node: &Node, plugin: &str, config: &Value) -> bool {
    let body = json!({ "name": plugin, "config": config, "enabled": false });
    node.admin("POST", "/schemas/plugins/validate", &body).unwrap().status == 200
}

/// Returns the members of `full` without which a config is invalid.
fn needed(plugin: &str, config: &Value, full: &Value) -> Map<String, Value> {
    fields(config)
        .filter(|(field, schema)| NEEDED.contains(&(plugin, *field)) || has_no_default(schema))
        .map(|(field, _)| (field.to_owned(), full[field].clone()))
        .collect()
}

/// Whether a field must be set. Records have defaults for their fields.
fn has_no_default(schema: &Value) -> bool {
    schema["required"] == true && schema.get("default").is_none() && schema["type"] != "record"
}

/// Returns a value for a field: its default if it has one, and otherwise the simplest that the schema allows.
fn value(plugin: &str, name: &str, schema: &Value) -> Value {
    if let Some(text) = lookup(VALUES, name) {
        return serde_json::from_str(text).unwrap();
    }
    let has_content =
        |default: &&Value| !matches!(default, Value::Null) && **default != json!([]) && **default != json!({});
    let usual = || schema["one_of"].get(0).or_else(|| schema.get("default").filter(has_content)).cloned();
    match schema["type"].as_str().unwrap() {
        "record" => fields(schema).map(|(field, inner)| (field.to_owned(), value(plugin, field, inner))).collect(),
        "array" | "set" => usual().unwrap_or_else(|| json!([value(plugin, name, &schema["elements"])])),
        "map" => usual().unwrap_or_else(|| json!({ "key": value(plugin, name, &schema["values"]) })),
        "boolean" => usual().unwrap_or(false.into()),
        "integer" | "number" => usual().unwrap_or_else(|| schema["between"][0].as_i64().unwrap_or(1).max(1).into()),
        "string" => usual().unwrap_or_else(|| match plugin {
            "pre-function" | "post-function" => "return".into(),
            _ if plugin.starts_with("re") && plugin.contains("-transformer") => format!("{name}:value").into(),
            "openid-connect" if URL_ENDINGS.iter().any(|end| name.ends_with(end)) => "http://backend.test/".into(),
            _ => name.into(),
        }),
        other => panic!("{plugin}: {name} has the type {other}"),
    }
}

/// Returns the fields of a schema, which are written as a list of objects with one member.
fn fields(schema: &Value) -> impl Iterator<Item = (&str, &Value)> {
    let fields = schema["fields"].as_array().into_iter().flatten();
    fields.flat_map(|field| field.as_object().unwrap()).map(|(name, schema)| (name.as_str(), schema))
}

fn lookup<'a>(table: &[(&str, &'a str)], name: &str) -> Option<&'a str> {
    table.iter().find(|(key, _)| *key == name).map(|(_, value)| *value)
}

fn object(text: &str) -> Map<String, Value> {
    serde_json::from_str(text).unwrap()
}
