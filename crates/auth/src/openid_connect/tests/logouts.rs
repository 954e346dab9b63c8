//! A logout holds through floods, refreshes that run meanwhile, and starts beside silent or older nodes.

use std::time::Duration;

use futures_util::future::join;
use serde_json::json;
use tidegate_core::plugin::tools::sessions::logouts::SessionStanding;
use tidegate_core::plugin::tools::sessions::marks::SessionLogin;
use tidegate_proto::call::messages::{SessionHead, SessionQuery};
use tokio::time::sleep;
use uuid::Uuid;

use crate::openid_connect::tests::cluster::TestCluster;
use crate::openid_connect::tests::gateway::{TestBrowser, TestGateway};

fn community() -> TestCluster {
    TestCluster::configured(|gateway| gateway.with_community(&json!({})))
}

/// Returns a browser with a session, and one with a copy of a cookie from before its logout.
async fn live_and_ended(gateway: &TestGateway) -> [TestBrowser; 2] {
    let mut browsers = [TestBrowser::default(), TestBrowser::default()];
    for browser in &mut browsers {
        browser.log_in(gateway, "/").await;
    }
    browsers[1].clone().open(gateway, "/logout").await;
    browsers
}

async fn statuses(browsers: &[TestBrowser; 2], gateway: &TestGateway) -> [u16; 2] {
    let [mut live, mut ended] = browsers.clone();
    [live.open(gateway, "/").await.status, ended.open(gateway, "/").await.status]
}

#[tokio::test(start_paused = true)]
async fn a_flood_of_logouts_neither_revives_nor_ends_the_session_of_another_user() {
    let cluster = community();
    let browsers = live_and_ended(cluster.node(0)).await;
    sleep(Duration::from_secs(70)).await;

    let replica = cluster.replica(0);
    let now_s = cluster.provider.now_s();
    let login = |number: u64| SessionLogin {
        mark_id: Uuid::from_u64_pair(1, number),
        user: Uuid::nil(),
        login_s: now_s - 66 + number / 1_000,
    };
    for number in 0..66_000 {
        drop(replica.log_out(&login(number), now_s));
    }

    assert_eq!(statuses(&browsers, cluster.node(0)).await, [0, 302]);
    assert!(replica.changed_after(0).0.len() <= 65_536);
    assert!((0..66_000).all(|number| replica.standing(&login(number), now_s) == SessionStanding::Ended));
}

#[tokio::test(start_paused = true)]
async fn a_node_reads_all_pages_of_logouts_and_one_cutoff_replaces_them_after_the_longest_timeout() {
    let cluster = community();
    let login_s = cluster.provider.now_s();
    let login = |number| SessionLogin { mark_id: Uuid::from_u64_pair(1, number), user: Uuid::nil(), login_s };
    for number in 0..5_000 {
        drop(cluster.replica(0).log_out(&login(number), login_s));
    }
    let replica = cluster.replica(1);
    replica.catch_up("0", login_s).await;
    assert_eq!(replica.changed_after(0).0.len(), 5_000);

    let later_s = login_s + 87_000;
    drop(replica.log_out(&SessionLogin { login_s: later_s, ..login(5_000) }, later_s));
    assert_eq!(replica.changed_after(0).0.len(), 2);
    assert_eq!(replica.standing(&login(0), later_s), SessionStanding::Ended);
}

#[tokio::test(start_paused = true)]
async fn the_logouts_of_a_release_without_stamps_outlast_their_expiry_and_a_full_memory() {
    let cluster = community();
    let replica = cluster.replica(0);
    let login_s = cluster.provider.now_s();
    let ids = [1, 2, 3, 4].map(Uuid::from_u128);
    replica.set_marks_max(2);
    for (now_s, id) in (login_s..).zip(ids) {
        let mark = SessionHead { id, version: SessionHead::ENDED, expires_s: now_s + 900 };
        replica.answer(SessionQuery::Offer(vec![mark]), now_s);
    }

    for (login_s, mark_id) in (login_s..).zip(ids) {
        let login = SessionLogin { mark_id, user: mark_id, login_s };
        assert_eq!(replica.standing(&login, login_s + 1_000), SessionStanding::Ended);
    }
}

