//! Valid entities and settings that do not do what their author means get the same warning by every way of writing.

use serde_json::{Value, json};

use crate::commands::command::check;
use crate::harness::backend::Backend;
use crate::harness::fleet::Fleet;
use crate::harness::process::Node;

const PER_NODE: &str = "this limit counts per node";

/// Returns the status and the header `Warning` of a response of the Admin API.
fn write(node: &Node, method: &str, path: &str, body: &Value) -> (u16, String) {
    let response = node.admin(method, path, body).unwrap();
    (response.status, response.header("warning").unwrap_or_default().to_owned())
}

/// Saves a declarative configuration with one entity as `kong.yml` in the prefix, and returns it.
fn save(node: &Node, kind: &str, entity: &Value) -> Value {
    let file = json!({ "_format_version": "3.0", kind: [entity] });
    std::fs::write(node.prefix().join("kong.yml"), file.to_string()).unwrap();
    file
}

/// Returns the warnings of a dry run, a validation and a batch. None of them stores the entity.
fn tried(node: &Node, kind: &str, entity: &Value) -> [String; 3] {
    let batch = json!([{ "method": "POST", "path": format!("/{kind}"), "body": entity }]);
    let calls = [
        (format!("/{kind}?dry_run=1"), entity),
        (format!("/schemas/{kind}/validate"), entity),
        ("/batch?dry_run=1".to_owned(), &batch),
    ];
    calls.map(|(path, body)| write(node, "POST", &path, body).1)
}

fn cluster_of_one(settings: &[(&str, &str)]) -> Fleet {
    Fleet::start(1, |_| settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect())
}

#[test]
fn writes_and_files_warn_of_a_trap_and_not_of_its_fix() {
    let with_store = cluster_of_one(&[("database", "embedded")]);
    let file = "{_format_version: '3.0', consumers: [{username: ann}]}";
    let without_store = cluster_of_one(&[("database", "off"), ("declarative_config_string", file)]);
    let node = &with_store.nodes[0];
    let db_less = &without_store.nodes[0];
    let plugin = |name: &str, config: Value| json!({ "name": name, "config": config });
    let cors = |origin: &str| plugin("cors", json!({ "origins": [origin] }));
    let limit = |config: Value| plugin("rate-limiting", config);
    let advanced = |config: Value| plugin("rate-limiting-advanced", config);
    for (kind, trap, expected, fixed) in [
        ("routes", json!({"paths": ["/private/*"]}), "write '/private/'", json!({"paths": ["/private/", "/x:batch"]})),
        ("plugins", json!({"name": "jwt"}), "expired tokens", plugin("jwt", json!({"claims_to_verify": ["exp"]}))),
        ("plugins", cors("https://*.a.test"), "does not allow https://app.a.test", cors("https://[a-z]+[.]a[.]test")),
        ("plugins", limit(json!({"hour": 10})), PER_NODE, limit(json!({"hour": 10, "policy": "local"}))),
        (
            "plugins",
            advanced(json!({"limit": [100], "window_size": [60]})),
            "set strategy to cluster",
            advanced(json!({"limit": [100], "window_size": [60], "strategy": "cluster"})),
        ),
        (
            "plugins",
            plugin("session", json!({"secret": "${SECRET}"})),
            "config.secret looks like a variable",
            plugin("session", json!({"secret": "c2VjcmV0"})),
        ),
        ("plugins", json!({"name": "keyauth"}), "did you mean 'key-auth'?", json!({"name": "key-auth"})),
        (
            "plugins",
            limit(json!({"hour": 10, "polcy": "cluster"})),
            "did you mean 'policy'?",
            limit(json!({"hour": 10, "policy": "cluster"})),
        ),
    ] {
        let (_, of_file) = write(db_less, "POST", "/config?dry_run=1", &save(node, kind, &trap));
        for warning in tried(node, kind, &trap).iter().chain([&of_file]) {
            assert!(warning.contains(expected), "{trap}: {warning}");
        }
        check(node, "config parse --strict kong.yml", 1, "", expected);

        assert_eq!(write(db_less, "POST", "/config?dry_run=1", &save(node, kind, &fixed)), (201, String::new()));
        assert_eq!(tried(node, kind, &fixed), [""; 3], "{fixed}");
        check(node, "config parse --strict kong.yml", 0, "parse successful", "");
    }

    // A small sliding limit may be intended, so its file passes.
    let small = advanced(json!({"limit": [1], "window_size": [60], "strategy": "cluster"}));
    let (_, of_file) = write(db_less, "POST", "/config?dry_run=1", &save(node, "plugins", &small));
    for warning in tried(node, "plugins", &small).iter().chain([&of_file]) {
        assert!(warning.contains("set window_type to fixed"), "{warning}");
    }
    check(node, "config parse --strict kong.yml", 0, "parse successful", "set window_type to fixed");
}

