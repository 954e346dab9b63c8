//! Nodes with the replica of sessions and routes with the plugin `session`, on a paused clock and a network in memory.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use http::Method;
use serde_json::json;
use tidegate_base::random::Random;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::directory::CredentialRef;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::tools::sessions::file::{FILE_HEADER, encode_record};
use tidegate_core::plugin::tools::sessions::peers::{PeerProcess, SessionPeers};
use tidegate_core::plugin::tools::sessions::replica::{SessionOptions, SessionReplica};
use tidegate_core::plugin::tools::tasks::{BackgroundTask, Tasks, TasksEnded};
use tidegate_core::plugin::{Plugin, Step};
use tidegate_proto::call::CallError;
use tidegate_proto::call::messages::{LogoutAnswer, LogoutQuery, SessionAnswer, SessionQuery};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::testing::{ExchangeFixture, NOW_S, build_with, directory_of, principal};

pub const NODES: usize = 4;
pub const MARKS_MAX: usize = 32;
/// Longest time in ms in which a starting node finds a peer.
pub const DISCOVERY_MAX_MS: u64 = 1_500;

/// The rolling and the absolute timeout of a route in seconds; 0: unlimited.
pub type RouteTimeouts = (u64, u64);

pub struct SessionCluster {
    network: Arc<Mutex<SessionNetwork>>,
    tasks: [JoinSet<()>; NODES],
    pub files: [Vec<u8>; NODES],
}

pub struct SessionNetwork {
    replicas: [Option<Arc<SessionReplica>>; NODES],
    processes: [u64; NODES],
    /// The side of a partition on which each node is.
    sides: [bool; NODES],
    found_at: [[Instant; NODES]; NODES],
    /// Number of the next calls that fail.
    pub losses: usize,
    /// Seconds by which all clocks have jumped.
    pub jumped_s: u64,
    started_at: Instant,
    random: Random,
}

/// The result of a request.
pub struct Reply {
    pub is_admitted: bool,
    pub cookie: Option<String>,
}

struct NodeLinks(usize, Arc<Mutex<SessionNetwork>>);

struct NodeTasks(Arc<SessionReplica>);

impl SessionCluster {
    pub fn new(seed: u64) -> Self {
        let network = SessionNetwork {
            replicas: Default::default(),
            processes: [0; NODES],
            sides: [false; NODES],
            found_at: [[Instant::now(); NODES]; NODES],
            losses: 0,
            jumped_s: 0,
            started_at: Instant::now(),
            random: Random(!seed),
        };
        Self { network: Arc::new(Mutex::new(network)), tasks: Default::default(), files: Default::default() }
    }

    pub fn network(&self) -> MutexGuard<'_, SessionNetwork> {
        self.network.lock().unwrap()
    }

    pub fn start(&mut self, node: usize, routes: &[RouteTimeouts]) {
        let links = NodeLinks(node, self.network.clone());
        let replica = SessionReplica::new(SessionOptions::default(), Some(Arc::new(links)));
        replica.set_marks_max(MARKS_MAX);
        replica.restore(&self.files[node], self.network().now_s());
        self.network().add(node, replica.clone());
        for route in routes {
            self.plugin(node, *route);
        }

        let network = self.network.clone();
        self.tasks[node].spawn(async move {
            loop {
                let now_s = network.lock().unwrap().now_s();
                let unread = replica.watch_peers(now_s);
                let pulls = join_all(unread.iter().map(|(peer, _)| replica.catch_up(peer, now_s)));
                tokio::join!(pulls, replica.reconcile(now_s), sleep(Duration::from_secs(1)));
            }
        });
    }

    pub fn kill(&mut self, node: usize) {
        let replica = self.network().replicas[node].take().unwrap();
        self.tasks[node].abort_all();
        self.files[node] = FILE_HEADER.to_vec();
        self.files[node].extend(replica.changed_after(0).0.iter().flat_map(encode_record));
        self.announce_members();
    }

    pub fn partition(&self, sides: [bool; NODES]) {
        self.network().sides = sides;
        self.announce_members();
    }

    pub fn plugin(&self, node: usize, (rolling, absolute): RouteTimeouts) -> Box<dyn Plugin> {
        let replica = self.network().replicas[node].clone().unwrap();
        let config =
            json!({"secret": "s", "idling_timeout": 0, "rolling_timeout": rolling, "absolute_timeout": absolute});
        build_with("session", config, &Tools { tasks: Arc::new(NodeTasks(replica)), ..Tools::none() }).unwrap()
    }

    /// Sends a request. `POST` logs out. Without a cookie, another plugin identifies the user.
    pub async fn send(&self, plugin: &dyn Plugin, method: Method, user: u128, cookie: Option<&str>) -> Reply {
        let consumer = principal(user, None, None);
        let directory = Arc::new(directory_of(&[&consumer], &[]));
        let fixture = ExchangeFixture::get("/?session_logout").with_directory(&directory);
        let mut fixture = fixture.with_header("cookie", cookie.unwrap_or_default());
        fixture.request.method = method;
        let mut exchange = fixture.exchange();
        exchange.now_s = self.network().now_s();

        if let Step::Wait(wait) = plugin.access(&mut exchange) {
            drop(wait.await(&mut exchange));
        }
        if cookie.is_none() {
            exchange.consumer = Some(&consumer);
            exchange.credential = Some(CredentialRef { id: consumer.id });
        }

        let mut head = ResponseHead::default();
        plugin.header_filter(&mut exchange, &mut head);
        let cookie = head.headers.get("set-cookie").and_then(|value| value.to_str().ok()?.split(';').next());
        Reply { is_admitted: exchange.consumer.is_some(), cookie: cookie.map(str::to_owned) }
    }

    /// Does what the event about changed members does on each node.
    pub fn announce_members(&self) {
        let replicas = self.network().replicas.clone();
        let now_s = self.network().now_s();
        for replica in replicas.iter().flatten() {
            replica.watch_peers(now_s);
        }
    }
}

