//! Virtual queues that spread the retries of a client over the room that its sliding window gains.
//!
//! Each refused request gets the next free *turn*, a retry time that is sent as `Retry-After`. A client thread that
//! obeys the header has at most one turn, so the queue of an obedient client stays short. A client that does not wait
//! fills the queue, and its further refusals get the penalty.

use std::collections::HashMap;
use std::sync::Mutex;

use foldhash::fast::FixedState;
use tidegate_base::lock::Lock;

use crate::counter::limit::AnyLimit;

/// Maximum number of turns in the queue of one counter. So up to this many threads of a client avoid the penalty on a
/// node.
const TURNS_MAX: u64 = 64;
/// Minimum number of turns per window, even for a smaller limit. A full queue then spans at most two windows, which is
/// also how long a penalty counts.
const TURNS_PER_WINDOW_MIN: u64 = TURNS_MAX / 2;
/// Maximum number of queues on a node, 32 bytes each. A counter that gets no queue penalizes every refusal.
const QUEUES_MAX: usize = 65_536;
/// Minimum time in ms between two sweeps for expired queues. A queue is also reset if its limit has room more than this
/// much earlier than expected.
const TOLERANCE_MS: u64 = 1_000;

/// The queues of the counters that refuse requests on this node.
#[derive(Default)]
pub(crate) struct RetryQueues(Mutex<QueueTable>);

#[derive(Default)]
struct QueueTable {
    by_key: HashMap<u64, RetryQueue, FixedState>,
    searched_ms: u64,
}

/// The retry times handed out for one counter. All times are cluster time.
#[derive(Clone, Copy, Default)]
struct RetryQueue {
    /// Time at which the limit has room for one request, as of the last refusal.
    room_ms: u64,
    /// Time of the last turn, in µs, because a large limit has many turns per ms.
    last_turn_us: u64,
    is_full: bool,
}

impl RetryQueues {
    /// Assigns the next retry time to a refused request. Returns `false` if the queue is full. `room_ms` is the time at
    /// which the limit has room for one request.
    pub(crate) fn join(&self, key: u64, limit: &AnyLimit, room_ms: u64, now_ms: u64) -> bool {
        let mut table = self.0.locked();
        let Some(queue) = table.queue(key, now_ms) else { return false };
        queue.join(limit, room_ms, now_ms);
        !queue.is_full
    }

    /// Returns the retry time of the counter's last refused request, in cluster time; `None` if the queue is full or
    /// missing.
    pub(crate) fn last_turn_ms(&self, key: u64) -> Option<u64> {
        let queue = *self.0.locked().by_key.get(&key)?;
        (!queue.is_full).then(|| queue.last_turn_us.div_ceil(1_000))
    }
}

impl RetryQueue {
    /// Appends a retry time, unless the queue is full. A full queue stays full until the client has paused long enough
    /// for the limit to have room again.
    fn join(&mut self, limit: &AnyLimit, room_ms: u64, now_ms: u64) {
        // Start again if room comes earlier than expected (after a reset, a credit or a raised limit), or if the client
        // of a full queue has waited.
        if room_ms + TOLERANCE_MS < self.room_ms || self.is_full && now_ms >= self.room_ms {
            *self = Self::default();
        }

        let pace_us = limit.period.length_s() * 1_000_000 / limit.max_requests().max(TURNS_PER_WINDOW_MIN);
        let turn_us = (self.last_turn_us + pace_us).max(room_ms * 1_000);
        self.room_ms = room_ms;
        self.is_full |= turn_us >= room_ms * 1_000 + TURNS_MAX * pace_us;
        if !self.is_full {
            self.last_turn_us = turn_us;
        }
    }
}

impl QueueTable {
    /// Returns the queue of a counter, which may be new. `None` if the table is full.
    fn queue(&mut self, key: u64, now_ms: u64) -> Option<&mut RetryQueue> {
        let is_crowded = self.by_key.len() == self.by_key.capacity() || self.by_key.len() == QUEUES_MAX;
        if is_crowded && now_ms.abs_diff(self.searched_ms) >= TOLERANCE_MS {
            self.by_key.retain(|_, queue| queue.room_ms.max(queue.last_turn_us / 1_000) > now_ms);
            self.searched_ms = now_ms;
        }
        (self.by_key.len() < QUEUES_MAX || self.by_key.contains_key(&key)).then(|| self.by_key.entry(key).or_default())
    }
}
