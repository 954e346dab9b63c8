//! Divides the room of a sliding window among the nodes that refuse hits.
//!
//! A used-up sliding window gains room all the time. If every node admitted whenever it saw room, all of them would use
//! the same room until their reports arrive. So a node that refuses hits admits from a token bucket. The bucket fills
//! with the node's share, by demand, of the room that is gained, plus a correction for the room that is left over or
//! missing.

use crate::sync::conditions::Conditions;
use crate::sync::own_counts::OwnCounts;

/// Time in ms after its last refusal for which a node admits from the token bucket in a sliding window.
pub const PACED_MS: u64 = 2_000;
/// The token bucket is not used if the peers together receive fewer hits than this per round trip, because they then
/// seldom compete for room.
const PEER_HITS_MIN: f64 = 0.5;
/// Number of round trips over which the bucket makes up for unused or overdrawn room. More than one, so that the nodes
/// do not repeat a correction whose reports are still under way.
const CORRECTION_ROUNDS: f64 = 2.0;
/// Capacity of the token bucket beyond the tokens that it gains in one round trip.
const DEPTH_MIN: f64 = 2.0;

/// The room of a sliding window, in hits.
#[derive(Clone, Copy, Debug)]
pub struct WindowRoom {
    /// Hits left now, according to the reported counts and the forecast; negative after an overshoot.
    pub now: f64,
    /// Hits per ms that become free as the previous window fades out.
    pub per_ms: f64,
}

/// The token bucket of one counter.
#[derive(Debug, Default)]
pub struct Pace {
    /// Own count at which the bucket is empty.
    admitted_max: f64,
    /// Time of the last update; 0 while the bucket is not used.
    updated_ms: u64,
    /// Time at which the node began to admit from the bucket.
    since_ms: u64,
}

impl Pace {
    /// Returns the own count up to which the node may admit now; `None` if the counts and the forecast decide alone.
    /// `peer_demand`: hits per ms that the peers receive.
    pub fn update(
        &mut self,
        own: &OwnCounts,
        room: WindowRoom,
        peer_demand: f64,
        conditions: &Conditions,
    ) -> Option<u64> {
        let round_ms = conditions.round_interval_ms() as f64;
        if !own.stopped || peer_demand * round_ms < PEER_HITS_MIN {
            self.updated_ms = 0;
            return None;
        }
        let admitted = own.admitted as f64;
        if self.updated_ms == 0 {
            // Each node starts with a random part of a token, so that the buckets of the nodes do not reach their next
            // whole token at the same time.
            let now_ms = conditions.now_ms;
            *self = Pace { admitted_max: admitted + conditions.random, updated_ms: now_ms, since_ms: now_ms };
        }
        let share = own.rate.per_ms() / (own.rate.per_ms() + peer_demand);
        // The forecast omits peers that refuse hits, so estimate what they have admitted but not yet reported. Their
        // reports take half of the longest delay on average.
        let unreported = (1.0 - share) * room.per_ms * conditions.delay_ms as f64 / 2.0;
        // Peers may have used the room in a burst whose reports are still under way. So for one network delay, the
        // bucket makes up only for overdrawn room, and not for unused room.
        let is_informed = conditions.now_ms >= self.since_ms + conditions.delay_ms;
        let left_over = if is_informed { room.now - unreported } else { (room.now - unreported).min(0.0) };
        let per_ms = share * (room.per_ms + left_over / (CORRECTION_ROUNDS * round_ms)).max(0.0);
        let filled = self.admitted_max + per_ms * conditions.now_ms.saturating_sub(self.updated_ms) as f64;
        self.admitted_max = filled.clamp(admitted, admitted + DEPTH_MIN + per_ms * round_ms);
        self.updated_ms = conditions.now_ms;
        Some(self.admitted_max as u64)
    }

    /// Empties the bucket, because it is not used.
    pub fn stop(&mut self) {
        self.updated_ms = 0;
    }

    /// The node may still admit `admitted_max` less its own count. In a new window that count drops from `admitted` to 0,
    /// so the maximum drops by as much.
    pub fn end_window(&mut self, admitted: u64) {
        self.admitted_max -= admitted as f64;
    }
}
