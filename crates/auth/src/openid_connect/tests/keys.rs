//! The provider's keys: rotation, outages, restarts, and floods of unknown key ids.

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::sleep;

use crate::openid_connect::provider::keys::ProviderKeys;
use crate::openid_connect::tests::gateway::TestGateway;
use crate::openid_connect::tests::provider::{MockKey, MockProvider, signed_text};
use crate::testing::ExchangeFixture;

fn started(provider: &MockProvider, prefix: Option<&Path>) -> TestGateway {
    TestGateway::empty(provider, prefix).with(json!({"auth_methods": ["bearer"]}))
}

#[tokio::test(start_paused = true)]
async fn a_new_key_passes_at_once_and_a_withdrawn_one_ends() {
    let provider = MockProvider::new();
    let (gateway, old) = (started(&provider, None), provider.token(&Value::Null));
    for _ in 0..2 {
        gateway.bearer(&old).await.assert_forwarded();
    }
    provider.state().keys = vec![MockKey::new("second")];
    gateway.bearer(&provider.token(&Value::Null)).await.assert_forwarded();
    gateway.bearer(&old).await.assert_refused(401, "Unauthorized");
    // A provider may also replace a key and keep its id.
    sleep(Duration::from_secs(31)).await;
    provider.state().keys = vec![MockKey::new("second")];
    gateway.bearer(&provider.token(&Value::Null)).await.assert_forwarded();
    assert_eq!(provider.count("keys"), 3);
}

#[tokio::test(start_paused = true)]
async fn an_idle_node_fetches_nothing_and_a_request_renews_old_keys() {
    let provider = MockProvider::new();
    let (gateway, token) = (started(&provider, None), provider.token(&json!({"exp": provider.now_s() + 100_000})));
    sleep(Duration::from_secs(86_400)).await;
    assert_eq!(provider.count("keys"), 1);
    provider.state().keys = vec![MockKey::new("second")];
    gateway.bearer(&token).await.assert_refused(401, "Unauthorized");
    assert_eq!(provider.count("keys"), 2);

    sleep(Duration::from_secs(601)).await;
    gateway.bearer(&provider.token(&Value::Null)).await.assert_forwarded();
    sleep(Duration::from_secs(86_400)).await;
    provider.state().is_away = true;
    gateway.bearer(&provider.token(&Value::Null)).await.assert_forwarded();
    assert_eq!(provider.count("keys"), 3);
}

#[tokio::test(start_paused = true)]
async fn the_first_request_after_an_outage_passes() {
    let provider = MockProvider::new();
    provider.state().is_away = true;
    let gateway = started(&provider, None);
    gateway.bearer(&provider.token(&Value::Null)).await.assert_refused(500, "failed to connect to id.test:443");
    provider.state().is_away = false;
    let old = provider.token(&Value::Null);
    gateway.bearer(&old).await.assert_forwarded();

    provider.state().is_away = true;
    provider.state().keys.insert(0, MockKey::new("second"));
    gateway.bearer(&provider.token(&Value::Null)).await.assert_refused(401, "Unauthorized");
    gateway.bearer(&old).await.assert_forwarded();
    provider.state().is_away = false;
    gateway.bearer(&provider.token(&Value::Null)).await.assert_forwarded();
}

#[tokio::test(start_paused = true)]
async fn a_node_without_keys_fetches_them_by_itself() {
    let provider = MockProvider::new();
    provider.state().is_away = true;
    let gateway = started(&provider, None);
    sleep(Duration::from_secs(20)).await;
    provider.state().is_away = false;
    sleep(Duration::from_secs(20)).await;
    provider.state().is_away = true;
    gateway.bearer(&provider.token(&Value::Null)).await.assert_forwarded();
}

#[tokio::test(start_paused = true)]
async fn a_node_restarts_with_its_stored_keys_while_the_provider_is_away() {
    let (provider, prefix) = (MockProvider::new(), tempfile::tempdir().unwrap());
    let token = provider.token(&Value::Null);
    started(&provider, Some(prefix.path())).bearer(&token).await.assert_forwarded();
    provider.state().is_away = true;
    started(&provider, Some(prefix.path())).bearer(&token).await.assert_forwarded();
    let unverified = TestGateway::empty(&provider, Some(prefix.path())).with(json!({"ssl_verify": false}));
    unverified.bearer(&token).await.assert_refused(500, "failed to connect");

    let file = fs::read_dir(prefix.path().join("openid-connect")).unwrap().next().unwrap().unwrap().path();
    fs::write(&file, "{\"format\": 1, \"key_sets\": [[").unwrap();
    let damaged = started(&provider, Some(prefix.path()));
    damaged.bearer(&token).await.assert_refused(500, "failed to connect");
    provider.state().is_away = false;
    damaged.bearer(&token).await.assert_forwarded();
}

#[tokio::test(start_paused = true)]
async fn keys_and_cookies_of_the_first_format_are_read() {
    let sample = fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/releases/openid-connect-1.json")).unwrap();
    let sample: Value = serde_json::from_slice(&sample).unwrap();
    let [name, file, token, cookie] =
        ["file_name", "file", "token", "cookie"].map(|name| sample[name].as_str().unwrap());
    let (provider, prefix) = (MockProvider::new(), tempfile::tempdir().unwrap());
    fs::create_dir(prefix.path().join("openid-connect")).unwrap();
    fs::write(prefix.path().join("openid-connect").join(name), file).unwrap();
    provider.state().is_away = true;
    started(&provider, Some(prefix.path())).bearer(token).await.assert_forwarded();
    // Another key has signed the tokens in the cookie.
    let gateway = TestGateway::empty(&provider, Some(prefix.path())).with(json!({"ignore_signature": ["session"]}));
    let visit = gateway.send(ExchangeFixture::get("/").with_header("cookie", &format!("session={cookie}"))).await;
    assert_eq!(visit.assert_forwarded().header("x-credential-identifier"), Some("ann"));
}

#[tokio::test(start_paused = true)]
async fn invented_key_ids_cause_one_fetch_per_30_seconds_for_all_instances_of_a_node() {
    let provider = MockProvider::new();
    let first = started(&provider, None);
    let second = TestGateway { tools: first.tools.clone(), ..TestGateway::empty(&provider, None) };
    let gateways = [first, second.with(json!({"scopes_required": ["other"]}))];
    let (valid, claims) = (provider.token(&Value::Null), provider.claims(&Value::Null));
    gateways[0].bearer(&valid).await.assert_forwarded();
    // 10,000 tokens in 50 s.
    for number in 0..10_000 {
        let token = format!("{}.AAAA", signed_text(&json!({"alg": "ES256", "kid": number.to_string()}), &claims));
        gateways[number % 2].bearer(&token).await.assert_refused(401, "Unauthorized");
        sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(provider.count("keys"), 1 + 2);
    gateways[0].bearer(&valid).await.assert_forwarded();
}

#[test]
fn keys_for_encryption_and_secrets_are_skipped() {
    let key = MockKey::new("a").jwk();
    let with = |name: &str, value: Value| {
        let mut key = key.clone();
        key[name] = value;
        key
    };
    let skipped =
        [with("use", json!("enc")), with("key_ops", json!(["wrapKey"])), json!({"kty": "oct", "k": "AQ"}), json!(7)];
    assert!(ProviderKeys::read(&[skipped.to_vec()]).is_empty());
    assert!(!ProviderKeys::read(&[vec![with("use", json!("sig"))]]).is_empty());
}
