//! The rows of older releases of Kong, and those of other workspaces.

use serde_json::{Value, json};

use crate::commands::import_kong::shop::{plugin, prints, shop};

#[test]
fn older_plugin_configs_are_converted_with_warnings() {
    let (database, mut node) = shop("public");
    let url = "http://127.0.0.1:1";
    let redis =
        json!({"minute": 1, "redis_host": null, "redis_port": 6380, "redis_password": null, "redis_ssl": false});
    let session = json!({"secret": "s", "cookie_lifetime": 60, "cookie_idletime": null, "cookie_renew": 600, "cookie_samesite": "off"});
    let acme = json!({"account_email": "a@a.test", "storage_config": {"redis": {"auth": "x", "host": null, "port": null, "database": null}}});
    let model = json!({"provider": "anthropic", "name": "m", "options": {"anthropic_version": "1", "max_tokens": 1}});
    let ai = json!({"route_type": "llm/v1/completions", "model": model, "logging": {"log_statistics": true},
        "auth": {"header_name": "a", "header_value": "b"}});
    let cases = [
        ("post-function", json!({"functions": [], "access": ["return"]}), "/access", json!(["return"])),
        ("pre-function", json!({"functions": ["return"], "access": []}), "/access", json!(["return"])),
        (
            "aws-lambda",
            json!({"aws_region": "a", "function_name": "f", "proxy_scheme": null}),
            "/function_name",
            json!("f"),
        ),
        (
            "http-log",
            json!({"http_endpoint": url, "headers": {"a": ["b", "c"], "d": []}}),
            "/headers",
            json!({"a": "b, c"}),
        ),
        ("prometheus", json!({"per_consumer": false}), "/status_code_metrics", json!(true)),
        ("rate-limiting", redis, "/redis/port", json!(6380)),
        ("session", session, "/rolling_timeout", json!(60)),
        ("acme", acme, "/storage_config/redis/password", json!("x")),
        (
            "opentelemetry",
            json!({"endpoint": url, "queue": {"max_batch_size": 1}}),
            "/queue/max_batch_size",
            json!(200),
        ),
        ("ai-proxy", ai, "/logging/log_statistics", json!(false)),
    ];
    database.sql(&cases.iter().map(|(name, config, ..)| plugin(name, config)).collect::<String>());
    database.sql("UPDATE plugins SET route_id = NULL");
    database.sql("UPDATE schema_meta SET executed = '{015_270_to_280}'; UPDATE routes SET path_handling = 'v1'");

    let warnings = ["routes 'all': path_handling v1 has no effect", "set router_flavor = traditional"];
    prints(&node, "migrations import-kong -q", 0, &warnings);
    let query = "SELECT json_object_agg(doc ->> 'name', doc -> 'config') FROM tidegate.entities WHERE kind = 'plugins'";
    let configs: Value = serde_json::from_str(&database.sql(query)).unwrap();
    for (name, _, path, expected) in &cases {
        assert_eq!(configs[*name].pointer(path), Some(expected), "{name}");
    }
    node.change_setting("router_flavor", "traditional");
    let text = prints(&node, "migrations import-kong --replace", 0, &["Changes: 0"]);
    assert!(!text.contains("router_flavor"), "{text}");
}

#[test]
fn sessions_and_counts_that_do_not_carry_over_are_named() {
    let (database, node) = shop("public");
    assert!(!prints(&node, "migrations import-kong --dry-run", 0, &[]).contains("Note:"));

    let limit = json!({"limits": {"sms": {"month": 9}}, "policy": "redis", "redis": {"host": "127.0.0.1"}});
    database.sql(&(plugin("session", &json!({"secret": "s"})) + &plugin("response-ratelimiting", &limit)));
    prints(&node, "migrations import-kong", 0, &["users must log in again", "the policy redis start at 0: 1"]);
}

#[test]
fn rows_of_other_workspaces_are_refused() {
    let (database, node) = shop("public");
    database.sql(
        "INSERT INTO workspaces (id, name) VALUES (gen_random_uuid(), E'te\\033am');
         INSERT INTO services (id, name, host, ws_id) SELECT id, 'theirs', 'a.test', id FROM workspaces WHERE name <> 'default'",
    );
    let named = ["services 'theirs'", "the workspace 'team'"];
    prints(&node, "migrations deploy -q", 1, &named);
    prints(&node, "migrations deploy -q --partial", 0, &named);
}

#[test]
fn rows_are_read_as_kong_reads_them() {
    let (database, mut node) = shop("public");
    let log = json!({"http_endpoint": "http://127.0.0.1:1", "queue": null});
    database.sql(&format!(
        "UPDATE routes SET paths = NULL, expression = 'http.path ^= \"/e\"', priority = 5;
         UPDATE services SET path = ''; {} {} {}",
        plugin("correlation-id", &json!({"generator": null})),
        plugin("http-log", &log),
        plugin("rate-limiting", &json!({"minute": 9, "redis": null, "header_name": ""})),
    ));
    prints(&node, "migrations deploy", 1, &["set router_flavor = expressions"]);

    node.change_setting("router_flavor", "expressions");
    prints(&node, "migrations deploy", 0, &[]);
    let node = node.into_ready();
    assert_eq!(["/e?apikey=k1", "/e", "/f"].map(|path| node.status_of(path)), [200, 401, 404]);
    assert_eq!(node.read("/routes/all")["priority"], 5);
}
