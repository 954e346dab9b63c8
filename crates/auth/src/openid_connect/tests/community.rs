//! The config of the community's plugin.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use crate::openid_connect::tests::gateway::{TestBrowser, TestGateway, Visit, bearer};
use crate::openid_connect::tests::provider::{ISSUER, MockProvider, arguments_of};
use crate::testing::ExchangeFixture;

fn gateway(provider: &MockProvider, config: Value) -> TestGateway {
    TestGateway::empty(provider, None).with_community(&config)
}

fn decoded(visit: &Visit, header: &str) -> Value {
    serde_json::from_slice(&STANDARD.decode(visit.assert_forwarded().header(header).unwrap()).unwrap()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_login_returns_to_its_page_and_the_service_gets_the_usual_headers() {
    let provider = MockProvider::new();
    // The access token of a login is for the service, and may be one that the gateway cannot verify.
    provider.state().token_members = json!({"access_token": provider.token(&json!({"iss": "other"}))});
    let config = json!({"header_names": ["x-name"], "header_claims": ["preferred_username"], "validate_scope": "yes", "scope": "openid a"});
    let (gateway, mut browser) = (gateway(&provider, config), TestBrowser::default());
    for (target, uri) in [("/", "/cb"), ("/a", "/a/"), ("/a/?b", "/a")] {
        assert_eq!(
            arguments_of(browser.open(&gateway, target).await.location())["redirect_uri"],
            format!("http://app.test{uri}")
        );
    }
    assert_eq!(browser.log_in(&gateway, "/page?a=1").await.location(), "/page?a=1");
    let visit = browser.send(&gateway, ExchangeFixture::get("/page").with_header("authorization", "Basic own")).await;
    let user = json!({"sub": "ann", "preferred_username": "Ann", "groups": ["staff"], "id": "ann", "username": "Ann"});
    assert_eq!((decoded(&visit, "x-userinfo"), &decoded(&visit, "x-id-token")["aud"]), (user, &json!("web")));
    let names = ["x-name", "x-credential-identifier", "x-authenticated-groups", "authorization"];
    assert_eq!(names.map(|name| visit.header(name).unwrap()), ["Ann", "Ann", "staff", "Basic own"]);
    assert!(visit.header("x-access-token").unwrap().starts_with("ey") && visit.logged["x-access-token"] == "REDACTED");
    assert_eq!((browser.open(&gateway, "/logout").await.location(), browser.0.len()), ("/", 0));
}

#[tokio::test(start_paused = true)]
async fn bearer_tokens_are_checked_as_the_switches_say() {
    let provider = MockProvider::new();
    provider.state().opaque.insert("opaque".to_owned(), provider.claims(&json!({"active": true, "scope": "read"})));
    let (endpoint, signed) = (format!("{ISSUER}/introspect"), provider.token(&Value::Null));
    let by_keys = |audience: &str, algorithm: &str| json!({"bearer_jwt_auth_enable": "yes", "bearer_jwt_auth_allowed_auds": [audience], "bearer_jwt_auth_signing_algs": [algorithm]});
    for (config, token, status) in [
        (json!({"introspection_endpoint": endpoint, "discovery": null, "bearer_only": "yes"}), "opaque", 0),
        (json!({"introspection_endpoint": endpoint}), "invented", 401),
        (json!({"introspection_endpoint": endpoint, "validate_scope": "yes", "scope": "read"}), "opaque", 0),
        (json!({"introspection_endpoint": endpoint, "validate_scope": "yes"}), "opaque", 403),
        (json!({"introspection_endpoint": endpoint, "bearer_jwt_auth_enable": "yes"}), "opaque", 0),
        (json!({"introspection_endpoint": endpoint, "use_jwks": "yes"}), "opaque", 401),
        (json!({"introspection_endpoint": endpoint, "use_jwks": "yes"}), &signed, 0),
        (by_keys("api", "ES256"), &signed, 0),
        (by_keys("other", "ES256"), &signed, 401),
        (by_keys("api", "RS256"), &signed, 401),
        (json!({"bearer_jwt_auth_enable": "yes", "bearer_jwt_auth_signing_algs": ["ES256"]}), &signed, 401),
        (json!({"use_jwks": "yes", "bearer_jwt_auth_allowed_auds": ["api"]}), &signed, 0),
        (json!({"use_jwks": "yes", "bearer_jwt_auth_allowed_auds": ["other"]}), &signed, 401),
        (json!({"use_jwks": "yes", "bearer_jwt_auth_signing_algs": ["PS256"]}), &signed, 401),
        (json!({"bearer_only": "yes"}), &signed, 401),
        (json!({"unauth_action": "deny"}), &signed, 401),
        (json!({}), &signed, 302),
    ] {
        let visit = gateway(&provider, config.clone()).bearer(token).await;
        assert_eq!(visit.status, status, "{config}");
        if status == 0 {
            assert_eq!(decoded(&visit, "x-userinfo")["id"], "ann");
            assert_eq!(visit.header("authorization"), Some(&*format!("Bearer {token}")));
        }
    }
    assert_eq!(provider.count("userinfo"), 0);
}

#[tokio::test(start_paused = true)]
async fn forged_headers_pass_neither_filters_nor_switched_off_headers() {
    let provider = MockProvider::new();
    let config = json!({"filters": "^/open,%.css$", "use_jwks": "yes", "disable_userinfo_header": "yes", "header_names": ["x-name"]});
    let gateway = gateway(&provider, config);
    for request in
        [ExchangeFixture::get("/open/a"), ExchangeFixture::get("/a.css"), bearer(&provider.token(&Value::Null))]
    {
        let names = ["x-userinfo", "x_userinfo", "x-id-token", "x_access_token", "x-name", "x-credential-identifier"];
        let visit = gateway.send(names.iter().fold(request, |request, name| request.with_header(name, "forged"))).await;
        assert!(!format!("{:?}", visit.assert_forwarded().headers).contains("forged"), "{:?}", visit.headers);
    }
    for target in ["/a/open?b.css", "/a;b.css"] {
        assert_eq!(gateway.send(ExchangeFixture::get(target)).await.status, 302, "{target}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_keeps_its_user_info_and_a_login_does_without() {
    let (provider, mut browser) = (MockProvider::new(), TestBrowser::default());
    browser.log_in(&gateway(&provider, json!({})), "/").await;
    for status in [429, 503] {
        provider.state().failures.insert("userinfo", (status, "later"));
        tokio::time::sleep(std::time::Duration::from_secs(301)).await;
        let restarted = gateway(&provider, json!({}));
        assert_eq!(decoded(&browser.open(&restarted, "/").await, "x-userinfo")["username"], "Ann");
    }
    assert_eq!(provider.count("userinfo"), 1);
    let (gateway, mut other) = (gateway(&provider, json!({})), TestBrowser::default());
    assert_eq!(other.log_in(&gateway, "/page").await.location(), "/page");
    assert_eq!(decoded(&other.open(&gateway, "/page").await, "x-userinfo")["sub"], "ann");
}
