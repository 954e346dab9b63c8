//! What each role may do without a scope.

use serde_json::{Value, json};
use tidegate::entity::declare::{Field, FieldType};
use tidegate_plugins::bundled;

use crate::admin::tokens::gateway::{ROOT, TokenClient, entities_of, filled, guarded_node, operations};
use crate::harness::requests;

#[test]
fn each_operation_refuses_the_roles_that_its_description_lacks_and_read_gets_no_secret() {
    let node = guarded_node();
    let (root, entities) = (TokenClient::of(&node, ROOT), entities_of("team", "aaaaaaaa"));
    root.plant(&entities);
    for (name, config) in [
        ("pre-function", json!({"access": ["local key = 'hush'"]})),
        ("request-transformer", json!({"add": {"headers": ["Authorization:hush"]}})),
        ("http-log", json!({"http_endpoint": "http://a:hush@127.0.0.1:9/", "headers": {"A": "hush"}})),
        ("zipkin", json!({"http_endpoint": "http://127.0.0.1:9/?key=hush"})),
        ("key-auth", json!({})),
    ] {
        root.expect(201, "POST /routes/team-route/plugins", &json!({"name": name, "config": config}));
    }
    root.expect(201, "POST /rollouts", &json!({"name": "next"}));
    let header = json!({"config": {"add": {"headers": ["Authorization:hush-2"]}}, "name": "request-transformer"});
    root.in_rollout(Some("next")).expect(201, "POST /services/team-service/plugins", &header);
    let entry = root.read("/history")["data"][4]["id"].as_str().unwrap().to_owned();
    let keys = |placeholder: &str| match entities.iter().find(|it| it.placeholder == placeholder) {
        Some(entity) => vec![entity.id().to_owned()],
        None => vec!["next".to_owned(), entry.clone()],
    };
    let assert_no_secret = |place: &str, text: String| {
        assert!(!text.contains("hush") && !text.contains("PRIVATE KEY"), "{place}: {text}");
    };
    let operations = operations(&root);
    for role in ["write", "consumers", "read"] {
        let client = root.issue(role, role, Value::Null);
        for (method, path, operation) in &operations {
            let is_allowed = operation["x-right"]["roles"].as_array().unwrap().contains(&json!(role));
            let only_reads = method == "GET" || operation["operationId"] == "match_requests";
            assert!(role != "read" || only_reads || !is_allowed, "{method} {path}");
            for path in filled(path, &keys) {
                if !is_allowed {
                    client.expect(403, &format!("{method} {path}"), &json!({}));
                } else if role == "read" && path != "/cluster/tail" {
                    assert_no_secret(&path, client.call(&format!("GET {path}"), &Value::Null).text());
                }
            }
        }
        assert_eq!(
            requests::send(node.status, "POST", "/status/ready", &[("Kong-Admin-Token", &client.token.clone())], "")
                .status,
            403
        );
    }

    let reader = root.issue("reader", "read", Value::Null);
    assert_eq!(reader.read(&entities[14].path())["key"], "******");
    let cookie = reader.sign_in();
    for key in ["team-hush-key", "wrong"] {
        reader.is_refused(&format!("GET /key-auths/{key}"), &Value::Null, "use the id");
        reader.is_refused(&format!("GET /key-auths/{key}/consumer"), &Value::Null, "use the id");
        reader.is_refused(&format!("GET /consumers/team-consumer/key-auth/{key}"), &Value::Null, "use the id");
        assert_eq!(reader.visit(&cookie, &format!("/console/config/key-auths/{key}")).status, 404);
        let explained = reader.read(&format!("/debug/match?url=http://team.test/team&header=apikey:{key}"));
        assert!(explained["consumer"].is_null() && !explained["note"].to_string().contains("unknown"), "{explained}");
    }
    let pages = reader.crawl(vec!["/console".to_owned()]);
    assert!(pages.iter().any(|(page, _)| page.ends_with(entities[14].id())));
    pages.into_iter().for_each(|(page, response)| assert_no_secret(&page, response.text()));
}

