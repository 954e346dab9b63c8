//! Random sequences of requests, logouts, restarts, lost calls and pauses, which must obey the laws of sessions:
//!
//! 1. The provider gets no refresh token twice.
//! 2. Until its logout or a timeout, a session passes at every node.
//! 3. After a timeout or a logout it passes nowhere.
//! 4. The cookies of a session leave half of a header line to others.
//! 5. No file has a token, and no record with tokens outlasts its session by much.
//!
//! One node always runs, and at most three calls in a row are lost.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use http::Method;
use serde_json::{Value, json};
use tidegate_core::testing::search::Seeds;
use tokio::time::{sleep, timeout};

use crate::openid_connect::tests::cluster::{NODES, SeededRandom, TestCluster};
use crate::openid_connect::tests::gateway::TestBrowser;
use crate::openid_connect::tests::provider::groups;
use crate::testing::ExchangeFixture;

const MOVES: usize = 60;
const IDLING_S: u64 = 900;
const ABSOLUTE_S: u64 = 2_500;
/// A cookie is not rewritten for each request, so its time of last use may be this many seconds behind.
const USE_LAG_S: u64 = 70;

struct SessionWorld {
    cluster: TestCluster,
    random: SeededRandom,
    users: Vec<TestUser>,
    /// The seed and the moves, for the message of a failure.
    story: String,
}

struct TestUser {
    browser: TestBrowser,
    login_s: u64,
    used_s: u64,
    is_logged_out: bool,
}

#[test]
fn sessions_obey_their_laws_under_random_moves() {
    for seed in Seeds::search(0..12) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        runtime.block_on(async { SessionWorld::new(seed).run().await });
    }
}

impl SessionWorld {
    fn new(seed: u64) -> Self {
        let storage = if seed.is_multiple_of(3) { "redis" } else { "cookie" };
        let config =
            json!({"session_storage": storage, "session_absolute_timeout": ABSOLUTE_S, "logout_uri_suffix": "/logout"});
        let cluster = TestCluster::new(config);
        cluster.network().random = SeededRandom(!seed);
        let story = format!("seed {seed}");
        Self { cluster, random: SeededRandom(seed), users: Vec::new(), story }
    }

    async fn run(mut self) {
        for _ in 0..MOVES {
            self.make_move().await;
            let calls = self.cluster.provider.state().calls.clone();
            let used: Vec<_> = calls.iter().filter_map(|(_, arguments)| arguments.get("refresh_token")).collect();
            assert_eq!(BTreeSet::from_iter(&used).len(), used.len(), "law 1: {}", self.story);
        }
        sleep(Duration::from_secs(ABSOLUTE_S + 200)).await;
        for node in self.cluster.running() {
            let (records, now_s) = (self.cluster.replica(node).changed_after(0).0, self.cluster.provider.now_s());
            assert!(
                records.iter().all(|record| record.has_ended() || record.head.expires_s <= now_s),
                "law 5: {}",
                self.story
            );
            self.cluster.kill(node);
        }
        assert!(!String::from_utf8_lossy(&self.cluster.files.concat()).contains("refresh"), "law 5: {}", self.story);
    }

    async fn make_move(&mut self) {
        let (running, any_node) = (self.cluster.running(), self.random.below(NODES));
        let node = running[self.random.below(running.len())];
        // One of the last two users, because the sessions of earlier ones soon end.
        let user = self.users.len().checked_sub(1 + self.random.below(2));
        let choice = self.random.below(20);
        self.story +=
            &format!("\n{choice} at {}: node {node} or {any_node}, user {user:?}", self.cluster.provider.now_s());
        match (choice, user) {
            (0..=6, Some(user)) => self.send_parallel_requests(user).await,
            (7, Some(user)) => {
                let (mut leaving, patience) = (self.users[user].browser.clone(), self.random.below(90) as u64);
                drop(timeout(Duration::from_millis(patience), leaving.open(self.cluster.node(node), "/")).await);
                self.send_parallel_requests(user).await;
            }
            (8, Some(user)) => {
                let mut logout = ExchangeFixture::get("/logout");
                logout.request.method = Method::POST;
                // The user's browser stands for a copy of the cookies.
                let visit = self.users[user].browser.clone().send(self.cluster.node(node), logout).await;
                assert!(visit.location().contains("/logout?"), "{}", self.story);
                self.users[user].is_logged_out = true;
                self.send_parallel_requests(user).await;
            }
            (0..=9, _) => self.log_in(node).await,
            (10..=13, _) => {
                self.cluster.settle().await;
                sleep(Duration::from_secs([5, 70, 245, 245, 301, 301, 650, 1_000][self.random.below(8)])).await;
            }
            (14, _) => self.cluster.provider.state().id_claims = [Value::Null, groups(200)][any_node % 2].clone(),
            (15, _) => self.cluster.network().losses = (0..=any_node).map(|_| self.random.below(2) == 0).collect(),
            _ if !running.contains(&any_node) => {
                if self.random.below(2) == 0 {
                    self.cluster.files[any_node].clear();
                }
                self.cluster.start(any_node);
            }
            _ if running.len() == 1 => {}
            (16, _) => {
                self.cluster.settle().await;
                self.cluster.kill(any_node);
            }
            _ => self.cluster.stop(any_node).await,
        }
    }

    async fn log_in(&mut self, node: usize) {
        let mut browser = TestBrowser::default();
        browser.log_in(self.cluster.node(node), "/").await.assert_forwarded();
        let now_s = self.cluster.provider.now_s();
        self.users.push(TestUser { browser, login_s: now_s, used_s: now_s, is_logged_out: false });
    }

    /// Sends the same cookies to random nodes within some milliseconds. The responses arrive in any order.
    async fn send_parallel_requests(&mut self, user: usize) {
        let Self { cluster, random, users, story } = self;
        let (user, running, now_s) = (&mut users[user], cluster.running(), cluster.provider.now_s());
        let targets: Vec<_> =
            (0..=random.below(6)).map(|_| (running[random.below(running.len())], random.below(60))).collect();
        let send = async |node: usize, delay_ms: usize| {
            sleep(Duration::from_millis(delay_ms as u64)).await;
            (node, user.browser.clone().open(cluster.node(node), "/").await)
        };
        let mut visits = join_all(targets.into_iter().map(|(node, delay_ms)| send(node, delay_ms))).await;
        let (idle_s, age_s) = (now_s - user.used_s, now_s - user.login_s);
        let is_live = !user.is_logged_out && idle_s < IDLING_S - USE_LAG_S && age_s < ABSOLUTE_S - 5;
        let is_over = idle_s > IDLING_S + 5 || age_s > ABSOLUTE_S + 5;
        while !visits.is_empty() {
            let (node, visit) = visits.swap_remove(random.below(visits.len()));
            let is_ended = is_over || user.is_logged_out;
            assert!(visit.status == 0 || !is_live, "law 2: {} {} at {node}: {story}", visit.status, visit.text);
            assert!(visit.status == 302 || !is_ended, "law 3: {} at {node}: {story}", visit.status);
            if visit.status == 0 {
                user.used_s = cluster.provider.now_s();
                user.browser.receive(&visit);
                assert!(user.browser.cookies_len() <= 4_096, "law 4: {story}");
            }
        }
    }
}
