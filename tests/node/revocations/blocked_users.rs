//! Blocks of the users behind a shared credential, and the warnings about blocks that miss their aim.

use aws_lc_rs::hmac;
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::process::Node;
use crate::lua::plugin_folder::add_route;
use crate::revocations::blocks::{add_consumer, block, cookie_of, run, send};
use crate::revocations::delete;

const ISSUER: &str = "https://tenant.id.test/";

/// Returns a node whose consumer `app` has the credential for all tokens of `ISSUER`.
fn node_with_issuer() -> Node {
    let node = Node::started([("database", "embedded")]);
    add_consumer(&node, "app");
    node.admin_ok("POST", "/consumers/app/jwt", &json!({"key": ISSUER, "secret": "secret"}));
    node
}

fn token(subject: impl Into<Value>) -> String {
    let parts = [json!({"alg": "HS256"}), json!({"iss": ISSUER, "sub": subject.into()})];
    let signed = parts.map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, b"secret"), signed.as_bytes());
    format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature))
}

fn with_bearer(node: &Node, path: &str, token: &str) -> u16 {
    send(node, path, &[("Authorization", &format!("Bearer {token}"))]).status
}

/// Returns the header `Warning` of a write, or an empty text.
fn warning(node: &Node, path: &str, body: &Value) -> String {
    let response = node.admin("POST", path, body).unwrap();
    assert!(response.status < 300, "{}", response.text());
    response.header("warning").unwrap_or_default().to_owned()
}

#[test]
fn the_subject_of_a_jwt_is_blocked_wherever_the_token_is() {
    let backend = Backend::responding_ok();
    let node = node_with_issuer();
    add_consumer(&node, "guest");
    add_route(&node, "app", &backend.url(), &[("jwt", json!({"cookie_names": ["token"]}))]);
    add_route(&node, "optional", &backend.url(), &[("jwt", json!({"anonymous": "guest"}))]);
    let statuses = |token: &str| {
        [
            with_bearer(&node, "/app", token),
            with_bearer(&node, "/optional", token),
            send(&node, &format!("/app?jwt={token}"), &[]).status,
            send(&node, "/app", &[("Cookie", &format!("token={token}"))]).status,
        ]
    };
    let eve = token("auth0|7f3a");
    assert_eq!(statuses(&eve), [200; 4]);

    assert!(!run(&node, "block --user auth0|7f3a", true).contains("no effect"));
    assert_eq!(statuses(&eve), [403; 4]);
    for other in [token("auth0|7f3b"), token(Value::Null), token(json!(["auth0|7f3a"]))] {
        assert_eq!(statuses(&other), [200; 4]);
    }
    assert_eq!(with_bearer(&node, "/app", &format!("{eve}A")), 401);
    run(&node, "block lift --user auth0|7f3a", true);

    for (body, subject, expected) in [
        (json!({"subject": "eve", "issuer": ISSUER}), json!("eve"), 403),
        (json!({"subject": "eve", "issuer": ISSUER.trim_end_matches('/')}), json!("eve"), 403),
        (json!({"subject": "eve", "issuer": "https://other.test"}), json!("eve"), 200),
        (json!({"subject": "42"}), json!(42), 403),
    ] {
        let id = block(&node, body.clone());
        assert_eq!(statuses(&token(subject)), [expected; 4], "{body}");
        delete(&node, &format!("/blocks/{id}"));
    }
}

#[test]
fn the_users_of_a_jwt_credential_share_its_limit_while_another_user_is_blocked() {
    let backend = Backend::responding_ok();
    let node = node_with_issuer();
    let limit = json!({"year": 2, "limit_by": "credential", "policy": "local"});
    add_route(&node, "app", &backend.url(), &[("jwt", json!({})), ("rate-limiting", limit)]);

    block(&node, json!({"subject": "eve"}));
    assert_eq!(["eve", "ann", "bob", "cy"].map(|user| with_bearer(&node, "/app", &token(user))), [403, 200, 200, 429]);
}

