//! A generated and hashed key that is sent as `Authorization: Bearer KEY` counts, is explained and is hidden like any other.

use serde_json::json;

use crate::harness::backend::Backend;
use crate::harness::process::{Node, START_LIMIT};
use crate::harness::requests;

#[test]
fn a_bearer_key_is_one_credential_in_all_its_spellings() {
    let mut node = Node::started([("database", "embedded")]);
    let backend = Backend::responding_ok();
    let log = node.prefix().join("requests.log");
    let copy = json!({"rename": {"headers": ["Authorization:X-Original"]}});
    for (path, body) in [
        ("/services", json!({"name": "app", "url": backend.url()})),
        ("/services/app/routes", json!({"paths": ["/"]})),
        ("/consumers", json!({"username": "ann"})),
        ("/plugins", json!({"name": "key-auth", "config": {"key_names": ["Authorization"]}})),
        ("/plugins", json!({"name": "rate-limiting", "config": {"year": 3, "limit_by": "credential"}})),
        ("/plugins", json!({"name": "request-transformer", "config": copy})),
        ("/plugins", json!({"name": "file-log", "config": {"path": log}})),
    ] {
        node.admin_ok("POST", path, &body);
    }
    let created = node.admin_ok("POST", "/consumers/ann/key-auth", &json!({"hash_key": true}));
    let key = created["key"].as_str().unwrap();

    let status = |scheme: &str| requests::get(node.proxy, "/", &[("Authorization", &format!("{scheme}{key}"))]).status;
    assert_eq!(["Basic ", "Bearer ", "bearer  ", "BEARER ", "Bearer "].map(status), [401, 200, 200, 200, 429]);

    let explained = node.command("explain / --header").arg(format!("Authorization: Bearer {key}")).output().unwrap();
    let explained = String::from_utf8([explained.stdout, explained.stderr].concat()).unwrap();
    assert!(explained.contains("owner of the API key") && !explained.contains(key), "{explained}");

    let logged = || std::fs::read_to_string(&log).unwrap_or_default();
    node.wait_for("the use of the key is not recorded and logged", START_LIMIT, |node| {
        let keys = node.read("/consumers/ann/key-auth");
        keys["data"][0]["last_used_at"].is_number() && logged().lines().count() == 5
    });
    assert!(!logged().contains(key), "{}", logged());
}
