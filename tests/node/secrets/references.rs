//! A credential with a reference to a vault admits the secret, and never the text of the reference.

use aws_lc_rs::hmac;
use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use serde_json::{Value, json};
use tidegate_entity::kinds::credentials::basicauth_credential::password_hash;
use tidegate_entity::syntax::key_hash;

use crate::commands::command::check;
use crate::harness::process::Node;
use crate::harness::requests::send;

const SECRET: &str = "hush";
/// The node's variable with `SECRET`.
const REFERENCE: &str = "{vault://env/tidegate-region}";
const ANN: &str = "00000000-0000-4000-8000-000000000001";

fn file(credentials: &Value, hashes_secrets: bool) -> Value {
    let route = |plugin: &str| {
        let plugins = json!([{"name": plugin}, {"name": "request-termination", "config": {"status_code": 200}}]);
        json!({"paths": [format!("/{plugin}")], "plugins": plugins})
    };
    let mut ann = json!({"id": ANN, "username": "ann"});
    ann.as_object_mut().unwrap().extend(credentials.as_object().unwrap().clone());
    let routes = ["key-auth", "basic-auth", "jwt"].map(route);
    json!({"_format_version": "3.0", "_transform": hashes_secrets, "consumers": [ann], "routes": routes})
}

/// Returns the statuses for a secret as an API key, as a password, and as the secret of a token.
fn statuses(node: &Node, secret: &str) -> [u16; 3] {
    let unsigned = [r#"{"alg":"HS256"}"#, r#"{"iss":"ann"}"#].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part)).join(".");
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), unsigned.as_bytes());
    [
        ("/key-auth", "apikey", secret.to_owned()),
        ("/basic-auth", "Authorization", format!("Basic {}", BASE64_STANDARD.encode(format!("ann:{secret}")))),
        ("/jwt", "Authorization", format!("Bearer {unsigned}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature))),
    ]
    .map(|(path, name, value)| send(node.proxy, "GET", path, &[(name, &value)], "").status)
}

fn credentials(secret: &str) -> Value {
    json!({
        "keyauth_credentials": [{"key": secret, "hash_key": true}],
        "basicauth_credentials": [{"username": "ann", "password": secret}],
        "jwt_secrets": [{"key": "ann", "secret": secret}],
    })
}

#[test]
fn the_secret_authenticates_and_the_reference_does_not() {
    let first = file(&credentials(REFERENCE), true).to_string();
    let mut node = Node::started([("database", "off"), ("region", SECRET), ("declarative_config_string", &first)]);
    assert_eq!([statuses(&node, SECRET), statuses(&node, REFERENCE)], [[200; 3], [401; 3]]);
    assert_eq!(node.read("/key-auths")["data"][0]["key"], REFERENCE);

    // As earlier releases have stored them.
    let hashed = json!({
        "keyauth_credentials": [{"key": key_hash::hash(REFERENCE)}],
        "basicauth_credentials": [{"username": "ann", "password": password_hash(REFERENCE, ANN)}],
    });
    node.admin_ok("POST", "/config", &file(&hashed, false));
    assert_eq!(statuses(&node, REFERENCE), [401; 3]);

    let missing = "{vault://env/missing}";
    node.admin_ok("POST", "/config", &file(&credentials(missing), true));
    assert_eq!([statuses(&node, missing), statuses(&node, "")], [[401; 3]; 2]);
    node.wait_for_log("MISSING is not set");
    node.change_setting("declarative_config_string", &file(&credentials(missing), true).to_string());
    check(&node, "check", 0, "is valid", "admits nobody: key: cannot resolve");
}

#[test]
fn another_credential_with_the_same_key_displaces_no_reference() {
    let node = Node::started([("database", "embedded"), ("region", SECRET)]);
    let post = |path: &str, body: Value| node.admin_ok("POST", &format!("{path}?wait=all"), &body);
    post("/routes", json!({"paths": ["/"]}));
    post("/plugins", json!({"name": "key-auth"}));
    post("/plugins", json!({"name": "request-termination", "config": {"status_code": 200}}));
    for (name, status) in [("ann", 201), ("bob", 202)] {
        post("/consumers", json!({"username": name}));
        post(
            &format!("/consumers/{name}/plugins"),
            json!({"name": "request-termination", "config": {"status_code": status}}),
        );
    }
    let status = || send(node.proxy, "GET", "/", &[("apikey", SECRET)], "").status;
    let delete = |key: &Value| {
        node.admin_ok("DELETE", &format!("/key-auths/{}?wait=all", key["id"].as_str().unwrap()), &Value::Null)
    };

    let of_ann = post("/consumers/ann/key-auth", json!({"key": REFERENCE}));
    let of_bob = post("/consumers/bob/key-auth", json!({"key": SECRET}));
    assert_eq!(status(), 201);
    delete(&of_bob);
    assert_eq!(status(), 201);
    post("/consumers/bob/key-auth", json!({"key": SECRET}));
    delete(&of_ann);
    assert_eq!(status(), 202);
}
