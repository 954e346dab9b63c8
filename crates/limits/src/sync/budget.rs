//! Token bucket for the bytes of counts that this node sends to its peers.

/// Time in ms for which the node sends less after the budget was exceeded. A counter that no peer has hits for is then
/// sent to at most two peers, selected by a hash of its key.
const ECONOMY_MS: u64 = 10_000;

/// Bytes that may still be sent. Refills continuously and holds at most the budget of one second.
#[derive(Debug)]
pub struct SendBudget {
    /// Budget in bytes per second.
    per_s: u64,
    /// Bytes left; negative after urgent frames, which are sent even when the budget is used up.
    pub left: i64,
    refilled_ms: u64,
    /// Time at which counts last had to wait because the budget was used up.
    pub exceeded_ms: Option<u64>,
}

impl SendBudget {
    pub fn new(per_s: u64, now_ms: u64) -> Self {
        Self { per_s, left: i64::try_from(per_s).unwrap_or(i64::MAX), refilled_ms: now_ms, exceeded_ms: None }
    }

    pub fn refill(&mut self, now_ms: u64) {
        let per_s = i64::try_from(self.per_s).unwrap_or(i64::MAX);
        let elapsed_ms = i64::try_from(now_ms.saturating_sub(self.refilled_ms)).unwrap_or(i64::MAX);
        self.left = self.left.saturating_add(per_s.saturating_mul(elapsed_ms) / 1_000).min(per_s);
        self.refilled_ms = self.refilled_ms.max(now_ms);
    }

    pub fn spend(&mut self, len: u64) {
        self.left = self.left.saturating_sub(i64::try_from(len).unwrap_or(i64::MAX)).max(-(1 << 40));
    }

    /// Whether the node saves bytes because the budget was exceeded within the last `ECONOMY_MS`.
    pub fn is_economizing(&self, now_ms: u64) -> bool {
        self.exceeded_ms.is_some_and(|exceeded_ms| now_ms < exceeded_ms + ECONOMY_MS)
    }
}
