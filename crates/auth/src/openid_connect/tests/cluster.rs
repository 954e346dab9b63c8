//! Nodes that share sessions through a network in memory, which can lose calls.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use serde_json::Value;
use tidegate_core::plugin::tools::sessions::file::{FILE_HEADER, encode_record};
use tidegate_core::plugin::tools::sessions::peers::{PeerProcess, SessionPeers};
use tidegate_core::plugin::tools::sessions::replica::{SessionOptions, SessionReplica};
use tidegate_proto::call::CallError;
use tidegate_proto::call::messages::{LogoutAnswer, LogoutQuery, SessionAnswer, SessionQuery};
use tidegate_proto::call::topics::SESSIONS;
use tokio::time::sleep;

use crate::openid_connect::tests::gateway::TestGateway;
use crate::openid_connect::tests::provider::MockProvider;

pub(super) const NODES: usize = 3;

pub(super) struct TestCluster {
    pub(super) provider: MockProvider,
    /// Adds the plugin to a node that starts.
    configure: Box<dyn Fn(TestGateway) -> TestGateway>,
    gateways: [Option<TestGateway>; NODES],
    /// The file of each node, as of its last stop.
    pub(super) files: [Vec<u8>; NODES],
    network: Arc<Mutex<TestNetwork>>,
}

#[derive(Default)]
pub(super) struct TestNetwork {
    replicas: [Option<Arc<SessionReplica>>; NODES],
    processes: [u64; NODES],
    /// The next calls fail; with `true` after they had their effect.
    pub(super) losses: Vec<bool>,
    /// Nodes that are members, and that no call reaches.
    pub(super) silent: BTreeSet<usize>,
    /// Nodes of a release without the call.
    pub(super) old: BTreeSet<usize>,
    /// Whether the peers are of a release without the call `logouts`.
    pub(super) lacks_logouts: bool,
    /// Decides the delay of the next call.
    pub(super) random: SeededRandom,
}

#[derive(Default)]
pub(super) struct SeededRandom(pub(super) u64);

struct TestPeers {
    node: usize,
    process: u64,
    network: Arc<Mutex<TestNetwork>>,
    provider: MockProvider,
}

impl SeededRandom {
    pub(super) fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }
}

impl TestCluster {
    pub(super) fn new(config: Value) -> Self {
        Self::configured(move |gateway| gateway.with(config.clone()))
    }

    pub(super) fn configured(configure: impl Fn(TestGateway) -> TestGateway + 'static) -> Self {
        let mut cluster = Self {
            provider: MockProvider::new(),
            configure: Box::new(configure),
            gateways: Default::default(),
            files: Default::default(),
            network: Arc::default(),
        };
        (0..NODES).for_each(|node| cluster.start(node));
        cluster
    }

    pub(super) fn network(&self) -> MutexGuard<'_, TestNetwork> {
        self.network.lock().unwrap()
    }

    pub(super) fn node(&self, node: usize) -> &TestGateway {
        self.gateways[node].as_ref().unwrap()
    }

    pub(super) fn replica(&self, node: usize) -> Arc<SessionReplica> {
        self.node(node).tools.tasks.sessions()
    }

    pub(super) fn running(&self) -> Vec<usize> {
        (0..NODES).filter(|node| self.gateways[*node].is_some()).collect()
    }

    pub(super) fn start(&mut self, node: usize) {
        let process = self.network().processes[node];
        let peers = TestPeers { node, process, network: Arc::clone(&self.network), provider: self.provider.clone() };
        let options = SessionOptions { knows_all_nodes: true, ..SessionOptions::default() };
        let replica = SessionReplica::new(options, Some(Arc::new(peers)));
        replica.restore(&self.files[node], self.provider.now_s());
        self.network().replicas[node] = Some(Arc::clone(&replica));
        self.gateways[node] = Some((self.configure)(TestGateway::keeping(&self.provider, None, replica)));
    }

    pub(super) async fn stop(&mut self, node: usize) {
        self.replica(node).hand_over(self.provider.now_s()).await;
        self.kill(node);
    }

    pub(super) fn kill(&mut self, node: usize) {
        self.files[node] = FILE_HEADER.to_vec();
        let (records, _) = self.replica(node).changed_after(0);
        self.files[node].extend(records.iter().flat_map(encode_record));
        self.gateways[node] = None;

        let mut network = self.network();
        network.replicas[node] = None;
        network.processes[node] += 1;
    }

    /// Does what the nodes do in the background within seconds.
    pub(super) async fn settle(&self) {
        let replicas: Vec<_> = self.running().into_iter().map(|node| self.replica(node)).collect();
        let peers = Vec::from_iter(self.running().iter().map(ToString::to_string));
        let pairs = replicas.iter().flat_map(|replica| peers.iter().map(move |peer| (replica, peer)));
        join_all(pairs.map(|(replica, peer)| replica.catch_up(peer, self.provider.now_s()))).await;
        join_all(replicas.iter().map(|replica| replica.hand_over(self.provider.now_s()))).await;
    }
}

impl SessionPeers for TestPeers {
    fn members(&self) -> Vec<PeerProcess> {
        let network = self.network.lock().unwrap();
        let peers = (0..NODES).filter(|node| *node != self.node && network.replicas[*node].is_some());
        peers.map(|node| (node.to_string(), network.processes[node])).collect()
    }

    fn ask(&self, node_id: &str, query: &SessionQuery) -> BoxFuture<'static, Result<SessionAnswer, CallError>> {
        let query = SESSIONS.read_request(SESSIONS.write_request(query).unwrap()).unwrap();
        self.call(node_id, query, SessionReplica::answer)
    }

    fn ask_logouts(&self, node_id: &str, query: &LogoutQuery) -> BoxFuture<'static, Result<LogoutAnswer, CallError>> {
        if self.network.lock().unwrap().lacks_logouts {
            return Box::pin(async { Err(CallError::Unknown) });
        }
        self.call(node_id, query.clone(), SessionReplica::answer_logouts)
    }
}

impl TestPeers {
    fn call<Query: Send + 'static, Answer: Send + 'static>(
        &self,
        node_id: &str,
        query: Query,
        answer: fn(&SessionReplica, Query, u64) -> Answer,
    ) -> BoxFuture<'static, Result<Answer, CallError>> {
        let (peer, mut network) = (node_id.parse::<usize>().unwrap(), self.network.lock().unwrap());
        let is_cut = network.processes[self.node] != self.process
            || [self.node, peer].iter().any(|node| network.silent.contains(node));
        let (replica, is_old) = (network.replicas[peer].clone().filter(|_| !is_cut), network.old.contains(&peer));
        let [there, back] = [(); 2].map(|()| Duration::from_millis(network.random.below(30) as u64));
        let (loss, provider) = (network.losses.pop(), self.provider.clone());
        Box::pin(async move {
            sleep(there).await;
            let replica = replica.filter(|_| loss != Some(false)).ok_or(CallError::Busy)?;
            if is_old {
                return Err(CallError::Unknown);
            }
            let answer = answer(&replica, query, provider.now_s());
            sleep(back).await;
            if loss.is_some() { Err(CallError::Lost) } else { Ok(answer) }
        })
    }
}
