//! Tells an overload from a burst, by a standing queue as in CoDel (RFC 8289).
//!
//! A large burst also leaves requests waiting for long. But its queue drains, because few requests follow.

use std::time::Duration;

/// Time over which arrivals and turns are compared.
const INTERVAL: Duration = Duration::from_millis(500);
/// The longest wait that is no sign of an overload.
const WAIT_MAX: Duration = Duration::from_millis(500);
/// Number of consecutive intervals with a standing queue at which an overload begins.
const STANDING_INTERVALS: u32 = 4;

/// Watches one queue. Times are those of the queue's clock.
#[derive(Default)]
pub(super) struct OverloadWatch {
    pub(super) counts: IntervalCounts,
    interval_start: Duration,
    standing_intervals: u32,
}

/// Numbers of requests in the current interval.
#[derive(Default)]
pub(super) struct IntervalCounts {
    pub(super) arrived: u64,
    pub(super) served: u64,
    pub(super) refused: u64,
}

impl OverloadWatch {
    pub(super) fn is_overloaded(&self) -> bool {
        self.standing_intervals >= STANDING_INTERVALS
    }

    /// Ends the interval if it is over. An overload lasts until an interval has no refusal.
    pub(super) fn advance(&mut self, now: Duration, longest_wait: impl FnOnce() -> Duration) {
        if now < self.interval_start + INTERVAL {
            return;
        }
        self.interval_start = now;
        let IntervalCounts { arrived, served, refused } = std::mem::take(&mut self.counts);

        // With a margin, because clients with a fixed number of connections send only as fast as they are served.
        let is_draining = arrived < served - served / 8;
        let is_standing = if self.is_overloaded() { refused > 0 } else { !is_draining && longest_wait() > WAIT_MAX };
        self.standing_intervals = if is_standing { self.standing_intervals.saturating_add(1) } else { 0 };
    }
}
