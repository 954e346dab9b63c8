//! The cluster as this node sees it, in plain values for the Admin API and metrics: members, usage of limits,
//! statistics. The `Cluster` trait provides them.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use tidegate_core::balancer::manual_health::ManualHealth;
use tidegate_limits::checkpoint::persister::{PeerPresence, PersisterPeer};
use tidegate_limits::checkpoint::{Checkpoint, ProcessTable, Total};
use tidegate_limits::counter::{self, AnyPeriod};
#[doc(hidden)]
use tidegate_limits::report::CounterSummary;
#[doc(hidden)]
pub use tidegate_limits::report::CounterSummary as CounterUsage;
pub use tidegate_limits::report::{LimitStats, keep_most_used};
use tidegate_proto::call::{CallError, Priority, Topic};
use tidegate_proto::{Revision, VersionVector};
use tokio::sync::watch;
use uuid::Uuid;

use crate::core::catch_up::PeerProgress;
use crate::core::databases::DatabaseRelation;
use crate::core::member_record::MemberRecord;
use crate::core::refusal::HandshakeRefusal;

/// Extension number in `Hello::extensions` of the machine's host name, UTF-8.
pub const HOSTNAME: u16 = 1;

/// A node of the cluster, as this node sees it.
#[derive(Clone, Debug, PartialEq)]
pub struct Member {
    pub node_id: String,
    pub region: String,
    /// Address at which peers connect, `IP:PORT`; empty for a node that is not configured to have peers.
    pub address: String,
    pub state: MemberState,
    /// Number of the node's process: greater after each restart.
    pub incarnation: u64,
    /// Version of tidegate that the node runs.
    pub version: String,
    pub revision: Revision,
    /// Digest of the node's version vector. Nodes with equal digests have applied the same transactions.
    pub digest: u64,
    /// Round-trip time; `None` before the first measurement, and for this node itself. For an indirect peer, the round
    /// trip of its route, if it has one.
    pub rtt_ms: Option<f64>,
    /// Time in ms since this node or another member last received a frame from the node, or since its discovery if
    /// there was none; 0 for this node itself.
    pub since_last_heard_ms: u64,
    pub reachable: Reachability,
    pub hostname: String,
    /// Whether the node is draining: it reports that it is not ready, but still serves the requests that arrive.
    pub draining: bool,
}

impl Member {
    /// Whether calls reach the node: over a direct link, or along a route through other members.
    pub fn is_callable(&self) -> bool {
        match self.reachable {
            Reachability::Direct => true,
            Reachability::Indirect => self.rtt_ms.is_some(),
            Reachability::None => false,
        }
    }
}

/// Liveness of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MemberState {
    Alive,
    /// No frame has arrived for some seconds, or the node has not connected yet.
    Suspect,
    /// No frame has arrived for so long that the node is assumed to have failed.
    Dead,
    /// The node announced that it leaves the cluster.
    Left,
}

/// Whether frames from a node arrive at this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reachability {
    Direct,
    /// Only other members receive frames from the node. Its configuration, counts and calls pass through them.
    Indirect,
    None,
}

impl Reachability {
    /// Returns the name used in `GET /cluster`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Direct => "direct",
            Self::Indirect => "indirect",
            Self::None => "none",
        }
    }
}

impl MemberState {
    /// Returns the name used in `GET /cluster` and as a metric label.
    pub fn name(self) -> &'static str {
        match self {
            Self::Alive => "alive",
            Self::Suspect => "suspect",
            Self::Dead => "dead",
            Self::Left => "left",
        }
    }
}

/// All members of the cluster at one moment.
#[derive(Clone, Debug, PartialEq)]
pub struct ClusterView {
    pub cluster_id: String,
    /// Node id of this node.
    pub me: String,
    /// Transactions that this node has applied.
    pub vector: VersionVector,
    /// Whether all alive nodes have applied the same transactions, as far as this node knows. If the database is the
    /// only writer, peers may also be ahead of this node, but have to use the same database.
    pub converged: bool,
    /// This node first, then its peers in order of their node ids.
    pub nodes: Vec<Member>,
}

