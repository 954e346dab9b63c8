//! Decides whether a node may lack logouts: after its start, after a suspension, and when a peer connects.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;
use uuid::Uuid;

use crate::plugin::tools::sessions::peers::PeerProcess;

/// Time after the start in which a node waits for peers to connect, before it decides without them.
pub(super) const JOINING: Duration = Duration::from_secs(3);
/// Time in which a peer that cannot list its logouts offers all of them: 256 in each round trip.
const OFFERING: Duration = Duration::from_secs(120);
/// Longest time in seconds between two ticks that is no suspension. A logout waits longer for a silent peer.
const TICK_GAP_MAX_S: u64 = 3;
/// Maximum number of sessions for which a peer's answer is reused.
const ANSWERED_MAX: usize = 4_096;

pub(super) struct LogoutCatchUp {
    /// The start of the node, or the end of its last suspension.
    pub(super) since: Instant,
    /// Replaces `JOINING` while no peer is connected.
    pub(super) alone_max: Duration,
    /// Whether a peer that has joined has answered after `since`.
    has_met_member: bool,
    /// Whether this process has had the logouts of all its peers at some time.
    pub(super) has_joined: bool,
    connected: BTreeMap<PeerProcess, PeerLogouts>,
    /// For each member, the number of its last change that this node has read.
    read_changes: BTreeMap<PeerProcess, u64>,
    ticked_s: Option<u64>,
}

/// A peer during one connection. Answers from an earlier connection do not show that nothing is missing.
#[derive(PartialEq)]
pub(super) struct PeerContact {
    pub(super) peer: PeerProcess,
    since: Instant,
}

struct PeerLogouts {
    since: Instant,
    is_read: bool,
    has_joined: bool,
    /// The sessions about which the peer was asked. It sends later logouts by itself.
    answered: BTreeSet<Uuid>,
}

impl Default for LogoutCatchUp {
    fn default() -> Self {
        Self {
            since: Instant::now(),
            alone_max: JOINING,
            has_met_member: false,
            has_joined: false,
            connected: BTreeMap::new(),
            read_changes: BTreeMap::new(),
            ticked_s: None,
        }
    }
}

impl LogoutCatchUp {
    /// Whether a session without a mark on this node may have ended.
    pub(super) fn is_in_doubt(&self, id: Uuid, now: Instant, now_s: u64) -> bool {
        let is_unstarted = !self.has_joined && self.connected.is_empty();
        is_unstarted
            || self.awaits_peers(now)
            || self.was_suspended(now_s)
            || self.connected.values().any(|peer| !peer.covers(id))
    }

    /// Whether peers may be about to connect that have logouts which the connected ones lack.
    pub(super) fn awaits_peers(&self, now: Instant) -> bool {
        let wait_max = if self.connected.is_empty() { self.alone_max } else { JOINING };
        !self.has_met_member && now.duration_since(self.since) < wait_max
    }

    pub(super) fn is_alone(&self) -> bool {
        self.connected.is_empty()
    }

    /// Whether this node has what all connected peers have about a session, or else what one has if either has joined.
    pub(super) fn has_answer(&self, id: Uuid) -> bool {
        let peers = || self.connected.values();
        !self.is_alone()
            && (peers().all(|peer| peer.covers(id))
                || peers().any(|peer| (self.has_joined || peer.has_joined) && peer.covers(id)))
    }

    pub(super) fn set_connected(&mut self, peers: Vec<PeerProcess>, now: Instant, now_s: u64) {
        if self.was_suspended(now_s) {
            self.connected.clear();
            self.since = now;
            self.has_met_member = false;
            self.ticked_s = Some(now_s);
        }

        self.connected.retain(|peer, _| peers.contains(peer));
        for peer in peers {
            let unread = PeerLogouts { since: now, is_read: false, has_joined: false, answered: BTreeSet::new() };
            self.connected.entry(peer).or_insert(unread);
        }
        self.has_joined |= !self.awaits_peers(now) && self.connected.values().all(|peer| peer.is_read);
    }

    /// Records that the node runs. Call `set_connected` first.
    pub(super) fn tick(&mut self, members: &[PeerProcess], now_s: u64) {
        self.read_changes.retain(|peer, _| members.contains(peer));
        self.ticked_s = Some(now_s);
    }

    /// Returns the peers whose logouts this node has not read to the end.
    pub(super) fn unread(&self) -> Vec<PeerContact> {
        self.contacts(|peer| !peer.is_read)
    }

    /// Returns the peers that must be asked about a session.
    pub(super) fn unasked(&self, id: Uuid) -> Vec<PeerContact> {
        self.contacts(|peer| !peer.covers(id))
    }

    pub(super) fn read_change(&self, contact: &PeerContact) -> u64 {
        self.read_changes.get(&contact.peer).copied().unwrap_or_default()
    }

    pub(super) fn record_page(&mut self, contact: &PeerContact, change: u64, is_last: bool) {
        self.read_changes.insert(contact.peer.clone(), change);
        if let Some(peer) = self.find(contact).filter(|_| is_last) {
            peer.is_read = true;
            peer.answered.clear();
        }
    }

    /// Records that a peer's release cannot list its logouts.
    pub(super) fn record_older_release(&mut self, contact: &PeerContact, now: Instant) {
        self.record_member(contact);
        self.record_page(contact, 0, now.duration_since(contact.since) >= OFFERING);
    }

    /// Records that a peer has joined.
    pub(super) fn record_member(&mut self, contact: &PeerContact) {
        let Some(peer) = self.find(contact) else { return };
        peer.has_joined = true;
        self.has_met_member = true;
    }

    pub(super) fn record_answer(&mut self, contact: &PeerContact, id: Uuid) {
        let Some(peer) = self.find(contact) else { return };
        if peer.answered.len() >= ANSWERED_MAX {
            peer.answered.pop_first();
        }
        peer.answered.insert(id);
    }

    fn was_suspended(&self, now_s: u64) -> bool {
        !self.is_alone() && self.ticked_s.is_some_and(|ticked_s| now_s > ticked_s + TICK_GAP_MAX_S)
    }

    fn contacts(&self, is_selected: impl Fn(&PeerLogouts) -> bool) -> Vec<PeerContact> {
        let selected = self.connected.iter().filter(|(_, logouts)| is_selected(logouts));
        selected.map(|(peer, logouts)| PeerContact { peer: peer.clone(), since: logouts.since }).collect()
    }

    fn find(&mut self, contact: &PeerContact) -> Option<&mut PeerLogouts> {
        self.connected.get_mut(&contact.peer).filter(|peer| peer.since == contact.since)
    }
}

impl PeerLogouts {
    fn covers(&self, id: Uuid) -> bool {
        self.is_read || self.answered.contains(&id)
    }
}
