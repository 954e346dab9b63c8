//! Limits how often a repeated message is logged.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

/// Minimum time in ms between two messages.
const INTERVAL_MS: u64 = 60_000;

/// Allows one message per minute, on all threads together.
#[derive(Debug)]
pub struct LogInterval {
    created: Instant,
    /// Time in ms after `created` from which the next message is allowed.
    next_ms: AtomicU64,
}

impl Default for LogInterval {
    fn default() -> Self {
        Self { created: Instant::now(), next_ms: AtomicU64::new(0) }
    }
}

impl LogInterval {
    /// Whether a message may be logged now. If so, the next one is allowed a minute later.
    pub fn is_due(&self) -> bool {
        self.is_due_at(u64::try_from(self.created.elapsed().as_millis()).unwrap_or(u64::MAX))
    }

    fn is_due_at(&self, now_ms: u64) -> bool {
        let next_ms = self.next_ms.load(Relaxed);
        let later_ms = now_ms.saturating_add(INTERVAL_MS);
        now_ms >= next_ms && self.next_ms.compare_exchange(next_ms, later_ms, Relaxed, Relaxed).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_message_per_minute_is_allowed() {
        let interval = LogInterval::default();
        let allowed =
            [0, 1, 59_999, 60_000, 60_001, 500_000, 559_999, 560_000].map(|now_ms| interval.is_due_at(now_ms));
        assert_eq!(allowed, [true, false, false, true, false, true, false, true]);
    }
}
