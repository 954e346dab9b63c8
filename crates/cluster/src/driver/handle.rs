//! State of the cluster layer that its tasks share with the rest of the program.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, poll_fn};
use tidegate_base::clock::unix_ms;
use tidegate_base::lock::Lock;
use tidegate_base::problems::ProblemBoard;
use tidegate_core::balancer::manual_health::ManualHealth;
use tidegate_limits::checkpoint::{Checkpoint, ProcessTable, Total};
use tidegate_limits::counter::AnyPeriod;
use tidegate_limits::counter::Counters;
use tidegate_limits::report::{CounterSummary, of_calendar};
use tidegate_proto::VersionVector;
use tidegate_proto::call::Topic;
use tidegate_proto::frame::Query;
use tokio::sync::{mpsc, oneshot, watch};
use uuid::Uuid;

use crate::core::catch_up::{PeerProgress, PeerStanding};
use crate::core::clock_sync::ClockSync;
use crate::core::databases::{DatabaseComparison, DatabaseRelation};
use crate::core::member_record::MemberRecord;
use crate::core::members::Members;
use crate::core::refusal::HandshakeRefusal;
use crate::core::view::{
    Attendance, Cluster, ClusterChanges, ClusterStats, ClusterView, Member, MemberState, PeerAnswer, Reports,
};
use crate::driver::limit_sync::LimitSync;
use crate::driver::peer_positions::PeerPositions;
use crate::driver::target_health;
use crate::membership::facts::Facts;
use crate::transport::Mesh;

/// Handle to the running cluster layer; implements `Cluster` for the Admin API.
pub struct ClusterHandle {
    state: Mutex<ClusterState>,
    /// Notified after each change of `state`, for calls that wait in `wait_until_applied`.
    changed: watch::Sender<()>,
    /// Copy of the cluster's id in a channel, so that tasks can wait for a change. Updated at each tick.
    cluster_id: watch::Sender<String>,
    pub mesh: Mesh,
    pub facts: Arc<Facts>,
    pub stats: ClusterTaskStats,
    started: Instant,
    pub limit_sync: Arc<LimitSync>,
    pub problems: Arc<ProblemBoard>,
    /// Whether an operator has requested a drain. The next tick reports a change to the peers.
    pub is_drain_requested: AtomicBool,
    /// See `Cluster::set_outdated`.
    pub is_outdated: AtomicBool,
    /// Set by `Cluster::leave_for_successor`.
    pub has_successor: AtomicBool,
    shutdown: ShutdownSenders,
}

/// Shutdown requests to the two tasks. Each task confirms over the `oneshot` channel in the request.
pub struct ShutdownSenders {
    /// Requests `ClusterTask` to send `Leave` to all peers and to close the connections. Used after `drain`.
    pub leave: mpsc::Sender<oneshot::Sender<()>>,
    /// Requests `LimitSyncTask` to send all counts and to hand over the permits of strict limits.
    pub drain: mpsc::Sender<oneshot::Sender<()>>,
}

/// Members of the cluster and their configuration state. The lock is held briefly and never across an `await`.
pub struct ClusterState {
    pub members: Members,
    /// Number of configured seeds.
    pub seed_count: usize,
    pub positions: PeerPositions,
    /// Clocks of the peers.
    pub clock: ClockSync,
    /// `None` without PostgreSQL.
    pub(crate) databases: Option<DatabaseComparison>,
}

/// Statistics of `ClusterTask`.
#[derive(Debug, Default)]
pub struct ClusterTaskStats {
    /// Number of open connections.
    pub connections: AtomicU64,
    /// Number of `Pull` frames sent because transactions were missing.
    pub pulls_sent: AtomicU64,
    /// Number of full configurations received from peers and applied.
    pub full_transfers: AtomicU64,
    /// Number of times that the configuration changed to a greater epoch.
    pub epochs_adopted: AtomicU64,
}

impl ClusterState {
    /// Returns the relation to the database of a peer; `None` without PostgreSQL, or without a connection to the peer.
    fn relation(&self, peer: &Member) -> Option<DatabaseRelation> {
        self.databases.as_ref()?.relation_to_process(&peer.node_id, peer.incarnation)
    }

    fn has_one_database(&self, view: &ClusterView) -> bool {
        self.alive_relations(view).iter().all(|relation| *relation == DatabaseRelation::Same)
    }

    /// Returns the relations to the databases of the alive peers.
    pub fn alive_relations(&self, view: &ClusterView) -> Vec<DatabaseRelation> {
        let alive = view.nodes.iter().filter(|node| node.state == MemberState::Alive);
        alive.filter_map(|node| self.relation(node)).collect()
    }
}

