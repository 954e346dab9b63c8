//! Credentials that only the provider can check: opaque tokens, secrets of clients, and passwords.

use std::time::Duration;

use futures_util::future::{join, join_all};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::openid_connect::provider::lookups::{CALLS_MAX, PENDING_MAX};
use crate::openid_connect::tests::gateway::{TestBrowser, TestGateway, basic};
use crate::openid_connect::tests::provider::{MockProvider, merged};
use crate::testing::ExchangeFixture;

fn issue(provider: &MockProvider, token: &str, changes: &Value) {
    let claims = merged(provider.claims(&json!({"active": true})), changes);
    provider.state().opaque.insert(token.to_owned(), claims);
}

#[tokio::test(start_paused = true)]
async fn only_active_access_tokens_of_the_issuer_pass() {
    let provider = MockProvider::new();
    let gateway = TestGateway::new(&provider, json!({"auth_methods": ["introspection"], "audience_required": ["api"]}));
    for (number, (changes, status)) in [
        (json!({}), 0),
        (json!({"sub": null, "iss": null, "exp": null}), 0),
        (json!({"active": false}), 401),
        (json!({"active": "true"}), 401),
        (json!({"active": null}), 401),
        (json!({"exp": provider.now_s() - 1}), 401),
        (json!({"iss": "other"}), 401),
        (json!({"token_type": "refresh_token"}), 401),
        (json!({"aud": "other"}), 403),
    ]
    .into_iter()
    .enumerate()
    {
        issue(&provider, &number.to_string(), &changes);
        assert_eq!(gateway.bearer(&number.to_string()).await.status, status, "{changes}");
    }
}

#[tokio::test(start_paused = true)]
async fn parallel_requests_share_one_call_and_its_result_until_it_ends() {
    for (config, reused_s) in [(json!({}), 300), (json!({"cache_ttl": 20}), 20), (json!({"cache_ttl_max": 5}), 5)] {
        let provider = MockProvider::new();
        issue(&provider, "opaque", &Value::Null);
        let gateway = TestGateway::new(&provider, config);
        assert!(join_all((0..20).map(|_| gateway.bearer("opaque"))).await.iter().all(|visit| visit.status == 0));
        provider.state().opaque.clear();
        sleep(Duration::from_secs(reused_s - 1)).await;
        gateway.bearer("opaque").await.assert_forwarded();
        assert_eq!(provider.count("introspect"), 1);
        sleep(Duration::from_secs(1)).await;
        gateway.bearer("opaque").await.assert_refused(401, "Unauthorized");
    }
}

#[tokio::test(start_paused = true)]
async fn no_cache_keeps_more_long_answers_than_fit_into_its_bound() {
    const TOKENS: usize = 40;
    let provider = MockProvider::new();
    let gateway = TestGateway::new(&provider, json!({"auth_methods": ["introspection"]}));
    let claims = json!({"groups": vec!["g"; 20_000]});
    for number in (0..TOKENS).chain([TOKENS - 1, 0]) {
        issue(&provider, &number.to_string(), &claims);
        gateway.bearer(&number.to_string()).await.assert_forwarded();
    }
    assert_eq!(provider.count("introspect"), TOKENS + 1, "only the oldest answer is asked for again");
}

#[tokio::test(start_paused = true)]
async fn without_a_cache_a_revoked_signed_token_ends_at_once() {
    let provider = MockProvider::new();
    let gateway = TestGateway::new(&provider, json!({"introspect_jwt_tokens": true, "cache_introspection": false}));
    let token = provider.token(&Value::Null);
    issue(&provider, &token, &Value::Null);
    for _ in 0..2 {
        gateway.bearer(&token).await.assert_forwarded();
    }
    provider.state().opaque.clear();
    gateway.bearer(&token).await.assert_refused(401, "Unauthorized");
}

#[tokio::test(start_paused = true)]
async fn a_flood_of_invented_tokens_causes_bounded_calls_and_displaces_nothing() {
    let provider = MockProvider::new();
    let gateway = TestGateway::new(&provider, json!({}));
    issue(&provider, "valid", &Value::Null);
    gateway.bearer("valid").await.assert_forwarded();
    let mut browser = TestBrowser::default();
    for round in 0..5 {
        let returned = format!("/back?{}", browser.begin(&gateway, "/").await);
        let flood =
            join_all((0..2_000).map(async |number| gateway.bearer(&format!("invented-{round}-{number}")).await.status));
        let login = async {
            sleep(Duration::from_millis(1)).await;
            browser.open(&gateway, &returned).await
        };
        let (statuses, login) = join(tokio::task::unconstrained(flood), login).await;
        let count = |status: u16| statuses.iter().filter(|found| **found == status).count();
        assert_eq!((count(401), count(503), login.status), (PENDING_MAX, 2_000 - PENDING_MAX, 0));
        browser.0.clear();
    }
    assert_eq!(provider.state().running_max, CALLS_MAX + 1);
    provider.state().is_away = true;
    gateway.bearer("valid").await.assert_forwarded();
}

