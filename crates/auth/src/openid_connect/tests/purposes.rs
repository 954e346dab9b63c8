//! Tokens that declare another purpose than access.

use serde_json::{Value, json};

use crate::openid_connect::tests::gateway::{TestBrowser, TestGateway, bearer};
use crate::openid_connect::tests::provider::{ISSUER, MockProvider, merged};

/// The statuses without and with `accept_id_tokens`.
const ACCESS: [u16; 2] = [0, 0];
const ID: [u16; 2] = [401, 0];
const OTHER: [u16; 2] = [401, 401];

/// Returns the `typ` of headers, and claims, each with its statuses.
fn declarations() -> Vec<(Option<&'static str>, Value, [u16; 2])> {
    let of_headers = [
        ("JWT", ACCESS),
        ("JOSE", ACCESS),
        ("at+JWT", ACCESS),
        ("application/at+jwt", ACCESS),
        ("application/okta-internal-at+jwt", ACCESS),
        ("id_token+jwt", ID),
        ("ID", ID),
        ("logout+jwt", OTHER),
        ("application/SecEvent+JWT", OTHER),
        ("dpop+jwt", OTHER),
        ("rt+jwt", OTHER),
        ("token-introspection+jwt", OTHER),
        ("oauth-id-jag+jwt", OTHER),
        ("vc+sd-jwt", OTHER),
    ];
    let of_claims = [
        // Google and Firebase
        (json!({"azp": "web", "at_hash": "a", "nonce": "b", "auth_time": 1}), ACCESS),
        (json!({"type": "admin", "purpose": "billing", "events": {"fair": true}}), ACCESS),
        (json!({"typ": "Bearer"}), ACCESS),
        (json!({"typ": "DPoP"}), ACCESS),
        (json!({"token_use": "access"}), ACCESS),
        (json!({"token_use": "access_token", "token_type": "N_A"}), ACCESS),
        (json!({"tokenType": "JWTToken", "tokenName": "access_token"}), ACCESS),
        (json!({"typ": "ID"}), ID),
        (json!({"token_use": "id"}), ID),
        (json!({"token_type": "urn:ietf:params:oauth:token-type:id_token"}), ID),
        (json!({"tokenName": "id_token"}), ID),
        (json!({"tok_type": "IT"}), ID),
        (json!({"typ": "ID", "token_use": "refresh_token"}), OTHER),
        (json!({"typ": "Offline"}), OTHER),
        (json!({"typ": "Logout"}), OTHER),
        (json!({"typ": "Serialized-ID"}), OTHER),
        (json!({"typ": "reset-credentials"}), OTHER),
        (json!({"typ": "RegistrationAccessToken"}), OTHER),
        (json!({"events": {"http://schemas.openid.net/event/backchannel-logout": {}}}), OTHER),
    ];
    let of_headers = of_headers.map(|(name, statuses)| (Some(name), json!({}), statuses));
    of_headers.into_iter().chain(of_claims.map(|(claims, statuses)| (None, claims, statuses))).collect()
}

/// Returns two instances on one node, which share the answers of the provider: without and with `accept_id_tokens`.
fn instances(provider: &MockProvider, config: &Value) -> [TestGateway; 2] {
    let tools = TestGateway::empty(provider, None).tools;
    [false, true].map(|is_accepted| {
        let node = TestGateway { tools: tools.clone(), ..TestGateway::empty(provider, None) };
        let with = |value: Value| merged(config.clone(), &json!({"accept_id_tokens": is_accepted.then_some(value)}));
        if config["auth_methods"].is_null() {
            node.with_community(&with("yes".into()))
        } else {
            node.with(with(true.into()))
        }
    })
}

/// The lenient instance comes first, so that every cache has the token. The first round fetches the keys.
async fn check([strict, lenient]: &[TestGateway; 2], token: &str, expected: [u16; 2], case: &str) {
    for _ in 0..3 {
        let admitted = lenient.bearer(token).await.status;
        assert_eq!([strict.bearer(token).await.status, admitted], expected, "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_token_passes_only_for_the_purpose_that_it_declares() {
    let provider = MockProvider::new();
    for config in [
        json!({"auth_methods": ["bearer"]}),
        json!({"auth_methods": ["bearer"], "verify_claims": false, "verify_signature": false}),
        json!({"auth_methods": ["introspection"]}),
        json!({"auth_methods": ["userinfo"]}),
        json!({"use_jwks": "yes"}),
        json!({"bearer_jwt_auth_enable": "yes", "introspection_endpoint": format!("{ISSUER}/introspect")}),
    ] {
        let instances = instances(&provider, &config);
        for (media_type, claims, expected) in declarations() {
            let token = provider.key().sign(&json!({"typ": media_type}), &provider.claims(&claims));
            provider.state().opaque.insert(token.clone(), json!({"active": true, "token_type": "Bearer"}));
            check(&instances, &token, expected, &format!("{config} {media_type:?} {claims}")).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_result_of_introspection_declares_the_purpose_too() {
    let provider = MockProvider::new();
    let instances = instances(&provider, &json!({"auth_methods": ["introspection"]}));
    for (number, (_, claims, expected)) in declarations().into_iter().enumerate().filter(|(_, it)| it.0.is_none()) {
        provider.state().opaque.insert(number.to_string(), merged(json!({"active": true}), &claims));
        check(&instances, &number.to_string(), expected, &claims.to_string()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn neither_a_session_nor_an_odd_signature_hides_an_id_token() {
    let provider = MockProvider::new();
    let (token, mut browser) = (provider.token(&json!({"typ": "ID"})), TestBrowser::default());
    let [strict, lenient] = instances(&provider, &json!({"auth_methods": ["userinfo", "session"]}));
    browser.send(&lenient, bearer(&token)).await.assert_forwarded();
    browser.open(&lenient, "/").await.assert_forwarded();
    browser.open(&strict, "/").await.assert_refused(401, "Unauthorized");
    strict.bearer(&format!("{token}.")).await.assert_refused(401, "Unauthorized");
}
