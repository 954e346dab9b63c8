//! Exponential backoff as a pure function, for state machines that keep their own count of failures.
//!
//! A task that sleeps between its attempts iterates over `supervisor::retry_pauses` instead.

use std::time::Duration;

/// Pauses that double with each failure in a row.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    pub first: Duration,
    pub longest: Duration,
}

impl Backoff {
    pub const fn from_ms(first_ms: u64, longest_ms: u64) -> Self {
        Self { first: Duration::from_millis(first_ms), longest: Duration::from_millis(longest_ms) }
    }

    /// Returns the pause after a failure that follows `earlier_failures` others.
    pub fn pause(self, earlier_failures: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(earlier_failures)).min(self.longest)
    }

    /// Like `pause`, in milliseconds.
    pub fn pause_ms(self, earlier_failures: u32) -> u64 {
        u64::try_from(self.pause(earlier_failures).as_millis()).unwrap_or(u64::MAX)
    }

    /// Returns the pause that follows the pause `previous`.
    pub fn after(self, previous: Duration) -> Duration {
        previous.saturating_mul(2).min(self.longest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_longest() {
        let backoff = Backoff::from_ms(250, 1_500);
        for (failures, pause_ms) in [(0, 250), (1, 500), (2, 1_000), (3, 1_500), (64, 1_500), (u32::MAX, 1_500)] {
            assert_eq!(backoff.pause_ms(failures), pause_ms);
            assert_eq!(backoff.after(backoff.pause(failures)), backoff.pause(failures.saturating_add(1)));
        }
    }
}
