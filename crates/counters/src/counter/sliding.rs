//! The formula of sliding windows: the count of the current window, plus that of the previous one times the part of the
//! current window that is left.

use crate::counter::calendar::AnyWindow;

/// The counts that decide about one subject at one time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WindowCounts {
    pub window: AnyWindow,
    /// Count of `window`.
    pub current: u64,
    /// Count of the window before; 0 unless the period is sliding.
    pub previous: u64,
    /// Cluster time in Unix ms.
    pub at_ms: u64,
}

impl WindowCounts {
    /// Returns how much of the limit is used.
    pub fn usage(&self) -> u64 {
        self.current.saturating_add(self.carried())
    }

    /// Returns the part of `previous` that still counts. It is rounded up, so that `usage() < limit` holds exactly if
    /// one more request is within the limit.
    #[inline]
    pub fn carried(&self) -> u64 {
        if self.previous == 0 {
            return 0;
        }
        (self.previous as f64 * self.left_ms() as f64 / self.length_ms() as f64).ceil() as u64
    }

    /// Returns the time in ms until `limit` admits a request, if nothing more is counted; 0 if it admits one now.
    pub fn wait_ms(&self, limit: u64) -> u64 {
        if self.usage() < limit {
            return 0;
        }
        if !self.window.period.is_sliding() {
            return self.left_ms();
        }
        // Returns how many ms before the end of a window the previous window's `count` has faded to at most `room`.
        let early_ms =
            |room: u64, count: u64| (u128::from(self.length_ms()) * u128::from(room) / u128::from(count.max(1))) as u64;
        match limit.saturating_sub(1).checked_sub(self.current) {
            Some(room) => self.left_ms().saturating_sub(early_ms(room, self.previous)),
            None => self.left_ms() + self.length_ms() - early_ms(limit.saturating_sub(1), self.current),
        }
    }

    /// Returns the time in ms until `window` ends; all of it if it has not begun.
    fn left_ms(&self) -> u64 {
        let from_ms = self.at_ms.max(self.window.start_s().saturating_mul(1000));
        self.window.end_s().saturating_mul(1000).saturating_sub(from_ms)
    }

    fn length_ms(&self) -> u64 {
        self.window.period.length_s() * 1000
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::counter::any_period::AnyPeriod;
    use proptest::prelude::*;

    fn counts(current: u64, previous: u64, at_ms: u64) -> WindowCounts {
        let window = AnyWindow::at(AnyPeriod::sliding(60).unwrap(), at_ms / 1000);
        WindowCounts { window, current, previous, at_ms }
    }

    #[test]
    fn the_previous_window_fades_out() {
        let usages = [0, 1, 1_500, 30_000, 59_999].map(|at_ms| counts(10, 40, at_ms).usage());
        assert_eq!(usages, [50, 50, 49, 30, 11]);
    }

    proptest! {
        #[test]
        fn the_wait_ends_at_the_first_time_with_room(
            current in 0_u64..300, previous in 0_u64..300, at_ms in 0_u64..60_000, limit in 1_u64..200,
        ) {
            let usage_at = |at_ms: u64| match at_ms / 60_000 {
                0 => counts(current, previous, at_ms).usage(),
                1 => counts(0, current, at_ms).usage(),
                _ => 0,
            };
            let wait_ms = counts(current, previous, at_ms).wait_ms(limit);
            prop_assert!(usage_at(at_ms + wait_ms) < limit);
            prop_assert!(wait_ms == 0 || usage_at(at_ms + wait_ms - 1) >= limit);
        }
    }
}