impl Drop for SessionCluster {
    /// The replicas and the network refer to each other.
    fn drop(&mut self) {
        if let Ok(mut network) = self.network.lock() {
            network.replicas = Default::default();
        }
    }
}

impl SessionNetwork {
    pub fn now_s(&self) -> u64 {
        NOW_S + self.jumped_s + self.started_at.elapsed().as_secs()
    }

    pub fn running(&self) -> Vec<usize> {
        (0..NODES).filter(|node| self.replicas[*node].is_some()).collect()
    }

    /// Returns the running nodes on the same side of the partition.
    pub fn reachable(&self, node: usize) -> Vec<usize> {
        self.running().into_iter().filter(|peer| self.sides[*peer] == self.sides[node]).collect()
    }

    /// Returns the node, and the peers to which it has a connection.
    pub fn connected(&self, node: usize) -> Vec<usize> {
        let is_found = |peer: &usize| *peer == node || self.found_at[node][*peer] <= Instant::now();
        self.reachable(node).into_iter().filter(is_found).collect()
    }

    fn add(&mut self, node: usize, replica: Arc<SessionReplica>) {
        self.replicas[node] = Some(replica);
        self.processes[node] += 1;
        for peer in 0..NODES {
            let found_at = Instant::now() + Duration::from_millis(self.random.between(0, DISCOVERY_MAX_MS));
            self.found_at[node][peer] = found_at;
            self.found_at[peer][node] = found_at;
        }
    }
}

impl NodeLinks {
    fn call<Query: Send + 'static, Answer: Send + 'static>(
        &self,
        node_id: &str,
        query: Query,
        answer: fn(&SessionReplica, Query, u64) -> Answer,
    ) -> BoxFuture<'static, Result<Answer, CallError>> {
        let peer: usize = node_id.parse().unwrap();
        let mut network = self.1.lock().unwrap();
        let arrives = network.losses == 0 && network.connected(self.0).contains(&peer);
        network.losses = network.losses.saturating_sub(1);

        let replica = network.replicas[peer].clone().filter(|_| arrives);
        let one_way = Duration::from_millis(network.random.between(1, 120));
        let now_s = network.now_s();
        Box::pin(async move {
            sleep(one_way).await;
            let answered = answer(&*replica.ok_or(CallError::Lost)?, query, now_s);
            sleep(one_way).await;
            Ok(answered)
        })
    }
}

impl SessionPeers for NodeLinks {
    fn members(&self) -> Vec<PeerProcess> {
        let network = self.1.lock().unwrap();
        let peers = network.connected(self.0).into_iter().filter(|peer| *peer != self.0);
        peers.map(|peer| (peer.to_string(), network.processes[peer])).collect()
    }

    fn ask(&self, node_id: &str, query: &SessionQuery) -> BoxFuture<'static, Result<SessionAnswer, CallError>> {
        self.call(node_id, query.clone(), SessionReplica::answer)
    }

    fn ask_logouts(&self, node_id: &str, query: &LogoutQuery) -> BoxFuture<'static, Result<LogoutAnswer, CallError>> {
        self.call(node_id, query.clone(), SessionReplica::answer_logouts)
    }
}

impl Tasks for NodeTasks {
    fn spawn(&self, _: &'static str, _: BackgroundTask) -> Result<(), TasksEnded> {
        Err(TasksEnded)
    }

    fn sessions(&self) -> Arc<SessionReplica> {
        self.0.clone()
    }
}
