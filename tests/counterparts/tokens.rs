//! The plugin `jwt` with tokens from PyJWT, and the plugin `oauth2` with the client of Authlib.

use serde_json::{Value, json};

use crate::counterparts::python;
use crate::harness::backend::Backend;
use crate::harness::process::Node;
use crate::harness::requests;

const SECRET_ALGORITHMS: [&str; 3] = ["HS256", "HS384", "HS512"];
const PUBLIC_KEY_ALGORITHMS: [&str; 10] =
    ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA"];

/// Starts a node with the consumer `app`, and the route `/api` with this plugin.
fn node_with(plugin: &Value) -> (Node, Backend) {
    let (node, backend) = (Node::started([("database", "embedded")]), Backend::responding_ok());
    node.admin_ok("POST", "/services", &json!({"name": "s", "url": backend.url()}));
    node.admin_ok("POST", "/services/s/routes", &json!({"paths": ["/api"]}));
    node.admin_ok("POST", "/services/s/plugins", plugin);
    node.admin_ok("POST", "/consumers", &json!({"username": "app"}));
    (node, backend)
}

/// Checks tokens of each algorithm. `key_form`: the form of public keys, one of `KEY_FORMS` in the script.
fn check_tokens(key_form: &str, algorithms: &[&str]) {
    let mut script = python::script("jwt_tokens.py");
    let cases = python::json_output(script.arg(key_form).args(algorithms));
    let (node, backend) = node_with(&json!({"name": "jwt", "config": {"claims_to_verify": ["exp", "nbf"]}}));
    for case in cases.as_array().unwrap() {
        node.admin_ok("POST", "/consumers/app/jwt", &case["credential"]);
        for (name, scheme, expected) in [
            ("valid", "Bearer", None),
            ("valid", "BEARER", None),
            ("expired", "Bearer", Some(json!({"exp": "token expired"}))),
            ("other key", "Bearer", Some(json!({"message": "Invalid signature"}))),
            ("unsigned", "Bearer", Some(json!({"message": "Invalid algorithm"}))),
        ] {
            let response = requests::get(
                node.proxy,
                "/api",
                &[("Authorization", &format!("{scheme} {}", case[name].as_str().unwrap()))],
            );
            let (response, status) = (response, if expected.is_some() { 401 } else { 200 });
            assert_eq!((response.status, response.json()), (status, expected), "{} {name}", case["credential"]["key"]);
        }
    }
    assert_eq!(backend.request_count(), 2 * algorithms.len());
}

#[test]
fn tokens_of_pyjwt_are_verified_with_secrets() {
    check_tokens("pem", &SECRET_ALGORITHMS);
}

#[test]
fn tokens_of_pyjwt_are_verified_with_public_keys_in_all_forms() {
    for form in ["pem", "jwk", "certificate"] {
        check_tokens(form, &PUBLIC_KEY_ALGORITHMS);
    }
}

#[test]
fn authlib_obtains_uses_and_refreshes_tokens() {
    let config = json!({"provision_key": "provision", "scopes": ["email"], "enable_authorization_code": true,
        "enable_client_credentials": true});
    let (node, backend) = node_with(&json!({"name": "oauth2", "config": config}));
    let secret = "s+/= x%41";
    for (id, is_hashed) in [("plain+1@app", false), ("hashed", true)] {
        let client = json!({"name": id, "client_id": id, "client_secret": secret, "hash_secret": is_hashed,
            "redirect_uris": ["https://app.test/back"]});
        node.admin_ok("POST", "/consumers/app/oauth2", &client);
        for method in ["basic", "unencoded basic", "post"] {
            let mut script = python::script("oauth2_client.py");
            script.arg(format!("https://{}/api", node.proxytls)).args([id, secret, method, "provision"]);
            // RFC 6749 names the error `invalid_grant` for what is spent; Kong's clients expect `invalid_request`.
            let expected = json!({"client credentials": 200, "wrong secret": "invalid_client", "authorization code": 200,
                "refreshed": 200, "spent code": "invalid_request", "spent refresh token": "invalid_request"});
            assert_eq!(python::json_output(&mut script), expected, "{id} {method}");
            let head = backend.last_head().to_ascii_lowercase();
            assert!(head.contains("x-authenticated-userid: ann\r\n"), "{head}");
        }
    }
}
