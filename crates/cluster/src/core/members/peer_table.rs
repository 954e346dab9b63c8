//! Table of all known peers: when to connect to them, when to ask other members about them, and when to remove them.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_base::backoff::Backoff;
use tidegate_base::random::Random;
use tidegate_proto::frame::Hello;

use crate::core::members::connection::PeerConnection;
use crate::core::members::known_peer::{KnownPeer, UNHEARD_MS, UNHEARD_UNTIL_MS};
use crate::core::members::removals::{Removal, Removals};
use crate::core::members::reports::{PeerReport, UNHEARD_MAX, names_that_fit};
use crate::core::view::MemberState;

/// While this node opens connections, it asks other members about unconnected peers only if at most this many exist.
const FEW_MISSING_MAX: u64 = 3;
/// Maximum number of peers. A further one replaces a dead peer or one that left; without any, it is ignored.
pub const PEERS_MAX: usize = 1_000;

/// Time in ms without a frame after which a peer is removed from the table.
pub const DEAD_KEPT_MS: u64 = 3_600_000;
/// Time in ms after which a peer that left the cluster is removed from the table.
pub const LEFT_KEPT_MS: u64 = 300_000;
/// Time in ms for which gossip about a removed process is ignored, because it is out of date.
const REMOVED_KEPT_MS: u64 = 24 * 3_600_000;
/// Maximum number of removed processes that are remembered.
const REMOVED_MAX: usize = 1_000;

/// Minimum time in ms between two attempts to connect to a peer; short, so that nodes reconnect soon after a partition.
const DIAL_PAUSE_MS: u64 = 300;
/// Initial maximum in ms of the random addition to `DIAL_PAUSE_MS`. It doubles with each failed attempt.
const DIAL_JITTER_MS: u64 = 200;
/// The random addition grows to at most this many ms per peer without a connection. So a node that has lost all peers
/// starts about 40 attempts per second at most, however many peers it has.
const DIAL_JITTER_PER_PEER_MS: u64 = 50;
/// Number of attempts to connect to a peer that have priority over later attempts, so that many dead peers do not delay
/// the connection to a new one.
const PRIORITY_DIALS: u32 = 3;
/// Range in ms of the random time between two attempts to connect to a peer that sent nothing for
/// `SLOW_DIAL_AFTER_MS`, or whose departure another member reported.
const SLOW_DIAL_INTERVAL_MS: (u64, u64) = (2_000, 5_000);
/// Time in ms without a frame after which connection attempts become less frequent.
const SLOW_DIAL_AFTER_MS: u64 = 600_000;
/// Time in ms for which a node waits before it dials a discovered peer with a smaller id. That peer dials first;
/// otherwise two nodes that discover each other at the same time would run two handshakes.
const PASSIVE_MS: u64 = 1_000;
/// Addition to `PASSIVE_MS` for each peer without a connection: the other node has to dial as many.
const PASSIVE_PER_PEER_MS: u64 = 50;

/// Factor applied to the round-trip times of the current relays, so that jitter does not replace a relay.
const NEAREST_HYSTERESIS: f64 = 0.8;

/// All known peers by node id.
#[derive(Debug)]
pub struct PeerTable {
    /// Node id of this node.
    me: String,
    peers: BTreeMap<String, KnownPeer>,
    /// Removed processes by node id: the incarnation of the process, and the time until which gossip about that
    /// incarnation is ignored.
    removed: BTreeMap<String, (u64, u64)>,
    /// Nodes that an operator removed.
    pub removals: Removals,
    /// Peers that an operator removed while their connection was still open. They return if a frame arrives.
    lingering: BTreeMap<String, KnownPeer>,
    /// Time of the last new connection.
    connected_ms: u64,
    jitter: Random,
}

impl PeerTable {
    /// Creates an empty table for the node `me`. `seed` determines the random part of all times.
    pub fn new(me: &str, seed: u64) -> Self {
        Self {
            me: me.to_owned(),
            peers: BTreeMap::new(),
            removed: BTreeMap::new(),
            removals: Removals::default(),
            lingering: BTreeMap::new(),
            connected_ms: 0,
            jitter: Random(seed),
        }
    }

    pub fn peer(&self, node_id: &str) -> Option<&KnownPeer> {
        self.peers.get(node_id)
    }

    pub fn peer_mut(&mut self, node_id: &str) -> Option<&mut KnownPeer> {
        self.peers.get_mut(node_id)
    }

