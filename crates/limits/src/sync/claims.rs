//! Serves the last requests of a client that stays within its limit.
//!
//! Near the limit, the forecast makes requests wait, possibly on several nodes. Each of these nodes reports its
//! *claim*: its count plus its waiting requests. If all claims together fit into the limit, every node reserves room
//! for its peers' claims, and admits its own requests when they have waited for one round trip. By then each peer has
//! received the claim, and has reported what it admitted before. So if two claims do not fit together, the node with
//! the later claim sees the earlier one before it admits anything.
//!
//! If the claims do not fit, the client has exceeded its limit, and `caps::Quota` divides the rest.
//!
//! Requests that still wait when their window ends share its last room in proportion to the claims (`overdue_part`).

use crate::counter::AnyWindow;
use crate::sync::conditions::Conditions;
use crate::sync::peer_slot::PeerSlot;

/// The waiting requests of all nodes for one counter, in its current window.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Claims {
    /// Units that wait on this node.
    pub waiting: u64,
    /// Whether the limit has room for the units that wait on all nodes.
    pub fit: bool,
    /// Time since which this node has reported its waiting requests to its peers; `None` while it refuses nothing.
    since_ms: Option<u64>,
}

impl Claims {
    /// Updates the state, and returns the units to reserve for the requests that wait at peers: `at_peers` if all
    /// waiting requests fit into `room`, and else 0.
    ///
    /// `waiting` is `None` unless this node has refused or delayed a request. `room` is the limit minus the known
    /// counts, and `None` if some counts are missing.
    pub(crate) fn update(
        &mut self,
        waiting: Option<u64>,
        at_peers: Option<u64>,
        room: Option<u64>,
        now_ms: u64,
    ) -> u64 {
        self.waiting = waiting.unwrap_or(0);
        self.since_ms = waiting.and(self.since_ms.or(Some(now_ms)));

        let kept = at_peers.filter(|units| room.is_some_and(|room| units + self.waiting <= room));
        self.fit = kept.is_some();
        kept.unwrap_or(0)
    }

    /// Whether requests that have waited for a round trip may be admitted: all claims fit, and this node's first claim
    /// is a round trip old. The request's own age is not enough, because it may have waited since the previous window.
    pub(crate) fn clears_requests(&self, conditions: &Conditions) -> bool {
        self.fit && self.since_ms.is_some_and(|since_ms| conditions.now_ms >= since_ms + conditions.round_interval_ms())
    }
}

/// Returns the units that wait at the peers. `None` if a peer refuses requests without a claim, as earlier releases do.
pub(crate) fn waiting_at_peers(slots: &[PeerSlot], window: AnyWindow, conditions: &Conditions) -> Option<u64> {
    let is_refusing = |slot: &&PeerSlot| slot.stopped && slot.window == window.number && slot.is_recent(conditions);
    slots.iter().filter(is_refusing).map(|slot| slot.claim.map(|_| slot.waiting_in(window.number))).sum()
}

/// Returns how many of this node's `waiting` requests are admitted in a window that has ended with `room` hits unused.
/// If `room` is too small for these and the requests waiting `at_peers`, it is divided proportionally.
pub(crate) fn overdue_part(waiting: u64, at_peers: u64, room: u64, conditions: &Conditions) -> u64 {
    let part = room as f64 * waiting as f64 / (waiting + at_peers) as f64;
    if waiting + at_peers <= room { waiting } else { conditions.round_by_chance(part) }
}