impl ClusterHandle {
    pub fn new(
        state: ClusterState,
        mesh: Mesh,
        limit_sync: Arc<LimitSync>,
        problems: Arc<ProblemBoard>,
        shutdown: ShutdownSenders,
    ) -> Self {
        let (changed, _) = watch::channel(());
        let cluster_id = watch::Sender::new(state.members.cluster_id().to_owned());
        let state = Mutex::new(state);
        let stats = ClusterTaskStats::default();
        let started = Instant::now();
        Self {
            state,
            changed,
            is_drain_requested: AtomicBool::new(false),
            cluster_id,
            mesh,
            facts: Arc::default(),
            stats,
            started,
            limit_sync,
            problems,
            is_outdated: AtomicBool::new(false),
            has_successor: AtomicBool::new(false),
            shutdown,
        }
    }

    pub fn with_state<T>(&self, f: impl FnOnce(&mut ClusterState) -> T) -> T {
        f(&mut self.state.locked())
    }

    /// Like `with_state`, after `ClockSync` has seen the clocks. `f` also gets the monotonic and the Unix time in ms.
    pub(super) fn with_clock<T>(&self, f: impl FnOnce(&mut ClusterState, u64, u64) -> T) -> T {
        self.with_state(|state| {
            let (mono_ms, unix_ms) = self.limit_sync.read_clocks();
            if state.clock.on_time(mono_ms, unix_ms) {
                state.members.request_heartbeats();
            }
            let result = f(state, mono_ms, unix_ms);
            self.limit_sync.compare_clock(mono_ms, unix_ms, state.clock.offset_ms(unix_ms));
            result
        })
    }

    pub fn notify_changed(&self) {
        self.changed.send_replace(());
    }

    /// Wakes the tasks that wait for `member_changes`.
    pub(super) fn notify_members_changed(&self) {
        self.facts.changed.send_replace(());
    }

    /// Returns a hash of all that `member_changes` announces, except for the facts.
    pub(super) fn members_digest(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        let now_ms = self.now_ms();
        self.with_state(|state| {
            state.members.records_version().hash(&mut hasher);
            for node in state.members.view(now_ms).nodes {
                let has_same_database = state.relation(&node) == Some(DatabaseRelation::Same);
                (&node.node_id, node.incarnation, node.state, node.reachable.name()).hash(&mut hasher);
                (node.is_callable(), node.draining, has_same_database).hash(&mut hasher);
            }
        });
        self.mesh.refusals().iter().for_each(|refusal| (refusal.address, refusal.cause.advice()).hash(&mut hasher));
        hasher.finish()
    }

    /// Sends the cluster's id to the tasks that wait in `next_cluster_id`, if the id has changed.
    pub fn publish_cluster_id(&self) {
        let id = self.with_state(|state| state.members.cluster_id().to_owned());
        if *self.cluster_id.borrow() != id {
            self.cluster_id.send_replace(id);
        }
    }

    /// Returns the time since the start.
    pub fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// Returns the instant that is `elapsed` after the start.
    pub fn instant(&self, elapsed: Duration) -> Instant {
        self.started + elapsed
    }

    pub fn now_ms(&self) -> u64 {
        u64::try_from(self.now().as_millis()).unwrap_or(u64::MAX)
    }

    /// Returns the ids of the alive peers that have not confirmed all transactions in `vector`, each with whether it
    /// may still do so.
    fn lagging_peers(&self, vector: &VersionVector) -> Vec<(String, bool)> {
        let now_ms = self.now_ms();
        self.with_state(|state| {
            let view = state.members.view(now_ms);
            let peers =
                view.nodes.into_iter().filter(|node| node.node_id != view.me && node.state == MemberState::Alive);
            let lagging = |peer: Member| match state.relation(&peer) {
                Some(DatabaseRelation::Other) => Some((peer.node_id, false)),
                Some(DatabaseRelation::Same) | None if state.positions.covers(&peer.node_id, vector) => None,
                Some(DatabaseRelation::Same | DatabaseRelation::Unknown) | None => Some((peer.node_id, true)),
            };
            peers.filter_map(lagging).collect()
        })
    }
}

impl Cluster for ClusterHandle {
    fn view(&self) -> ClusterView {
        let now_ms = self.now_ms();
        self.with_state(|state| {
            let mut view = state.members.view(now_ms);
            view.converged &= state.has_one_database(&view);
            view
        })
    }

    fn attendance(&self) -> Attendance {
        self.with_state(|state| {
            let mut attendance = state.members.attendance(self.now_ms());
            attendance.view.converged &= state.has_one_database(&attendance.view);
            attendance
        })
    }

