//! Decides when this node sends heartbeats to its peers.
//!
//! A heartbeat from every node to every other one costs the square of the cluster's size, so no event causes that at
//! once. There are five occasions:
//!
//! | occasion | time | receivers |
//! |---|---|---|
//! | round | every 2 to 3 s | Peers with a greater node id, which answer. One random peer if nodes have left |
//! | announcement | when changes pause, later with more peers | Peers that were sent no heartbeat since the change |
//! | probe | every second while a peer is silent | A few peers, which answer with reports about the silent one |
//! | route | at once | Peers that request a route with a new sign of life. A few peers per check after a link has failed |
//! | single heartbeat | at once | A peer that is new, waits for an answer or a confirmation, or has missed its round. All peers if this node begins to drain |
//!
//! A request and its answer take three packets instead of four, because the answer carries QUIC's acknowledgement.
//!
//! If each node sent a heartbeat to all peers at once after each change, a write to 35 nodes would cause 1,190
//! heartbeats.

use std::collections::BTreeMap;

use crate::core::members::known_peer::KnownPeer;

/// Time in ms between two rounds in a small cluster.
const ROUND_INTERVAL_MS: u64 = 2_000;
/// Time in ms between two rounds with more than `FEW_PEERS_MAX` peers. One second shorter than the silence after which
/// a node probes.
const LONG_ROUND_INTERVAL_MS: u64 = 3_000;
/// Maximum number of peers for `ROUND_INTERVAL_MS`.
const FEW_PEERS_MAX: usize = 16;
/// Delay of an announcement in ms for each peer. So announcements cause at most 25 heartbeats per second and node.
const ANNOUNCEMENT_PER_PEER_MS: u64 = 40;
/// Time in ms between two probes. A probe asks a few members whether they still receive frames from a silent peer.
const PROBE_INTERVAL_MS: u64 = 1_000;
/// Minimum time in ms between two probes, which applies when another peer has become silent.
const PROBE_INTERVAL_MIN_MS: u64 = 400;
/// Minimum time in ms between two heartbeats to one peer, so that fast changes share a heartbeat.
const HEARTBEAT_INTERVAL_MIN_MS: u64 = 20;

/// Whether a heartbeat requests one from its receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum HeartbeatKind {
    Notification,
    Request,
}

/// The timers of all heartbeats of a node. All times are monotonic and in ms.
#[derive(Debug, Default)]
pub struct HeartbeatSchedule {
    next_round_ms: u64,
    next_announcement_ms: Option<u64>,
    last_probe_ms: u64,
    /// Whether another peer has become silent since the last probe.
    is_probe_urgent: bool,
    /// Heartbeats to send, at most one per node id, each with its earliest time.
    queue: BTreeMap<String, (u64, HeartbeatKind)>,
}

impl HeartbeatSchedule {
    /// Returns the time of the next round, announcement or queued heartbeat.
    pub fn wake_ms(&self) -> u64 {
        let queued = self.queue.values().map(|(due_ms, _)| *due_ms);
        queued.chain(self.next_announcement_ms).fold(self.next_round_ms, u64::min)
    }

    /// Queues a heartbeat to a peer, if there is a connection to it.
    pub fn push(&mut self, peer: &KnownPeer, kind: HeartbeatKind) {
        let Some(connection) = &peer.connection else { return };
        let due_ms = connection.last_sent_ms().map_or(0, |sent_ms| sent_ms + HEARTBEAT_INTERVAL_MIN_MS);
        let queued = self.queue.entry(peer.hello.node_id.clone()).or_insert((due_ms, kind));
        *queued = (due_ms, queued.1.max(kind));
    }

    /// Removes and returns the queued heartbeats that are due, with the node ids of their receivers.
    pub fn take_due(&mut self, now_ms: u64) -> Vec<(String, HeartbeatKind)> {
        let due = self.queue.extract_if(.., |_, (due_ms, _)| *due_ms <= now_ms);
        due.map(|(node_id, (_, kind))| (node_id, kind)).collect()
    }

    /// Returns whether a round of regular heartbeats is due, and if so, schedules the next round.
    pub fn take_round(&mut self, peers: usize, now_ms: u64) -> bool {
        let is_due = now_ms >= self.next_round_ms;
        if is_due {
            self.next_round_ms = now_ms + round_interval_ms(peers);
        }
        is_due
    }

    /// Schedules an announcement, unless one is scheduled already.
    pub fn plan_announcement(&mut self, peers: usize, now_ms: u64) {
        self.next_announcement_ms.get_or_insert(now_ms + ANNOUNCEMENT_PER_PEER_MS * peers as u64);
    }

    /// Removes the scheduled announcement.
    pub fn cancel_announcement(&mut self) {
        self.next_announcement_ms = None;
    }

    /// Returns whether an announcement is due, and if so, clears its timer.
    pub fn take_announcement(&mut self, now_ms: u64) -> bool {
        self.next_announcement_ms.take_if(|due_ms| *due_ms <= now_ms).is_some()
    }

    /// Returns whether to ask other members about silent peers now, and if so, restarts the probe timer. `is_new`:
    /// whether a peer has become silent since the last call, which shortens the interval.
    pub fn take_probe(&mut self, is_new: bool, now_ms: u64) -> bool {
        self.is_probe_urgent |= is_new;
        let interval_ms = if self.is_probe_urgent { PROBE_INTERVAL_MIN_MS } else { PROBE_INTERVAL_MS };
        let is_due = now_ms >= self.last_probe_ms + interval_ms;
        if is_due {
            self.last_probe_ms = now_ms;
            self.is_probe_urgent = false;
        }
        is_due
    }
}

/// Returns the time in ms between two rounds of a node with this number of peers.
pub fn round_interval_ms(peers: usize) -> u64 {
    if peers > FEW_PEERS_MAX { LONG_ROUND_INTERVAL_MS } else { ROUND_INTERVAL_MS }
}
