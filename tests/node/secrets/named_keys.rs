//! API keys as a business hands them out: with a prefix, a name and tags, and revoked in one step when they leak.

use std::io::Write;
use std::process::{Output, Stdio};

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::fleet::Fleet;
use crate::harness::process::{Node, released_program};
use crate::harness::requests::{get, send};
use crate::harness::time_limits::WAIT_MAX;
use crate::secrets::gateway::Outputs;

const KEYS: &str = "/consumers/ann/key-auth";

fn gateway(backend: &Backend, config: Value) -> Node {
    let settings = [("database", "embedded"), ("api_key_prefix", "acme_live_"), ("admin_access_log", "admin.log")];
    let node = Node::started(settings);
    protect(&node, backend, config);
    node
}

fn protect(node: &Node, backend: &Backend, config: Value) {
    node.write_everywhere("POST", "/services", json!({"name": "app", "url": backend.url()}));
    node.write_everywhere("POST", "/services/app/routes", json!({"paths": ["/"]}));
    node.write_everywhere("POST", "/services/app/plugins", json!({"name": "key-auth", "config": config}));
    node.write_everywhere("POST", "/consumers", json!({"username": "ann"}));
}

/// Returns the path of a new key of `ann`, and the key.
fn create(node: &Node, body: Value) -> (String, String) {
    let created = node.write_everywhere("POST", KEYS, body);
    (format!("/key-auths/{}", created["id"].as_str().unwrap()), created["key"].as_str().unwrap().to_owned())
}

fn status(node: &Node, key: &str) -> u16 {
    get(node.proxy, "/", &[("apikey", key)]).status
}

fn paste(node: &Node, words: &str, key: &str) -> Output {
    let mut command = node.command(words);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    write!(child.stdin.take().unwrap(), "{key}\r\n").unwrap();
    child.wait_with_output().unwrap()
}

#[test]
fn the_name_and_the_hint_outlast_edits_syncs_and_exports() {
    let node = gateway(&Backend::responding_ok(), json!({}));
    let (path, key) = create(&node, json!({"name": "CI of Zoë", "tags": ["read"], "hash_key": true}));
    assert!(key.starts_with("acme_live_") && key.len() == 42, "{key}");
    let expected = json!(["CI of Zoë", format!("acme_live_…{}", &key[38..])]);
    let shown = |node: &Node| json!([node.read(&path)["name"], node.read(&path)["key_hint"]]);
    assert_eq!(shown(&node), expected);

    let stored = node.admin_ok("PATCH", &path, &json!({"ttl": 3_600}));
    node.admin_ok("PUT", &path, &stored);
    let of_kong = ["id", "key", "consumer", "tags"].map(|name| (name.to_owned(), stored[name].clone()));
    node.admin_ok("PUT", &path, &Value::from_iter(of_kong));
    assert_eq!(shown(&node), expected);

    let export = node.read("/config?export=true")["config"].as_str().unwrap().to_owned();
    let copy = Node::started([("database", "off"), ("declarative_config_string", &export)]);
    assert_eq!((shown(&copy), status(&copy, &key)), (expected, 200));

    assert_eq!(node.admin_ok("PATCH", &path, &json!({"name": "new"}))["tags"], json!(["read", "name:new"]));
    assert_eq!(node.admin_ok("PATCH", &path, &json!({"name": null}))["tags"], json!(["read"]));
    let refused = node.admin("PATCH", &path, &json!({"name": "a,admin"})).unwrap();
    assert!(refused.status == 400 && refused.text().contains("is no name"), "{}", refused.text());
    assert_eq!(node.admin_ok("PATCH", &path, &json!({"key": "short"})).get("key_hint"), None);
}

#[test]
fn the_app_learns_the_name_and_the_tags_and_no_client_forges_them() {
    let backend = Backend::responding_ok();
    let node = gateway(&backend, json!({"forward_name_and_tags": true, "anonymous": "ann"}));
    let received = |key: &str| {
        let forged = [("X-Credential-Tags", "admin"), ("X_Credential_Name", "root"), ("x-credential-name", "root")];
        assert_eq!(get(node.proxy, "/", &[&forged[..], &[("apikey", key)]].concat()).status, 200);
        let head = backend.last_head().to_lowercase().replace('_', "-");
        let is_of_key = |line: &&str| line.starts_with("x-credential-name") || line.starts_with("x-credential-tags");
        head.lines().filter(is_of_key).collect::<Vec<_>>().join("; ")
    };
    let (path, named) = create(&node, json!({"name": "ci", "tags": ["read", "orders:write"]}));
    assert_eq!(received(&named), "x-credential-name: ci; x-credential-tags: read,orders:write");
    assert_eq!([received(&create(&node, json!({})).1), received("unknown")], ["", ""]);

    node.admin_ok("PATCH", &path, &json!({"tags": ["read"]}));
    assert_eq!(received(&named), "x-credential-tags: read");
}

