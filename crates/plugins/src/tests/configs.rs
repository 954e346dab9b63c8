//! Configs that the plugins' declarations accept and reject, with Kong's error texts.

use serde_json::{Value, json};
use tidegate_entity::validate::rejection::Rejection;

use super::prepare;

/// Requires that a config is rejected with these errors.
#[track_caller]
fn refused(name: &str, config: Value, errors: Value) {
    match prepare(&json!({"name": name, "config": config})) {
        Err(Rejection::Schema(violations)) => {
            assert_eq!(Value::Object(violations.into_doc()), errors, "{name} {config}")
        }
        other => panic!("{name} {config}: {other:?}"),
    }
}

/// Requires that a config is accepted, and that the stored config has these members.
#[track_caller]
fn accepted(name: &str, config: Value, members: Value) {
    let doc = prepare(&json!({"name": name, "config": config})).unwrap();
    for (member, expected) in members.as_object().unwrap() {
        assert_eq!(&doc["config"][member], expected, "{member} of {name} {config}");
    }
}

/// `recorded_errors.json` has errors of a running Kong: a list of `[PLUGIN, CONFIG, ERRORS]`.
#[test]
fn errors_are_those_that_kong_returned() {
    let recorded: Vec<(String, Value, Value)> = serde_json::from_str(include_str!("recorded_errors.json")).unwrap();
    for (name, config, errors) in recorded {
        refused(&name, config, errors);
    }
}

#[test]
fn checks_of_single_values_have_kongs_texts() {
    refused(
        "acme",
        json!({"account_email": "a@b", "domains": ["a.*.b"]}),
        json!({"config": {"domains":
        ["invalid wildcard: must be placed at leftmost or rightmost label"]}}),
    );
    refused(
        "acme",
        json!({"account_email": "a@b", "domains": ["*.*"]}),
        json!({"config": {"domains":
        ["invalid wildcard: must have at most one wildcard"]}}),
    );
    refused(
        "acme",
        json!({"account_email": "a@b", "storage_config": {"redis": {"namespace": "kong_acme:cert_key:x"}}}),
        json!({"config": {"storage_config": {"redis": {"extra_options": {"namespace":
            "namespace can't be prefixed with reserved word: kong_acme:cert_key:"}}}}}),
    );
    refused(
        "statsd",
        json!({"allow_status_codes": ["200-299", "2xx"]}),
        json!({"config": {"allow_status_codes":
        [null, "invalid value: 2xx"]}}),
    );
    refused(
        "datadog",
        json!({"metrics": [{"name": "latency", "stat_type": "timer", "tags": ["a:"]}]}),
        json!({"config": {"metrics": [{"tags": ["invalid value: a:"]}]}}),
    );
    refused("redirect", json!({"location": "//a.test/x"}), json!({"config": {"location": "missing scheme in url"}}));
    refused(
        "ai-prompt-guard",
        json!({"deny_patterns": vec!["x"; 11]}),
        json!({"config": {"deny_patterns":
        "length must be at most 10"}}),
    );
    refused(
        "zipkin",
        json!({"static_tags": [{"name": "a", "value": "1"}, {"name": "a", "value": "2"}]}),
        json!({"config": {"static_tags": "repeated tags are not allowed: a"}}),
    );
    refused(
        "http-log",
        json!({"http_endpoint": "http://a.test", "custom_fields_by_lua": {"a": "return 1 +"}}),
        json!({"config": {"custom_fields_by_lua":
            "Error parsing function: [string \"return 1 +\"]:1: unexpected symbol near '<eof>'"}}),
    );
    refused(
        "pre-function",
        json!({"access": ["this is not lua"]}),
        json!({"config": {"access":
        ["error parsing pre-function: [string \"this is not lua\"]:1: '=' expected near 'is'"]}}),
    );
    refused(
        "post-function",
        json!({"log": ["return 1", "x"]}),
        json!({"config": {"log":
        [null, "error parsing post-function: [string \"x\"]:1: '=' expected near '<eof>'"]}}),
    );
}

#[test]
fn pairs_of_transformers_need_a_name_and_a_value() {
    let add = |member: &str, pair: &str, error: &str| {
        refused("request-transformer", json!({"add": {member: [pair]}}), json!({"config": {"add": {member: [error]}}}));
    };
    add("headers", "a b:1", "'a b' is not a valid header");
    add("headers", ":1", "invalid value: :1");
    add("querystring", "a", "key 'a' has no value");
    add(
        "body",
        "a:$(x y)",
        "value '$(x y)' is not in supported format, error:[string \"TMP\"]:1: ')' expected near 'y'",
    );
    accepted(
        "request-transformer",
        json!({"add": {"body": ["a:$(headers['x'] or (\"y\"))", "b:$(", "c::d"], "headers": ["X:$(not lua"]}}),
        json!({"http_method": null}),
    );
    add(
        "body",
        "a:$( $(b($(c))) $(d e)",
        "value '$( $(b($(c))) $(d e)' is not in supported format, error:[string \"TMP\"]:1: unexpected symbol near '$'",
    );
    refused(
        "request-transformer",
        json!({"http_method": "get"}),
        json!({"config": {"http_method": "invalid value: get"}}),
    );
    refused(
        "response-transformer",
        json!({"rename": {"headers": ["a:b c"]}}),
        json!({"config": {"rename": {"headers":
        ["'b c' is not a valid header"]}}}),
    );
}

