//! Members of the cluster: which nodes exist, which are alive, and when heartbeats and connection attempts are due.
//!
//! Liveness follows from frames alone: those that this node receives, and those that other members report (`reports`)
//! or pass on along routes (`routing`).
//! The membership protocol (gossip) only shows that a node exists, so that this node tries to connect. A process is
//! identified by node id and incarnation; information about an older incarnation never replaces that of a newer one.
//!
//! Dead nodes and nodes that left are removed from the table of peers after a while, and gossip does not bring them back.
//! The `register` keeps a record of each, with which the status compares the peers (`expected`).
//!
//! Failures are detected by a fixed time limit. With regular heartbeats over a connection that retransmits, a
//! phi-accrual detector would be no better.

mod connection;
mod destination;
mod events;
mod expected;
mod known_peer;
mod peer_table;
mod progress;
mod records;
mod register;
mod removals;
mod reports;
mod roster;
mod route_offers;
mod routing;
mod schedule;
mod seed_list;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use tidegate_limits::escrow::{PROMISE, Promise};
use tidegate_proto::VersionVector;
use tidegate_proto::frame::{Heartbeat, Hello, extension};

use crate::core::cluster_id::{CLUSTER_ID, is_replaced_by};
use crate::core::member_record::MemberRecord;
use crate::core::members::connection::STARTING;
pub use crate::core::members::events::MemberEvent;
pub use crate::core::members::known_peer::{DEAD_MS, SUSPECT_MS};
use crate::core::members::known_peer::{KnownPeer, UNHEARD_MS};
pub use crate::core::members::peer_table::PEERS_MAX;
use crate::core::members::peer_table::PeerTable;
use crate::core::members::register::{MemberRegister, RECORDS};
use crate::core::members::removals::REMOVALS;
use crate::core::members::reports::{
    PEER_REPORTS, PeerReport, REPORTS_LEN_MAX, UNHEARD, encode_names, encode_reports, peer_reports, unheard,
};
use crate::core::members::schedule::{HeartbeatKind, HeartbeatSchedule, round_interval_ms};
use crate::core::members::seed_list::SeedList;

/// Extension number in `Heartbeat::extensions`, without content. With it, a node asks one of its nearest peers to
/// forward new transactions to it, in case their writer's own message was lost on a long path.
pub const RELAY_REQUEST: u16 = 0;
/// Extension number in `Heartbeat::extensions`, without content. It requests a heartbeat from the receiver.
const ANSWER_REQUEST: u16 = 6;

/// Number of peers, the nearest ones, that are asked to forward new transactions.
const RELAYS: usize = 2;
/// Number of random peers that a probe asks in addition to the relays, which may be affected by the same cut.
const RANDOM_PROBES: usize = 3;
/// Time in ms by which the round of a peer may be late, before this node sends a heartbeat without a request.
const LATE_ROUND_MS: u64 = 1_000;
/// Earlier versions of tidegate do not send `ANSWER_REQUEST`. So this node also answers any heartbeat of a peer with a
/// smaller node id, if it has sent no heartbeat to that peer for this many ms.
const IMPLICIT_REQUEST_MS: u64 = 500;

/// Measurement of a peer's clock: how far it is ahead of this node's clock, and the round trip of the measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockSample {
    pub offset_ms: i64,
    pub rtt_ms: u64,
}

/// Members of the cluster as this node sees them.
#[derive(Debug)]
pub struct Members {
    /// `Hello` of this node.
    me: Hello,
    /// Version vector of this node, and its digest.
    vector: VersionVector,
    digest: u64,
    draining: bool,
    /// Whether this node serves no requests yet, or serves from its disk.
    is_starting: bool,
    /// Promise of this node about strict limits; `None` before the first.
    promise: Option<Promise>,
    /// Peers that this node receives nothing from, at the last check.
    unheard: Vec<String>,
    /// Peers to which this node requests routes, at the last check.
    unlinked: BTreeSet<String>,
    /// Connected peers that use the same PostgreSQL database.
    same_database: BTreeSet<String>,
    /// Peers that sent `Leave` within `UNHEARD_MS`. Heartbeats report them without a request.
    departed: Vec<String>,
    /// The nearest peers, which are asked to forward transactions and counts.
    relays: Vec<String>,
    /// Sequence number of the last heartbeat to any peer. It does not restart with a new connection: a peer may read the
    /// old and the new connection at the same time, and ignores heartbeats whose number does not increase.
    sequence: u64,
    peers: PeerTable,
    schedule: HeartbeatSchedule,
    register: MemberRegister,
    records_version: u64,
    seeds: SeedList,
    /// Earliest time at which nodes are dialled that only the register has.
    next_absent_dial_ms: u64,
    /// Pairs of alive nodes of which one receives nothing from the other, each with the time at which that began.
    silent_links: BTreeMap<[String; 2], u64>,
}

