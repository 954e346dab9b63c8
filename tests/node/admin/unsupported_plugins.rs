//! Plugins that this version can declare but not run: refused by default, or stored without effect.

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::process::Node;

/// A plugin of Kong that tidegate cannot run yet. Once tidegate can run it, name another one here.
const UNSUPPORTED: &str = "ai-prompt-template";

fn plugin(enabled: bool) -> Value {
    let config = json!({"templates": [{"name": "t", "template": "{}"}]});
    json!({"name": UNSUPPORTED, "enabled": enabled, "config": config})
}

#[test]
fn unsupported_plugins_are_refused_or_stored_without_effect() {
    let backend = Backend::responding_ok();
    let mut node = Node::started([("unsupported_plugins", "refuse")]);
    node.admin_ok("POST", "/services", &json!({"name": "s", "url": backend.url()}));
    node.admin_ok("POST", "/services/s/routes", &json!({"name": "r", "paths": ["/r"]}));
    let refused = |method: &str, path: &str, body: &Value| {
        let response = node.admin(method, path, body).unwrap();
        let text = response.json().unwrap()["fields"]["name"].as_str().unwrap().to_owned();
        assert!(text.contains(&format!("cannot run the plugin '{UNSUPPORTED}'")), "{text}");
        assert!(text.contains("unsupported_plugins = store"), "{text}");
        assert_eq!(response.status, 400);
    };
    refused("POST", "/services/s/plugins", &plugin(true));
    let id = node.admin_ok("POST", "/services/s/plugins", &plugin(false))["id"].as_str().unwrap().to_owned();
    refused("PATCH", &format!("/plugins/{id}"), &json!({"enabled": true}));
    let invalid = node.admin("POST", "/plugins", &json!({"name": UNSUPPORTED})).unwrap().json().unwrap();
    assert_eq!(invalid["fields"]["config"]["templates"], "required field missing", "errors of the schema come first");
    assert_eq!(node.get(node.proxy, "/r").unwrap().status, 200);

    node.restart_with("unsupported_plugins", "store");
    let response = node.admin("PATCH", &format!("/plugins/{id}"), &json!({"enabled": true})).unwrap();
    assert_eq!(response.status, 200);
    assert!(response.header("warning").is_some_and(|text| text.contains("without effect")), "{:?}", response.headers);
    assert_eq!(node.get(node.proxy, "/r").unwrap().status, 200);
    let warnings = node.admin_ok("GET", "/", &Value::Null)["warnings"].to_string();
    assert!(warnings.contains(UNSUPPORTED), "{warnings}");
    node.wait_for_log(&format!("this version cannot run them: {UNSUPPORTED}"));

    // A plugin may protect its service, so without the setting the requests fail.
    node.restart_with("unsupported_plugins", "refuse");
    assert_eq!(node.get(node.proxy, "/r").unwrap().status, 500);
}

#[test]
fn all_unsupported_plugins_of_a_file_are_listed() {
    let node = Node::new([("database", "off")]);
    let file = json!({"_format_version": "3.0", "plugins": [
        plugin(true),
        {"name": "ai-prompt-guard", "config": {"deny_patterns": ["a"]}},
        {"name": "acme", "enabled": false, "config": {"account_email": "a@b.test"}},
    ]});
    std::fs::write(node.prefix().join("kong.yml"), file.to_string()).unwrap();
    let parse = |policy: &str| {
        let mut command = node.command("config parse kong.yml");
        let output = command.env("TIDEGATE_UNSUPPORTED_PLUGINS", policy).current_dir(node.prefix()).output().unwrap();
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    let (status, errors) = parse("refuse");
    assert_eq!(status, Some(1));
    for (name, listed) in [(UNSUPPORTED, true), ("ai-prompt-guard", true), ("acme", false)] {
        assert_eq!(errors.contains(&format!("cannot run the plugin '{name}'")), listed, "{errors}");
    }
    assert_eq!(parse("store").0, Some(0));
}
