//! Table of all known peers: their state, when to connect to them, and when to remove them.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_proto::Revision;
use tidegate_proto::frame::{Hello, extension};

use crate::cluster::core::members::connection::PeerConnection;
use crate::cluster::core::members::jitter::Jitter;
use crate::cluster::core::members::reports::{PeerReport, names_that_fit};
use crate::cluster::core::view::{HOSTNAME, Member, MemberState, Reachability};

/// Time in ms without a frame after which a peer is suspect.
pub const SUSPECT_MS: u64 = 5_000;
/// Time in ms without a frame after which a peer is considered dead.
pub const DEAD_MS: u64 = 8_000;
/// Time in ms without a frame after which this node asks other members about a peer.
pub const UNHEARD_MS: u64 = 4_000;
/// Time in ms without any sign of life after which this node no longer asks about a peer.
const UNHEARD_UNTIL_MS: u64 = 10_000;
/// Number of peers without a connection up to which this node asks about them even while it opens connections.
const FEW_MISSING_MAX: u64 = 3;
/// Time in ms in which a directly reachable peer has to send a frame after another member reported its departure.
/// Otherwise the peer counts as left. Longer than two round trips.
const REFUTATION_MS: u64 = 700;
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
/// Upper bound in ms of that maximum, for each peer without a connection. So a node that has lost all peers starts 40
/// attempts per second at most, however many they are.
const DIAL_JITTER_PER_PEER_MS: u64 = 50;
/// Number of attempts to connect to a peer that have priority over later attempts, so that many dead peers do not delay
/// the connection to a new one.
const PRIORITY_DIALS: u32 = 3;
/// Range in ms of the random time between two attempts to connect to a peer that sent nothing for `SLOW_DIAL_AFTER_MS`.
const SLOW_DIAL_INTERVAL_MS: (u64, u64) = (2_000, 5_000);
/// Time in ms without a frame after which connection attempts become less frequent.
const SLOW_DIAL_AFTER_MS: u64 = 600_000;
/// Time in ms after a discovery for which a node leaves it to the peer with the smaller id to connect. Otherwise both
/// nodes, which discover each other at the same time, would pay for a handshake.
const PASSIVE_MS: u64 = 1_000;
/// Addition to `PASSIVE_MS` for each peer without a connection: the other node has to dial as many.
const PASSIVE_PER_PEER_MS: u64 = 50;

/// Factor for the round trips of the peers that were nearest before, so that jitter does not change the choice.
const NEAREST_HYSTERESIS: f64 = 0.8;

/// State of a peer.
#[derive(Debug)]
pub struct KnownPeer {
    /// Description of the newest known incarnation, from the peer itself or from gossip.
    pub hello: Hello,
    /// Time at which this incarnation became known.
    pub known_since_ms: u64,
    /// Time of the last received frame.
    pub last_frame_ms: Option<u64>,
    /// Time at which another member last received a frame, as far as reported.
    reported_ms: Option<u64>,
    /// Period in which gossip has shown without a long interruption that the peer runs, in ms.
    gossip_ms: (u64, u64),
    /// Time at which this node learned that the peer has left the cluster.
    pub left_ms: Option<u64>,
    /// Whether the peer itself sent `Leave`. Otherwise a frame from the peer clears `left_ms`.
    pub has_sent_leave: bool,
    /// Time at which a reported departure takes effect, unless a frame from the peer arrives before.
    refute_by_ms: Option<u64>,
    /// Open connection; possibly to an earlier incarnation than that in `hello`.
    pub connection: Option<PeerConnection>,
    /// Revision, digest of the version vector, and `draining` in the last heartbeat.
    pub revision: Revision,
    pub digest: u64,
    pub draining: bool,
    /// Round-trip time; `None` before the first measurement.
    pub rtt_ms: Option<f64>,
    /// Earliest time of the next connection attempt.
    next_dial_ms: u64,
    /// Number of connection attempts since the last connection.
    failed_dials: u32,
}

