//! The recipes of `docs/access/openid-connect.md`, against the documents and tokens in the forms that the providers describe.

use std::time::Duration;

use http::Method;
use serde_json::{Value, json};
use tidegate_core::plugin::tools::http_url::HttpUrl;
use tidegate_entity::declarative::parse;
use tokio::time::sleep;

use crate::openid_connect::tests::gateway::{TestBrowser, TestGateway, basic};
use crate::openid_connect::tests::provider::{Arguments, MockKey, MockProvider, arguments_of, merged};
use crate::testing::ExchangeFixture;

const TENANT: &str = "72f988bf-86f1-41af-91ab-2d7cd011db47";
const OTHER_TENANT: &str = "9188040d-6c67-4c5b-b112-36a304b66dad";
const BYE: &str = "https://app.example.com/bye";

/// Returns the config that the page has for all providers, with that under a heading.
fn recipe(heading: &str) -> Value {
    let page =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/access/openid-connect.md")).unwrap();
    let page = page.replace("CLIENT_ID", "web").replace("SECRET", "secret-of-web").replace("TENANT", TENANT);
    let block = |heading: &str| {
        let (_, section) = page.split_once(&format!("# {heading}\n")).unwrap();
        Value::from(parse(section.split("```").nth(1).unwrap().strip_prefix("yaml").unwrap().as_bytes()).unwrap())
    };
    merged(block("Recipes for providers"), &block(heading))
}

/// Starts a node, and a provider at the configured address whose ID tokens have the issuer of its document.
fn start(config: &Value, discovery: Value) -> (MockProvider, TestGateway) {
    let (provider, issuer) = (MockProvider::new(), config["issuer"].as_str().unwrap());
    provider.state().alias = HttpUrl::parse(issuer, true).unwrap().remote.host.to_string();
    let mut document = json!({"issuer": issuer});
    document.as_object_mut().unwrap().extend(discovery.as_object().unwrap().clone());
    provider.state().id_claims = json!({"iss": document["issuer"]});
    provider.state().discovery = document;
    let gateway = TestGateway::new(&provider, merged(config.clone(), &json!({"display_errors": true})));
    (provider, gateway)
}

/// Logs in, uses the session across a refresh, and logs out. `access_token` makes the provider's access tokens. Returns the
/// arguments of the login, and the address after the logout.
async fn visit(gateway: &TestGateway, access_token: impl Fn() -> String) -> (Arguments, String) {
    let (provider, mut browser) = (&gateway.provider, TestBrowser::default());
    let login = arguments_of(browser.open(gateway, "/app").await.location());
    let issue = || {
        let members = json!({"access_token": access_token()});
        provider.state().token_members = members;
    };
    issue();
    assert_eq!(browser.log_in(gateway, "/app").await.location(), "/app");
    browser.open(gateway, "/app").await.assert_forwarded();
    sleep(Duration::from_secs(301)).await;
    issue();
    browser.open(gateway, "/app").await.assert_forwarded();
    assert_eq!(provider.last("token")["grant_type"], "refresh_token");
    let mut logout = ExchangeFixture::get("/app/logout");
    logout.request.method = Method::POST;
    (login, browser.send(gateway, logout).await.location().to_owned())
}

#[tokio::test(start_paused = true)]
async fn keycloak() {
    let config = recipe("Keycloak");
    let (provider, gateway) = start(&config, json!({}));
    provider.state().id_claims["typ"] = json!("ID");
    let claims = json!({"iss": config["issuer"], "typ": "Bearer", "aud": ["orders", "account"], "realm_access": {"roles": ["staff"]}});
    let (_, logout) = visit(&gateway, || provider.token(&claims)).await;
    assert_eq!(arguments_of(&logout)["post_logout_redirect_uri"], BYE);
    for (change, status) in [(json!({}), 0), (json!({"aud": "account"}), 403), (json!({"realm_access": null}), 403)] {
        assert_eq!(gateway.bearer(&provider.token(&merged(claims.clone(), &change))).await.status, status, "{change}");
    }
}

