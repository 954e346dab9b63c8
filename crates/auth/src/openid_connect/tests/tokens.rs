//! Signed tokens: which pass, what they must contain, and what the service gets.

use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::hmac;
use http::Method;
use serde_json::{Value, json};
use tidegate_entity::Kind;
use tidegate_entity::write::{Intent, prepare_standalone};
use uuid::Uuid;

use crate::openid_connect::tests::gateway::{TestGateway, bearer};
use crate::openid_connect::tests::provider::{ISSUER, MockKey, MockProvider, encode, merged, signed_text};
use crate::testing::declarations;
use crate::testing::{ExchangeFixture, directory_of, principal};

fn gateway(provider: &MockProvider, config: &Value) -> TestGateway {
    let mut usual = json!({"auth_methods": ["bearer"], "display_errors": true});
    usual.as_object_mut().unwrap().extend(config.as_object().unwrap().clone());
    TestGateway::new(provider, usual)
}

fn hmac_token(secret: &[u8], claims: &Value) -> String {
    let text = signed_text(&json!({"alg": "HS256", "kid": "first"}), claims);
    format!("{text}.{}", encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), text.as_bytes())))
}

#[tokio::test(start_paused = true)]
async fn bad_tokens_are_refused() {
    let provider = MockProvider::new();
    // With all methods, so that none of the others lets a token pass that its signature does not.
    let gateway = TestGateway::new(&provider, json!({"audience_required": ["api"], "display_errors": true}));
    let (key, other, claims, now_s) =
        (provider.key(), MockKey::new("first"), provider.claims(&Value::Null), provider.now_s());
    let valid = provider.token(&Value::Null);
    let signature = valid.rsplit('.').next().unwrap();
    let changed = signed_text(&json!({"alg": "ES256", "kid": "first"}), &provider.claims(&json!({"sub": "root"})));
    gateway.bearer(&valid).await.assert_forwarded();
    // The provider's clock is ahead.
    gateway.bearer(&provider.token(&json!({"iat": now_s + 3, "nbf": now_s + 3}))).await.assert_forwarded();
    for (token, status, reason) in [
        (format!("{}.", signed_text(&json!({"alg": "none"}), &claims)), 401, "algorithm"),
        (format!("{}.{signature}", signed_text(&json!({"alg": "NoNe", "kid": "first"}), &claims)), 401, "algorithm"),
        (hmac_token(key.jwk().to_string().as_bytes(), &claims), 401, "algorithm"),
        (hmac_token(b"secret-of-web", &claims), 401, "algorithm"),
        (other.sign(&Value::Null, &claims), 401, "signature"),
        (other.sign(&json!({"jwk": other.jwk(), "kid": null}), &claims), 401, "signature"),
        (
            other.sign(&json!({"jku": format!("{ISSUER}/own"), "x5u": format!("{ISSUER}/own"), "kid": "own"}), &claims),
            401,
            "signature",
        ),
        (key.sign(&json!({"alg": "RS256"}), &claims), 401, "signature"),
        (key.sign(&json!({"alg": "ES384"}), &claims), 401, "signature"),
        (key.sign(&json!({"crit": ["b64"]}), &claims), 401, "extension"),
        (format!("{changed}.{signature}"), 401, "signature"),
        (valid.replace(signature, ""), 401, "signature"),
        (format!("{valid}=more"), 401, "encoding"),
        (provider.token(&json!({"iss": "https://other.test/realm"})), 401, "another issuer"),
        (provider.token(&json!({"iss": format!("{ISSUER}/")})), 401, "another issuer"),
        (provider.token(&json!({"iss": [ISSUER]})), 401, "another issuer"),
        (provider.token(&json!({"iss": null})), 401, "no issuer"),
        (provider.token(&json!({"exp": null})), 401, "no expiry"),
        (provider.token(&json!({"exp": "never"})), 401, "no number"),
        (provider.token(&json!({"exp": now_s})), 401, "expired"),
        (provider.token(&json!({"nbf": now_s + 10})), 401, "not yet valid"),
        (provider.token(&json!({"iat": now_s + 100, "nbf": now_s + 100})), 401, "not yet valid"),
        (provider.token(&json!({"iat": now_s + 100})), 401, "not yet valid"),
        (provider.token(&json!({"typ": "Refresh"})), 401, "refresh token"),
        (provider.token(&json!({"aud": ["other", "api2"]})), 403, "audience_required"),
        (provider.token(&json!({"aud": null})), 403, "audience_required"),
        ("invented".to_owned(), 401, "not active"),
        ("two words".to_owned(), 401, "invalid characters"),
    ] {
        gateway.bearer(&token).await.assert_refused(status, reason);
    }
    gateway.send(bearer(&valid).with_header("authorization", "Bearer other")).await.assert_refused(400, "several");
    assert_eq!((provider.count("own"), provider.count("introspect")), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn options_widen_what_passes_no_further_than_they_say() {
    let provider = MockProvider::new();
    let (claims, now_s) = (provider.claims(&Value::Null), provider.now_s());
    let (forged, foreign) = (MockKey::new("x").sign(&Value::Null, &claims), provider.token(&json!({"iss": "other"})));
    let expired = |seconds: u64| provider.token(&json!({"exp": now_s - seconds}));
    let pseudo =
        json!({"issuer": "https://name.test", "using_pseudo_issuer": true, "jwks_endpoint": format!("{ISSUER}/keys")});
    for (config, passing, refused) in [
        (json!({"leeway": 30}), expired(20), expired(40)),
        (json!({"issuers_allowed": ["other"]}), foreign.clone(), provider.token(&Value::Null)),
        (json!({"verify_claims": false}), provider.token(&json!({"exp": null})), forged.clone()),
        (json!({"verify_claims": false}), foreign.clone(), expired(40)),
        (json!({"verify_claims": false}), foreign.clone(), provider.token(&json!({"nbf": now_s + 100}))),
        (json!({"verify_signature": false}), forged.clone(), foreign.clone()),
        (json!({"verify_signature": null, "ignore_signature": ["session"]}), provider.token(&Value::Null), forged),
        (
            json!({"issuer": format!("{ISSUER}/.well-known/openid-configuration")}),
            provider.token(&Value::Null),
            foreign,
        ),
        (pseudo, provider.token(&json!({"iss": "https://name.test/"})), provider.token(&Value::Null)),
        (
            json!({"enable_hs_signatures": true}),
            hmac_token(b"secret-of-web", &claims),
            hmac_token(provider.key().jwk().to_string().as_bytes(), &claims),
        ),
    ] {
        let gateway = gateway(&provider, &config);
        assert_eq!(
            [gateway.bearer(&passing).await.status, gateway.bearer(&refused).await.status],
            [0, 401],
            "{config}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_known_token_needs_no_wait_and_ends_at_its_expiry() {
    let provider = MockProvider::new();
    let (gateway, token) = (gateway(&provider, &json!({})), provider.token(&json!({"exp": provider.now_s() + 60})));
    gateway.bearer("a.b.c").await.assert_refused(401, "no method");
    for _ in 0..2 {
        gateway.bearer(&token).await.assert_forwarded();
    }
    assert_eq!(format!("{:?}", gateway.plugins[0].access(&mut bearer(&token).exchange())), "Continue");
    let stricter = gateway.with(json!({"scopes_required": ["admin"]}));
    stricter.bearer(&token).await.assert_refused(403, "Forbidden");
    tokio::time::advance(Duration::from_secs(60)).await;
    stricter.bearer(&token).await.assert_refused(401, "expired");
}

#[tokio::test(start_paused = true)]
async fn requirements_are_alternatives_whose_words_are_all_needed() {
    let provider = MockProvider::new();
    let (scopes, now_s) = (json!({"scopes_required": ["read write", "admin"]}), provider.now_s());
    let roles = json!({"roles_required": ["ops"], "roles_claim": ["realm_access", "roles"]});
    let flag = json!({"roles_required": ["true"], "roles_claim": ["admin"]});
    for (config, claims, status) in [
        (&flag, json!({"admin": true}), 0),
        (&flag, json!({"admin": false}), 403),
        (&scopes, json!({"scope": "write openid read"}), 0),
        (&scopes, json!({"scope": ["admin"]}), 0),
        (&scopes, json!({"scope": "read"}), 403),
        (&scopes, json!({"scope": "administrator"}), 403),
        (&scopes, json!({"scope": {"admin": true}}), 403),
        (&scopes, json!({}), 403),
        (&json!({"scopes_required": [" "]}), json!({"scope": "read"}), 403),
        (&roles, json!({"realm_access": {"roles": ["ops"]}}), 0),
        (&roles, json!({"roles": ["ops"]}), 403),
        (&json!({"groups_required": ["Domain Admins"]}), json!({"groups": ["Domain Admins"]}), 0),
        (&json!({"groups_required": ["Admins"]}), json!({"groups": ["Domain Admins"]}), 403),
        (&json!({"claims_forbidden": ["act"]}), json!({"act": false}), 403),
        (&json!({"domains": ["a.test"]}), json!({"hd": "a.test"}), 0),
        (&json!({"domains": ["a.test"]}), json!({}), 403),
        (&json!({"max_age": 60}), json!({"auth_time": now_s - 30}), 0),
        (&json!({"max_age": 60}), json!({"auth_time": now_s - 90}), 401),
        (&json!({"max_age": 60}), json!({}), 401),
    ] {
        assert_eq!(
            gateway(&provider, config).bearer(&provider.token(&claims)).await.status,
            status,
            "{config} {claims}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn refusals_have_the_form_of_kong() {
    let provider = MockProvider::new();
    let gateway =
        gateway(&provider, &json!({"display_errors": false, "scopes_required": ["a"], "audience_required": ["api"]}));
    for (request, message, challenge) in [
        (ExchangeFixture::get("/"), "Unauthorized", r#"Bearer realm="id.test""#),
        (bearer("a"), "Unauthorized", r#"Bearer realm="id.test", error="invalid_token""#),
        (bearer(&provider.token(&Value::Null)), "Forbidden", r#"Bearer realm="id.test", error="insufficient_scope""#),
        (
            bearer(&provider.token(&json!({"aud": "other"}))),
            "Forbidden",
            r#"Bearer realm="id.test", error="invalid_token""#,
        ),
    ] {
        let visit = gateway.send(request).await;
        assert_eq!(visit.text, json!({ "message": message }).to_string());
        assert_eq!(visit.response["www-authenticate"], challenge);
    }
    let redirecting = self::gateway(&provider, &json!({"unauthorized_redirect_uri": ["https://app.test/sorry"]}));
    assert_eq!(redirecting.bearer("a").await.location(), "https://app.test/sorry");
}

#[tokio::test(start_paused = true)]
async fn a_token_is_found_in_the_configured_places_and_moved_to_authorization() {
    let provider = MockProvider::new();
    let parts =
        json!({"bearer_token_param_type": ["body", "cookie", "header", "query"], "bearer_token_cookie_name": "t"});
    let (all, token) = (gateway(&provider, &parts), provider.token(&Value::Null));
    let only_header =
        gateway(&provider, &json!({"bearer_token_header_name": "x-own", "bearer_token_param_type": ["header"]}));
    let requests = || {
        [
            bearer(&token),
            ExchangeFixture::get("/").with_header("x-access-token", &token),
            ExchangeFixture::get("/").with_header("cookie", &format!("a=1; t={token}")),
            ExchangeFixture::get(&format!("/?a=1&access_token={token}")),
            ExchangeFixture::get("/")
                .with_body("application/json", &json!({"a": 1, "access_token": token}).to_string()),
        ]
    };
    for (request, again) in requests().into_iter().zip(requests()) {
        let has_body = request.body.is_some();
        let visit = all.send(request).await;
        assert_eq!(visit.assert_forwarded().header("authorization"), Some(&*format!("Bearer {token}")));
        assert!(!format!("{:?} {}", visit.logged, visit.query).contains(&token));
        assert_eq!(visit.body.as_deref(), has_body.then_some(&br#"{"a":1}"#[..]));
        only_header.send(again).await.assert_refused(401, "no credentials");
    }
    only_header.send(ExchangeFixture::get("/").with_header("x-own", &token)).await.assert_forwarded();
    all.send(ExchangeFixture::get("/").with_body("application/json", "null"))
        .await
        .assert_refused(401, "no credentials");
}

#[tokio::test(start_paused = true)]
async fn claims_become_headers_and_those_of_the_client_never_pass() {
    let provider = MockProvider::new();
    let config = json!({
        "upstream_headers_names": ["x-email", "x_team", "x-list", "x-broken", "x-surplus"],
        "upstream_headers_claims": ["email", "team", "list", "broken"],
        "upstream_headers": [{"header": "x-city", "path": ["address", "city"]}],
        "downstream_headers": [{"header": "x-user", "path": ["sub"]}],
        "upstream_id_token_header": "x-id", "anonymous": "guest", "run_on_preflight": false,
    });
    let mut gateway = gateway(&provider, &config);
    gateway.directory = Arc::new(directory_of(&[&principal(1, Some("guest"), None)], &[]));
    let forging = |request: ExchangeFixture| {
        let names =
            ["x-email", "x_email", "x-team", "x_team", "x-broken", "x-surplus", "x_city", "x-id", "x_consumer_id"];
        names.iter().fold(request, |request, name| request.with_header(name, "forged"))
    };
    let claims =
        json!({"email": "a@b.test", "team": 7, "list": ["a", "b"], "broken": "a\r\nb: c", "address": {"city": "Oslo"}});
    let visit = gateway.send(forging(bearer(&provider.token(&claims)))).await;
    let values = ["x-email", "x_team", "x-list", "x-city"].map(|name| visit.header(name).unwrap());
    assert_eq!((values, &visit.response["x-user"]), (["a@b.test", "7", "a, b", "Oslo"], &"ann".parse().unwrap()));
    let mut preflight = bearer("forged");
    preflight.request.method = Method::OPTIONS;
    for request in
        [bearer(&provider.token(&claims)), bearer(&provider.token(&Value::Null)), bearer("forged"), preflight]
    {
        let visit = gateway.send(forging(request)).await;
        assert!(!format!("{:?}", visit.assert_forwarded().headers).contains("forged"), "{:?}", visit.headers);
    }
    let other_scheme = gateway.send(ExchangeFixture::get("/").with_header("authorization", "hmac a")).await;
    assert_eq!(
        [other_scheme.header("authorization"), other_scheme.header("x-consumer-username")],
        [Some("hmac a"), Some("guest")]
    );
}

#[tokio::test(start_paused = true)]
async fn a_claim_that_no_header_can_have_is_left_out_alone() {
    let provider = MockProvider::new();
    let config = json!({
        "upstream_headers_names": ["x-roles", "x-name", "x-city"], "upstream_user_info_header": "x-user",
        "upstream_headers_claims": ["https://a.test/roles", "name", "city"], "authenticated_groups_claim": ["groups"],
    });
    let gateway = gateway(&provider, &config);
    let claims = json!({"https://a.test/roles": ["a"], "name": " admin", "city": "Tromsø", "sub": "a\u{0}", "groups": ["a\rb", "staff"]});
    let visit = gateway.send(bearer(&provider.token(&claims)).with_header("x-name", "forged")).await;
    let names = ["x-roles", "x-name", "x-credential-identifier", "x-authenticated-groups"];
    assert_eq!(names.map(|name| visit.assert_forwarded().header(name)), [Some("a"), None, None, Some("staff")]);
    assert_eq!(visit.headers["x-city"].as_bytes(), "Tromsø".as_bytes());
    let denying = gateway.with_plugin("acl", json!({"deny": ["a\rb"]}));
    denying.bearer(&provider.token(&claims)).await.assert_refused(403, "");
}

#[tokio::test(start_paused = true)]
async fn claims_select_consumers_credentials_and_groups() {
    let provider = MockProvider::new();
    let mut directory = directory_of(&[&principal(1, Some("ann"), None), &principal(2, Some("bob"), Some("42"))], &[]);
    Arc::make_mut(&mut directory.credentials).consumer_groups_by_name.insert("gold".into(), Uuid::from_u128(3));
    let directory = Arc::new(directory);
    let visit = async |config: Value, acl: Option<Value>, claims: Value| {
        let mut gateway =
            acl.into_iter().fold(gateway(&provider, &config), |gateway, acl| gateway.with_plugin("acl", acl));
        gateway.directory = Arc::clone(&directory);
        gateway.bearer(&provider.token(&claims)).await
    };
    for (config, claims, expected) in [
        (json!({"consumer_claim": ["sub"]}), json!({}), Ok(Some("ann"))),
        (json!({"consumer_claims": [["sub"], ["app", "id"]]}), json!({"sub": "x", "app": {"id": 42}}), Ok(Some("bob"))),
        (
            json!({"consumer_claim": ["sub"], "consumer_by": ["id"]}),
            json!({"sub": Uuid::from_u128(2)}),
            Ok(Some("bob")),
        ),
        (json!({"consumer_claim": ["sub"], "by_username_ignore_case": true}), json!({"sub": "ANN"}), Ok(Some("ann"))),
        (json!({"consumer_claim": ["sub"]}), json!({"sub": "ANN"}), Err(403)),
        (json!({"consumer_claim": ["sub"], "consumer_by": ["custom_id"]}), json!({}), Err(403)),
        (json!({"consumer_claim": ["missing"], "consumer_optional": true}), json!({}), Ok(None)),
        (json!({"consumer_groups_claim": ["tier"]}), json!({"tier": ["tin", "gold"]}), Ok(None)),
        (json!({"consumer_groups_claim": ["tier"]}), json!({"tier": ["tin"]}), Err(403)),
        (json!({"consumer_groups_claim": ["tier"], "consumer_groups_optional": true}), json!({}), Ok(None)),
    ] {
        let visit = visit(config.clone(), None, claims).await;
        assert_eq!(
            if visit.status == 0 { Ok(visit.header("x-consumer-username")) } else { Err(visit.status) },
            expected,
            "{config}"
        );
    }
    let by_claims = json!({"authenticated_groups_claim": ["groups"], "consumer_groups_claim": ["tier"]});
    for (acl, claims, status) in [
        (json!({"allow": ["staff"]}), json!({"groups": ["staff"], "tier": "gold"}), 0),
        (json!({"allow": ["staff"]}), json!({"groups": ["guests"], "tier": "gold"}), 403),
        (json!({"allow": ["gold"]}), json!({"tier": "gold"}), 403),
        (json!({"allow": ["gold"], "include_consumer_groups": true}), json!({"tier": "gold"}), 0),
        (json!({"deny": ["gold"], "include_consumer_groups": true}), json!({"groups": [], "tier": "gold"}), 403),
    ] {
        assert_eq!(visit(by_claims.clone(), Some(acl.clone()), claims).await.status, status, "{acl}");
    }
    let credential = async |claims: Value| {
        visit(json!({"issuers_allowed": [ISSUER, "other"]}), None, claims).await.credential.unwrap()
    };
    let ann = credential(json!({})).await;
    assert_eq!(credential(json!({"jti": 2})).await, ann);
    assert!(credential(json!({"sub": "bob"})).await != ann && credential(json!({"iss": "other"})).await != ann);
}

#[test]
fn what_is_not_implemented_is_refused_unless_the_plugin_is_disabled() {
    let write = |config: &Value, is_enabled: bool| {
        let plugin = json!({"name": "openid-connect", "enabled": is_enabled, "config": merged(json!({"issuer": ISSUER}), config)});
        let written =
            prepare_standalone(Kind::PLUGINS, plugin.as_object().unwrap().clone(), Intent::Insert, &declarations(), 1);
        written.map(drop).map_err(|rejection| rejection.message())
    };
    for config in [
        json!({"proof_of_possession_mtls": "strict"}),
        json!({"proof_of_possession_dpop": "optional"}),
        json!({"principals": {"enabled": true}}),
        json!({"token_exchange": {"subject_token_issuers": [{"issuer": "a"}]}}),
        json!({"auth_methods": ["bearer", "kong_oauth2"]}),
        json!({"client_auth": ["private_key_jwt"]}),
        json!({"jwt_session_cookie": "sid"}),
        json!({"response_type": ["id_token"]}),
        json!({"response_mode": "query.jwt"}),
        json!({"require_pushed_authorization_requests": true}),
        json!({"upstream_id_token_jwk_header": "x-key"}),
    ] {
        let (message, field) = (write(&config, true).unwrap_err(), config.as_object().unwrap().keys().next().unwrap());
        assert!(message.contains(field) && message.contains("tidegate does not support"), "{message}");
        assert_eq!(write(&config, false), Ok(()));
    }
    assert!(write(&json!({"upstream_headers_names": ["Content-Length"]}), true).unwrap_err().contains("HTTP itself"));
    let harmless = json!({"principals": {}, "require_signed_request_object": false, "session_redis_host": "a", "session_cookie_lifetime": 1});
    assert_eq!(write(&harmless, true), Ok(()));
}