/// All known peers by node id.
#[derive(Debug)]
pub struct PeerTable {
    /// Node id of this node.
    me: String,
    peers: BTreeMap<String, KnownPeer>,
    /// Removed processes by node id: the incarnation of the process, and the time until which gossip about that
    /// incarnation is ignored.
    removed: BTreeMap<String, (u64, u64)>,
    /// Time of the last new connection.
    connected_ms: u64,
    jitter: Jitter,
}

impl PeerTable {
    /// Creates an empty table for the node `me`. `seed` determines the random part of all times.
    pub fn new(me: &str, seed: u64) -> Self {
        Self {
            me: me.to_owned(),
            peers: BTreeMap::new(),
            removed: BTreeMap::new(),
            connected_ms: 0,
            jitter: Jitter(seed),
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
        self.connected_ms = now_ms;
        let Some(peer) = self.find_or_insert(hello.clone(), now_ms) else { return };
        if peer.hello.incarnation == incarnation {
            // The peer's own description is more complete than that from gossip.
            peer.hello = hello;
            peer.failed_dials = 0;
            peer.connection = Some(PeerConnection::new(incarnation, now_ms));
            peer.has_sent_leave = false;
            peer.frame_received(now_ms);
        }
    }

    pub fn disconnected(&mut self, node_id: &str, now_ms: u64) {
        let pause_ms = DIAL_PAUSE_MS + self.jitter.within((0, DIAL_JITTER_MS));
        if let Some(peer) = self.peers.get_mut(node_id) {
            (peer.connection, peer.next_dial_ms) = (None, now_ms + pause_ms);
        }
    }

    /// Adds a peer that gossip reported, so that this node tries to connect to it.
    pub fn discovered(&mut self, hello: Hello, now_ms: u64) {
        let stale = self.removed.get(&hello.node_id).is_some_and(|(incarnation, _)| hello.incarnation <= *incarnation);
        let known = self.peers.get(&hello.node_id).map(|peer| peer.hello.incarnation);
        if stale || known.is_some_and(|known| hello.incarnation < known) {
            return;
        }
        if known == Some(hello.incarnation) {
            return self.peer_mut(&hello.node_id).into_iter().for_each(|peer| peer.gossip_received(now_ms));
        }
        let node_id = hello.node_id.clone();
        self.find_or_insert(hello, now_ms);
        self.plan_first_dial(&node_id, now_ms);
    }

    /// Returns the peers that this node hears nothing from, but that may run: as many as a heartbeat can name, those with
    /// the latest sign of life.
    pub fn unheard(&self, now_ms: u64) -> Vec<String> {
        // While many connections are being opened, questions about the missing ones would only slow that down.
        let is_connecting = now_ms <= self.connected_ms + UNHEARD_MS && self.missing_count() > FEW_MISSING_MAX;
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
        let mut ids: Vec<&String> = heard.map(|(node_id, _)| node_id).collect();
        let draw = || {
            let last = ids.len().checked_sub(1)? as u64;
            Some(ids.swap_remove(self.jitter.within((0, last)) as usize).clone())
        };
        std::iter::from_fn(draw).take(max).collect()
    }

    /// Applies what another member reported about a known peer. Returns the peer if it has to be asked for a heartbeat,
    /// because it is directly reachable although the member reported its departure.
    pub fn reported(&mut self, report: &PeerReport, now_ms: u64) -> Option<&KnownPeer> {
        let peer = self.peers.get_mut(&report.node_id)?;
        if peer.hello.incarnation != report.incarnation || peer.left_ms.is_some() {
            return None;
        }
        match (report.heard_ms, peer.is_heard(now_ms)) {
            (None, true) if peer.refute_by_ms.is_none() => {
                peer.refute_by_ms = Some(now_ms + REFUTATION_MS);
                return Some(peer);
            }
            (_, true) => {}
            (None, false) => peer.left_ms = Some(now_ms),
            (Some(age_ms), false) => {
                let at_ms = Some(now_ms.saturating_sub(u64::from(age_ms)));
                // Members receive a change of the peer at different times, so a later report may be outdated.
                if at_ms > peer.reported_ms || report.revision > peer.revision {
                    (peer.revision, peer.digest) = (report.revision, report.digest);
                }
                peer.reported_ms = peer.reported_ms.max(at_ms);
            }
        }
        None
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
            peer.next_dial_ms = now_ms + peer.dial_pause_ms(missing, &mut self.jitter, now_ms);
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
            self.jitter.within((0, DIAL_JITTER_MS))
        } else {
            PASSIVE_MS + self.jitter.within((0, PASSIVE_PER_PEER_MS * missing))
        };
        if let Some(peer) = self.peers.get_mut(node_id) {
            peer.next_dial_ms = now_ms + delay_ms;
        }
    }

