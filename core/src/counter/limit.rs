//! A limit, and the decision about a request.

use smallvec::SmallVec;

use crate::counter::packed::COUNT_MAX;
use crate::counter::period::Period;

/// Maximum number of requests per period.
#[derive(Clone, Copy, Debug)]
pub struct Limit {
    pub period: Period,
    /// As configured. Kong accepts fractions.
    pub limit: f64,
}

/// The decision about one request.
#[derive(Clone, Debug, Default)]
pub struct Verdict {
    pub admitted: bool,
    /// For each limit, in the order of the limits: how many requests the current window contained when this request
    /// arrived, by the counts that are available on this node. The number does not decrease within a window; after a
    /// refusal it is at least the limit.
    pub usage: SmallVec<[u64; 6]>,
    /// Cluster time of the decision in Unix ms; at least the start of the window in which the request counts.
    pub at_ms: u64,
    /// Whether the caller should provide a display name through `Counters::set_name`.
    pub needs_name: bool,
}

impl Limit {
    /// Returns how many requests are admitted per window: the limit rounded up. Kong admits while `limit - usage` is
    /// above zero, so a limit of 0.5 admits one request and 1.5 two.
    pub fn max_requests(&self) -> u64 {
        (self.limit.ceil() as u64).min(COUNT_MAX)
    }
}
