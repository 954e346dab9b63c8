//! A provider that serves all tenants of Entra ID admits only the listed ones, by every method of both plugins.

use serde_json::{Value, json};
use tidegate_entity::kind::plugin_declaration::ConfigReview;

use crate::openid_connect::review::OpenidReview;
use crate::openid_connect::tests::gateway::{TestBrowser, TestGateway, basic};
use crate::openid_connect::tests::provider::{ISSUER, MockProvider, merged};

const TENANT: &str = "72f988bf-86f1-41af-91ab-2d7cd011db47";
const OTHER_TENANT: &str = "9188040d-6c67-4c5b-b112-36a304b66dad";
/// The tenant that is listed, and whether a user of `TENANT` passes.
const LISTS: [(Option<&str>, bool); 4] =
    [(None, false), (Some(OTHER_TENANT), false), (Some(TENANT), true), (Some("{tenantid}"), true)];

fn issuer(tenant: &str) -> String {
    format!("https://id.test/{tenant}/v2.0")
}

/// Returns a provider whose users are of `TENANT`, and an access token.
fn provider() -> (MockProvider, String) {
    let provider = MockProvider::new();
    let claims = json!({"iss": issuer(TENANT), "tid": TENANT});
    let token = provider.token(&claims);
    provider.state().discovery = json!({"issuer": issuer("{tenantid}")});
    provider.state().id_claims = claims;
    provider.state().token_members = json!({"access_token": token});
    provider.state().opaque.insert(token.clone(), json!({"active": true}));
    (provider, token)
}

fn gateway(provider: &MockProvider, plugin: &str, config: &Value, listed: Option<&str>) -> TestGateway {
    let config = merged(json!({"issuers_allowed": listed.map(|tenant| [issuer(tenant)])}), config);
    match plugin {
        "oidc" => TestGateway::empty(provider, None).with_community(&config),
        _ => TestGateway::new(provider, merged(config, &json!({"issuer": issuer("organizations")}))),
    }
}

#[tokio::test(start_paused = true)]
async fn tokens_and_passwords_need_a_listed_tenant() {
    let (provider, token) = provider();
    for (listed, passes) in LISTS {
        let status = if passes { 0 } else { 401 };
        for (plugin, config) in [
            ("openid-connect", json!({"auth_methods": ["bearer"]})),
            ("openid-connect", json!({"auth_methods": ["bearer"], "verify_claims": false})),
            ("openid-connect", json!({"auth_methods": ["introspection"]})),
            ("openid-connect", json!({"auth_methods": ["userinfo"]})),
            ("oidc", json!({"use_jwks": "yes"})),
            ("oidc", json!({"introspection_endpoint": format!("{ISSUER}/introspect")})),
        ] {
            let visit = gateway(&provider, plugin, &config, listed).bearer(&token).await;
            assert_eq!(visit.status, status, "{config} {listed:?}");
        }
        for login in ["ann:right", "job:secret-of-job"] {
            let gateway = gateway(&provider, "openid-connect", &json!({"verify_claims": false}), listed);
            assert_eq!(gateway.send(basic(login)).await.status, status, "{login} {listed:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_opaque_token_that_names_no_tenant_needs_the_template() {
    let (provider, _) = provider();
    provider.state().opaque.insert("named".to_owned(), json!({"active": true, "tid": TENANT}));
    provider.state().opaque.insert("unnamed".to_owned(), json!({"active": true}));
    for (listed, passes) in LISTS {
        let gateway = gateway(&provider, "openid-connect", &json!({}), listed);
        assert_eq!(gateway.bearer("named").await.status == 0, passes, "{listed:?}");
        assert_eq!(gateway.bearer("unnamed").await.status == 0, listed == Some("{tenantid}"), "{listed:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn logins_and_existing_sessions_need_a_listed_tenant() {
    let (provider, _) = provider();
    for plugin in ["openid-connect", "oidc"] {
        let mut earlier = TestBrowser::default();
        earlier.log_in(&gateway(&provider, plugin, &json!({}), Some("{tenantid}")), "/").await;
        for (listed, passes) in LISTS {
            let gateway = gateway(&provider, plugin, &json!({}), listed);
            let mut browser = TestBrowser::default();
            assert_eq!(browser.log_in(&gateway, "/").await.status != 401, passes, "{plugin} {listed:?}");
            for mut browser in [browser, earlier.clone()] {
                assert_eq!(
                    browser.open(&gateway, "/").await.status,
                    if passes { 0 } else { 302 },
                    "{plugin} {listed:?}"
                );
            }
        }
    }
}

#[test]
fn a_config_without_tenants_gets_a_warning() {
    for (path, is_shared) in [
        ("common", true),
        ("Organizations/v2.0/", true),
        ("common/v2.0/.well-known/openid-configuration?appid=1", true),
        (TENANT, false),
        ("realms/common", false),
    ] {
        for (plugin, option) in [("openid-connect", "issuer"), ("oidc", "discovery")] {
            for list in [vec![], vec![issuer(TENANT)]] {
                let config = json!({option: format!("https://id.test/{path}"), "issuers_allowed": list});
                let warnings = OpenidReview.warnings(plugin, config.as_object().unwrap());
                assert_eq!(warnings.concat().contains("issuers_allowed"), is_shared && list.is_empty(), "{config}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_document_for_all_tenants_on_another_host_admits_only_listed_ones_and_names_the_list() {
    for host in ["sts.windows.net", "sts.test"] {
        let (provider, _) = provider();
        let own = format!("https://{host}/{TENANT}/");
        let token = provider.token(&json!({"iss": own, "tid": TENANT}));
        provider.state().discovery = json!({"issuer": own.replace(TENANT, "{tenantid}")});
        provider.state().opaque.insert("opaque".to_owned(), json!({"active": true}));

        let gateway = TestGateway::new(&provider, json!({"display_errors": true}));
        for visit in [
            gateway.bearer(&token).await,
            gateway.bearer("opaque").await,
            gateway.send(basic("job:secret-of-job")).await,
            TestBrowser::default().log_in(&gateway, "/").await,
        ] {
            visit.assert_refused(401, "issuers_allowed");
        }
        TestGateway::new(&provider, json!({"issuers_allowed": [own]})).bearer(&token).await.assert_forwarded();
    }
}
