//! The laws of logouts, under random logins, logouts, floods, changes of timeouts, restarts, new disks and partitions:
//!
//! 1. Revoked stays revoked. After a logout, no copy of the cookie passes on any route of a node that has received the
//!    logout, is connected to such a node, or starts beside such nodes.
//! 2. Bystanders are served. Until its logout or its timeout, the session of a user who sends no flood passes everywhere.

mod cluster;

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use http::Method;
use tidegate_base::random::Random;
use tidegate_core::testing::search::Seeds;
use tokio::time::sleep;

use crate::session::simulation::cluster::{DISCOVERY_MAX_MS, MARKS_MAX, NODES, RouteTimeouts, SessionCluster};

/// Below `MARKS_MAX`, so that only floods fill the memory.
const MOVES: usize = 30;
const DAY_S: u64 = 86_400;
const SHORT: RouteTimeouts = (0, 5);
/// Renews a cookie that is 75 to 100 s old.
const RENEWING: RouteTimeouts = (100, DAY_S);
const LONG: RouteTimeouts = (0, 2 * DAY_S);
const ROUTES: [RouteTimeouts; 3] = [SHORT, RENEWING, LONG];
const ENDLESS: RouteTimeouts = (0, 0);
const FLOODING_USER: u128 = 1_000;

struct LogoutWorld {
    cluster: SessionCluster,
    random: Random,
    sessions: Vec<TrackedSession>,
    /// The route with the longest timeouts.
    longest: RouteTimeouts,
    /// The seed and the moves, for the message of a failure.
    story: String,
}

struct TrackedSession {
    user: u128,
    login_s: u64,
    /// The first cookie, and the one after all renewals.
    cookies: [String; 2],
    /// The nodes that must have the logout; `None` before it.
    holders: Option<BTreeSet<usize>>,
}

#[test]
fn revoked_stays_revoked_and_bystanders_are_served_under_random_moves() {
    for seed in Seeds::search(0..40) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        runtime.block_on(run(seed));
    }
}

async fn run(seed: u64) {
    let cluster = SessionCluster::new(seed);
    let story = format!("SEED={seed}");
    let mut world = LogoutWorld { cluster, random: Random(seed), sessions: Vec::new(), longest: LONG, story };
    for _ in 0..MOVES {
        world.make_move().await;
        let running = world.cluster.network().running();
        if let Some(&node) = running.get(world.random.below(running.len())) {
            world.check(node, &[]).await;
        }
    }
}

impl LogoutWorld {
    async fn make_move(&mut self) {
        let running = self.cluster.network().running();
        let Some(&node) = running.get(self.random.below(running.len())) else { return self.start_nodes().await };
        match self.random.below(30) {
            0..=4 => self.log_in(node).await,
            5..=10 => self.log_out(node).await,
            11 => self.flood(node).await,
            12..=15 => self.kill(node),
            16..=19 => self.start_nodes().await,
            20..=23 => {
                let is_split = self.random.chance(0.5);
                let sides = [(); NODES].map(|()| is_split && self.random.chance(0.5));
                self.story += &format!("\nthe sides are {sides:?}");
                self.cluster.partition(sides);
            }
            24..=26 => self.jump(node).await,
            27 => {
                self.story += "\nthree calls fail";
                self.cluster.network().losses = 3;
            }
            28 => {
                self.story += "\na route without timeouts is added";
                self.longest = ENDLESS;
            }
            _ => self.settle().await,
        }
    }

    async fn log_in(&mut self, node: usize) {
        let user = self.sessions.len() as u128 + 1;
        self.story += &format!("\nuser {user} logs in at node {node}");
        let login_s = self.cluster.network().now_s();
        let cookie =
            self.cluster.send(&*self.cluster.plugin(node, LONG), Method::GET, user, None).await.cookie.unwrap();
        self.sessions.push(TrackedSession { user, login_s, cookies: [cookie.clone(), cookie], holders: None });
    }

    async fn log_out(&mut self, node: usize) {
        // A logout reaches the peers that its node has found.
        sleep(Duration::from_millis(DISCOVERY_MAX_MS)).await;
        let Some(session) = self.sessions.iter_mut().rfind(|session| session.holders.is_none()) else { return };
        let route = ROUTES[self.random.below(ROUTES.len())];
        let cookie = &session.cookies[self.random.below(2)];
        let reply =
            self.cluster.send(&*self.cluster.plugin(node, route), Method::POST, session.user, Some(cookie)).await;

        if reply.cookie.as_deref() == Some("session=") {
            self.story += &format!("\nuser {} logs out at node {node}, route {route:?}", session.user);
            session.holders = Some(BTreeSet::from_iter(self.cluster.network().connected(node)));
        }
    }

