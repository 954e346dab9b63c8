//! Tokens besides the admitted credentials.

use serde_json::{Value, json};

use crate::openid_connect::tests::gateway::{TestBrowser, TestGateway, bearer};
use crate::openid_connect::tests::provider::MockProvider;
use crate::testing::ExchangeFixture;

const FORM: &str = "application/x-www-form-urlencoded";

fn everywhere() -> Value {
    json!({"bearer_token_param_type": ["body", "cookie", "header", "query"], "bearer_token_cookie_name": "t", "anonymous": "guest"})
}

#[tokio::test(start_paused = true)]
async fn a_parameter_beside_a_valid_header_is_refused_whatever_is_searched() {
    let provider = MockProvider::new();
    let token = provider.token(&Value::Null);
    let header = format!("Bearer {token}");
    for gateway in [
        TestGateway::new(&provider, everywhere()),
        TestGateway::new(&provider, json!({"bearer_token_param_type": ["header"]})),
        TestGateway::empty(&provider, None).with_community(&json!({"use_jwks": "yes"})),
    ] {
        for (arguments, status) in [
            ("a=access_token&my_access_token=b&access_tokens=c&access_token=", 0),
            ("access_token=other", 400),
            (&format!("access_token={token}"), 400),
            ("access_token=&access_token=other", 400),
            ("access%5Ftoken=other", 400),
            ("Access_Token=other", 400),
            ("access.token=other", 400),
            ("access_token%5B%5D=other", 400),
            ("a=1;access_token=other", 400),
        ] {
            for request in
                [ExchangeFixture::get(&format!("/?{arguments}")), ExchangeFixture::get("/").with_body(FORM, arguments)]
            {
                let visit = gateway.send(request.with_header("authorization", &header)).await;
                assert_eq!(visit.status, status, "{arguments}");
                assert!(
                    status == 0 || visit.response["www-authenticate"].to_str().unwrap().contains("invalid_request")
                );
            }
        }
        let mut unread = bearer(&token).with_header("content-type", FORM);
        unread.details.may_have_body = true;
        for request in [unread, bearer(&token).with_body(FORM, "packed").with_header("content-encoding", "gzip")] {
            gateway.send(request).await.assert_refused(400, "cannot be searched");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn another_token_in_a_searched_place_is_refused_and_a_copy_is_hidden() {
    let provider = MockProvider::new();
    let (gateway, token) = (TestGateway::new(&provider, everywhere()), provider.token(&Value::Null));
    let part = "--b\r\nContent-Disposition: form-data; name=\"access_token\"\r\n\r\nother\r\n--b--\r\n";
    let deep = format!(r#"{{"a": {}{}, "access_token": "other"}}"#, "[".repeat(200), "]".repeat(200));
    let in_query = || ExchangeFixture::get(&format!("/?access_token={token}"));
    for request in [
        bearer(&token).with_header("authorization", "Bearer other"),
        bearer(&token).with_header("access-token", "other"),
        bearer(&token).with_header("x_access_token", "other"),
        bearer(&token).with_header("cookie", "a=1; t=other"),
        bearer(&token).with_body("application/json", r#"{"access\u005ftoken": "other"}"#),
        bearer(&token).with_body("application/json", r#"{"access_token": ["other"]}"#),
        bearer(&token).with_body("application/json", r#"{"access_token": "other", "access_token": null}"#),
        bearer(&token).with_body("application/json", &deep),
        bearer(&token).with_body("multipart/form-data; boundary=b", part),
        ExchangeFixture::get("/").with_header("cookie", &format!("t={token}; T=other")),
        in_query().with_body(FORM, "access_token=other"),
        in_query().with_header("cookie", "t=; t=other"),
    ] {
        gateway.send(request).await.assert_refused(400, "several tokens");
    }
    let copies = bearer(&token).with_header("x-access-token", &token).with_header("cookie", &format!("a=1; t={token}"));
    let visit = gateway.send(copies).await;
    assert_eq!([visit.assert_forwarded().header("x-access-token"), visit.header("cookie")], [None, Some("a=1")]);
    let for_headers = TestGateway::new(&provider, json!({"bearer_token_param_type": ["header"]}));
    for_headers
        .send(bearer(&token).with_body("application/json", r#"{"access_token": "data"}"#))
        .await
        .assert_forwarded();
}

#[tokio::test(start_paused = true)]
async fn no_unchecked_token_passes_beside_a_session_or_a_password() {
    let provider = MockProvider::new();
    let community = TestGateway::empty(&provider, None).with_community(&json!({"use_jwks": "yes"}));
    for gateway in [TestGateway::new(&provider, json!({})), community] {
        let mut browser = TestBrowser::default();
        browser.log_in(&gateway, "/").await;
        let visit = browser.send(&gateway, bearer("other").with_header("x-access-token", "other")).await;
        assert!(!format!("{:?}", visit.assert_forwarded().logged).contains("other"), "{:?}", visit.logged);
        assert_ne!(visit.header("authorization"), Some("Bearer other"));
        browser.open(&gateway, "/?access_token=other").await.assert_refused(400, "several tokens");
        browser.open(&gateway, "/").await.assert_forwarded();
    }
    let gateway = TestGateway::new(&provider, json!({"bearer_token_param_type": ["header"]}));
    let request = ExchangeFixture::get("/?username=ann&password=right&access_token=other");
    gateway.send(request).await.assert_refused(400, "several tokens");

    // A client that keeps its cookies may go on with a new token.
    let (gateway, mut client) =
        (TestGateway::new(&provider, json!({"auth_methods": ["bearer", "session"]})), TestBrowser::default());
    for _ in 0..2 {
        let visit = client.open(&gateway, &format!("/?a=1&access_token={}", provider.token(&Value::Null))).await;
        assert_eq!(visit.assert_forwarded().query, "a=1");
    }
}