#[test]
fn only_a_cluster_warns_of_an_omitted_policy_and_lists_the_limits_per_node() {
    let limit = json!({"name": "rate-limiting", "instance_name": "hourly", "config": {"hour": 10}});
    let lone = Node::started([("database", "embedded")]);
    assert_eq!(write(&lone, "POST", "/plugins", &limit), (201, String::new()));
    assert_eq!(lone.read("/cluster")["per_node_limits"]["plugins"], json!([]));
    save(&lone, "plugins", &limit);
    check(&lone, "config parse --strict kong.yml", 0, "parse successful", "");

    let without_secret = Node::new([("cluster_seeds", "127.0.0.1")]);
    save(&without_secret, "plugins", &limit);
    check(&without_secret, "config parse kong.yml", 0, "parse successful", PER_NODE);
    check(&without_secret, "config parse --strict kong.yml", 1, "", "--strict allows no warning");
    check(&without_secret, "config db_import kong.yml", 0, "import successful", PER_NODE);

    let fleet = cluster_of_one(&[("database", "embedded")]);
    let node = &fleet.nodes[0];
    node.admin_ok("PUT", "/routes/login", &json!({"paths": ["/login"]}));
    assert!(write(node, "PUT", "/routes/login/plugins/hourly", &limit).1.contains(PER_NODE));
    assert_eq!(write(node, "PATCH", "/plugins/hourly", &json!({"config": {"hour": 9}})), (200, String::new()));
    let misspelt = write(node, "PATCH", "/plugins/hourly", &json!({"config": {"polcy": "cluster"}}));
    assert!(misspelt.0 == 400 && misspelt.1.contains("'config.polcy': did you mean 'policy'?"), "{misspelt:?}");
    check(node, "cluster status --check", 0, "note: rate-limiting for route login counts per node: set policy", "");
    assert!(node.get(node.admin, "/console").unwrap().text().contains("Limits that count per node"));

    let listed = || node.get(node.status, "/cluster").unwrap().json().unwrap()["per_node_limits"].clone();
    node.admin_ok("PATCH", "/plugins/hourly", &json!({"config": {"policy": "cluster"}}));
    assert_eq!(listed(), json!({"plugins": [], "has_more": false}));
    for number in 0..11 {
        let consumer = node.admin_ok("POST", "/consumers", &json!({ "username": format!("ann-{number}") }));
        let own = json!({"name": "rate-limiting", "consumer": {"id": consumer["id"]}, "config": {"hour": 10}});
        node.admin_ok("POST", "/plugins", &own);
    }
    let listed = listed();
    assert_eq!((listed["plugins"].as_array().unwrap().len(), &listed["has_more"]), (10, &json!(true)));
    assert!(!listed.to_string().contains("ann-"), "{listed}");
}

#[test]
fn the_example_of_config_init_gets_no_warning_in_a_cluster() {
    let node = Node::new([("cluster_seeds", "127.0.0.1")]);
    let example = String::from_utf8(node.command("config init -").output().unwrap().stdout).unwrap();
    let (head, entities) = example.split_once("\"3.0\"\n").unwrap();
    let is_yaml = |line: &&str| !line.starts_with(char::is_uppercase);
    let lines = Vec::from_iter(entities.lines().filter_map(|line| line.strip_prefix("# ")).filter(is_yaml));
    assert!(lines.contains(&"- name: rate-limiting"), "{example}");
    std::fs::write(node.prefix().join("kong.yml"), format!("{head}\"3.0\"\n{}", lines.join("\n"))).unwrap();
    check(&node, "config parse --strict kong.yml", 0, "parse successful", "");
}

#[test]
fn a_declarative_file_without_its_mode_names_the_missing_setting() {
    let expected = "declarative_config is ignored, because database is embedded: set database = off";
    let node = Node::new([("declarative_config", "kong.yml")]);
    check(&node, "check", 0, "is valid", expected);
    let node = node.into_ready();
    assert!(!node.wait_for_log(expected).contains("settings without effect"));
}

#[test]
fn a_node_serves_before_it_reviews_its_file() {
    let routes = json!([{"name": "all", "paths": ["/"], "plugins": [{"name": "key-auth"}]}, {"paths": ["/health"]}]);
    let mut node = Node::new([("database", "off")]);
    node.declare(&json!({"_format_version": "3.0", "services": [{"host": "127.0.0.1", "routes": routes}]}));
    let log = node.into_ready().wait_for_log("key-auth");
    assert!(log.find(" serves ").unwrap() < log.find("key-auth").unwrap(), "{log}");
}

#[test]
fn an_error_message_with_quotation_marks_is_valid_json() {
    let backend = Backend::responding_ok();
    let message = r#"Plan "free" is used up"#;
    let limit = json!({"name": "rate-limiting", "config": {"year": 1, "error_message": message}});
    let service = json!({"url": backend.url(), "routes": [{"paths": ["/"]}], "plugins": [limit]});
    let file = json!({"_format_version": "3.0", "services": [service]}).to_string();
    let node = Node::started([("database", "off"), ("declarative_config_string", file.as_str())]);
    assert_eq!(node.status_of("/"), 200);
    assert_eq!(node.get(node.proxy, "/").unwrap().json().unwrap()["message"], message);
}

#[test]
fn check_names_a_stored_path_that_preserve_does_not_use() {
    let node = Node::started([("database", "embedded")]);
    let model = json!({"provider": "openai", "options": {"upstream_url": "http://127.0.0.1:9/base/x"}});
    let auth = json!({"header_name": "Authorization", "header_value": "Bearer key"});
    let plugin = json!({"name": "ai-proxy", "config": {"route_type": "preserve", "model": model, "auth": auth}});
    let expected = "ai-proxy does not use the path /base/x of upstream_url";

    let (status, warning) = write(&node, "POST", "/plugins", &plugin);
    assert!(status == 201 && warning.contains(expected), "{status}: {warning}");
    check(&node, "check", 0, "is valid", expected);
}