#[tokio::test(start_paused = true)]
async fn entra_id() {
    let config = recipe("Entra ID");
    let (provider, gateway) = start(&config, json!({"introspection_endpoint": null}));
    let v1 = json!({"iss": format!("https://sts.windows.net/{TENANT}/"), "aud": "api://web", "tid": TENANT, "scp": "orders"});
    let v2 = merged(v1.clone(), &json!({"iss": config["issuer"], "aud": "web"}));
    let (login, _) = visit(&gateway, || provider.token(&v1)).await;
    assert!(login["scope"].contains("offline_access api://web/orders"), "{login:?}");
    for (claims, status) in [
        (v1.clone(), 0),
        (v2.clone(), 0),
        // An ID token.
        (merged(v2, &json!({"scp": null})), 403),
        (merged(v1, &json!({"iss": format!("https://sts.windows.net/{OTHER_TENANT}/"), "tid": OTHER_TENANT})), 401),
    ] {
        assert_eq!(gateway.bearer(&provider.token(&claims)).await.status, status, "{claims}");
    }
}

#[tokio::test(start_paused = true)]
async fn entra_id_for_several_tenants() {
    let issuer = |tenant: &str| format!("https://login.microsoftonline.com/{tenant}/v2.0");
    let config = json!({"issuer": issuer("organizations"), "issuers_allowed": [issuer("{tenantid}")], "auth_methods": ["bearer"]});
    let (provider, gateway) = start(&config, json!({"issuer": issuer("{tenantid}")}));
    let token = |named: &str, tenant: Option<&str>| provider.token(&json!({"iss": issuer(named), "tid": tenant}));
    for (named, tenant, status) in [
        (TENANT, Some(TENANT), 0),
        (OTHER_TENANT, Some(OTHER_TENANT), 0),
        (TENANT, Some(OTHER_TENANT), 401),
        (TENANT, None, 401),
        ("{tenantid}", Some("{tenantid}"), 401),
    ] {
        assert_eq!(gateway.bearer(&token(named, tenant)).await.status, status, "{named} {tenant:?}");
    }
    let v1 = provider.token(&json!({"iss": format!("https://sts.windows.net/{TENANT}/"), "tid": TENANT}));
    let reason = format!("'https://sts.windows.net/{TENANT}/', than '{}': to accept both", issuer("{tenantid}"));
    gateway.bearer(&v1).await.assert_refused(401, &format!("{reason}, list them in issuers_allowed"));

    // The key of personal accounts signs for no other tenant.
    provider.state().key_members = json!({"issuer": issuer(OTHER_TENANT)});
    let listed = json!({"issuers_allowed": ["https://sts.windows.net/{tenantid}/", issuer(OTHER_TENANT)]});
    let listing = TestGateway::new(&provider, merged(merged(config, &listed), &json!({"display_errors": true})));
    listing.bearer(&token(OTHER_TENANT, Some(OTHER_TENANT))).await.assert_forwarded();
    listing.bearer(&token(TENANT, Some(TENANT))).await.assert_refused(401, "another issuer");
    listing.bearer(&v1).await.assert_refused(401, "signature");
}

#[tokio::test(start_paused = true)]
async fn an_access_token_that_only_its_service_can_verify_gives_no_claims() {
    // Entra's token for Microsoft Graph, and that of Okta's server for the organization.
    for (issuer, named) in [
        (format!("https://login.microsoftonline.com/{TENANT}/v2.0"), format!("https://sts.windows.net/{TENANT}/")),
        ("https://shop.okta.com".to_owned(), "https://shop.okta.com".to_owned()),
    ] {
        let config = merged(recipe("Recipes for providers"), &json!({"issuer": issuer}));
        let (provider, gateway) = start(&config, json!({}));
        let claims = json!({"iss": named, "sub": "root", "roles": ["admin"]});
        let access_token = || MockKey::new("hidden").sign(&Value::Null, &provider.claims(&claims));
        visit(&gateway, access_token).await;
        let mut browser = TestBrowser::default();
        browser.log_in(&gateway, "/").await;
        assert_eq!(browser.open(&gateway, "/").await.header("x-credential-identifier"), Some("ann"));
        assert_eq!(gateway.bearer(&access_token()).await.status, 401);
        let strict = TestGateway::new(&provider, merged(config, &json!({"roles_required": ["admin"]})));
        assert_eq!(browser.open(&strict, "/").await.status, 403);
    }
}