#[test]
fn rules_over_several_members_have_kongs_texts() {
    let endpoint = "http://user:secret@a.test";
    refused(
        "http-log",
        json!({"http_endpoint": endpoint, "headers": {"authorization": "x"}}),
        json!({"config": "specifying both an 'Authorization' header and user info in 'http_endpoint' is not allowed"}),
    );
    accepted("http-log", json!({"http_endpoint": endpoint, "headers": {"x": "y"}}), json!({"http_endpoint": endpoint}));
    refused(
        "request-termination",
        json!({"echo": true, "body": "b"}),
        json!({"config":
        "echo cannot be used with content_type and body"}),
    );
    refused(
        "aws-lambda",
        json!({"proxy_url": "https://a.test"}),
        json!({"@entity": ["proxy_url scheme must be http"]}),
    );
    refused(
        "response-ratelimiting",
        json!({"limits": {"video": {"minute": 5, "hour": 1}}}),
        json!({"config": {"limits": "the limit for hour(1.0) cannot be lower than the limit for minute(5.0)"}}),
    );
    refused(
        "response-ratelimiting",
        json!({"limits": {"video": {}}}),
        json!({"config": {"limits": {"@entity": ["at least one of these fields must be non-empty: \
            'second', 'minute', 'hour', 'day', 'month', 'year'"]}}}),
    );
    refused(
        "opentelemetry",
        json!({}),
        json!({"config": {"@entity":
        ["at least one of these fields must be non-empty: 'traces_endpoint', 'logs_endpoint'"]}}),
    );
    let terms = "terms of service must be accepted, see https://letsencrypt.org/repository/";
    refused(
        "acme",
        json!({"account_email": "a@b", "api_uri": "https://acme-v02.api.letsencrypt.org"}),
        json!({"@entity": [terms], "config": {"tos_accepted": "value must be true"}}),
    );
    let llm = |model: Value| json!({"prompt": "p", "llm": {"route_type": "llm/v1/completions", "model": model}});
    refused(
        "ai-request-transformer",
        llm(json!({"provider": "openai"})),
        json!({
            "@entity": ["'config.llm.route_type' must be 'llm/v1/chat' for AI transformer plugins"],
            "config": {"llm": {"route_type": "value must be llm/v1/chat"}}
        }),
    );
    refused(
        "ai-proxy",
        json!({"route_type": "llm/v1/completions", "model": {"provider": "anthropic", "options":
            {"anthropic_version": "1"}}, "logging": {"log_statistics": true}}),
        json!({"config": {"@entity": ["anthropic does not support statistics when route_type is llm/v1/completions"]}}),
    );
}

#[test]
fn defaults_of_records_apply_only_to_absent_records() {
    let queue = |batch: u32, delay: u32| {
        json!({
            "max_batch_size": batch, "max_coalescing_delay": delay, "max_entries": 10_000, "max_bytes": null,
            "max_retry_time": 60, "initial_retry_delay": 0.01, "max_retry_delay": 60, "concurrency_limit": 1
        })
    };
    let endpoint = "http://a.test/v1";
    accepted(
        "opentelemetry",
        json!({"traces_endpoint": endpoint}),
        json!({"queue": queue(200, 1), "propagation":
        {"extract": null, "clear": null, "inject": null, "default_format": "w3c"}}),
    );
    accepted(
        "opentelemetry",
        json!({"traces_endpoint": endpoint, "queue": {"max_coalescing_delay": 2}}),
        json!({"queue": queue(1, 2)}),
    );
    refused(
        "zipkin",
        json!({"propagation": {"clear": ["b3"]}}),
        json!({"config": {"propagation":
        {"default_format": "required field missing"}}}),
    );
}

#[test]
fn values_of_deprecated_names_are_stored_under_the_new_names() {
    accepted("opentelemetry", json!({"endpoint": "http://a.test"}), json!({"traces_endpoint": "http://a.test"}));
    accepted(
        "opentelemetry",
        json!({"endpoint": "http://a.test", "traces_endpoint": "http://b.test"}),
        json!({"traces_endpoint": "http://b.test"}),
    );
    accepted(
        "session",
        json!({"cookie_lifetime": 5, "cookie_samesite": "off", "cookie_renew": 1, "cookie_httponly": false}),
        json!({"rolling_timeout": 5, "cookie_same_site": "Lax", "cookie_http_only": false}),
    );
    accepted(
        "acme",
        json!({"account_email": "a@b", "storage_config": {"redis": {"auth": "", "namespace": "n"}}}),
        json!({"storage_config": {
            "shm": {"shm_name": "kong"}, "kong": {},
            "redis": {
                "host": null, "port": 6379, "timeout": 2000, "username": null, "password": "", "database": 0, "ssl": false,
                "ssl_verify": false, "server_name": null, "extra_options": {"namespace": "n", "scan_count": 10},
                "auth": "", "ssl_server_name": null, "namespace": "n", "scan_count": 10
            },
            "consul": {"https": false, "host": null, "port": null, "kv_path": null, "timeout": null, "token": null},
            "vault": {
                "https": false, "host": null, "port": null, "kv_path": null, "timeout": null, "token": null,
                "tls_verify": true, "tls_server_name": null, "auth_method": "token", "auth_path": null, "auth_role": null,
                "jwt_path": null
            }
        }}),
    );
}

#[test]
fn missing_secrets_are_generated() {
    let config =
        |name: &str, config: Value| prepare(&json!({"name": name, "config": config})).unwrap()["config"].clone();
    let secret = config("session", json!({}))["secret"].clone();
    assert_eq!(secret.as_str().map(str::len), Some(44));
    assert_eq!(config("session", json!({}))["secret"], secret, "all sessions of a process have the same default");
    let key = |keys: Value| {
        let mut sent = json!({"enable_password_grant": true});
        sent.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
        config("oauth2", sent)["provision_key"].as_str().unwrap().to_owned()
    };
    assert_eq!(key(json!({})).len(), 32);
    assert_ne!(key(json!({})), key(json!({"provision_key": null})));
    assert_eq!(key(json!({"provision_key": "mine"})), "mine");
}