    pub fn iter(&self) -> impl Iterator<Item = &KnownPeer> {
        self.peers.values()
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut KnownPeer> {
        self.peers.values_mut()
    }

    pub fn len(&self) -> usize {
        self.peers.len()
    }

    /// Records a connection. Ignores one to an older incarnation than the newest known one. A process that connects has
    /// not left, whatever other members reported.
    pub fn connected(&mut self, hello: Hello, now_ms: u64) {
        let incarnation = hello.incarnation;
        self.removed.remove(&hello.node_id);
        self.removals.cancel(&hello.node_id);
        self.lingering.remove(&hello.node_id);
        self.connected_ms = now_ms;
        let unsent_removals = self.removals.incarnations().into_keys().collect();
        let Some(peer) = self.find_or_insert(hello.clone(), now_ms) else { return };
        if peer.hello.incarnation == incarnation {
            // The peer's own description is more complete than that from gossip.
            peer.hello = hello;
            peer.failed_dials = 0;
            // A write may still wait for the confirmation of transactions that arrived over the replaced connection.
            let awaited = peer.connection.take().and_then(|replaced| replaced.awaited);
            let connection = peer.connection.insert(PeerConnection::new(incarnation, now_ms));
            connection.awaited = awaited;
            connection.unsent_removals = unsent_removals;
            peer.has_sent_leave = false;
            peer.frame_received(now_ms);
        }
    }

    /// Records a frame from a peer. A removed peer that sends a frame is a member again.
    pub fn frame_received(&mut self, node_id: &str, now_ms: u64) {
        if let Some(peer) = self.lingering.remove(node_id) {
            self.removals.cancel(node_id);
            self.peers.entry(node_id.to_owned()).or_insert(peer);
        }
        if let Some(peer) = self.peers.get_mut(node_id) {
            peer.frame_received(now_ms);
        }
    }

    /// Removes a node at the request of an operator, and queues the removal for all peers. Does nothing if the node is
    /// alive, has restarted, or has sent a frame since the request.
    pub fn apply_removal(&mut self, removal: &Removal, now_ms: u64) {
        let runs = |peer: &KnownPeer| {
            let is_heard = peer.left_ms.is_none() && peer.was_heard_within(removal.age_ms.into(), now_ms);
            is_heard || peer.state(now_ms) == MemberState::Alive || peer.hello.incarnation > removal.incarnation
        };
        let node_id = &removal.node_id;
        if *node_id == self.me || self.peers.get(node_id).is_some_and(runs) || !self.removals.insert(removal, now_ms) {
            return;
        }
        if let Some(peer) = self.peers.remove(node_id).filter(|peer| peer.is_connected() && !peer.has_sent_leave) {
            self.lingering.insert(node_id.clone(), peer);
        }
        for connection in self.peers.values_mut().filter_map(|peer| peer.connection.as_mut()) {
            connection.unsent_removals.insert(node_id.clone());
        }
    }

    /// Returns the removals for the next heartbeat to a peer, in at most `len_max` bytes.
    pub fn take_unsent_removals(&mut self, node_id: &str, len_max: usize, now_ms: u64) -> Vec<u8> {
        let connection = self.peers.get_mut(node_id).and_then(|peer| peer.connection.as_mut());
        connection.map(|to| self.removals.encode(&mut to.unsent_removals, len_max, now_ms)).unwrap_or_default()
    }

    pub fn disconnected(&mut self, node_id: &str, now_ms: u64) {
        self.lingering.remove(node_id);
        let Some(peer) = self.peers.get_mut(node_id) else { return };
        let has_restarted = peer.has_stale_connection();
        peer.connection = None;
        if has_restarted {
            self.plan_first_dial(node_id, now_ms);
        } else {
            peer.next_dial_ms = now_ms + DIAL_PAUSE_MS + self.jitter.between(0, DIAL_JITTER_MS);
        }
    }

    /// Adds a peer that gossip reported, so that this node tries to connect to it.
    pub fn discovered(&mut self, hello: Hello, now_ms: u64) {
        let stale = self.removed.get(&hello.node_id).is_some_and(|(incarnation, _)| hello.incarnation <= *incarnation);
        let known = self.peers.get(&hello.node_id).map(|peer| peer.hello.incarnation);
        let is_removed = self.removals.covers(&hello.node_id, hello.incarnation);
        if stale || is_removed || known.is_some_and(|known| hello.incarnation < known) {
            return;
        }
        if known == Some(hello.incarnation) {
            if let Some(peer) = self.peer_mut(&hello.node_id) {
                peer.gossip_received(now_ms);
            }
            return;
        }
        let node_id = hello.node_id.clone();
        self.removals.cancel(&node_id);
        self.find_or_insert(hello, now_ms);
        self.plan_first_dial(&node_id, now_ms);
    }

    /// Returns the peers that this node receives nothing from, but that may run: as many as a heartbeat can name, those with
    /// the latest sign of life.
    pub fn unheard(&self, now_ms: u64) -> Vec<String> {
        // While many connections are being opened, probes for unconnected peers would slow down the handshakes.
        let is_connecting = self.is_connecting(UNHEARD_MS, now_ms);
        let mut unheard: Vec<(u64, &str)> = Vec::new();
        for peer in self.peers.values().filter(|peer| peer.left_ms.is_none() && !peer.is_heard(now_ms)) {
            let (since_ms, last_ms) = peer.gossip_ms;
            if now_ms.saturating_sub(since_ms) <= UNHEARD_MS
                || is_connecting && peer.state(now_ms) != MemberState::Alive
            {
                // There is time to connect first.
                continue;
            }
            let silent_ms = peer.since_last_heard_ms(now_ms).min(now_ms.saturating_sub(last_ms));
            if silent_ms <= UNHEARD_UNTIL_MS {
                unheard.push((silent_ms, &peer.hello.node_id));
            }
        }
        unheard.sort_unstable();
        let named = names_that_fit(unheard.iter().map(|(_, node_id)| *node_id));
        unheard.into_iter().take(named).map(|(_, node_id)| node_id.to_owned()).collect()
    }

    /// Whether many connections are missing, and one has opened within the last `duration_ms`.
    pub fn is_connecting(&self, duration_ms: u64, now_ms: u64) -> bool {
        now_ms <= self.connected_ms + duration_ms && self.missing_count() > FEW_MISSING_MAX
    }

    /// Returns the ids of the directly reachable peers with the shortest round trips, at most `max`. `before` is the
    /// previous result.
    pub fn nearest(&self, max: usize, before: &[String], now_ms: u64) -> Vec<String> {
        let factor = |peer: &KnownPeer| if before.contains(&peer.hello.node_id) { NEAREST_HYSTERESIS } else { 1.0 };
        let heard = self.peers.values().filter(|peer| peer.is_heard(now_ms));
        let mut near: Vec<_> =
            heard.filter_map(|peer| Some((peer.rtt_ms? * factor(peer), &peer.hello.node_id))).collect();
        near.sort_by(|a, b| a.0.total_cmp(&b.0));
        near.into_iter().take(max).map(|(_, node_id)| node_id.clone()).collect()
    }

    /// Returns the ids of randomly chosen, directly reachable peers that are not in `excluded`, at most `max`.
    pub fn sample(&mut self, max: usize, excluded: &[String], now_ms: u64) -> Vec<String> {
        let heard = self.peers.iter().filter(|(node_id, peer)| peer.is_heard(now_ms) && !excluded.contains(node_id));
        self.jitter.shuffled(heard.map(|(node_id, _)| node_id).collect()).take(max).cloned().collect()
    }

    /// Returns the ids of at most `UNHEARD_MAX` random peers that have left.
    pub fn sample_departed(&mut self) -> Vec<String> {
        let departed = self.peers.iter().filter(|(_, peer)| peer.left_ms.is_some());
        self.jitter.shuffled(departed.map(|(node_id, _)| node_id).collect()).take(UNHEARD_MAX).cloned().collect()
    }

    /// Applies what another member reported about a known peer. Returns the peer if it has to be asked for a heartbeat,
    /// because it is directly reachable although the member reported its departure.
    pub fn reported(&mut self, report: &PeerReport, now_ms: u64) -> Option<&KnownPeer> {
        let peer = self.peers.get_mut(&report.node_id)?;
        peer.report_received(report, now_ms).then_some(peer)
    }

    /// Returns the addresses of the disconnected peers to dial now, at most `max`, those first that have been due for
    /// longest. Leaves out addresses at which another peer is connected, because addresses are reused.
    pub fn due_to_dial(&mut self, max: usize, now_ms: u64) -> Vec<String> {
        if max == 0 || !self.peers.values().any(|peer| peer.is_due_to_dial(now_ms)) {
            return Vec::new();
        }
        let missing = self.missing_count();
        let connected = self.peers.values().filter(|peer| peer.is_connected());
        let mut taken: BTreeSet<String> = connected.map(|peer| peer.hello.address.clone()).collect();
        let mut due: Vec<&mut KnownPeer> = self.peers.values_mut().filter(|peer| peer.is_due_to_dial(now_ms)).collect();
        due.sort_by_key(|peer| (peer.failed_dials >= PRIORITY_DIALS, peer.next_dial_ms));
        let mut addresses = Vec::new();
        for peer in due {
            if addresses.len() == max {
                break;
            }
            peer.next_dial_ms = now_ms + dial_pause_ms(peer, missing, &mut self.jitter, now_ms);
            peer.failed_dials += 1;
            if taken.insert(peer.hello.address.clone()) {
                addresses.push(peer.hello.address.clone());
            }
        }
        addresses
    }

    /// Sets the time of the first attempt to connect to a discovered peer: soon if this node has the smaller id, else
    /// after the other node has had time to connect.
    fn plan_first_dial(&mut self, node_id: &str, now_ms: u64) {
        let missing = self.missing_count();
        let delay_ms = if *self.me < *node_id {
            self.jitter.between(0, DIAL_JITTER_MS)
        } else {
            PASSIVE_MS + self.jitter.between(0, PASSIVE_PER_PEER_MS * missing)
        };
        if let Some(peer) = self.peers.get_mut(node_id) {
            peer.next_dial_ms = now_ms + delay_ms;
        }
    }

    /// Returns the number of peers to which this node has to connect.
    pub fn missing_count(&self) -> u64 {
        self.peers.values().filter(|peer| !peer.is_connected() && peer.left_ms.is_none()).count() as u64
    }

    /// Removes peers that died or left long enough ago. A silent peer stays while its connection is open, as after a
    /// suspension of this node: its frames would be ignored otherwise, and neither side would connect again.
    pub fn remove_expired(&mut self, now_ms: u64) {
        let over = |peer: &KnownPeer| match peer.left_ms {
            Some(left) => now_ms - left.min(now_ms) > LEFT_KEPT_MS,
            None => peer.connection.is_none() && peer.since_last_heard_ms(now_ms) > DEAD_KEPT_MS,
        };
        let old: Vec<String> =
            self.peers.values().filter(|peer| over(peer)).map(|peer| peer.hello.node_id.clone()).collect();
        for node_id in old {
            self.remove(&node_id, now_ms);
        }
        self.removed.retain(|_, (_, until)| *until > now_ms);
        self.removals.remove_expired(now_ms);
    }

    /// Drops a peer that has ended according to its record.
    pub fn discard(&mut self, node_id: &str) {
        self.peers.remove(node_id);
    }

    /// Returns the entry of a node, updated to the given incarnation if that is newer. `None`: the table is full of
    /// peers that are alive or suspect.
    fn find_or_insert(&mut self, hello: Hello, now_ms: u64) -> Option<&mut KnownPeer> {
        if !self.peers.contains_key(&hello.node_id) && self.peers.len() >= PEERS_MAX {
            self.evict_oldest(now_ms)?;
        }
        let peer = self.peers.entry(hello.node_id.clone()).or_insert_with(|| KnownPeer::new(hello.clone(), now_ms));
        if hello.incarnation > peer.hello.incarnation {
            peer.restarted(hello, now_ms);
        }
        Some(peer)
    }

    /// Removes the dead or departed peer that has been silent for longest. `None`: there is none.
    fn evict_oldest(&mut self, now_ms: u64) -> Option<()> {
        let is_gone = |peer: &&KnownPeer| matches!(peer.state(now_ms), MemberState::Dead | MemberState::Left);
        let gone = self.peers.values().filter(is_gone);
        let oldest = gone.max_by_key(|peer| peer.since_last_heard_ms(now_ms))?.hello.node_id.clone();
        self.remove(&oldest, now_ms);
        Some(())
    }

    /// Removes a peer, and remembers its incarnation for a while. If `REMOVED_MAX` are remembered already, the one that
    /// would expire first is dropped.
    fn remove(&mut self, node_id: &str, now_ms: u64) {
        let Some(peer) = self.peers.remove(node_id) else { return };
        if self.removed.len() >= REMOVED_MAX {
            let soonest = self.removed.iter().min_by_key(|(_, (_, until))| *until).map(|(name, _)| name.clone());
            soonest.and_then(|name| self.removed.remove(&name));
        }
        self.removed.insert(node_id.to_owned(), (peer.hello.incarnation, now_ms + REMOVED_KEPT_MS));
    }
}

/// Returns the time in ms until the next attempt to connect to `peer`, after one that starts now. `missing`: number
/// of peers without a connection.
fn dial_pause_ms(peer: &KnownPeer, missing: u64, jitter: &mut Random, now_ms: u64) -> u64 {
    if peer.left_ms.is_some() || peer.since_last_frame_ms(now_ms) > SLOW_DIAL_AFTER_MS {
        let (least_ms, most_ms) = SLOW_DIAL_INTERVAL_MS;
        return jitter.between(least_ms, most_ms);
    }
    let jitter_max_ms = (missing * DIAL_JITTER_PER_PEER_MS).max(DIAL_JITTER_MS);
    let backoff = Backoff::from_ms(DIAL_JITTER_MS, jitter_max_ms);
    DIAL_PAUSE_MS + jitter.between(0, backoff.pause_ms(peer.failed_dials))
}