#[test]
fn a_condition_and_a_scoped_token_see_a_key_by_its_name() {
    let backend = Backend::responding_ok();
    let mut node = gateway(&backend, json!({}));
    node.admin_ok("POST", "/plugins", &json!({"name": "request-termination", "condition": "credential.name == 'old'"}));
    let keys = ["old", "new"].map(|name| create(&node, json!({"name": name})).1);
    assert_eq!(keys.each_ref().map(|key| status(&node, key)), [503, 200]);

    node.admin_ok("PATCH", "/consumers/ann", &json!({"tags": ["shop"]}));
    let root = "3f1c9a7e5b2d4086a1c3e5f7092b4d6f";
    node.restart_with("admin_token", root);
    let post = |token: &str, path: &str, body: Value| {
        let headers = [("Kong-Admin-Token", token), ("Content-Type", "application/json")];
        send(node.admin, "POST", path, &headers, body.to_string())
    };
    for (role, tag, expected) in [("consumers", "shop", 200), ("consumers", "other", 404), ("read", "shop", 403)] {
        let body = json!({"name": format!("{role}-{tag}"), "role": role, "scope": {"tags": [tag]}});
        let created: Value = serde_json::from_str(&post(root, "/admin_tokens", body).text()).unwrap();
        let found = post(created["token"].as_str().unwrap(), "/api-keys/lookup", json!({"key": keys[1]}));
        assert_eq!(found.status, expected, "{role} {tag}");
    }
}

#[test]
fn a_leaked_key_is_found_rotated_and_revoked_without_a_trace() {
    let backend = Backend::responding_ok();
    let node = gateway(&backend, json!({}));
    for is_hashed in [false, true] {
        let (path, leaked) = create(&node, json!({"name": "ci", "hash_key": is_hashed}));
        assert_eq!(status(&node, &leaked), 200);
        let found = String::from_utf8(paste(&node, "key find", &leaked).stdout).unwrap();
        assert!(found.starts_with("consumer  ann\nname      ci\n") && found.contains("in the hour from"), "{found}");

        let new = String::from_utf8(paste(&node, "key rotate", &leaked).stdout).unwrap().trim().to_owned();
        assert_eq!([status(&node, &leaked), status(&node, &new)], [401, 200]);
        assert_eq!([&node.read(&path)["name"], &node.read(&path)["hash_key"]], [&json!("ci"), &json!(is_hashed)]);
        assert!(paste(&node, "key revoke", &new).status.success() && status(&node, &new) == 401);

        let outputs = Outputs::default();
        for failed in [paste(&node, "key find", &new), node.command(&format!("key revoke {new}")).output().unwrap()] {
            assert!(!failed.status.success());
            outputs.add("an error", String::from_utf8(failed.stderr).unwrap());
        }
        outputs.add("the log", node.log());
        outputs.add("the access log", std::fs::read_to_string(node.prefix().join("admin.log")).unwrap());
        for path in ["/history", "/audit"] {
            outputs.add(path, node.read(path).to_string());
        }
        outputs.assert_no_secret(&[&leaked, &new]);
    }
}

#[test]
fn only_operators_learn_that_a_key_has_expired() {
    let backend = Backend::responding_ok();
    let mut node = gateway(&backend, json!({}));
    // A key that has lived for long is kept for long.
    let (_, key) = create(&node, json!({"name": "trial", "ttl": 1, "created_at": 1, "hash_key": true}));
    node.wait_for("the key does not expire", WAIT_MAX, |node| status(node, &key) == 401);

    let [expired, unknown] = [&key, "unknown"].map(|key| {
        let response = get(node.proxy, "/", &[("apikey", key)]);
        serde_json::from_str::<Value>(&response.text()).unwrap()["message"].clone()
    });
    assert_eq!(expired, unknown);
    node.wait_for("tail lacks the cause", WAIT_MAX, |node| node.run("tail --failures").contains("has expired"));
    assert_eq!(node.admin_ok("POST", "/api-keys/lookup", &json!({"key": key}))["expired"], true);
    let lookup = node.command("limits --consumer ann").output().unwrap();
    assert!(String::from_utf8_lossy(&lookup.stderr).contains("Expired keys:\n  trial, at "), "{lookup:?}");
    assert!(String::from_utf8_lossy(&lookup.stdout).contains("has no valid key"), "{lookup:?}");
}

mod upgrade {
    use super::*;

    #[test]
    #[ignore = "suite upgrade: needs the program of the last release"]
    fn a_named_key_works_on_the_last_release_and_keeps_its_name_there() {
        let backend = Backend::responding_ok();
        let mut fleet = Fleet::new(2, |_| vec![("database".to_owned(), "embedded".to_owned())]);
        fleet.nodes[1].program = Some(released_program());
        let mut fleet = fleet.started();
        protect(&fleet.nodes[0], &backend, json!({"forward_name_and_tags": true}));
        let [edited, passed] =
            ["edited", "passed"].map(|it| create(&fleet.nodes[0], json!({"name": it, "hash_key": true})));

        let old = &fleet.nodes[1];
        assert_eq!([status(old, &edited.1), status(old, &passed.1)], [200; 2]);
        old.write_everywhere("PUT", &edited.0, old.read(&edited.0));
        assert_eq!(fleet.nodes[0].read(&edited.0)["name"], "edited");

        fleet.nodes[0].stop(WAIT_MAX);
        fleet.nodes[1].stop(WAIT_MAX);
        fleet.nodes[1].program = None;
        fleet.nodes[1].start_ready();
        assert_eq!(fleet.nodes[1].read(&passed.0)["key_hint"], format!("…{}", &passed.1[28..]));
    }
}