impl ClusterView {
    /// Returns the peers as the keeper of counts needs them.
    pub fn keeper_peers(&self) -> Vec<PersisterPeer> {
        let peer = |member: &Member| {
            let presence = match (member.state, member.reachable) {
                (MemberState::Left, _) => PeerPresence::Left,
                (MemberState::Dead, _) => PeerPresence::Dead,
                (_, Reachability::Indirect) => PeerPresence::Indirect,
                (MemberState::Alive, Reachability::Direct) => PeerPresence::Connected,
                (MemberState::Alive | MemberState::Suspect, _) => PeerPresence::Expected,
            };
            PersisterPeer { node_id: member.node_id.clone(), incarnation: member.incarnation, presence }
        };
        self.nodes.iter().skip(1).map(peer).collect()
    }

    /// Returns the members that stop, or may have ended. They can still be connected, but would lose what they are given.
    pub fn stopping_or_gone(&self) -> Vec<String> {
        let members = self.nodes.iter().filter(|member| member.draining || member.state != MemberState::Alive);
        members.map(|member| member.node_id.clone()).collect()
    }

    /// Whether this node is configured to have peers, even if none is known now.
    pub fn has_mesh(&self) -> bool {
        self.nodes.first().is_some_and(|me| !me.address.is_empty())
    }
}

/// The cluster compared with what it should be.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Attendance {
    /// The members, and as suspect or dead ones all other nodes that should run, however long they have been silent.
    pub view: ClusterView,
    /// The addresses of the seeds. `None` without seeds, and before their first lookup.
    pub seeds: Option<BTreeMap<SocketAddr, SeedState>>,
    /// The ids of pairs of alive nodes that reach each other only through other members.
    pub broken_links: Vec<[String; 2]>,
}

/// What is known about an address of a seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeedState {
    /// It belongs to a node that should run, possibly to this one.
    Member,
    /// Its node has left or was removed.
    Vacated,
    Unknown,
    /// It has been unknown for longer than a machine takes to start or stop.
    Missing,
}