    fn has_unresolved_seed(&self) -> bool {
        self.with_state(|state| state.members.resolved_seed_count() < state.seed_count)
    }

    fn member_records(&self) -> Vec<MemberRecord> {
        self.with_state(|state| state.members.records(self.now_ms()))
    }

    fn member_records_version(&self) -> u64 {
        self.with_state(|state| state.members.records_version())
    }

    fn merge_member_records(&self, records: Vec<MemberRecord>) {
        self.with_state(|state| state.members.merge_records(records, self.now_ms()));
    }

    fn record_departure(&self) {
        self.with_state(|state| state.members.record_departure(self.now_ms()));
    }

    fn database_relations(&self) -> std::collections::BTreeMap<String, DatabaseRelation> {
        let view = self.attendance().view;
        self.with_state(|state| {
            let relation = |node: &Member| {
                let relation =
                    if node.node_id == view.me { Some(DatabaseRelation::Same) } else { state.relation(node) };
                (node.node_id.clone(), relation.unwrap_or(DatabaseRelation::Unknown))
            };
            view.nodes.iter().filter(|_| state.databases.is_some()).map(relation).collect()
        })
    }

    fn next_cluster_id<'a>(&'a self, known: &'a str) -> BoxFuture<'a, String> {
        Box::pin(async move {
            // Cannot fail, because `self` holds the sender.
            let _ = self.cluster_id.subscribe().wait_for(|id| id != known).await;
            self.cluster_id.borrow().clone()
        })
    }

    fn stats(&self) -> ClusterStats {
        let count = |count: &AtomicU64| count.load(Ordering::Relaxed);
        ClusterStats {
            connections: count(&self.stats.connections),
            pulls_sent: count(&self.stats.pulls_sent),
            full_transfers: count(&self.stats.full_transfers),
            epochs_adopted: count(&self.stats.epochs_adopted),
            limits: self.limit_sync.stats(),
            ..self.mesh.stats()
        }
    }

    fn top_counters(&self, max: usize) -> Vec<CounterSummary> {
        of_calendar(self.top_counters_any(max))
    }

    fn top_counters_any(&self, max: usize) -> Vec<CounterSummary<AnyPeriod>> {
        self.limit_sync.most_used(max)
    }

    fn counters(&self) -> Option<&Arc<Counters>> {
        Some(&self.limit_sync.counters)
    }

