//! Hybrid logical clock that timestamps writes of the embedded store. A timestamp has Unix time in ms in its upper 48
//! bits and a counter in its lower 16 bits.
//!
//! Timestamps also increase when the wall clock steps back: the counter part then continues until the wall clock has
//! caught up. A write gets a greater timestamp than the write it replaces, so a user's change always wins over the
//! version that the user saw.
//!
//! Writes of a peer whose clock runs slightly ahead are merged like all others, because all nodes have to choose the
//! same winner. Writes that are further ahead wait; see `plausibility`. Timestamps of peers advance this clock by at
//! most `AHEAD_MAX_MS`, so a wrong clock affects only the writes of its own node.

/// Maximum time in ms that timestamps of peers may advance this clock beyond the wall clock.
pub const AHEAD_MAX_MS: u64 = 500;

/// Greatest timestamp that is accepted from a peer (the year 6429). Half of the range stays free for later writes.
pub const TIMESTAMP_MAX: u64 = u64::MAX / 2;

/// Number of lower bits of a timestamp that contain the counter.
const COUNTER_BITS: u32 = 16;

/// Source of unique, increasing timestamps.
#[derive(Clone, Debug, Default)]
pub struct HybridClock {
    /// Timestamp that the clock has reached. The next one is greater.
    last: u64,
}

impl HybridClock {
    /// Creates a clock that continues after `last`, the greatest timestamp that this node has used; 0 for a new node.
    pub fn resume_after(last: u64) -> Self {
        Self { last }
    }

    /// Returns the timestamp for a write: greater than `last()`, and greater than `replaced`, the timestamp of the
    /// write that it replaces (0 if there is none).
    ///
    /// If `replaced` is more than `AHEAD_MAX_MS` ahead, only this write exceeds it, and the clock itself does not
    /// advance that far. Timestamps of one entity still increase, because each write exceeds the one it replaces.
    pub fn stamp(&mut self, unix_ms: u64, replaced: u64) -> u64 {
        self.last = self.last.saturating_add(1).max(timestamp_at(unix_ms));
        self.observe(replaced, unix_ms);
        let timestamp = self.last.max(replaced.saturating_add(1));
        if timestamp > self.last && timestamp <= max_ahead(unix_ms) {
            self.last = timestamp;
        }
        timestamp
    }

    /// Advances the clock to the timestamp of a peer's write, so that later writes of this node win. The clock gets at
    /// most `AHEAD_MAX_MS` ahead of the wall clock.
    pub fn observe(&mut self, timestamp: u64, unix_ms: u64) {
        self.last = self.last.max(timestamp.min(max_ahead(unix_ms)));
    }

    /// Returns the timestamp that the clock has reached, for `resume_after` at the next start.
    pub fn last(&self) -> u64 {
        self.last
    }
}

/// Returns the smallest timestamp of a millisecond.
pub fn timestamp_at(unix_ms: u64) -> u64 {
    unix_ms.min(TIMESTAMP_MAX >> COUNTER_BITS) << COUNTER_BITS
}

/// Returns the Unix time in ms of a timestamp.
pub fn unix_ms_of(timestamp: u64) -> u64 {
    timestamp >> COUNTER_BITS
}

/// Returns the greatest timestamp to which the writes of peers may advance this clock.
fn max_ahead(unix_ms: u64) -> u64 {
    timestamp_at(unix_ms.saturating_add(AHEAD_MAX_MS))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NOW_MS: u64 = 1_764_000_000_000;

    #[test]
    fn timestamps_follow_the_wall_clock() {
        let mut clock = HybridClock::default();
        assert_eq!(clock.stamp(NOW_MS, 0), timestamp_at(NOW_MS));
        assert_eq!(clock.stamp(NOW_MS, 0), timestamp_at(NOW_MS) + 1);
        assert_eq!(clock.stamp(NOW_MS + 1, 0), timestamp_at(NOW_MS + 1));
    }

    #[test]
    fn timestamps_increase_when_the_wall_clock_steps_back() {
        let mut clock = HybridClock::resume_after(timestamp_at(NOW_MS));
        let first = clock.stamp(NOW_MS - 3_600_000, 0);
        assert_eq!(first, timestamp_at(NOW_MS) + 1);
        assert!(clock.stamp(0, 0) > first);
    }

    #[test]
    fn a_counter_overflow_continues_in_the_next_millisecond() {
        let mut clock = HybridClock::resume_after(timestamp_at(NOW_MS) + 0xffff);
        assert_eq!(clock.stamp(NOW_MS, 0), timestamp_at(NOW_MS + 1));
    }

    #[test]
    fn a_write_exceeds_the_timestamp_it_replaces_however_far_ahead() {
        let ahead = timestamp_at(NOW_MS + 600_000);
        let mut clock = HybridClock::default();
        assert_eq!(clock.stamp(NOW_MS, ahead), ahead + 1);
        assert!(clock.stamp(NOW_MS, 0) <= max_ahead(NOW_MS) + 1, "other writes stay near the wall clock");
    }

    #[test]
    fn a_peer_advances_the_clock_up_to_the_bound() {
        let mut clock = HybridClock::default();
        clock.observe(timestamp_at(NOW_MS + 400), NOW_MS);
        assert_eq!(clock.stamp(NOW_MS, 0), timestamp_at(NOW_MS + 400) + 1);
        clock.observe(u64::MAX, NOW_MS);
        assert_eq!(clock.last(), max_ahead(NOW_MS));
    }

    proptest! {
        #[test]
        fn timestamps_always_increase(walls in proptest::collection::vec((any::<u64>(), 0..TIMESTAMP_MAX), 1..50)) {
            let mut clock = HybridClock::default();
            for (wall, replaced) in walls {
                let before = clock.last();
                let timestamp = clock.stamp(wall % (NOW_MS * 2), replaced);
                prop_assert!(timestamp > before && timestamp > replaced);
            }
        }
    }
}