#[tokio::test(start_paused = true)]
async fn auth0() {
    let (config, api) = (recipe("Auth0"), "https://orders.example.com");
    let (provider, gateway) = start(&config, json!({"introspection_endpoint": null}));
    let claims = json!({"iss": config["issuer"], "aud": [api, "https://shop.eu.auth0.com/userinfo"], "azp": "web"});
    let (login, _) = visit(&gateway, || provider.token(&claims)).await;
    assert_eq!((&*login["audience"], &*login["scope"]), (api, "openid offline_access"));
    gateway.bearer(&provider.token(&claims)).await.assert_forwarded();
    gateway.bearer(&provider.token(&merged(claims, &json!({"aud": "web"})))).await.assert_refused(403, "audience");

    let for_programs = json!({"issuer": config["issuer"], "audience": [api], "auth_methods": ["client_credentials"]});
    TestGateway::new(&provider, for_programs).send(basic("job:secret-of-job")).await.assert_forwarded();
    assert_eq!((&*provider.last("token")["audience"], provider.last("token").get("scope")), (api, None));
}

#[tokio::test(start_paused = true)]
async fn google() {
    let (provider, gateway) =
        start(&recipe("Google"), json!({"introspection_endpoint": null, "end_session_endpoint": null}));
    provider.state().id_claims["hd"] = json!("example.com");
    let (login, logout) = visit(&gateway, || "ya29.opaque".to_owned()).await;
    assert_eq!([&*login["access_type"], &*login["prompt"], &*logout], ["offline", "consent", BYE]);
    let token =
        |issuer: &str, domain: Option<&str>| provider.token(&json!({"iss": issuer, "aud": "web", "hd": domain}));
    let long = gateway.bearer(&token("https://accounts.google.com", Some("example.com"))).await;
    let short = gateway.bearer(&token("accounts.google.com", Some("example.com"))).await;
    assert_eq!(short.assert_forwarded().credential, long.assert_forwarded().credential);
    assert_eq!(gateway.bearer(&token("http://accounts.google.com", Some("example.com"))).await.status, 401);
    assert_eq!(gateway.bearer(&token("accounts.google.com", None)).await.status, 403);
}

#[tokio::test(start_paused = true)]
async fn cognito() {
    let config = recipe("Cognito");
    let (provider, gateway) = start(&config, json!({"introspection_endpoint": null}));
    provider.state().id_claims["token_use"] = json!("id");
    let claims = json!({"iss": config["issuer"], "token_use": "access", "aud": null, "client_id": "web", "cognito:groups": ["staff"]});
    let logout = arguments_of(&visit(&gateway, || provider.token(&claims)).await.1);
    assert_eq!([&*logout["client_id"], &*logout["logout_uri"]], ["web", BYE]);
    assert_eq!(gateway.bearer(&provider.token(&claims)).await.header("x-authenticated-groups"), Some("staff"));
    let id_token = provider.token(&json!({"iss": config["issuer"], "token_use": "id", "aud": "web"}));
    gateway.bearer(&id_token).await.assert_refused(401, "is an ID token");
    let unset = TestGateway::new(&provider, merged(config, &json!({"audience_claim": null, "display_errors": true})));
    unset.bearer(&provider.token(&claims)).await.assert_refused(403, "lacks the claim aud, which audience_claim names");
}

#[tokio::test(start_paused = true)]
async fn okta() {
    let config = recipe("Okta");
    let (provider, gateway) = start(&config, json!({}));
    let claims = json!({"iss": config["issuer"], "aud": "api://default", "cid": "web", "scp": ["openid", "orders"]});
    let (login, logout) = visit(&gateway, || provider.token(&claims)).await;
    assert!(login["scope"].contains("offline_access") && arguments_of(&logout).contains_key("id_token_hint"));
    gateway.bearer(&provider.token(&claims)).await.assert_forwarded();
    gateway.bearer(&provider.token(&merged(claims, &json!({"scp": ["openid"]})))).await.assert_refused(403, "scopes");
}
