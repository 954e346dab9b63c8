//! Logins that the tabs of one browser begin at once, as after its restart.

use serde_json::json;

use crate::openid_connect::tests::gateway::{TestBrowser, TestGateway};
use crate::openid_connect::tests::provider::MockProvider;

/// Opens the pages `/0`, `/1` and so on before any response has arrived. Returns the target of each tab's return.
async fn begin_at_once(gateway: &TestGateway, tabs: usize) -> (TestBrowser, Vec<String>) {
    let mut browser = TestBrowser::default();
    let mut returns = Vec::new();
    for tab in 0..tabs {
        let visit = TestBrowser::default().open(gateway, &format!("/{tab}")).await;
        browser.receive(&visit);
        returns.push(format!("/back?{}", gateway.provider.log_in(visit.location())));
    }
    (browser, returns)
}

#[tokio::test(start_paused = true)]
async fn three_tabs_arrive_at_their_pages_through_any_node() {
    let provider = MockProvider::new();
    let [first, second] = [(); 2].map(|()| TestGateway::new(&provider, json!({"login_action": "redirect"})));
    for is_parallel in [true, false] {
        let (mut browser, returns) = begin_at_once(&first, 3).await;
        let before = browser.clone();
        for (tab, target) in returns.iter().enumerate() {
            let mut sender = if is_parallel { before.clone() } else { browser.clone() };
            let visit = sender.open(&second, target).await;
            assert_eq!(visit.location(), format!("/{tab}"));
            browser.receive(&visit);
        }
        assert_eq!(browser.0.keys().collect::<Vec<_>>(), ["session"]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_cookies_of_many_tabs_are_bounded_and_an_overwritten_login_begins_again() {
    let provider = MockProvider::new();
    let gateway = TestGateway::new(&provider, json!({"login_action": "redirect"}));
    let (mut browser, returns) = begin_at_once(&gateway, 50).await;
    assert_eq!(browser.0.len(), 17);

    assert_eq!(browser.log_in(&gateway, &returns[0]).await.location(), "/0");
    assert_eq!(provider.count("token"), 1, "the code of the overwritten login is not used");
}

#[tokio::test(start_paused = true)]
async fn the_cookie_that_earlier_releases_know_suffices() {
    let gateway = TestGateway::new(&MockProvider::new(), json!({}));
    let (mut browser, returns) = begin_at_once(&gateway, 1).await;
    browser.0.retain(|name, _| name == "authorization");
    browser.open(&gateway, &returns[0]).await.assert_forwarded();
}
