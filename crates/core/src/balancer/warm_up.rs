//! Slow start: an address that becomes available gets a part of its requests that grows linearly.

use std::time::{Duration, Instant};

/// Part of the requests with which a slow start begins.
const PART_MIN: f64 = 0.1;

/// The slow start of one address.
#[derive(Clone, Copy, Debug)]
pub(super) struct WarmUp {
    since: Instant,
    /// Part of the address's usual requests that it gets now.
    pub part: f64,
    /// Grows by `part` with each turn. When it reaches 1, the address takes the turn, which costs 1.
    credit: f64,
}

impl WarmUp {
    pub fn new(now: Instant) -> Self {
        Self { since: now, part: PART_MIN, credit: 0.0 }
    }

    /// Returns the state at a time; `None` when the slow start has ended.
    pub fn at(self, now: Instant, duration: Duration) -> Option<Self> {
        let elapsed = now.saturating_duration_since(self.since);
        let part = elapsed.as_secs_f64() / duration.as_secs_f64();
        (elapsed < duration).then(|| Self { part: part.max(PART_MIN), ..self })
    }

    /// Returns whether the address takes this turn.
    pub fn takes_turn(&mut self) -> bool {
        self.credit += self.part;
        let takes_turn = self.credit >= 1.0;
        self.credit -= if takes_turn { 1.0 } else { 0.0 };
        takes_turn
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn the_part_grows_until_the_slow_start_ends() {
        let (start, duration) = (Instant::now(), Duration::from_secs(10));
        let warm_up = WarmUp::new(start);
        let turns = |seconds| {
            let mut state = warm_up.at(start + Duration::from_secs(seconds), duration)?;
            Some((0..1_000).filter(|_| state.takes_turn()).count())
        };
        let about = |seconds, expected: usize| assert!(turns(seconds).unwrap().abs_diff(expected) <= 1, "{seconds}");
        about(0, 100);
        about(5, 500);
        about(9, 900);
        assert_eq!(turns(10), None);
    }
}