    /// Returns the number of peers to which this node has to connect.
    pub fn missing_count(&self) -> u64 {
        self.peers.values().filter(|peer| !peer.is_connected() && peer.left_ms.is_none()).count() as u64
    }

    /// Removes peers that died or left long enough ago.
    pub fn remove_expired(&mut self, now_ms: u64) {
        let over = |peer: &KnownPeer| match peer.left_ms {
            Some(left) => now_ms - left.min(now_ms) > LEFT_KEPT_MS,
            None => peer.since_last_heard_ms(now_ms) > DEAD_KEPT_MS,
        };
        let old: Vec<String> =
            self.peers.values().filter(|peer| over(peer)).map(|peer| peer.hello.node_id.clone()).collect();
        for node_id in old {
            self.remove(&node_id, now_ms);
        }
        self.removed.retain(|_, (_, until)| *until > now_ms);
    }

    /// Returns the entry of a node, updated to the given incarnation if that is newer. `None`: the table is full of
    /// peers that are alive or suspect.
    fn find_or_insert(&mut self, hello: Hello, now_ms: u64) -> Option<&mut KnownPeer> {
        if !self.peers.contains_key(&hello.node_id) && self.peers.len() >= PEERS_MAX {
            self.evict_oldest(now_ms)?;
        }
        let peer = self.peers.entry(hello.node_id.clone()).or_insert_with(|| KnownPeer::new(hello.clone(), now_ms));
        if hello.incarnation > peer.hello.incarnation {
            // State of the previous process does not apply to the new one.
            let connection = peer.connection.take();
            *peer = KnownPeer { connection, last_frame_ms: peer.last_frame_ms, ..KnownPeer::new(hello, now_ms) };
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

impl KnownPeer {
    pub fn new(hello: Hello, now_ms: u64) -> Self {
        Self {
            hello,
            known_since_ms: now_ms,
            last_frame_ms: None,
            reported_ms: None,
            gossip_ms: (now_ms, now_ms),
            left_ms: None,
            has_sent_leave: false,
            refute_by_ms: None,
            connection: None,
            revision: Revision::default(),
            digest: 0,
            draining: false,
            rtt_ms: None,
            next_dial_ms: 0,
            failed_dials: 0,
        }
    }

    /// Whether the peer has not left, and the connection is to its newest known incarnation.
    pub fn is_current(&self) -> bool {
        self.is_connected() && self.left_ms.is_none()
    }

    /// Records a frame from the peer, unless it comes from an earlier incarnation or follows the peer's `Leave`.
    pub fn frame_received(&mut self, now_ms: u64) {
        if self.is_connected() && !self.has_sent_leave {
            (self.last_frame_ms, self.left_ms, self.refute_by_ms) = (Some(now_ms), None, None);
        }
    }

    /// Marks the peer as left if it has not refuted its reported departure in time.
    pub fn check_departure(&mut self, now_ms: u64) {
        if self.refute_by_ms.take_if(|by_ms| *by_ms <= now_ms).is_some() {
            self.left_ms.get_or_insert(now_ms);
        }
    }

    pub fn state(&self, now_ms: u64) -> MemberState {
        match (self.left_ms, self.since_last_heard_ms(now_ms)) {
            (Some(_), _) => MemberState::Left,
            (None, silent) if silent > DEAD_MS => MemberState::Dead,
            (None, silent) if silent > SUSPECT_MS || self.last_heard_ms().is_none() => MemberState::Suspect,
            (None, _) => MemberState::Alive,
        }
    }

    /// Returns what this node can report to other members: that the peer has left, or that it was heard recently.
    pub fn report(&self, now_ms: u64) -> Option<PeerReport> {
        let age_ms = now_ms.saturating_sub(self.last_frame_ms.unwrap_or(0));
        if self.left_ms.is_none() && (self.last_frame_ms.is_none() || age_ms > DEAD_MS) {
            return None;
        }
        Some(PeerReport {
            node_id: self.hello.node_id.clone(),
            incarnation: self.hello.incarnation,
            heard_ms: self.left_ms.is_none().then_some(u32::try_from(age_ms).unwrap_or(u32::MAX)),
            revision: self.revision,
            digest: self.digest,
        })
    }

    fn reachability(&self, now_ms: u64) -> Reachability {
        let is_recent = |at_ms: Option<u64>| at_ms.is_some_and(|at_ms| now_ms.saturating_sub(at_ms) <= SUSPECT_MS);
        if self.is_current() && is_recent(self.last_frame_ms) {
            Reachability::Direct
        } else if self.left_ms.is_none() && is_recent(self.reported_ms) {
            Reachability::Indirect
        } else {
            Reachability::None
        }
    }

    pub fn to_member(&self, now_ms: u64) -> Member {
        let hello = &self.hello;
        Member {
            node_id: hello.node_id.clone(),
            region: hello.region.clone(),
            address: hello.address.clone(),
            state: self.state(now_ms),
            incarnation: hello.incarnation,
            version: hello.version.clone(),
            revision: self.revision,
            digest: self.digest,
            rtt_ms: self.rtt_ms,
            since_last_heard_ms: self.since_last_heard_ms(now_ms),
            reachable: self.reachability(now_ms),
            hostname: hostname(hello),
            draining: self.draining,
        }
    }

    fn is_due_to_dial(&self, now_ms: u64) -> bool {
        !self.is_connected() && self.left_ms.is_none() && now_ms >= self.next_dial_ms
    }

    /// Returns the time in ms until the next connection attempt, after one that starts now. `missing`: number of peers
    /// without a connection.
    fn dial_pause_ms(&self, missing: u64, jitter: &mut Jitter, now_ms: u64) -> u64 {
        if self.since_last_frame_ms(now_ms) > SLOW_DIAL_AFTER_MS {
            return jitter.within(SLOW_DIAL_INTERVAL_MS);
        }
        let jitter_max_ms = (missing * DIAL_JITTER_PER_PEER_MS).max(DIAL_JITTER_MS);
        let doubled_ms = DIAL_JITTER_MS.saturating_mul(1 << self.failed_dials.min(16));
        DIAL_PAUSE_MS + jitter.within((0, doubled_ms.min(jitter_max_ms)))
    }

    fn is_connected(&self) -> bool {
        self.connection.as_ref().is_some_and(|connection| connection.incarnation == self.hello.incarnation)
    }

    fn gossip_received(&mut self, now_ms: u64) {
        let (since_ms, last_ms) = self.gossip_ms;
        let is_new = now_ms.saturating_sub(last_ms.max(self.last_heard_ms().unwrap_or(0))) > UNHEARD_UNTIL_MS;
        self.gossip_ms = (if is_new { now_ms } else { since_ms }, now_ms);
    }

    /// Whether frames from the peer arrive regularly.
    pub fn is_heard(&self, now_ms: u64) -> bool {
        self.is_current() && self.since_last_frame_ms(now_ms) <= UNHEARD_MS
    }

    /// Returns the time at which this node or another member last received a frame.
    fn last_heard_ms(&self) -> Option<u64> {
        self.last_frame_ms.max(self.reported_ms)
    }

    fn since_last_heard_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.last_heard_ms().unwrap_or(self.known_since_ms))
    }

    /// Returns the time in ms since this node received a frame, or since the peer became known.
    fn since_last_frame_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.last_frame_ms.unwrap_or(self.known_since_ms))
    }
}

fn hostname(hello: &Hello) -> String {
    extension(&hello.extensions, HOSTNAME).map(|name| String::from_utf8_lossy(name).into_owned()).unwrap_or_default()
}
