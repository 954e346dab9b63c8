//! Limits how often this node asks a peer for permits while that peer gives none. An *order* is such a request, made
//! for waiting clients or for a limit that this node has overspent.
//!
//! While nodes disagree about a changed limit, each answer can cause several new orders. Without a bound, the frames
//! would multiply.

/// Maximum number of orders in one interval.
const ORDERS_MAX: u32 = 32;

/// The orders that one peer has got in the current interval, for one window of a counter.
#[derive(Default)]
pub(super) struct OrderBudget {
    count: u32,
    /// Monotonic time in ms at which the interval ends.
    until_ms: u64,
}

impl OrderBudget {
    /// Counts an order, and returns whether it may be sent. Begins a new interval if the last one has ended.
    pub(super) fn take(&mut self, now_ms: u64, interval_ms: u64) -> bool {
        if self.until_ms <= now_ms {
            *self = Self { count: 0, until_ms: now_ms + interval_ms };
        }
        self.count = self.count.saturating_add(1);
        self.count <= ORDERS_MAX
    }
}