impl Members {
    pub fn new(me: &Hello, vector: VersionVector) -> Self {
        let seed = me.node_id.bytes().fold(me.incarnation, |seed, byte| seed.rotate_left(7) ^ u64::from(byte));
        let digest = vector.digest();
        let mut register = MemberRegister::default();
        register.merge(MemberRecord::of_process(me), 0);
        Self {
            me: me.clone(),
            vector,
            digest,
            draining: false,
            is_starting: false,
            promise: None,
            unheard: Vec::new(),
            unlinked: BTreeSet::new(),
            same_database: BTreeSet::new(),
            departed: Vec::new(),
            relays: Vec::new(),
            sequence: 0,
            peers: PeerTable::new(&me.node_id, seed),
            schedule: HeartbeatSchedule::default(),
            register,
            records_version: 0,
            seeds: SeedList::default(),
            next_absent_dial_ms: 0,
            silent_links: BTreeMap::new(),
        }
    }

    pub fn on(&mut self, event: MemberEvent, now_ms: u64) {
        match event {
            MemberEvent::Connected(hello) => self.connected(hello, now_ms),
            MemberEvent::Disconnected { node_id } => self.peers.disconnected(&node_id, now_ms),
            MemberEvent::Heartbeat { node_id, heartbeat } => self.heartbeat_received(&node_id, &heartbeat, now_ms),
            MemberEvent::Frame { node_id } => self.peers.frame_received(&node_id, now_ms),
            MemberEvent::Transactions { node_id, vector, are_forwarded } => {
                self.transactions_received(&node_id, vector, are_forwarded)
            }
            MemberEvent::Left { node_id } => self.left(node_id, now_ms),
            MemberEvent::Discovered { node_id, address, region, incarnation, version } => {
                if node_id != self.me.node_id {
                    let extensions = Vec::new();
                    let me = self.me.clone();
                    let hello = Hello { node_id, address, region, incarnation, version, extensions, ..me };
                    self.discovered(hello, now_ms);
                }
            }
            MemberEvent::Rtt { node_id, rtt_ms } => {
                if let Some(peer) = self.peers.peer_mut(&node_id) {
                    peer.rtt_ms = (rtt_ms.is_finite() && rtt_ms >= 0.0).then_some(rtt_ms);
                }
            }
            MemberEvent::Promise(promise) => {
                self.promise = Some(promise);
                self.notify_all();
            }
            MemberEvent::LocalState { vector, draining } => self.set_local_state(vector, draining, now_ms),
        }
    }

    /// Returns the addresses to connect to now, at most `max`: those of known nodes without a connection.
    pub fn due_to_dial(&mut self, max: usize, now_ms: u64) -> Vec<String> {
        self.peers.remove_expired(now_ms);
        let mut addresses = self.peers.due_to_dial(max, now_ms);
        addresses.extend(self.absent_to_dial(max - addresses.len(), now_ms));
        addresses
    }

    /// Reacts to peers that have become silent. Has to be called at least twice per second.
    pub fn check_peers(&mut self, now_ms: u64) {
        let quiet_max_ms = round_interval_ms(self.peers.len()) + LATE_ROUND_MS;
        for peer in self.peers.iter_mut() {
            peer.check_departure(now_ms);
            if peer.connection.as_ref().is_some_and(|connection| connection.is_quiet_for(quiet_max_ms, now_ms)) {
                self.schedule.push(peer, HeartbeatKind::Notification);
            }
        }
        let relays = self.relays.iter().filter_map(|node_id| self.peers.peer(node_id));
        if relays.filter(|relay| relay.is_heard(now_ms)).count() < RELAYS {
            self.choose_relays(now_ms);
        }
        let left_ms = |node_id: &String| self.peers.peer(node_id)?.left_ms;
        self.departed.retain(|node_id| left_ms(node_id).is_some_and(|left_ms| now_ms <= left_ms + UNHEARD_MS));
        self.reconcile(now_ms);
        self.check_links(now_ms);
        self.probe(now_ms);
        self.check_routes(now_ms);
    }

    /// Returns the time at which `due_heartbeats` has to be called next. Any event may make it earlier.
    pub fn wake_ms(&self) -> u64 {
        self.schedule.wake_ms()
    }