#[tokio::test(start_paused = true)]
async fn a_starting_node_asks_peers_of_either_release_and_admits_nobody_while_they_are_silent() {
    for lacks_logouts in [false, true] {
        let mut cluster = community();
        cluster.network().lacks_logouts = lacks_logouts;
        cluster.kill(2);
        let browsers = live_and_ended(cluster.node(0)).await;

        cluster.start(2);
        cluster.network().silent.insert(2);
        assert_eq!(statuses(&browsers, cluster.node(2)).await, [503, 503]);
        cluster.network().silent.clear();
        assert_eq!(statuses(&browsers, cluster.node(2)).await, [0, 302]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_suspended_asks_its_peers() {
    let cluster = community();
    sleep(Duration::from_secs(5)).await;
    cluster.settle().await;
    assert!(cluster.replica(2).watch_peers(cluster.provider.now_s()).is_empty());

    cluster.network().silent.insert(2);
    let browsers = live_and_ended(cluster.node(0)).await;
    sleep(Duration::from_secs(5)).await;
    cluster.network().silent.clear();
    assert_eq!(statuses(&browsers, cluster.node(2)).await, [0, 302]);
}

#[tokio::test(start_paused = true)]
async fn a_logout_during_a_refresh_on_any_node_and_route_leaves_no_valid_refresh_token() {
    let cluster = community();
    let revoking = TestGateway::keeping(&cluster.provider, None, cluster.replica(0));
    let revoking = revoking.with_community(&json!({"revoke_tokens_on_logout": "yes"}));
    for round in 0..60 {
        let mut browser = TestBrowser::default();
        browser.log_in(cluster.node(0), "/").await;
        sleep(Duration::from_secs(301)).await;
        cluster.settle().await;

        let visit = async |gateway: &TestGateway, path: &str, delay_ms: usize| {
            sleep(Duration::from_millis(delay_ms as u64)).await;
            browser.clone().open(gateway, path).await
        };
        join(visit(cluster.node(round % 2), "/", 90), visit(&revoking, "/logout", 3 * round)).await;

        let state = cluster.provider.state();
        let is_revoked =
            |token| state.calls.iter().any(|(name, form)| name == "revoke" && form.get("token") == Some(token));
        assert!(state.refresh_tokens.iter().all(is_revoked), "round {round}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_logout_on_a_route_with_short_timeouts_holds_on_one_that_is_added_later() {
    let short = json!({"session_absolute_timeout": 5, "logout_uri_suffix": "/logout", "logout_methods": ["GET"]});
    let cluster = TestCluster::new(short);
    let browsers = live_and_ended(cluster.node(0)).await;
    sleep(Duration::from_secs(70)).await;

    let long = TestGateway::keeping(&cluster.provider, None, cluster.replica(1)).with(json!({}));
    assert_eq!(statuses(&browsers, &long).await, [0, 302]);
}

#[tokio::test(start_paused = true)]
async fn the_first_format_of_stamps_opens() {
    let file = std::fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/releases/logouts-1.bin")).unwrap();
    let replica = community().replica(0);
    assert!(replica.restore(&file, 4_000));
    for (mark, user, login_s, has_ended) in
        [(1, 7, 3_000, true), (2, 4_100, 2_000, true), (2, 7, 2_001, false), (2, 8, 1_000, true), (2, 8, 1_001, false)]
    {
        let login = SessionLogin { mark_id: Uuid::from_u128(mark), user: Uuid::from_u128(user), login_s };
        assert_eq!(replica.standing(&login, 4_000) == SessionStanding::Ended, has_ended, "{login:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_answer_of_another_starting_node_does_not_replace_that_of_a_member() {
    let mut cluster = community();
    sleep(Duration::from_secs(5)).await;
    cluster.settle().await;
    cluster.kill(1);
    cluster.kill(2);
    let [mut live, mut ended] = live_and_ended(cluster.node(0)).await;

    cluster.start(1);
    cluster.start(2);
    live.open(cluster.node(2), "/").await.assert_forwarded();
    cluster.network().silent.insert(0);
    assert_eq!(ended.open(cluster.node(2), "/").await.status, 503);
}
