//! Requests for the slots of processes that no longer run: when this process sends them, and to which requests of peers
//! it replies. A slot is the number of hits that one process admitted for one counter in one window.

use std::collections::BTreeSet;

/// Number of peers that a starting process requests slots from.
const DONORS: usize = 2;
/// Time in ms from the start to the first request, so that near peers can connect first.
pub const FIRST_REQUEST_MS: u64 = 300;
/// Time in ms that a peer needs to reply, in addition to the network delay.
pub const REPLY_MARGIN_MS: u64 = 50;
/// Time in ms after the start from which this process sends no more requests. By then, regular batches have delivered
/// the counts that matter.
const REQUESTS_END_MS: u64 = 10_000;

/// The state of a starting process's requests for the slots of processes that no longer run.
#[derive(Debug)]
pub struct SlotRequests {
    /// Earliest time of the next request.
    pub due_ms: u64,
    /// Time after which no more requests are sent.
    pub end_ms: u64,
    /// The peers that have received a request.
    donors: Vec<String>,
    /// Whether a request became due after `end_ms`.
    pub has_expired: bool,
    /// Time by which the replies to all requests have arrived.
    pub replied_ms: u64,
    /// Whether a peer may be connected that has not received a request.
    has_candidates: bool,
}

/// Requests received from peers. Each connection gets one reply at most, because a reply reads all counters.
#[derive(Debug, Default)]
pub struct SlotReplies {
    /// Peers that have not received their reply yet.
    due: BTreeSet<String>,
    /// Peers whose request on the present connection was accepted.
    requested: BTreeSet<String>,
}

impl SlotReplies {
    /// Accepts the first request on a connection, and ignores repeated ones.
    pub fn request(&mut self, peer: String) {
        if self.requested.insert(peer.clone()) {
            self.due.insert(peer);
        }
    }

    /// Accepts a request from the peer again, because a connection to it was opened or closed.
    pub fn reset(&mut self, peer: &str) {
        self.requested.remove(peer);
    }

    pub fn is_due(&self) -> bool {
        !self.due.is_empty()
    }

    /// Returns the peers to reply to now, and removes them.
    pub fn take_due(&mut self) -> Vec<String> {
        std::mem::take(&mut self.due).into_iter().collect()
    }
}

impl SlotRequests {
    pub fn new(now_ms: u64) -> Self {
        Self {
            due_ms: now_ms + FIRST_REQUEST_MS,
            end_ms: now_ms + REQUESTS_END_MS,
            donors: Vec::new(),
            has_expired: false,
            replied_ms: 0,
            has_candidates: false,
        }
    }

    pub fn peer_connected(&mut self) {
        self.has_candidates = true;
    }

    /// Returns the peers to send a request to now: the first of `nearest` that have not received one.
    pub fn select_donors(&mut self, nearest: impl Iterator<Item = String>) -> Vec<String> {
        let unasked = nearest.filter(|peer| !self.donors.contains(peer));
        let selected: Vec<String> = unasked.take(DONORS - self.donors.len()).collect();

        self.donors.extend_from_slice(&selected);
        self.has_candidates = !selected.is_empty();
        selected
    }

    /// Whether the replies have arrived, or no request will be sent.
    pub fn is_answered(&self, now_ms: u64) -> bool {
        (self.has_expired || !self.donors.is_empty()) && now_ms >= self.replied_ms
    }

    /// Returns the time of the next request; `u64::MAX` when there is none to send.
    pub fn wake_ms(&self) -> u64 {
        if self.has_candidates && !self.has_expired && self.donors.len() < DONORS { self.due_ms } else { u64::MAX }
    }
}