    /// Returns the heartbeats to send now, as (peer, heartbeat). Cheap enough to call after every event.
    pub fn due_heartbeats(&mut self, now_ms: u64, unix_ms: u64) -> Vec<(String, Heartbeat)> {
        if self.schedule.take_round(self.peers.len(), now_ms) {
            self.start_round(now_ms);
        }
        if self.schedule.take_announcement(now_ms) {
            let outdated = self.peers.iter().filter(|peer| peer.connection.as_ref().is_some_and(|to| to.is_outdated));
            outdated.for_each(|peer| self.schedule.push(peer, HeartbeatKind::Notification));
        }
        let due = self.schedule.take_due(now_ms).into_iter();
        let due = due.filter_map(|(peer, kind)| self.heartbeat_to(&peer, kind, now_ms, unix_ms).map(|it| (peer, it)));
        let heartbeats: Vec<_> = due.collect();
        if !heartbeats.is_empty() {
            self.continue_backlogs(now_ms);
        }
        heartbeats
    }

    /// Measures the difference between the peer's clock and this node's with a heartbeat of the peer. `None` if the
    /// heartbeat does not echo one of this node's. Must be called before the heartbeat is passed to `on`, which marks
    /// it as processed. `unix_ms` is the wall clock at `now_ms`.
    pub fn clock_sample(&self, node_id: &str, heartbeat: &Heartbeat, now_ms: u64, unix_ms: u64) -> Option<ClockSample> {
        let connection = self.peers.peer(node_id).filter(|peer| peer.is_current())?.connection.as_ref()?;
        if heartbeat.sequence <= connection.received_sequence {
            return None;
        }
        let rtt_ms = connection.round_trip(heartbeat, now_ms)?;
        // Assumes that the network delay is the same in both directions.
        let peer_ms = i64::try_from(heartbeat.time_ms).ok()?.checked_add((rtt_ms / 2.0).round() as i64)?;
        let offset_ms = peer_ms.checked_sub(i64::try_from(unix_ms).ok()?)?;
        Some(ClockSample { offset_ms, rtt_ms: rtt_ms as u64 })
    }

    /// Returns the reports in a heartbeat about peers that this node asked about, and about departures of known peers.
    /// Others are ignored, so a member cannot invent nodes.
    pub fn reports_in(&self, heartbeat: &Heartbeat) -> Vec<PeerReport> {
        let is_departure =
            |report: &PeerReport| report.heard_ms.is_none() && self.peers.peer(&report.node_id).is_some();
        let mut reports = peer_reports(&heartbeat.extensions);
        reports.retain(|report| self.unheard.contains(&report.node_id) || is_departure(report));
        reports
    }

    /// Queues a heartbeat to a peer.
    pub(crate) fn notify(&mut self, node_id: &str) {
        if let Some(peer) = self.peers.peer(node_id) {
            self.schedule.push(peer, HeartbeatKind::Notification);
        }
    }

    /// Requests a heartbeat from every peer.
    pub(crate) fn request_heartbeats(&mut self) {
        self.peers.iter().for_each(|peer| self.schedule.push(peer, HeartbeatKind::Request));
    }

    /// Queues the regular heartbeats. Of two nodes, the one with the smaller id sends a request.
    fn start_round(&mut self, now_ms: u64) {
        self.choose_relays(now_ms);
        for peer in self.peers.iter().filter(|peer| self.me.node_id < peer.hello.node_id) {
            self.schedule.push(peer, HeartbeatKind::Request);
        }
        self.gossip_departures(now_ms);
    }

    /// Reports some of the nodes that have left to one random peer.
    fn gossip_departures(&mut self, now_ms: u64) {
        let departures = self.peers.sample_departed();
        if !departures.is_empty()
            && let Some(receiver) = self.peers.sample(1, &[], now_ms).pop()
            && let Some(peer) = self.peers.peer_mut(&receiver)
            && let Some(connection) = &mut peer.connection
        {
            connection.departures = departures;
            self.schedule.push(peer, HeartbeatKind::Notification);
        }
    }

    /// Updates the relays, and queues a heartbeat to each new one.
    fn choose_relays(&mut self, now_ms: u64) {
        let nearest = self.peers.nearest(RELAYS, &self.relays, now_ms);
        for peer in nearest.iter().filter(|id| !self.relays.contains(id)).filter_map(|id| self.peers.peer(id)) {
            self.schedule.push(peer, HeartbeatKind::Notification);
        }
        self.relays = nearest;
    }

