//! Limits how often a repeated message is logged.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

/// Minimum time in ms between two messages.
const INTERVAL_MS: u64 = 60_000;

/// Maximum number of reasons of one message that get a line in a minute. Clients may be able to vary the reason.
const REASONS_MAX: usize = 16;

/// Logs a message that clients can cause at will, such as a refusal. The first argument names a macro of `tracing`, and
/// `by` gives the reason. `ThrottledMessage` selects the lines of that level, which get the field `count`. All other
/// lines have the level `debug`.
#[macro_export]
macro_rules! log_throttled {
    ($level:ident, by: $reason:expr, $($line:tt)+) => {{
        static MESSAGE: ::std::sync::LazyLock<$crate::listen::log_interval::ThrottledMessage> =
            ::std::sync::LazyLock::new(Default::default);
        match MESSAGE.count(&$reason) {
            Some(count) => tracing::$level!(count, $($line)+),
            None => tracing::debug!($($line)+),
        }
    }};
    ($level:ident, $($line:tt)+) => {
        $crate::log_throttled!($level, by: (), $($line)+)
    };
}

/// Allows one message per minute, on all threads together.
#[derive(Debug)]
pub struct LogInterval {
    created: Instant,
    /// Time in ms after `created` from which the next message is allowed.
    next_ms: AtomicU64,
}

/// Counts an event, and selects the occurrences that get a line: one in a minute, and the 10th, the 100th and so on, so
/// that a short flood shows its size too.
#[derive(Debug, Default)]
pub(crate) struct LogTally {
    count: AtomicU64,
    interval: LogInterval,
}

/// As `LogTally`, and also selects the first occurrence of each reason in a minute, so that a flood with one reason
/// does not hide the others.
#[derive(Debug, Default)]
pub struct ThrottledMessage {
    tally: LogTally,
    /// The hashes of the reasons that have had a line in this minute. 0 marks a free slot.
    reasons: [AtomicU64; REASONS_MAX],
}

impl Default for LogInterval {
    fn default() -> Self {
        Self { created: Instant::now(), next_ms: AtomicU64::new(0) }
    }
}

impl LogInterval {
    /// Whether a message may be logged now. If so, the next one is allowed a minute later.
    pub fn is_due(&self) -> bool {
        self.is_due_at(self.now_ms())
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.created.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn is_due_at(&self, now_ms: u64) -> bool {
        let next_ms = self.next_ms.load(Relaxed);
        let later_ms = now_ms.saturating_add(INTERVAL_MS);
        now_ms >= next_ms && self.next_ms.compare_exchange(next_ms, later_ms, Relaxed, Relaxed).is_ok()
    }
}

impl LogTally {
    /// Counts an occurrence. If it gets a line, returns the number of all occurrences so far.
    pub(crate) fn count(&self) -> Option<u64> {
        let (count, begins_minute) = self.count_at(self.interval.now_ms());
        (begins_minute || is_power_of_ten(count)).then_some(count)
    }

    /// Returns the new count, and whether a new minute begins with this occurrence.
    fn count_at(&self, now_ms: u64) -> (u64, bool) {
        (self.count.fetch_add(1, Relaxed) + 1, self.interval.is_due_at(now_ms))
    }
}

impl ThrottledMessage {
    /// Counts an occurrence. If it gets a line, returns the number of all occurrences so far, with any reason.
    #[cold]
    pub fn count(&self, reason: &impl Hash) -> Option<u64> {
        self.count_at(BuildHasherDefault::<DefaultHasher>::new().hash_one(reason), self.tally.interval.now_ms())
    }

    fn count_at(&self, reason_hash: u64, now_ms: u64) -> Option<u64> {
        let (count, begins_minute) = self.tally.count_at(now_ms);
        if begins_minute {
            for slot in &self.reasons {
                slot.store(0, Relaxed);
            }
        }
        let is_new = self.add_reason(reason_hash.max(1));
        (is_new || is_power_of_ten(count)).then_some(count)
    }

    /// Returns false if the reason has a slot already, or if no slot is free.
    fn add_reason(&self, hash: u64) -> bool {
        for slot in &self.reasons {
            match slot.compare_exchange(0, hash, Relaxed, Relaxed) {
                Ok(_) => return true,
                Err(other) if other == hash => return false,
                Err(_) => {}
            }
        }
        false
    }
}

fn is_power_of_ten(count: u64) -> bool {
    count.checked_ilog10().is_some_and(|exponent| 10_u64.pow(exponent) == count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_gets_few_lines_and_hides_no_other_reason() {
        let message = ThrottledMessage::default();
        assert_eq!(Vec::from_iter((0..5_000).filter_map(|_| message.count_at(7, 0))), [1, 10, 100, 1_000]);

        let later = [(8, 1), (8, 2), (7, 59_999), (7, 60_000), (8, 60_001), (7, 60_002)];
        let lines = later.map(|(reason, now_ms)| message.count_at(reason, now_ms));
        assert_eq!(lines, [Some(5_001), None, None, Some(5_004), Some(5_005), None]);
    }

    #[test]
    fn a_client_that_varies_the_reason_gets_a_bounded_number_of_lines() {
        let message = ThrottledMessage::default();
        assert_eq!((1..100).filter_map(|reason| message.count_at(reason, 0)).count(), REASONS_MAX);
    }

    #[test]
    fn one_message_per_minute_is_allowed() {
        let interval = LogInterval::default();
        let allowed =
            [0, 1, 59_999, 60_000, 60_001, 500_000, 559_999, 560_000].map(|now_ms| interval.is_due_at(now_ms));
        assert_eq!(allowed, [true, false, false, true, false, true, false, true]);
    }
}