    async fn flood(&mut self, node: usize) {
        self.story += &format!("\na flood at node {node}");
        let plugin = self.cluster.plugin(node, LONG);
        let login_s = self.cluster.network().now_s();
        let log_in_and_out = async |_| {
            let cookie = self.cluster.send(&*plugin, Method::GET, FLOODING_USER, None).await.cookie.unwrap();
            sleep(Duration::from_millis(DISCOVERY_MAX_MS)).await;
            self.cluster.send(&*plugin, Method::POST, FLOODING_USER, Some(&cookie)).await;
            cookie
        };
        let cookies = join_all((0..=MARKS_MAX).map(log_in_and_out)).await;

        let cookies = [cookies[0].clone(), cookies[MARKS_MAX].clone()];
        let holders = Some(BTreeSet::from_iter(self.cluster.network().connected(node)));
        self.sessions.push(TrackedSession { user: FLOODING_USER, login_s, cookies, holders });
    }

    fn kill(&mut self, node: usize) {
        self.story += &format!("\nnode {node} stops");
        self.cluster.kill(node);
        if self.random.chance(0.4) {
            self.story += " and loses its disk";
            self.cluster.files[node].clear();
            for holders in self.sessions.iter_mut().filter_map(|session| session.holders.as_mut()) {
                holders.remove(&node);
            }
        }
    }

    async fn start_nodes(&mut self) {
        let running = self.cluster.network().running();
        let starting: Vec<_> = (0..NODES).filter(|node| !running.contains(node) && self.random.chance(0.8)).collect();
        let Some(&first) = starting.first() else { return };
        self.story += &format!("\nthe nodes {starting:?} start");

        let neighbours = self.cluster.network().reachable(first);
        for node in starting {
            self.cluster.start(node, &ROUTES);
        }
        self.check(first, &neighbours).await;
    }

    /// Moves the clocks, and lets all users visit the route that renews cookies.
    async fn jump(&mut self, node: usize) {
        let seconds = [76, 76, DAY_S, 3 * DAY_S][self.random.below(4)];
        self.story += &format!("\n{seconds} s pass");
        self.cluster.network().jumped_s += seconds;

        let plugin = self.cluster.plugin(node, RENEWING);
        for TrackedSession { user, cookies: [_, newest], .. } in &mut self.sessions {
            if let Some(renewed) = self.cluster.send(&*plugin, Method::GET, *user, Some(newest)).await.cookie {
                *newest = renewed;
            }
        }
    }

    /// Waits until each logout must have reached all nodes that are connected to one of its holders.
    async fn settle(&mut self) {
        self.story += "\nthe nodes settle";
        sleep(Duration::from_secs(8)).await;
        let network = self.cluster.network();
        for holders in self.sessions.iter_mut().filter_map(|session| session.holders.as_mut()) {
            let running = network.running().into_iter().filter(|node| holders.contains(node));
            let reached: Vec<_> = running.flat_map(|node| network.connected(node)).collect();
            holders.extend(reached);
        }
    }

    /// Sends all cookies to a node at once. `neighbours` are the nodes beside which it has just started.
    async fn check(&self, node: usize, neighbours: &[usize]) {
        self.cluster.announce_members();
        let plugin = self.cluster.plugin(node, self.longest);
        let connected = self.cluster.network().connected(node);
        let now_s = self.cluster.network().now_s();

        let check = async |session: &TrackedSession, cookie: &str| {
            let user = session.user;
            let is_admitted = self.cluster.send(&*plugin, Method::GET, user, Some(cookie)).await.is_admitted;
            if let Some(holders) = &session.holders {
                let holds = |node| holders.contains(node);
                let is_known = connected.iter().any(holds) || (!neighbours.is_empty() && neighbours.iter().all(holds));
                assert!(!(is_admitted && is_known), "law 1: node {node} admits user {user}: {}", self.story);
            } else if now_s - session.login_s < LONG.1 {
                assert!(is_admitted, "law 2: node {node} refuses user {user}: {}", self.story);
            }
        };
        let checks = self.sessions.iter().flat_map(|session| session.cookies.each_ref().map(|it| check(session, it)));
        join_all(checks).await;
    }
}
