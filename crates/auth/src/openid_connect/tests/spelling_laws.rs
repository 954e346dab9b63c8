//! Random spellings of issuers and of second tokens.

use serde_json::{Value, json};
use tidegate_core::testing::{damaged, partly_encoded, seeds, text_of};
use uuid::Uuid;

use crate::openid_connect::tests::gateway::TestGateway;
use crate::openid_connect::tests::provider::{ISSUER, MockKey, MockProvider};
use crate::testing::ExchangeFixture;

#[tokio::test(start_paused = true)]
async fn an_issuer_passes_only_as_it_is_listed_and_with_its_own_key() {
    let provider = MockProvider::new();
    let signers = [(ISSUER, provider.key()), ("https://b.test/realms/b", MockKey::new("other"))];
    provider.state().other_keys = [("b.test/realms/b/keys".to_owned(), signers[1].1.clone())].into_iter().collect();
    let config =
        json!({"issuers_allowed": [ISSUER, signers[1].0], "extra_jwks_uris": ["https://b.test/realms/b/keys"]});
    let gateway = TestGateway::new(&provider, config);

    for ref mut random in seeds(200) {
        let (own, key) = &signers[random.below(2)];
        let listed = signers[random.below(2)].0;
        let issuer = match random.below(3) {
            0 => String::from_utf8_lossy(&damaged(random, listed.as_bytes())).into_owned(),
            1 => partly_encoded(random, listed),
            _ => listed.to_owned() + &text_of(random, &["/", "/..", ".c.test", "@c.test", "#", "?", ":443", ISSUER], 2),
        };
        let token = key.sign(&Value::Null, &provider.claims(&json!({"iss": issuer})));
        assert_eq!(gateway.bearer(&token).await.status, if issuer == *own { 0 } else { 401 }, "{issuer:?} by {own}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_template_admits_only_the_issuer_of_the_tokens_tenant() {
    let provider = MockProvider::new();
    let gateway = TestGateway::new(&provider, json!({"issuers_allowed": ["https://a.test/{tenantid}/v2.0"]}));
    for ref mut random in seeds(100) {
        let tenant = Uuid::from_u64_pair(random.next_u64(), random.next_u64());
        let own = format!("https://a.test/{tenant}/v2.0");
        let issuer = String::from_utf8_lossy(&damaged(random, own.as_bytes())).into_owned();
        let token = provider.token(&json!({"iss": issuer, "tid": tenant}));
        assert_eq!(gateway.bearer(&token).await.status, if issuer == own { 0 } else { 401 }, "{issuer:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_second_token_is_found_among_any_arguments() {
    let provider = MockProvider::new();
    let gateway = TestGateway::new(&provider, json!({}));
    let header = format!("Bearer {}", provider.token(&Value::Null));
    let harmless = ["a", "=", "&", ";", "%", "+", "%26", "my_access_token", "access_tokens", "&access_token=&"];

    for ref mut random in seeds(400) {
        let name = random.pick(&["access_token", "ACCESS_Token", "access.token"]);
        let name = partly_encoded(random, name) + random.pick(&["", "", "%5B%5D", "%00a"]);
        let second = random.chance(0.5).then(|| format!("{}{name}=other", random.pick(&["&", ";", "&+"])));
        let [before, after] = [(); 2].map(|()| text_of(random, &harmless, 6));
        let arguments = format!("{before}{}{after}", second.as_deref().unwrap_or_default());
        let request = match random.below(2) {
            0 => ExchangeFixture::get(&format!("/?{arguments}")),
            _ => ExchangeFixture::get("/").with_body("application/x-www-form-urlencoded", &arguments),
        };
        let visit = gateway.send(request.with_header("authorization", &header)).await;
        assert_eq!(visit.status, if second.is_some() { 400 } else { 0 }, "{arguments}");
    }
}