/// Statistics of the cluster layer since the start of the process.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterStats {
    /// By kind of frame: (kind, frames sent, bytes sent, frames received, bytes received).
    pub frames: Vec<(&'static str, u64, u64, u64, u64)>,
    /// (reason, number of refused handshakes)
    pub refused_handshakes: Vec<(&'static str, u64)>,
    /// (reason, number of times that a peer violated the protocol). Most violations close the connection.
    pub protocol_violations: Vec<(&'static str, u64)>,
    /// Number of open connections.
    pub connections: u64,
    /// Requests for missing transactions.
    pub pulls_sent: u64,
    /// Complete configurations received from a peer.
    pub full_transfers: u64,
    /// Number of times that a peer's history of the configuration, with a greater epoch, replaced this node's.
    pub epochs_adopted: u64,
    /// UDP payload bytes to and from all peers.
    pub bytes_sent: u64,
    pub bytes_received: u64,
    pub limits: LimitStats,
}

/// Answers the queries of peers. `calls::CallTable` does that with typed handlers.
pub trait QueryResponder: Send + Sync {
    /// Returns the parts of the answer: JSON texts of at most 1 MB. `topic` and `arguments` come from a peer. An unknown
    /// topic gets no parts.
    fn answer(&self, topic: &str, arguments: &[u8]) -> BoxStream<'static, Vec<u8>>;

    /// Like `answer`, and ends with an error if the answer is not complete.
    fn serve(&self, topic: &str, arguments: Vec<u8>) -> Reports {
        self.answer(topic, &arguments).map(Ok).boxed()
    }

    fn priority(&self, _topic: &str) -> Priority {
        Priority::Normal
    }
}

/// The parts of an answer as they arrive, and then the error unless it is complete.
pub type Reports = BoxStream<'static, Result<Vec<u8>, CallError>>;

/// Wakes a task when a part of the cluster has changed.
#[derive(Default)]
pub struct ClusterChanges(pub(crate) Option<watch::Receiver<()>>);

impl ClusterChanges {
    /// Returns after the first change since the last call, or since the creation.
    pub async fn next(&mut self) {
        if let Some(changes) = &mut self.0
            && changes.changed().await.is_ok()
        {
            return;
        }
        std::future::pending().await
    }
}

/// The answer of a peer to a query: its node id, and the parts as they arrive. Dropping the stream cancels the query.
pub type PeerAnswer = (String, BoxStream<'static, Vec<u8>>);

/// What the other parts of the node, such as the Admin API, can read of the cluster and ask of it. A node without peers
/// implements it as well (`SingleNodeCluster`).
pub trait Cluster: Send + Sync {
    /// Returns the members that this process works with. It drops a dead one after an hour.
    fn view(&self) -> ClusterView;
    /// Returns the cluster as it should be, for the status.
    fn attendance(&self) -> Attendance {
        self.view().into()
    }
    /// Whether a seed has no address yet, so that `attendance` lacks it.
    fn has_unresolved_seed(&self) -> bool {
        false
    }

    /// Returns the records of this node, of all that should run, and of the latest that have ended.
    fn member_records(&self) -> Vec<MemberRecord> {
        Vec::new()
    }
    /// Returns a number that grows when `member_records` change in more than their ages. `member_changes` announces it.
    fn member_records_version(&self) -> u64 {
        0
    }
    /// Adds records from the disk or the database.
    fn merge_member_records(&self, _records: Vec<MemberRecord>) {}
    /// Records in `member_records` that this process leaves.
    fn record_departure(&self) {}
    /// Waits until the id of the cluster differs from `known`, and returns it. By default, the id never changes.
    fn next_cluster_id<'a>(&'a self, known: &'a str) -> futures_util::future::BoxFuture<'a, String> {
        let id = self.view().cluster_id;
        Box::pin(async move { if id == known { std::future::pending().await } else { id } })
    }
    fn stats(&self) -> ClusterStats;
    /// Returns for each member, by node id, whether it uses the same database as this node. Empty without PostgreSQL,
    /// and without a mesh.
    fn database_relations(&self) -> std::collections::BTreeMap<String, DatabaseRelation> {
        std::collections::BTreeMap::new()
    }
    /// Returns those of `top_counters_any` whose period is one of the calendar.
    fn top_counters(&self, max: usize) -> Vec<CounterSummary>;
    /// Returns the counters that have used the largest part of their limit, at most `max`.
    fn top_counters_any(&self, max: usize) -> Vec<CounterSummary<AnyPeriod>> {
        let any = |row: CounterSummary| {
            let period = row.period.into();
            row.with_period(period)
        };
        self.top_counters(max).into_iter().map(any).collect()
    }
    /// Returns the counters of this node.
    fn counters(&self) -> Option<&std::sync::Arc<counter::Counters>> {
        None
    }
    /// Waits until every alive node has applied the transactions in `vector`. `Err` after `timeout`: the ids of the
    /// nodes that have not. Nodes that use another database are not awaited, but are part of the `Err`.
    fn wait_until_applied(
        &self,
        vector: VersionVector,
        timeout: std::time::Duration,
    ) -> futures_util::future::BoxFuture<'_, Result<(), Vec<String>>>;
    /// Returns the ids of the nodes that `wait_until_applied` leaves out although they may serve requests without the
    /// transactions in `vector`: the suspect and dead ones of `attendance`.
    fn out_of_contact(&self, _vector: &VersionVector) -> Vec<String> {
        Vec::new()
    }
    /// Reports to the peers whether this node serves without having caught up, so that they do not rely on it.
    fn set_outdated(&self, _is_outdated: bool) {}
    /// Makes one attempt to connect to a node, unless it is connected.
    fn dial(&self, _address: SocketAddr) {}
    /// Whether another node has begun to connect to this one, and `view` may not list it yet.
    fn has_connecting_peer(&self) -> bool {
        false
    }
    /// Whether a connected peer has caught up, serves requests, does not drain, and is not known to use another database.
    fn has_current_peer(&self) -> bool {
        false
    }
    /// Compares the configuration of this node with those of its peers.
    fn peer_progress(&self) -> Vec<PeerProgress> {
        Vec::new()
    }
    /// Sends a manual change of a target's health to all peers. `upstream`: id of the target's upstream.
    fn send_health_change(&self, upstream: Uuid, change: ManualHealth);
    /// Sends manual changes to one peer, each with the id of its upstream. Returns false if there is no link to the peer,
    /// or the link has no room.
    fn send_health_changes(&self, _peer: &str, _changes: &[(Uuid, ManualHealth)]) -> bool {
        false
    }
    /// Announces changes of the members, of their facts and databases, of `refusals`, and of this node's state in
    /// strict limits.
    fn member_changes(&self) -> ClusterChanges {
        ClusterChanges::default()
    }
    /// Announces every change that `view` may show, including those of the revisions.
    fn view_changes(&self) -> ClusterChanges {
        ClusterChanges::default()
    }
    /// Sends a request for the typed methods, such as `call`. `None` if there is no link or route to the peer.
    fn send_call(&self, topic: &Topic, peer: &str, arguments: Vec<u8>) -> Option<Reports> {
        Some(self.query_peer(peer, topic.name, arguments)?.map(Ok).boxed())
    }
    /// Sends an untyped query to all connected peers. An answer ends without a reason if it fails.
    #[doc(hidden)]
    fn query(&self, topic: &str, arguments: Vec<u8>) -> Vec<PeerAnswer> {
        let _ = (topic, arguments);
        Vec::new()
    }
    /// Returns the addresses at which this node's attempts to connect are refused, the oldest first.
    fn refusals(&self) -> Vec<HandshakeRefusal> {
        Vec::new()
    }
    /// Reports to all peers that an operator has begun or ended a drain of this node.
    fn set_drain_requested(&self, is_requested: bool) {
        let _ = is_requested;
    }
    /// Removes a node from the list of members on all nodes, because an operator states that it has ended. The error is
    /// the state of a node that may run.
    fn remove(&self, node_id: &str) -> Result<(), MemberState> {
        if node_id == self.view().me { Err(MemberState::Alive) } else { Ok(()) }
    }
    /// Returns the nodes that an operator removed within the last day and that have not returned, each with its greatest
    /// removed incarnation.
    fn removed(&self) -> BTreeMap<String, u64> {
        BTreeMap::new()
    }
    /// Like `query`, for one peer. `None` if it is not connected, so that nothing was sent.
    #[doc(hidden)]
    fn query_peer(&self, peer: &str, topic: &str, arguments: Vec<u8>) -> Option<BoxStream<'static, Vec<u8>>> {
        let _ = (peer, topic, arguments);
        None
    }
    /// Publishes a fact about this node, of at most 4 KiB. It travels by gossip and may arrive late. Every change is
    /// copied to all nodes, so the value should rarely change.
    fn publish(&self, key: &'static str, value: String) {
        let _ = (key, value);
    }
    /// Returns what the latest process of each peer has published under `key`, by node id.
    fn published(&self, key: &str) -> BTreeMap<String, String> {
        let _ = key;
        BTreeMap::new()
    }
    /// Lets the counters that are shared with peers use the stored counts in `book`. `changed` has those of its totals
    /// that come from elsewhere than the reports of peers.
    fn use_count_book(&self, book: std::sync::Arc<Checkpoint>, changed: &Checkpoint) {
        let _ = (book, changed);
    }
    /// Returns the counts of long windows that peers have reported since the last call.
    fn take_received_counts(&self) -> Checkpoint {
        Checkpoint::default()
    }
    /// Returns the totals that other processes have in short windows, for the successor of this one. `None` without a mesh.
    fn short_totals(&self) -> Option<(ProcessTable, Vec<Total>)> {
        None
    }
    /// Merges the totals of short windows that the predecessor has saved. Without a mesh, returns false and does nothing.
    fn inherit_totals(&self, _totals: &Checkpoint) -> bool {
        false
    }
    /// Whether this process has received what its connected peers and their predecessors have counted.
    fn has_peer_slots(&self) -> bool {
        true
    }
    /// Announces to all peers that this node leaves the cluster, and closes the connections.
    fn leave(&self) -> futures_util::future::BoxFuture<'_, ()>;
    /// Like `leave`, but the node stays a member, because another process continues it. Waits for no peer.
    fn leave_for_successor(&self) -> futures_util::future::BoxFuture<'_, ()> {
        self.leave()
    }
}
