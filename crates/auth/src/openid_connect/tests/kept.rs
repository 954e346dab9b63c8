//! Sessions that the cluster keeps, and the one refresh for all nodes.

use std::time::Duration;

use futures_util::future::join_all;
use http::Method;
use serde_json::{Value, json};
use tidegate_core::plugin::tools::sessions::replica::{SessionOptions, SessionReplica};
use tokio::time::sleep;

use crate::openid_connect::tests::cluster::{NODES, TestCluster};
use crate::openid_connect::tests::gateway::{TestBrowser, TestGateway, basic};
use crate::openid_connect::tests::provider::{MockProvider, groups};
use crate::testing::ExchangeFixture;

/// Length in bytes that the cookie of a kept session stays below.
const SMALL: usize = 450;

#[tokio::test(start_paused = true)]
async fn twenty_parallel_requests_to_three_nodes_cause_one_refresh() {
    let community = || TestCluster::configured(|gateway| gateway.with_community(&json!({})));
    for (cluster, count, is_kept) in [
        (TestCluster::new(json!({})), 200, true),
        (TestCluster::new(json!({})), 0, false),
        (TestCluster::new(json!({"session_storage": "redis"})), 0, true),
        (community(), 200, true),
        (community(), 0, false),
    ] {
        cluster.provider.state().id_claims = groups(count);
        let mut browser = TestBrowser::default();
        browser.log_in(cluster.node(0), "/").await;
        for refreshes in 1..=2 {
            assert_eq!((browser.0.len(), browser.cookies_len() < SMALL), (1, is_kept), "{count}");
            sleep(Duration::from_secs(301)).await;
            let send = async |node: usize| browser.clone().open(cluster.node(node), "/").await;
            for visit in join_all((0..20).map(|number| send(number % NODES))).await {
                browser.receive(visit.assert_forwarded());
            }
            assert_eq!(cluster.provider.count("token"), 1 + refreshes);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_shortly_before_the_expiry_counts_as_a_use_at_any_node() {
    let (cluster, mut browser) = (TestCluster::new(json!({})), TestBrowser::default());
    browser.log_in(cluster.node(0), "/").await.assert_forwarded();
    for (node, pause_s) in [(1, 250), (2, 800)] {
        sleep(Duration::from_secs(pause_s)).await;
        browser.open(cluster.node(node), "/").await.assert_forwarded();
    }
}

#[tokio::test(start_paused = true)]
async fn cookies_fit_the_longest_header_line_of_the_node() {
    for (header_line_max, knows_all_nodes, count, cookies) in [
        (8_192, true, 40, Some(1)),
        (8_192, true, 110, None),
        (2_048, true, 40, None),
        (8_192, false, 110, Some(2)),
        (8_192, false, 200, None),
        (16_384, false, 200, Some(3)),
        (1 << 20, false, 1_000, None),
    ] {
        let (provider, mut browser) = (MockProvider::new(), TestBrowser::default());
        let replica = SessionReplica::new(SessionOptions { header_line_max, knows_all_nodes }, None);
        let gateway = TestGateway::keeping(&provider, None, replica).with(json!({}));
        provider.state().id_claims = groups(count);
        browser.log_in(&gateway, "/").await.assert_forwarded();
        assert_eq!((browser.cookies_len() >= SMALL).then_some(browser.0.len()), cookies, "{header_line_max} {count}");
        // Tokens that compress well make a short cookie, which must open too.
        provider.state().id_claims = json!({"long": "a".repeat(100_000)});
        sleep(Duration::from_secs(301)).await;
        for _ in 0..2 {
            browser.open(&gateway, "/").await.assert_forwarded();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn beside_a_node_of_an_older_release_tokens_stay_in_cookies() {
    let mut cluster = TestCluster::new(json!({"session_storage": "redis"}));
    cluster.network().old.insert(2);
    cluster.settle().await;
    let mut browser = TestBrowser::default();
    browser.log_in(cluster.node(0), "/").await.assert_forwarded();
    sleep(Duration::from_secs(301)).await;
    browser.open(cluster.node(1), "/").await.assert_forwarded();
    assert!(browser.0["session"].starts_with("1."));

    cluster.kill(2);
    cluster.network().old.clear();
    cluster.start(2);
    cluster.settle().await;
    sleep(Duration::from_secs(61)).await;
    browser.open(cluster.node(1), "/").await.assert_forwarded();
    assert!(browser.cookies_len() < SMALL);
    browser.open(cluster.node(2), "/").await.assert_forwarded();
}

#[tokio::test(start_paused = true)]
async fn a_silent_node_delays_its_sessions_and_learns_of_logouts_later() {
    let mut cluster = TestCluster::new(json!({"session_storage": "redis", "logout_uri_suffix": "/logout"}));
    let (mut browser, mut other) = (TestBrowser::default(), TestBrowser::default());
    browser.log_in(cluster.node(0), "/").await.assert_forwarded();
    cluster.settle().await;
    browser.open(cluster.node(2), "/").await.assert_forwarded();
    cluster.network().silent.insert(2);
    other.log_in(cluster.node(2), "/").await.assert_forwarded();
    other.open(cluster.node(0), "/").await.assert_refused(503, "does not answer");

    let mut logout = ExchangeFixture::get("/logout");
    logout.request.method = Method::POST;
    assert!(browser.clone().send(cluster.node(1), logout).await.location().contains("id_token_hint=ey"));
    cluster.network().silent.clear();
    cluster.settle().await;
    assert_eq!(browser.open(cluster.node(2), "/").await.status, 302);
    other.open(cluster.node(0), "/").await.assert_forwarded();

    // Without any record, the user logs in again.
    (0..NODES).for_each(|node| cluster.kill(node));
    cluster.files[0].clear();
    cluster.start(0);
    assert_eq!((other.open(cluster.node(0), "/").await.status, other.0.contains_key("session")), (302, false));
}

#[tokio::test(start_paused = true)]
async fn a_program_that_ignores_cookies_fills_one_record_and_a_logout_ends_one_session() {
    let cluster = TestCluster::new(json!({"session_storage": "redis", "logout_uri_suffix": "/logout"}));
    let mut browsers = vec![TestBrowser::default(); 5];
    for browser in &mut browsers {
        browser.send(cluster.node(0), basic("ann:right")).await.assert_forwarded();
    }
    assert_eq!(cluster.replica(0).changed_after(0).0.len(), 1);
    let mut logout = ExchangeFixture::get("/logout");
    logout.request.method = Method::POST;
    browsers[0].clone().send(cluster.node(0), logout).await;
    assert_eq!(browsers[0].open(cluster.node(1), "/").await.status, 302);
    browsers[1].open(cluster.node(1), "/").await.assert_forwarded();
}

#[tokio::test(start_paused = true)]
async fn the_first_format_of_the_file_and_its_cookie_opens() {
    let read = |name| std::fs::read(format!("{}/../../tests/releases/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let (file, cookies) = (read("sessions-1.bin"), serde_json::from_slice::<Value>(&read("sessions-1.json")).unwrap());
    let (provider, replica) = (MockProvider::new(), SessionReplica::new(SessionOptions::default(), None));
    assert!(!replica.restore(&file[1..], provider.now_s()));
    // A crash has cut the last record.
    assert!(replica.restore(&[&file[..], &[7; 40]].concat(), provider.now_s()));
    let gateway = TestGateway::keeping(&provider, None, replica).with(json!({"ignore_signature": ["session"]}));
    for (name, status) in [("live", 0), ("ended", 302)] {
        let request = ExchangeFixture::get("/").with_header("cookie", cookies[name].as_str().unwrap());
        assert_eq!(gateway.send(request).await.status, status, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_outlasts_a_lost_response_with_refreshed_tokens_until_its_idle_timeout() {
    for (pause_s, status) in [(70, 0), (590, 0), (610, 302)] {
        let cluster = TestCluster::new(json!({}));
        let mut browser = TestBrowser::default();
        browser.log_in(cluster.node(0), "/").await.assert_forwarded();
        sleep(Duration::from_secs(301)).await;
        browser.clone().open(cluster.node(0), "/").await.assert_forwarded();

        sleep(Duration::from_secs(pause_s)).await;
        assert_eq!(browser.open(cluster.node(1), "/").await.status, status, "{pause_s}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_idle_timeout_ends_the_wait_for_a_node_that_has_the_only_copy() {
    let cluster = TestCluster::new(json!({"session_storage": "redis"}));
    let mut browser = TestBrowser::default();
    cluster.settle().await;
    cluster.network().silent.insert(2);
    browser.log_in(cluster.node(2), "/").await.assert_forwarded();
    for status in [503, 503, 302] {
        sleep(Duration::from_secs(400)).await;
        assert_eq!(browser.open(cluster.node(0), "/").await.status, status);
    }
}