#[tokio::test(start_paused = true)]
async fn trouble_with_the_provider_is_an_error_without_secrets_and_never_anonymous() {
    let provider = MockProvider::new();
    let gateway = TestGateway::new(&provider, json!({"client_secret": ["wrong-secret"], "anonymous": "guest"}));
    let visit = gateway.bearer("the-token").await;
    visit.assert_refused(500, "check client_id, client_secret");
    assert!(!visit.text.contains("wrong-secret") && !visit.text.contains("the-token"));
    provider.state().is_away = true;
    gateway.bearer("another").await.assert_refused(500, "failed to connect");
}

#[tokio::test(start_paused = true)]
async fn client_credentials_are_exchanged_for_a_token_that_only_the_same_secret_reuses() {
    let provider = MockProvider::new();
    let config = json!({"auth_methods": ["client_credentials"], "scopes": ["openid", "read"], "token_post_args_client": ["scope"]});
    let gateway = TestGateway::new(&provider, config);
    let first = gateway.send(basic("job:secret-of-job")).await;
    assert_eq!(first.assert_forwarded().header("x-credential-identifier"), Some("job"));
    assert!(first.header("authorization").unwrap().starts_with("Bearer ey"));
    assert_eq!((&*provider.last("token")["scope"], provider.last("token").get("redirect_uri")), ("read", None));
    let in_query = gateway.send(ExchangeFixture::get("/?client_id=job&a=1&client_secret=secret-of-job")).await;
    assert_eq!((in_query.header("authorization"), &*in_query.query), (first.header("authorization"), "a=1"));
    gateway.send(basic("job:wrong")).await.assert_refused(401, "Unauthorized");
    gateway.send(basic("web:")).await.assert_refused(401, "Unauthorized");
    assert_eq!(provider.count("token"), 2);

    gateway.send(basic("job:secret-of-job").with_header("scope", "write")).await.assert_forwarded();
    assert_eq!(provider.last("token")["scope"], "write");
    sleep(Duration::from_secs(295)).await;
    assert_ne!(
        gateway.send(basic("job:secret-of-job")).await.assert_forwarded().header("authorization"),
        first.header("authorization")
    );
}

#[tokio::test(start_paused = true)]
async fn a_token_without_a_lifetime_is_not_reused() {
    let provider = MockProvider::new();
    provider.state().token_members = json!({"access_token": "opaque", "expires_in": 0});
    let gateway = TestGateway::new(&provider, json!({"auth_methods": ["client_credentials"]}));
    for _ in 0..3 {
        assert_eq!(gateway.send(basic("job:secret-of-job")).await.header("x-credential-identifier"), Some("job"));
    }
    assert_eq!(provider.count("token"), 3);
}

#[tokio::test(start_paused = true)]
async fn passwords_refresh_tokens_and_user_info_authenticate_too() {
    let provider = MockProvider::new();
    let config = json!({"refresh_token_param_name": "refresh_token", "downstream_refresh_token_header": "x-refresh"});
    let (gateway, mut browser) = (TestGateway::new(&provider, config), TestBrowser::default());
    gateway.send(basic("ann:wrong")).await.assert_refused(401, "Unauthorized");
    gateway.send(basic("job:secret-of-job")).await.assert_forwarded();
    let visit = browser.send(&gateway, basic("ann:right")).await;
    assert_eq!(browser.open(&gateway, "/").await.header("x-credential-identifier"), Some("ann"));
    let refresh = visit.response["x-refresh"].to_str().unwrap();
    let refreshed = gateway.send(ExchangeFixture::get("/").with_header("refresh-token", refresh)).await;
    assert_eq!(refreshed.assert_forwarded().header("refresh-token"), None);

    let by_userinfo = TestGateway::new(&provider, json!({"auth_methods": ["userinfo"], "groups_required": ["staff"]}));
    by_userinfo.bearer("opaque").await.assert_forwarded();
    by_userinfo.bearer("invented").await.assert_refused(401, "Unauthorized");
}

#[tokio::test(start_paused = true)]
async fn the_secret_of_a_client_passes_with_and_without_the_encoding_of_a_form() {
    let provider = MockProvider::new();
    let gateway = TestGateway::new(
        &provider,
        json!({"auth_methods": ["client_credentials"], "client_auth": ["client_secret_post"]}),
    );
    for (login, client) in [
        ("a%2Bb:secret-of-a%2Bb", Some("a+b")),
        ("a+b:secret-of-a+b", Some("a+b")),
        ("a+c:secret-of-a%20c", Some("a c")),
        ("d%41:secret-of-dA", Some("dA")),
        ("a%2Bb:secret-of-a%2Bc", None),
    ] {
        assert_eq!(gateway.send(basic(login)).await.header("x-credential-identifier"), client, "{login}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_refusal_of_the_gateway_differs_from_that_of_a_user() {
    for (answer, code, at_login, with_password) in [
        (401, "unauthorized_client", 500, 500),
        (400, "invalid_client", 500, 500),
        (401, "access_denied", 500, 401),
        (401, "invalid_grant", 401, 401),
    ] {
        let provider = MockProvider::new();
        provider.state().failures.insert("token", (answer, code));
        let gateway = TestGateway::new(&provider, json!({"auth_methods": ["authorization_code", "password"]}));
        let statuses =
            [TestBrowser::default().log_in(&gateway, "/").await.status, gateway.send(basic("ann:a")).await.status];
        assert_eq!(statuses, [at_login, with_password], "{code}");
    }
}
