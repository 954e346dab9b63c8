//! The login in a browser, its session, the refresh and the logout.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use http::Method;
use serde_json::{Value, json};
use tidegate_entity::{Entity, Kind};
use tokio::time::sleep;

use crate::openid_connect::tests::gateway::{TestBrowser, TestGateway};
use crate::openid_connect::tests::provider::{ISSUER, MockKey, MockProvider, arguments_of, groups, merged};
use crate::session::SESSIONS;
use crate::testing::ExchangeFixture;
use crate::testing::tools::ToolCall;

/// Returns two nodes with the same config, and a browser.
fn cluster(provider: &MockProvider, config: Value) -> (TestGateway, TestGateway, TestBrowser) {
    (TestGateway::new(provider, config.clone()), TestGateway::new(provider, config), TestBrowser::default())
}

fn post(mut fixture: ExchangeFixture) -> ExchangeFixture {
    fixture.request.method = Method::POST;
    fixture
}

#[tokio::test(start_paused = true)]
async fn a_login_ends_on_another_node() {
    let provider = MockProvider::new();
    let config =
        json!({"preserve_query_args": true, "authorization_query_args_client": ["login_hint", "redirect_uri"]});
    let (first, second, mut browser) = cluster(&provider, config);
    browser.0.insert("own".to_owned(), "1".to_owned());
    let query = "login_hint=ann&redirect_uri=https://other.test";
    let redirect = browser.open(&first, &format!("/a%20b?{query}")).await;
    assert!(redirect.location().starts_with(&format!("{ISSUER}/login?response_type=code&client_id=web&")));
    assert_eq!(redirect.location().matches("redirect_uri=").count(), 1);
    let arguments = arguments_of(redirect.location());
    let shown = ["redirect_uri", "scope", "code_challenge_method", "login_hint"].map(|name| &*arguments[name]);
    assert_eq!(shown, ["http://app.test/a%20b", "openid", "S256", "ann"]);

    let visit = browser.open(&second, &format!("/a%20b?{}", provider.log_in(redirect.location()))).await;
    assert_eq!((&*visit.assert_forwarded().query, visit.header("cookie")), (query, Some("own=1")));
    assert!(visit.cookies()[2].ends_with("; Path=/; SameSite=Lax; HttpOnly"), "{:?}", visit.cookies());
    assert_eq!(browser.0.keys().collect::<Vec<_>>(), ["own", "session"]);
    provider.state().is_away = true;
    let visit = browser.open(&first, "/b").await;
    assert_eq!((visit.header("x-credential-identifier"), visit.header("cookie")), (Some("ann"), Some("own=1")));
    assert!(visit.cookies().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_return_needs_the_state_nonce_and_verifier_of_its_own_login() {
    let provider = MockProvider::new();
    let (gateway, _, mut browser) = cluster(&provider, json!({"display_errors": true}));
    let mut attacker = TestBrowser::default();
    let (own, foreign) = (browser.begin(&gateway, "/").await, attacker.begin(&gateway, "/").await);
    let [(own_code, own_state), (foreign_code, _)] = [&own, &foreign].map(|query| query.split_once('&').unwrap());
    for (query, reason) in [
        (format!("{own_code}&state=other"), "has not begun"),
        (format!("{own}x"), "has not begun"),
        (foreign.clone(), "has not begun"),
        (format!("{foreign_code}&{own_state}"), "invalid_grant"),
        (format!("{own}&iss=https://other.test"), "another provider"),
        (format!("error=access_denied&{own_state}"), "access_denied"),
        (format!("error=%3Cscript%3E&{own_state}"), "no error code"),
    ] {
        browser.open(&gateway, &format!("/?{query}")).await.assert_refused(401, reason);
    }
    TestBrowser::default().open(&gateway, &format!("/?{own}")).await.assert_refused(401, "has not begun");
    assert_eq!(provider.count("token"), 1);

    let expired = provider.token(&json!({"iss": "other", "exp": provider.now_s()}));
    for (id_claims, members, reason) in [
        (json!({"nonce": "other"}), json!({}), "another login"),
        (json!({"nonce": null}), json!({}), "another login"),
        (json!({"aud": "other"}), json!({}), "another client"),
        (json!({"aud": ["web", "other"], "azp": "other"}), json!({}), "another client"),
        (json!({"iss": "other"}), json!({}), "another issuer"),
        (json!({"typ": "Logout"}), json!({}), "another purpose"),
        (json!({"typ": "ID"}), json!({"access_token": provider.token(&json!({"typ": "ID"}))}), "is an ID token"),
        (json!({"exp": provider.now_s()}), json!({}), "expired"),
        (json!({}), json!({"id_token": null}), "no ID token"),
        (json!({}), json!({"access_token": expired}), "expired"),
    ] {
        provider.state().id_claims = id_claims;
        provider.state().token_members = members;
        browser.log_in(&gateway, "/").await.assert_refused(401, reason);
    }
    assert!(!browser.0.contains_key("session"));
    provider.state().token_members = Value::Null;
    // The first tab still can end its login, but only once.
    let mut copy = browser.clone();
    assert_eq!(browser.open(&gateway, &format!("/?a=1&{own}")).await.assert_forwarded().query, "a=1");
    copy.open(&gateway, &format!("/?{own}")).await.assert_refused(401, "invalid_grant");
}

#[tokio::test(start_paused = true)]
async fn a_return_names_the_provider_if_that_announces_it() {
    let other = "https://other.test";
    for (is_announced, arguments, refusal) in [
        (true, format!("&iss={ISSUER}"), None),
        (false, String::new(), None),
        (true, String::new(), Some("without the parameter iss")),
        (true, "&iss=".to_owned(), Some("another provider")),
        (true, format!("&iss={other}"), Some("another provider")),
        (false, format!("&iss={other}&iss={ISSUER}"), Some("another provider")),
    ] {
        let provider = MockProvider::new();
        provider.state().discovery = json!({"authorization_response_iss_parameter_supported": is_announced});
        let config = json!({"display_errors": true, "issuers_allowed": [ISSUER, other], "extra_jwks_uris": [format!("{other}/keys")]});
        let (gateway, mut browser) = (TestGateway::new(&provider, config), TestBrowser::default());
        let returned = browser.begin(&gateway, "/").await;
        let visit = browser.open(&gateway, &format!("/?{returned}{arguments}")).await;
        visit.assert_refused(if refusal.is_some() { 401 } else { 0 }, refusal.unwrap_or_default());
        assert_eq!(provider.count("token"), usize::from(refusal.is_none()));
    }
}

#[tokio::test(start_paused = true)]
async fn the_browser_is_sent_back_to_this_host_only() {
    let provider = MockProvider::new();
    let gateway =
        TestGateway::new(&provider, json!({"login_action": "redirect", "redirect_uri": ["https://app.test/back"]}));
    for (target, location) in
        [("/a?b=//c", "/a?b=//c"), ("//other.test/a", "/other.test/a"), ("/\\other.test", "/%5Cother.test")]
    {
        assert_eq!(TestBrowser::default().log_in(&gateway, target).await.location(), location);
    }
    let default = TestGateway::new(&provider, json!({}));
    for (is_trusted, uri) in [(false, "http://app.test/a"), (true, "https://outer.test/a")] {
        let mut request = ExchangeFixture::get("/a")
            .with_header("x-forwarded-host", "outer.test")
            .with_header("x-forwarded-proto", "https");
        request.details.is_peer_trusted = is_trusted;
        let visit = default.send(request).await;
        assert_eq!(
            (&*arguments_of(visit.location())["redirect_uri"], visit.cookies()[0].contains("Secure")),
            (uri, is_trusted)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_return_begins_a_new_login_for_the_same_page() {
    let provider = MockProvider::new();
    let (gateway, _, mut browser) = cluster(&provider, json!({"login_action": "redirect"}));
    let returned = browser.begin(&gateway, "/page?a=1").await;
    sleep(Duration::from_secs(602)).await;
    assert_eq!(browser.log_in(&gateway, &format!("/page?{returned}")).await.location(), "/page?a=1");
}

#[tokio::test(start_paused = true)]
async fn a_second_tab_and_a_reload_end_like_the_first_return() {
    let provider = MockProvider::new();
    let (redirecting, _, mut browser) = cluster(&provider, json!({"login_action": "redirect"}));
    let tabs = [browser.begin(&redirecting, "/one").await, browser.begin(&redirecting, "/two").await];
    for (tab, page) in [(0, "/one"), (1, "/two"), (0, "/one")] {
        assert_eq!(browser.open(&redirecting, &format!("/back?{}", tabs[tab])).await.location(), page);
    }
    let forwarding = TestGateway::new(&provider, json!({}));
    for (query, forwarded) in [(&*tabs[1], ""), ("code=1&state=own", "code=1&state=own")] {
        assert_eq!(browser.open(&forwarding, &format!("/back?{query}")).await.assert_forwarded().query, forwarded);
    }
    assert_eq!(provider.count("token"), 1);
}

#[tokio::test(start_paused = true)]
async fn signatures_in_a_cookie_are_ignored_only_if_its_key_is_a_secret() {
    let provider = MockProvider::new();
    let (gateway, _, mut browser) = cluster(&provider, json!({"session_secret": "key"}));
    browser.log_in(&gateway, "/").await.assert_forwarded();
    provider.state().keys = vec![MockKey::new("second")];
    for (option, status) in [("session_secret", 0), ("cache_tokens_salt", 302)] {
        let config = json!({option: "key", "client_secret": [], "ignore_signature": ["session"]});
        assert_eq!(browser.clone().open(&TestGateway::new(&provider, config), "/").await.status, status, "{option}");
    }
}

#[tokio::test(start_paused = true)]
async fn forbidden_claims_are_also_searched_behind_the_opaque_token_of_a_login() {
    let provider = MockProvider::new();
    let claims = provider.claims(&json!({"active": true, "act": "root"}));
    provider.state().opaque.insert("opaque".to_owned(), claims);
    provider.state().token_members = json!({"access_token": "opaque"});
    let (gateway, _, mut browser) = cluster(&provider, json!({"claims_forbidden": ["act"]}));
    browser.log_in(&gateway, "/").await.assert_refused(403, "Forbidden");
}

#[tokio::test(start_paused = true)]
async fn a_posted_return_and_the_other_actions_work() {
    let provider = MockProvider::new();
    let (gateway, _, mut browser) =
        cluster(&provider, json!({"response_mode": "form_post", "authorization_cookie_secure": true}));
    let redirect = browser.open(&gateway, "/").await;
    assert!(
        redirect.cookies()[0].contains("SameSite=None; Secure")
            && redirect.location().contains("response_mode=form_post")
    );
    let form =
        ExchangeFixture::get("/").with_body("application/x-www-form-urlencoded", &provider.log_in(redirect.location()));
    let visit = browser.send(&gateway, post(form)).await;
    assert_eq!((&*visit.assert_forwarded().method, visit.body.as_deref()), ("GET", Some(&b""[..])));

    let responding = TestGateway::new(&provider, json!({"login_action": "response", "login_tokens": ["access_token"]}));
    TestBrowser::default().log_in(&responding, "/").await.assert_refused(200, r#"{"access_token":"ey"#);
    let redirecting =
        TestGateway::new(&provider, json!({"login_action": "redirect", "login_redirect_uri": ["https://app.test/in"]}));
    assert!(
        TestBrowser::default()
            .log_in(&redirecting, "/")
            .await
            .location()
            .starts_with("https://app.test/in#id_token=ey")
    );
    let verifying = TestGateway::new(&provider, json!({"verify_parameters": true, "scopes": ["openid", "mail"]}));
    verifying.send(ExchangeFixture::get("/")).await.assert_refused(500, "scopes_supported lacks 'mail'");
}

#[tokio::test(start_paused = true)]
async fn a_session_is_checked_by_each_instance_and_ends_with_its_timeouts() {
    let provider = MockProvider::new();
    let config = json!({"session_idling_timeout": 40, "session_absolute_timeout": 100, "session_bind": ["user-agent"]});
    let (gateway, _, mut browser) = cluster(&provider, config.clone());
    browser.log_in(&gateway, "/").await.assert_forwarded();
    for (change, status) in [
        (json!({"auth_methods": ["session"]}), 0),
        (json!({"scopes_required": ["admin"]}), 403),
        (json!({"session_secret": "other"}), 302),
        (json!({"session_audience": "other"}), 302),
        (json!({"client_id": ["other"]}), 302),
        (json!({"issuers_allowed": ["other"]}), 302),
    ] {
        let other = TestGateway::new(&provider, merged(config.clone(), &change));
        assert_eq!(browser.clone().open(&other, "/").await.status, status, "{change}");
    }
    assert_eq!(
        browser.clone().send(&gateway, ExchangeFixture::get("/").with_header("user-agent", "other")).await.status,
        302
    );
    let mut idle = browser.clone();
    for (status, idle_status) in [(0, None), (0, Some(302)), (0, None), (302, None)] {
        sleep(Duration::from_secs(30)).await;
        assert_eq!(browser.open(&gateway, "/").await.status, status);
        if let Some(idle_status) = idle_status {
            assert_eq!(idle.open(&gateway, "/").await.status, idle_status);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_cluster_large_tokens_are_split_into_several_cookies() {
    let provider = MockProvider::new();
    let (gateway, other, mut browser) = cluster(&provider, json!({}));
    provider.state().id_claims = groups(110);
    browser.log_in(&gateway, "/").await.assert_forwarded();
    assert_eq!(browser.0.keys().collect::<Vec<_>>(), ["session", "session2"]);
    assert_eq!(browser.open(&other, "/").await.assert_forwarded().header("cookie"), None);
    provider.state().id_claims = Value::Null;
    sleep(Duration::from_secs(301)).await;
    browser.open(&other, "/").await.assert_forwarded();
    assert_eq!(browser.0.keys().collect::<Vec<_>>(), ["session"]);
    provider.state().id_claims = groups(6_000);
    TestBrowser::default().log_in(&gateway, "/").await.assert_refused(500, "too long for a session");
}

#[tokio::test(start_paused = true)]
async fn one_node_refreshes_while_the_others_use_the_old_token() {
    let provider = MockProvider::new();
    let (home, other, mut browser) = cluster(&provider, json!({}));
    let old = browser.log_in(&home, "/").await.header("authorization").unwrap().to_owned();
    sleep(Duration::from_secs(250)).await;
    let elsewhere = browser.open(&other, "/").await;
    assert_eq!((elsewhere.header("authorization"), elsewhere.cookies().len()), (Some(&*old), 0));
    provider.state().is_away = true;
    assert_eq!(browser.open(&home, "/").await.header("authorization"), Some(&*old));
    provider.state().is_away = false;

    let (mut parallel, mut late) = (browser.clone(), browser.clone());
    let (one, two) = join(browser.open(&home, "/"), parallel.open(&home, "/")).await;
    let three = late.open(&home, "/").await;
    assert!([&one, &two, &three].iter().all(|visit| visit.header("authorization") == one.header("authorization")));
    assert_eq!((one.assert_forwarded().header("authorization") == Some(&*old), provider.count("token")), (false, 2));

    // After the expiry any node refreshes, and a refresh token that is spent leads to a new login.
    sleep(Duration::from_secs(400)).await;
    provider.state().is_away = true;
    browser.open(&other, "/").await.assert_refused(500, "failed to connect");
    provider.state().is_away = false;
    browser.open(&other, "/").await.assert_forwarded();
    assert_eq!((late.open(&home, "/").await.status, late.0.contains_key("session")), (302, false));
    sleep(Duration::from_secs(400)).await;
    provider.state().id_claims = json!({"sub": "root"});
    assert_eq!(browser.open(&other, "/").await.status, 302);
}

#[tokio::test(start_paused = true)]
async fn a_logout_revokes_the_tokens_and_with_a_storage_ends_all_copies() {
    let provider = MockProvider::new();
    let config = json!({
        "logout_uri_suffix": "/logout", "logout_revoke": true, "logout_redirect_uri": ["https://app.test/bye"], "session_storage": "redis",
    });
    let (gateway, mut other, mut browser) = cluster(&provider, config);
    browser.log_in(&gateway, "/").await.assert_forwarded();
    let mut copy = browser.clone();
    browser.open(&gateway, "/a/logout").await.assert_forwarded();
    let logout = || post(ExchangeFixture::get("/a/logout?post_logout_redirect_uri=https://other.test"));
    let visit = browser.send(&gateway, logout()).await;
    assert!(visit.location().starts_with(&format!("{ISSUER}/logout?id_token_hint=ey")) && browser.0.is_empty());
    assert_eq!(
        (&*arguments_of(visit.location())["post_logout_redirect_uri"], provider.count("revoke")),
        ("https://app.test/bye", 2)
    );
    let without_session =
        format!("{ISSUER}/logout?client_id=web&post_logout_redirect_uri=https%3A%2F%2Fapp.test%2Fbye");
    assert_eq!(browser.send(&gateway, logout()).await.location(), without_session);

    copy.open(&other, "/").await.assert_forwarded();
    let [ToolCall::Replace(_, id, doc)] = &gateway.writes.calls()[..] else { panic!("no entity was written") };
    let mut doc = doc.clone();
    doc.insert("id".to_owned(), id.to_string().into());
    let ticket = (SESSIONS.read)(&Entity::from_doc(Kind::SESSIONS, &doc).unwrap()).unwrap();
    Arc::make_mut(&mut Arc::make_mut(&mut other.directory).tickets).insert(Kind::SESSIONS, &ticket);
    assert_eq!(copy.open(&other, "/").await.status, 302);
}

#[tokio::test(start_paused = true)]
async fn a_logout_after_the_idling_timeout_ends_the_session_at_the_provider() {
    let provider = MockProvider::new();
    let (gateway, _, mut browser) = cluster(&provider, json!({"logout_uri_suffix": "/logout"}));
    browser.log_in(&gateway, "/").await.assert_forwarded();
    sleep(Duration::from_secs(901)).await;
    let visit = browser.send(&gateway, post(ExchangeFixture::get("/logout"))).await;
    assert!(visit.location().starts_with(&format!("{ISSUER}/logout?id_token_hint=ey")) && browser.0.is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_id_token_of_a_login_needs_the_signature_of_the_provider() {
    let provider = MockProvider::new();
    let (gateway, _, mut browser) = cluster(&provider, json!({"verify_nonce": false, "display_errors": true}));
    let forged = MockKey::new("first").sign(&Value::Null, &provider.claims(&json!({"aud": "web"})));
    provider.state().token_members = json!({"id_token": forged});
    browser.log_in(&gateway, "/").await.assert_refused(401, "signature");
}

#[tokio::test(start_paused = true)]
async fn a_request_selects_one_of_several_clients() {
    let provider = MockProvider::new();
    let config = json!({
        "client_id": ["web", "app"], "client_secret": ["secret-of-web", "secret-of-app"],
        "redirect_uri": ["https://app.test/web", "https://app.test/app"],
    });
    let gateway = TestGateway::new(&provider, config);
    for (target, client) in
        [("/", "web"), ("/?client_id=app", "app"), ("/?client_id=2", "app"), ("/?client_id=3", "web")]
    {
        let mut browser = TestBrowser::default();
        browser.log_in(&gateway, target).await.assert_forwarded();
        assert_eq!(provider.last("token")["redirect_uri"], format!("https://app.test/{client}"));
        browser.open(&gateway, "/").await.assert_forwarded();
    }
}
