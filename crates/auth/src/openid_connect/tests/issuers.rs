//! Which issuers pass, whose keys may sign for them, and which discovery documents are theirs.

use serde_json::{Value, json};

use crate::openid_connect::config::EngineConfig;
use crate::openid_connect::provider::issuers::TrustedIssuers;
use crate::openid_connect::tests::gateway::{TestBrowser, TestGateway};
use crate::openid_connect::tests::provider::{ISSUER, MockKey, MockProvider, merged};

const TENANT: &str = "72f988bf-86f1-41af-91ab-2d7cd011db47";

fn issuers(config: &Value) -> TrustedIssuers {
    TrustedIssuers::new(&EngineConfig::new(config.as_object().unwrap().clone()))
}

#[tokio::test(start_paused = true)]
async fn restrictions_hold_for_every_method_and_without_verify_claims() {
    let provider = MockProvider::new();
    for method in ["bearer", "introspection", "userinfo"] {
        let config = json!({
            "auth_methods": [method], "verify_claims": false, "issuers_allowed": [ISSUER, "alias"], "claims_forbidden": ["act"],
        });
        let gateway = TestGateway::new(&provider, config);
        for (claims, status) in [
            (json!({}), 0),
            (json!({"iss": "alias"}), 0),
            (json!({"iss": "other"}), 401),
            (json!({"iss": null}), if method == "bearer" { 401 } else { 0 }),
            (json!({"exp": provider.now_s() - 1}), 401),
            (json!({"act": "root"}), 403),
        ] {
            let token = provider.token(&claims);
            provider.state().opaque.insert(token.clone(), json!({"active": true}));
            assert_eq!(gateway.bearer(&token).await.status, status, "{method} {claims}");
        }
        provider.state().opaque.insert("opaque".to_owned(), json!({"active": true}));
        let for_others = TestGateway::new(&provider, json!({"auth_methods": [method], "issuers_allowed": ["other"]}));
        for_others.bearer("opaque").await.assert_refused(401, "Unauthorized");
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_signs_only_for_its_own_issuer() {
    let provider = MockProvider::new();
    let (names, keys) =
        ([ISSUER, "https://b.test", "c"], [provider.key(), MockKey::new("first"), MockKey::new("third")]);
    let urls = ["b.test/keys", "keys.test/c"].map(str::to_owned);
    provider.state().other_keys = urls.into_iter().zip(keys[1..].iter().cloned()).collect();
    for verifies_claims in [true, false] {
        let config = json!({
            "extra_jwks_uris": ["https://keys.test/c", "https://b.test/keys"], "issuers_allowed": names,
            "verify_claims": verifies_claims,
        });
        let gateway = TestGateway::new(&provider, config);
        for (signer, key) in keys.iter().enumerate() {
            for (named, issuer) in names.iter().enumerate() {
                let token = key.sign(&Value::Null, &provider.claims(&json!({"iss": issuer})));
                assert_eq!(
                    gateway.bearer(&token).await.status,
                    if signer == named { 0 } else { 401 },
                    "{signer} {issuer}"
                );
            }
        }
        provider.state().opaque.insert("opaque".to_owned(), json!({"active": true, "iss": "c"}));
        gateway.bearer("opaque").await.assert_refused(401, "Unauthorized");
    }
}

#[test]
fn key_sets_are_assigned_by_their_urls_or_else_by_position() {
    let (own, v1) = ("https://a.test/realms/a", format!("https://sts.windows.net/{TENANT}/"));
    let [v2, entra] =
        ["v2.0", "discovery/v2.0/keys"].map(|end| format!("https://login.microsoftonline.com/{TENANT}/{end}"));
    let (b, c) = ("https://a.test/realms/b", "https://c.test/");
    let check = |urls: &[&str], expected: &[(&str, &[usize])]| {
        let listed: Vec<_> = expected.iter().map(|(issuer, _)| issuer).collect();
        let issuers = issuers(&json!({"issuer": own, "extra_jwks_uris": urls, "issuers_allowed": listed}));
        for (issuer, sets) in expected {
            assert_eq!(issuers.key_sets(issuer, Some(own)), *sets, "{issuer} {urls:?}");
        }
    };
    let (first, second) = ("https://keys.test/1", "https://keys.test/2");
    check(&[first], &[(own, &[0, 1])]);
    check(&[first, second], &[(own, &[0]), (b, &[1]), (c, &[2])]);
    check(&[first, second], &[(b, &[1]), (c, &[2])]);
    check(&[first, second], &[(own, &[0]), (b, &[1, 2])]);
    check(&[first], &[("https://public.test/realms/a", &[0]), (c, &[1])]);
    check(&[first], &[("accounts.google.com", &[1]), ("https://accounts.google.com", &[1])]);
    check(&["https://a.test/keys-of-c"], &[(own, &[0]), (c, &[1])]);
    check(
        &["https://c.test/k", "http://inner:8080/realms/b/certs"],
        &[(own, &[0]), (b, &[2]), (c, &[1]), ("alias", &[0])],
    );
    check(&["https://a.test/realms/a/more", first], &[(own, &[0, 1]), (c, &[2])]);
    check(&["http://inner/realms/a/certs"], &[(own, &[0]), ("https://other.test/realms/a", &[1])]);
    check(&[&entra], &[(own, &[0]), (&v1, &[1]), (&v2, &[1])]);
    check(&["https://c.test/k", first], &[(own, &[0]), (c, &[1])]);
    check(&[first, second], &[(own, &[0]), (b, &[]), (c, &[]), ("d", &[])]);
    check(&[&format!("{first}#d"), &format!("{first}#{b}"), second], &[(own, &[0]), (b, &[2]), (c, &[3]), ("d", &[1])]);
    let without_list = issuers(&json!({"issuer": own, "extra_jwks_uris": [first]}));
    assert_eq!(without_list.key_sets(own, Some(own)), [0, 1]);
}

#[test]
fn the_documents_of_real_providers_fit_their_addresses() {
    let entra = "https://login.microsoftonline.com";
    for (configured, discovered, fits) in [
        ("https://a.test", "https://a.test/", true),
        ("https://A.test:443/r/", "https://a.test/r", true),
        ("https://a.test/r/.well-known/openid-configuration", "https://a.test/r", true),
        ("https://a.test/.well-known/oauth-authorization-server/r", "https://a.test/r", true),
        ("ENTRA/common/v2.0", "ENTRA/{tenantid}/v2.0", true),
        ("ENTRA/shop.onmicrosoft.com/v2.0", "ENTRA/TENANT/v2.0", true),
        ("ENTRA/TENANT", "https://sts.windows.net/TENANT/", true),
        ("https://proxy.test/TENANT", "https://sts.windows.net/TENANT/", true),
        ("https://shop.ciamlogin.com/v2.0", "https://TENANT.ciamlogin.com/TENANT/v2.0", true),
        (
            "https://shop.b2clogin.com/shop.onmicrosoft.com/B2C_1_in/v2.0",
            "https://shop.b2clogin.com/TENANT/v2.0/",
            true,
        ),
        (
            "https://a.test/shop.test/v2.0/.well-known/openid-configuration?p=in",
            "https://a.test/tfp/TENANT/in/v2.0/",
            true,
        ),
        ("https://a.test/realms/a", "https://a.test/realms/b", false),
        ("https://a.test/realms/a", "https://a.test/realms/TENANT", false),
        ("https://a.test/realms/a", "https://a.test/realms", false),
        ("https://a.test/r", "http://a.test/r", false),
        ("http://keycloak:8080/realms/a", "https://a.test/realms/a", false),
        ("https://a.test/v2.0", "ENTRA/TENANT/v2.0", false),
        ("ENTRA/common/v2.0", "https://notb2clogin.com/TENANT/v2.0", false),
        ("https://a.test", "a", false),
    ] {
        let [configured, discovered] =
            [configured, discovered].map(|url| url.replace("ENTRA", entra).replace("TENANT", TENANT));
        let checked = issuers(&json!({"issuer": configured})).check_discovered(Some(&discovered));
        assert_eq!(checked.is_ok(), fits, "{configured} {discovered}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_document_of_another_issuer_is_used_only_with_issuers_allowed() {
    let (provider, public) = (MockProvider::new(), "https://public.test/realm");
    provider.state().discovery = json!({"issuer": public});
    let (token, config) =
        (provider.token(&json!({"iss": public})), json!({"issuer": "https://ann:secret@id.test/realm"}));
    let gateway = TestGateway::new(&provider, config.clone());
    for visit in
        [gateway.bearer(&token).await, gateway.bearer("opaque").await, TestBrowser::default().open(&gateway, "/").await]
    {
        visit.assert_refused(500, &format!("'{ISSUER}' names the issuer '{public}'"));
        assert!(visit.text.contains("issuers_allowed") && !visit.text.contains("secret"));
    }
    let listing = TestGateway::new(&provider, merged(config, &json!({"issuers_allowed": [public]})));
    listing.bearer(&token).await.assert_forwarded();
    let community = TestGateway::empty(&provider, None).with_community(&json!({"use_jwks": "yes"}));
    community.bearer(&token).await.assert_forwarded();
}