    /// Finds the peers that this node receives nothing from, and asks a few other members about them.
    fn probe(&mut self, now_ms: u64) {
        let before = std::mem::replace(&mut self.unheard, self.peers.unheard(now_ms));
        let is_new = self.unheard.iter().any(|node_id| !before.contains(node_id));
        if !self.unheard.is_empty() && self.schedule.take_probe(is_new, now_ms) {
            let random = self.peers.sample(RANDOM_PROBES, &self.relays, now_ms);
            for peer in self.relays.iter().chain(&random).filter_map(|node_id| self.peers.peer(node_id)) {
                self.schedule.push(peer, HeartbeatKind::Request);
            }
        }
    }

    /// Returns the next heartbeat to a peer; `None` if the connection has ended.
    fn heartbeat_to(&mut self, node_id: &str, kind: HeartbeatKind, now_ms: u64, unix_ms: u64) -> Option<Heartbeat> {
        let connection = self.peers.peer(node_id)?.connection.as_ref()?;
        let mut reports = Vec::<PeerReport>::new();
        for subject in connection.unheard.iter().chain(&self.departed).chain(&connection.departures) {
            if reports.iter().all(|report| report.node_id != *subject) {
                reports.extend(self.peers.peer(subject).and_then(|subject| subject.report(now_ms)));
            }
        }
        let reports = encode_reports(&reports);
        let removals = self.peers.take_unsent_removals(node_id, REPORTS_LEN_MAX - reports.len(), now_ms);
        let records = self.take_unsent_records(node_id, REPORTS_LEN_MAX - reports.len() - removals.len(), now_ms);
        let routes = self.take_route_extensions(node_id, now_ms);
        let peer = self.peers.peer_mut(node_id)?;
        let lacks_id = is_replaced_by(&peer.hello.cluster_id, &self.me.cluster_id);
        if lacks_id {
            peer.hello.cluster_id.clone_from(&self.me.cluster_id);
        }
        let extensions = [
            self.relays.iter().any(|relay| relay == node_id).then(|| (RELAY_REQUEST, Vec::new())),
            self.promise.map(|promise| (PROMISE, promise.to_bytes())),
            lacks_id.then(|| (CLUSTER_ID, self.me.cluster_id.clone().into_bytes())),
            (!self.unheard.is_empty()).then(|| (UNHEARD, encode_names(&self.unheard))),
            (!reports.is_empty()).then_some((PEER_REPORTS, reports)),
            (kind == HeartbeatKind::Request).then(|| (ANSWER_REQUEST, Vec::new())),
            (!removals.is_empty()).then_some((REMOVALS, removals)),
            self.is_starting.then(|| (STARTING, Vec::new())),
            (!records.is_empty()).then_some((RECORDS, records)),
        ];
        self.sequence += 1;
        Some(Heartbeat {
            revision: self.vector.revision(),
            digest: self.digest,
            draining: self.draining,
            extensions: extensions.into_iter().flatten().chain(routes).collect(),
            ..peer.connection.as_mut()?.next_heartbeat(self.sequence, now_ms, unix_ms)
        })
    }

    fn connected(&mut self, hello: Hello, now_ms: u64) {
        let node_id = hello.node_id.clone();
        if node_id == self.me.node_id {
            return;
        }
        self.adopt_cluster_id(&hello.cluster_id, now_ms);
        self.peers.connected(hello, now_ms);
        self.reconcile(now_ms);
        self.queue_all_records(&node_id);
        if let Some(peer) = self.peers.peer(&node_id) {
            self.schedule.push(peer, HeartbeatKind::Notification);
        }
    }

    /// Adds a node that gossip reported. If the node has restarted, sends a heartbeat over the connection to its earlier
    /// process. A new process at the same address answers with a stateless reset, which closes the stale connection.
    fn discovered(&mut self, hello: Hello, now_ms: u64) {
        if self.is_past(&hello, now_ms) {
            return;
        }
        let node_id = hello.node_id.clone();
        self.peers.discovered(hello, now_ms);
        if let Some(peer) = self.peers.peer(&node_id).filter(|peer| peer.has_stale_connection()) {
            self.schedule.push(peer, HeartbeatKind::Notification);
        }
    }

    /// Records a `Leave` frame, unless it comes from an earlier process of a node that has restarted since.
    fn left(&mut self, node_id: String, now_ms: u64) {
        let is_new = |peer: &&mut KnownPeer| !peer.has_sent_leave && !peer.has_stale_connection();
        let Some(peer) = self.peers.peer_mut(&node_id).filter(is_new) else { return };
        peer.left_ms = Some(now_ms);
        peer.has_sent_leave = true;
        self.reconcile(now_ms);
        self.report_about(&node_id);
        if !self.departed.contains(&node_id) {
            self.departed.push(node_id);
        }
        self.announce(now_ms);
    }

