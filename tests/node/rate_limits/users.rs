//! Limits and failures show the users of an identity provider by their subject, also on a node that has not served them.

use aws_lc_rs::hmac;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::json;
use uuid::Uuid;

use crate::harness::backend::Backend;
use crate::harness::fleet::Fleet;
use crate::harness::process::Node;
use crate::harness::requests;

const SUBJECT: &str = "auth0|<uma>";

fn call(node: &Node, issuer: &str, subject: &str) -> u16 {
    let claims = json!({"iss": issuer, "sub": subject, "aud": "web", "exp": u32::MAX});
    let signed =
        [json!({"alg": "HS256"}), claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, b"secret"), signed.as_bytes());
    requests::get(
        node.proxy,
        "/",
        &[("Authorization", &format!("Bearer {signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature)))],
    )
    .status
}

#[test]
fn every_node_shows_and_finds_a_user_by_its_subject() {
    let fleet = Fleet::start(2, |_| Vec::new());
    let [serving, other] = [0, 1].map(|at| &fleet.nodes[at]);
    let backend = Backend::responding_ok();
    let issuer = backend.url();
    let login = json!({
        "issuer": issuer, "using_pseudo_issuer": true, "client_id": ["web"], "client_secret": ["secret"],
        "enable_hs_signatures": true, "auth_methods": ["bearer"],
    });
    for (path, body) in [
        ("/services", json!({"name": "app", "url": issuer})),
        ("/services/app/routes", json!({"paths": ["/"]})),
        ("/plugins", json!({"name": "openid-connect", "config": login})),
        ("/plugins", json!({"name": "rate-limiting", "config": {"year": 3, "policy": "local"}})),
    ] {
        serving.admin_ok("POST", &format!("{path}?wait=all"), &body);
    }
    assert_eq!([(); 4].map(|()| call(serving, &issuer, SUBJECT)), [200, 200, 200, 429]);
    let long = format!("\u{1b}[2J{}", "x".repeat(300));
    assert_eq!([(); 4].map(|()| call(serving, &issuer, &long)), [200, 200, 200, 429]);

    let rows = |path: &str| other.read(path)["data"].take();
    let has_users =
        |path: &str| rows(path).as_array().unwrap().iter().filter(|row| row["user"].is_string()).count() == 2;
    fleet.until("the users lack their subjects", |_| {
        has_users("/cluster/limits/fullest") && has_users("/cluster/failures")
    });
    let counter = rows("/usage?consumer=auth0%7C%3Cuma%3E")[0].take();
    assert_eq!(
        [&counter["limit_by"], &counter["user"], &counter["used"]],
        [&json!("credential"), &json!(SUBJECT), &json!(3)]
    );
    let id: Uuid = counter["identifier"].as_str().unwrap().parse().unwrap();

    let run = |words: &str| String::from_utf8(other.command(words).output().unwrap().stdout).unwrap();
    let listed = run("limits");
    assert!(listed.contains(SUBJECT) && !listed.contains(['\u{1b}']) && !listed.contains(&"x".repeat(200)), "{listed}");
    let failures = run(&format!("tail --failures --consumer {SUBJECT}"));
    assert!(failures.contains(&format!(" user={SUBJECT} ")) && !failures.contains("xxx"), "{failures}");
    for page in ["limits".to_owned(), format!("limits?credential={id}"), "requests/failures".to_owned()] {
        let text = other.get(other.admin, &format!("/console/{page}")).unwrap().text();
        assert!(text.contains("auth0|&lt;uma&gt;") && !text.contains("<uma>"), "{page}: {text}");
    }

    other.admin_ok("POST", "/usage/reset?wait=all", &json!({"consumer": SUBJECT}));
    fleet.until("the reset has no effect", |_| call(serving, &issuer, SUBJECT) == 200);
}