#[test]
fn the_users_of_jwt_and_oauth2_are_blocked_also_in_earlier_sessions() {
    let backend = Backend::responding_ok();
    let node = node_with_issuer();
    let session = ("session", json!({"secret": "s"}));
    let oauth2 = json!({"enable_client_credentials": true, "global_credentials": true});
    add_route(&node, "jwt", &backend.url(), &[("jwt", json!({})), session.clone()]);
    add_route(&node, "oauth2", &backend.url(), &[("oauth2", oauth2), session.clone()]);
    add_route(&node, "kept", &backend.url(), &[session]);
    let client = node.admin_ok("POST", "/consumers/app/oauth2", &json!({"name": "app"}));
    let log_in = |user: &str| {
        let issued = json!({
            "credential": {"id": client["id"]}, "access_token": user, "authenticated_userid": user, "expires_in": 0,
        });
        node.admin_ok("POST", "/oauth2_tokens", &issued);
        [("/jwt", token(user)), ("/oauth2", user.to_owned())].map(|(path, token)| {
            cookie_of(&send(&node, path, &[("Authorization", &format!("Bearer {token}"))]), "session=")
        })
    };
    let [of_eve, of_ann] = ["eve", "ann"].map(log_in);
    let resumed = |cookies: &[String; 2]| cookies.each_ref().map(|it| send(&node, "/kept", &[("Cookie", it)]).status);

    block(&node, json!({"subject": "eve"}));
    assert_eq!(["eve", "ann"].map(|token| with_bearer(&node, "/oauth2", token)), [403, 200]);
    assert_eq!([resumed(&of_eve), resumed(&of_ann)], [[403; 2], [200; 2]]);

    // The session of another user has the same consumer and credential as the token.
    let bearer = format!("Bearer {}", token("eve"));
    assert_eq!(send(&node, "/jwt", &[("Cookie", &of_ann[0]), ("Authorization", &bearer)]).status, 403);
}

#[test]
fn a_block_that_no_plugin_can_apply_gets_a_warning() {
    let node = Node::started([("database", "embedded")]);
    add_consumer(&node, "ann");
    let blocks = [
        json!({"ip": "203.0.113.7"}),
        json!({"consumer": {"username": "ann"}}),
        json!({"subject": "eve"}),
        json!({"subject": "eve", "issuer": ISSUER}),
    ];
    let effective = || blocks.iter().filter(|body| !warning(&node, "/blocks", body).contains("no effect")).count();
    assert_eq!(effective(), 1);
    assert!(run(&node, "block --user eve", true).contains("no enabled plugin names users"));
    let batch = json!([{"method": "POST", "path": "/blocks", "body": blocks[2]}]);
    assert!(warning(&node, "/batch", &batch).contains("no enabled plugin names users"));

    let url = "http://127.0.0.1:1";
    for (plugin, expected) in [
        (json!({"name": "jwt", "enabled": false}), 1),
        (json!({"name": "pre-function", "config": {"access": ["return"]}}), 1),
        (json!({"name": "forward-auth", "config": {"url": url}}), 1),
        (json!({"name": "key-auth"}), 2),
        (json!({"name": "forward-auth", "config": {"url": url, "user_header": "X-User"}}), 3),
        (json!({"name": "oauth2", "config": {"enable_client_credentials": true}}), 3),
        (json!({"name": "pre-function", "config": {"access": ["kong.client.authenticate({username = 'a'})"]}}), 3),
        (json!({"name": "jwt"}), 4),
    ] {
        let created = node.admin_ok("POST", "/plugins", &plugin);
        assert_eq!(effective(), expected, "{plugin}");
        delete(&node, &format!("/plugins/{}", created["id"].as_str().unwrap()));
    }
}

#[test]
fn a_file_with_a_block_that_misses_its_aim_gets_a_warning() {
    let node = Node::started([("database", "embedded")]);
    let path = node.prefix().join("blocks.json");
    let parsed = |plugin: &str| {
        let blocks = json!([{"subject": "eve"}, {"ip": "203.0.113.7/2"}]);
        let file = json!({"_format_version": "3.0", "plugins": [{"name": plugin}], "blocks": blocks});
        std::fs::write(&path, file.to_string()).unwrap();
        let text = run(&node, &format!("config parse {}", path.display()), true);
        ["no enabled plugin names users", "bits set after its prefix"].map(|part| text.contains(part))
    };
    assert_eq!(["key-auth", "jwt"].map(parsed), [[true, true], [false, true]]);
}

#[test]
fn a_range_with_bits_after_its_prefix_is_blocked_with_a_warning() {
    let node = Node::started([("database", "embedded")]);
    for (ip, expected) in [
        ("127.0.0.1/2", "64.0.0.0/2 for all addresses from 64.0.0.0 to 127.255.255.255"),
        ("2001:db8::1/32", "2001:db8::/32 for all addresses"),
    ] {
        assert!(warning(&node, "/blocks", &json!({ "ip": ip })).contains(expected), "{ip}");
    }
    assert_eq!(send(&node, "/", &[]).status, 403);
    for ip in ["203.0.113.0/24", "203.0.113.7", "203.0.113.7/32"] {
        assert_eq!(warning(&node, "/blocks", &json!({ "ip": ip })), "");
    }
}