#[test]
fn only_admin_writes_what_reaches_beyond_a_scope() {
    let node = guarded_node();
    let root = TokenClient::of(&node, ROOT);
    root.plant(&entities_of("team", "aaaaaaaa")[..3]);
    let (writer, support) = (root.issue("ci", "write", Value::Null), root.issue("support", "consumers", Value::Null));
    let plugin = |name: &str, config: Value| json!({"name": name, "config": config, "route": {"name": "team-route"}});
    let header = |text: &str| plugin("request-transformer", json!({"add": {"headers": [text]}}));
    let model = |provider: &str, auth: Value| {
        let options = json!({"upstream_url": "http://127.0.0.1:9", "bedrock": {"aws_region": "eu-west-1"}});
        let model = json!({"provider": provider, "name": "m", "options": options});
        plugin("ai-proxy", json!({"route_type": "llm/v1/chat", "auth": auth, "model": model}))
    };
    let log = |more: (&str, Value)| plugin("http-log", json!({"http_endpoint": "http://127.0.0.1:9/", more.0: more.1}));
    for (body, part) in [
        (plugin("pre-function", json!({"access": ["return"]})), "runs code"),
        (plugin("file-log", json!({"path": "/dev/null"})), "uses files"),
        (plugin("grpc-gateway", json!({"proto": "missing.proto"})), "uses files"),
        (log(("custom_fields_by_lua", json!({"a": "return 1"}))), "runs code"),
        (log(("headers", json!({"A": "{vault://env/a}"}))), "refers to a vault"),
        (plugin("opentelemetry", json!({"logs_endpoint": "http://127.0.0.1:9/"})), "error log"),
        (header("a:$(type(1))"), "runs code in a template"),
        (
            plugin(
                "aws-lambda",
                json!({"function_name": "f", "aws_region": "eu-west-1", "host": "127.0.0.1", "port": 9}),
            ),
            "cloud",
        ),
        (model("bedrock", json!({})), "cloud"),
        (json!({"name": "cors"}), "global plugin"),
    ] {
        writer.is_refused("POST /plugins", &body, part);
        writer.is_refused("POST /plugins?dry_run=1", &body, part);
        writer.is_refused("POST /batch", &json!([{"method": "POST", "path": "/plugins", "body": body}]), part);
    }
    writer.is_refused("POST /schemas/plugins/validate", &plugin("grpc-web", json!({"proto": "a.proto"})), "uses files");
    let own = writer.expect(201, "POST /plugins", &header("a:$(headers.b)"));
    writer.is_refused(&format!("PATCH /plugins/{}", own["id"].as_str().unwrap()), &json!({"route": null}), "global");

    let mut code = plugin("pre-function", json!({"access": ["return"]}));
    (code["instance_name"], code["enabled"]) = (json!("code"), json!(false));
    root.expect(201, "POST /plugins", &code);
    let entry = root.read("/history")["data"][0]["id"].as_str().unwrap().to_owned();
    writer.is_refused("DELETE /plugins/code", &Value::Null, "runs code");
    writer.is_refused(&format!("POST /history/{entry}/revert"), &json!({}), "runs code");
    writer.expect(204, "DELETE /routes/team-route", &Value::Null);

    support.expect(201, "POST /consumers/team-consumer/key-auth", &json!({}));
    support.is_refused(
        "POST /batch",
        &json!([{"method": "PATCH", "path": "/services/team-service"}]),
        "needs the role",
    );
    assert!(!support.read("/history").to_string().contains("team-service"));
    writer.expect(201, "POST /consumers/team-consumer/plugins", &json!({"name": "request-termination"}));
    support.expect(204, "DELETE /consumers/team-consumer", &Value::Null);
}

#[test]
fn each_plugin_with_a_field_for_code_files_or_a_cloud_declares_that_reach() {
    fn check(plugin: &str, field: &Field) {
        let name = field.name;
        if ["_lua", "_function", "functions", "proto", "_file"].iter().any(|end| name.ends_with(end)) {
            assert!(bundled::reach(plugin, &json!({ name: "a" })).is_some(), "{plugin}: {name}");
        }
        if name == "gcp_use_service_account" {
            assert!(bundled::reach(plugin, &json!({"auth": { name: true }})).is_some(), "{plugin}: {name}");
        }
        match field.field_type {
            FieldType::Record(record) => record.fields.iter().for_each(|member| check(plugin, member)),
            FieldType::Array(element) | FieldType::Set(element) => check(plugin, element),
            _ => {}
        }
    }

    for plugin in bundled::PLUGINS.iter().map(|plugin| plugin.declaration) {
        plugin.config.fields.iter().for_each(|field| check(plugin.name, field));
    }
    assert!(bundled::reach("unknown", &json!({})).is_some());
}