    /// Ignores heartbeats over the connection of a process that was replaced by a newer incarnation.
    fn heartbeat_received(&mut self, node_id: &str, heartbeat: &Heartbeat, now_ms: u64) {
        self.peers.frame_received(node_id, now_ms);
        let Some(peer) = self.peers.peer_mut(node_id).filter(|peer| peer.is_current()) else { return };
        let Some(connection) = peer.connection.as_mut() else { return };
        if heartbeat.sequence <= connection.received_sequence {
            return;
        }
        let has_changed = connection.received_sequence > 0 && peer.digest != heartbeat.digest;
        connection.heartbeat_received(heartbeat, now_ms);
        connection.unheard = unheard(&heartbeat.extensions);
        peer.rtt_ms = peer.rtt_ms.or_else(|| connection.round_trip(heartbeat, now_ms));
        peer.revision = heartbeat.revision;
        peer.digest = heartbeat.digest;
        peer.draining = heartbeat.draining;
        let is_implicit_request = *node_id < *self.me.node_id && connection.is_quiet_for(IMPLICIT_REQUEST_MS, now_ms);
        if is_implicit_request || extension(&heartbeat.extensions, ANSWER_REQUEST).is_some() {
            self.schedule.push(peer, HeartbeatKind::Notification);
        }
        if has_changed {
            self.report_about(node_id);
        }
        for report in self.reports_in(heartbeat) {
            if let Some(peer) = self.peers.reported(&report, now_ms) {
                self.schedule.push(peer, HeartbeatKind::Request);
            }
        }
        self.routes_received(node_id, heartbeat, now_ms);
        self.records_received(node_id, heartbeat, now_ms);
        if let Some(id) = extension(&heartbeat.extensions, CLUSTER_ID).and_then(|id| std::str::from_utf8(id).ok()) {
            self.adopt_cluster_id(id, now_ms);
        }
    }

    /// Queues a heartbeat that confirms a peer's transactions once the live snapshot contains them. Forwarded
    /// transactions that the snapshot already contains are not confirmed.
    fn transactions_received(&mut self, node_id: &str, vector: VersionVector, are_forwarded: bool) {
        let Some(peer) = self.peers.peer_mut(node_id) else { return };
        let Some(connection) = &mut peer.connection else { return };
        if !self.vector.covers(&vector) {
            connection.awaited = Some(vector);
        } else if connection.is_outdated && !are_forwarded {
            self.schedule.push(peer, HeartbeatKind::Notification);
        }
    }

    fn adopt_cluster_id(&mut self, id: &str, now_ms: u64) {
        if is_replaced_by(&self.me.cluster_id, id) {
            id.clone_into(&mut self.me.cluster_id);
            self.announce(now_ms);
        }
    }

    fn set_local_state(&mut self, vector: VersionVector, draining: bool, now_ms: u64) {
        if std::mem::replace(&mut self.draining, draining) != draining {
            self.notify_all();
        }
        if vector == self.vector {
            return;
        }
        self.digest = vector.digest();
        self.vector = vector;
        if self.departed.is_empty() {
            // During a series of writes, the rounds are enough: an announcement would be outdated on arrival.
            self.schedule.cancel_announcement();
        }
        self.announce(now_ms);
        for peer in self.peers.iter_mut() {
            if let Some(connection) = peer.connection.as_mut().filter(|connection| connection.awaited.is_some()) {
                connection.awaited.take_if(|awaited| self.vector.covers(awaited));
                self.schedule.push(peer, HeartbeatKind::Notification);
            }
        }
    }

    /// Queues a heartbeat to every peer. For rare changes, such as the start of a drain.
    fn notify_all(&mut self) {
        self.peers.iter().for_each(|peer| self.schedule.push(peer, HeartbeatKind::Notification));
    }

    /// Schedules a delayed heartbeat to every peer. For changes that happen on all nodes at the same time.
    fn announce(&mut self, now_ms: u64) {
        let mut connected = 0;
        for connection in self.peers.iter_mut().filter_map(|peer| peer.connection.as_mut()) {
            connection.is_outdated = true;
            connected += 1;
        }
        self.schedule.plan_announcement(connected, now_ms);
    }

    /// Queues heartbeats to the peers that receive nothing from `node_id`, because there is something new to report.
    fn report_about(&mut self, node_id: &str) {
        for peer in self.peers.iter() {
            if peer.connection.as_ref().is_some_and(|connection| connection.unheard.iter().any(|id| id == node_id)) {
                self.schedule.push(peer, HeartbeatKind::Notification);
            }
        }
    }
}
