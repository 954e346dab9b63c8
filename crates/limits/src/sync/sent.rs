//! What this node has last sent to its peers about one hot counter.

/// This process's slot (its count for this counter) as it was last sent to peers.
#[derive(Clone, Copy, Debug, Default)]
pub struct SentSlots {
    /// Last slot sent in a batch, over a reliable stream.
    pub batch: SentSlot,
    /// Last slot sent at all, also by datagram, which may be lost.
    pub latest: SentSlot,
    /// Number and final own count of the previous window, until a batch has carried that count.
    pub ended_window: Option<(u32, u64)>,
    /// A report is urgent until at least this count was sent. Set when units held by requests in flight bring the
    /// counter near its limit.
    pub due_count: u64,
    /// The demand that was last sent in an earlier window.
    pub earlier_per_ms: f64,
}

impl SentSlots {
    /// Returns the demand on which the peers base their forecasts.
    pub fn told_per_ms(&self) -> f64 {
        if self.latest.at_ms > 0 { self.latest.demand_per_ms } else { self.earlier_per_ms }
    }
}

/// Values of this process's slot at the time it was sent.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct SentSlot {
    pub count: u64,
    /// Whether the process had refused a hit in the window.
    pub stopped: bool,
    /// See `SharedCounter::claim`.
    pub claim: Option<u64>,
    pub demand_per_ms: f64,
    /// See `OwnCounts::refused_ms`.
    pub refused_ms: u64,
    /// Time at which these values were read.
    pub at_ms: u64,
}