    fn wait_until_applied(&self, vector: VersionVector, limit: Duration) -> BoxFuture<'_, Result<(), Vec<String>>> {
        Box::pin(async move {
            let deadline = tokio::time::Instant::now() + limit;
            let mut changed = self.changed.subscribe();
            loop {
                let lagging = self.lagging_peers(&vector);
                if lagging.is_empty() {
                    return Ok(());
                }
                let is_final = lagging.iter().all(|(_, may_confirm)| !may_confirm);
                if is_final || !matches!(tokio::time::timeout_at(deadline, changed.changed()).await, Ok(Ok(()))) {
                    return Err(lagging.into_iter().map(|(peer, _)| peer).collect());
                }
            }
        })
    }

    fn out_of_contact(&self, vector: &VersionVector) -> Vec<String> {
        let members = self.attendance().view.nodes;
        let silent = members.into_iter().filter(|it| matches!(it.state, MemberState::Suspect | MemberState::Dead));
        let mut node_ids: Vec<String> = silent.map(|member| member.node_id).collect();
        self.with_state(|state| node_ids.retain(|node_id| !state.positions.covers(node_id, vector)));
        node_ids
    }

    fn set_outdated(&self, is_outdated: bool) {
        self.is_outdated.store(is_outdated, Ordering::SeqCst);
    }

    fn dial(&self, address: SocketAddr) {
        self.mesh.dial(address);
    }

    fn has_connecting_peer(&self) -> bool {
        self.mesh.is_accepting()
    }

    fn has_current_peer(&self) -> bool {
        let now_ms = self.now_ms();
        self.with_state(|state| {
            let relation = |peer| state.databases.as_ref().and_then(|databases| databases.relation(peer));
            let peers = state.members.current_peers(now_ms);
            peers.iter().any(|peer| relation(peer) != Some(DatabaseRelation::Other))
        })
    }

    fn peer_progress(&self) -> Vec<PeerProgress> {
        let now_ms = self.now_ms();
        self.with_state(|state| {
            let mut peers = state.members.progress(now_ms);
            let Some(databases) = &state.databases else { return peers };
            for peer in &mut peers {
                match databases.relation(&peer.node_id) {
                    Some(DatabaseRelation::Same) => {}
                    Some(DatabaseRelation::Other) => peer.standing = PeerStanding::Unrelated,
                    Some(DatabaseRelation::Unknown) | None => peer.standing = PeerStanding::Silent,
                }
            }
            peers
        })
    }

    fn send_health_change(&self, upstream: Uuid, change: ManualHealth) {
        for frame in target_health::frames(&[(upstream, change)]) {
            self.mesh.broadcast(&frame);
        }
    }

    fn send_health_changes(&self, peer: &str, changes: &[(Uuid, ManualHealth)]) -> bool {
        target_health::frames(changes).all(|frame| self.mesh.send(peer, &frame))
    }

    fn member_changes(&self) -> ClusterChanges {
        ClusterChanges(Some(self.facts.changed.subscribe()))
    }

    fn view_changes(&self) -> ClusterChanges {
        ClusterChanges(Some(self.changed.subscribe()))
    }

    fn send_call(&self, topic: &Topic, peer: &str, arguments: Vec<u8>) -> Option<Reports> {
        let mut reports = self.mesh.call(peer, topic, arguments)?;
        Some(poll_fn(move |cx| reports.poll_recv(cx)).boxed())
    }

    fn query(&self, topic: &str, arguments: Vec<u8>) -> Vec<PeerAnswer> {
        let query = Query { topic: topic.to_owned(), arguments, extensions: Vec::new() };
        let stream = |mut reports: mpsc::Receiver<Vec<u8>>| poll_fn(move |cx| reports.poll_recv(cx)).boxed();
        self.mesh.query(&query).into_iter().map(|(node, reports)| (node, stream(reports))).collect()
    }

    fn refusals(&self) -> Vec<HandshakeRefusal> {
        self.mesh.refusals()
    }

    fn set_drain_requested(&self, is_requested: bool) {
        self.is_drain_requested.store(is_requested, Ordering::Relaxed);
    }

    fn remove(&self, node_id: &str) -> Result<(), MemberState> {
        let now_ms = self.now_ms();
        self.with_state(|state| state.members.remove(node_id, unix_ms(), now_ms))
    }

    fn removed(&self) -> BTreeMap<String, u64> {
        self.with_state(|state| state.members.removed())
    }

    fn query_peer(&self, peer: &str, topic: &str, arguments: Vec<u8>) -> Option<BoxStream<'static, Vec<u8>>> {
        let query = Query { topic: topic.to_owned(), arguments, extensions: Vec::new() };
        let mut reports = self.mesh.query_peer(peer, query)?;
        Some(poll_fn(move |cx| reports.poll_recv(cx)).boxed())
    }

    fn publish(&self, key: &'static str, value: String) {
        self.facts.publish(key, value);
    }

    fn published(&self, key: &str) -> BTreeMap<String, String> {
        self.facts.of_peers(key)
    }

    fn use_count_book(&self, book: Arc<Checkpoint>, changed: &Checkpoint) {
        self.limit_sync.with_sync(|sync| sync.use_book(book, changed, self.limit_sync.now_ms()));
    }

    fn take_received_counts(&self) -> Checkpoint {
        let (processes, totals) = self.limit_sync.with_sync(|sync| sync.take_received());
        Checkpoint::new(None, processes, totals)
    }

    fn short_totals(&self) -> Option<(ProcessTable, Vec<Total>)> {
        Some(self.limit_sync.with_sync(|sync| sync.short_totals()))
    }

    fn inherit_totals(&self, totals: &Checkpoint) -> bool {
        self.limit_sync.with_sync(|sync| sync.inherit(totals, self.limit_sync.now_ms()));
        self.limit_sync.wake.notify_one();
        true
    }

    fn has_peer_slots(&self) -> bool {
        // With a wrong clock, the node would look for the counts in other windows.
        let offset_ms =
            self.with_clock(|state, _, unix_ms| state.clock.is_measured().then(|| state.clock.offset_ms(unix_ms)));
        offset_ms.is_some_and(|offset_ms| self.limit_sync.follows(offset_ms))
            && self.limit_sync.with_sync(|sync| sync.has_peer_slots(self.limit_sync.now_ms()))
    }

    fn leave_for_successor(&self) -> BoxFuture<'_, ()> {
        self.has_successor.store(true, Ordering::SeqCst);
        self.leave()
    }

    fn leave(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            for step in [&self.shutdown.drain, &self.shutdown.leave] {
                let (done, finished) = oneshot::channel();
                if step.send(done).await.is_ok() {
                    let _ = finished.await;
                }
            }
        })
    }
}
