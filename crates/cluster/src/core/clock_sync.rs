//! Cluster time: this node's clock, corrected gradually towards the median of all nodes' clocks.
//!
//! Rate-limit windows start and end by cluster time, so nodes agree on them although their clocks differ. The
//! correction is limited to `OFFSET_MAX_MS`. A clock that is further off is reported as skewed, because no clock here
//! is known to be right. Nodes do not follow the clock of a leader, because a leader would have to be elected.

use std::collections::BTreeMap;

/// Maximum correction in ms.
pub const OFFSET_MAX_MS: i64 = 500;
/// Hysteresis in ms: a skewed clock has to come this much closer than `OFFSET_MAX_MS` to count as correct again.
const RETURN_MS: i64 = 100;
/// Maximum change of the correction, in ms per second.
const SLEW_PER_S: i64 = 20;
/// Time in ms after which a measurement of a peer's clock expires.
const SAMPLE_MS: u64 = 60_000;
/// Time in ms between two searches for expired measurements.
const EXPIRY_INTERVAL_MS: u64 = 5_000;
/// Number of measurements kept per peer. The one with the shortest round trip is used, because it is the most precise.
const SAMPLES: usize = 8;
/// Maximum number of peers whose clocks are measured.
const PEERS_MAX: usize = 1_024;

/// One measurement of a peer's clock.
#[derive(Clone, Copy, Debug)]
struct Sample {
    /// The peer's clock minus this node's.
    offset_ms: i64,
    /// Round trip of the measurement.
    rtt_ms: u64,
    /// Time of the measurement by this node's clock.
    at_ms: u64,
}

/// Measured clocks of the peers, and the resulting correction. `now_ms` is always this node's own clock, Unix ms.
#[derive(Debug, Default)]
pub struct ClockSync {
    /// Latest measurements by node id, the newest at the end.
    peers: BTreeMap<String, Vec<Sample>>,
    /// Offset in the most precise measurement of each peer, sorted.
    offsets_ms: Vec<i64>,
    /// Correction at `since_ms`.
    from_ms: i64,
    /// Correction that `offset_ms` approaches, by at most `SLEW_PER_S`.
    target_ms: i64,
    /// Start of the slew towards `target_ms`; `None` before the first measurement.
    since_ms: Option<u64>,
    /// Time of the last search for expired measurements.
    expired_ms: u64,
}

impl ClockSync {
    /// Adds a measurement: the peer's clock minus this node's, and the round trip by which it was measured.
    pub fn on_sample(&mut self, peer: &str, offset_ms: i64, rtt_ms: u64, now_ms: u64) {
        // Differences are taken in both directions, so that samples also expire after the clock was set back.
        if now_ms.abs_diff(self.expired_ms) >= EXPIRY_INTERVAL_MS {
            self.remove_expired(now_ms);
        }
        if self.peers.len() >= PEERS_MAX && !self.peers.contains_key(peer) {
            return;
        }
        self.insert(peer, Sample { offset_ms, rtt_ms, at_ms: now_ms });
        // All nodes approach the same median, so their corrected clocks meet.
        let target_ms = self.skew_ms().clamp(-OFFSET_MAX_MS, OFFSET_MAX_MS);
        let from_ms = if self.since_ms.is_some() { self.offset_ms(now_ms) } else { target_ms };
        // The correction moves in whole ms. Restarting the slew before its first step would round all progress away.
        let has_just_begun = from_ms == self.from_ms && from_ms != self.target_ms;
        if !has_just_begun || self.since_ms.is_none_or(|since_ms| since_ms > now_ms) {
            (self.from_ms, self.since_ms) = (from_ms, Some(now_ms));
        }
        self.target_ms = target_ms;
    }

    /// Returns the correction in ms, to be added to this node's clock.
    pub fn offset_ms(&self, now_ms: u64) -> i64 {
        let Some(since_ms) = self.since_ms else { return 0 };
        let step =
            i64::try_from(now_ms.saturating_sub(since_ms)).unwrap_or(i64::MAX).saturating_mul(SLEW_PER_S) / 1_000;
        let missing = self.target_ms - self.from_ms;
        self.from_ms + missing.clamp(-step, step)
    }

    /// Returns the difference in ms between the median of all clocks, including this node's, and this node's clock.
    /// Positive if this node's clock is behind.
    pub fn skew_ms(&self) -> i64 {
        // The offset of this node's own clock, 0, belongs at the position `own`.
        let own = self.offsets_ms.partition_point(|offset_ms| *offset_ms < 0);
        let nth = |at: usize| if at == own { 0 } else { self.offsets_ms[at - usize::from(at > own)] };
        let peers = self.offsets_ms.len();
        nth(peers / 2).midpoint(nth(peers.div_ceil(2)))
    }

    /// Whether this node's clock is further off than the correction can compensate. `was`: the previous result, because
    /// a skewed clock counts as correct again only when it is well within the bound.
    pub fn is_skewed(&self, was: bool) -> bool {
        self.skew_ms().abs() > if was { OFFSET_MAX_MS - RETURN_MS } else { OFFSET_MAX_MS }
    }

    fn insert(&mut self, peer: &str, sample: Sample) {
        let samples = self.peers.entry(peer.to_owned()).or_default();
        if let Some(Ok(at)) = most_precise_ms(samples).map(|offset_ms| self.offsets_ms.binary_search(&offset_ms)) {
            self.offsets_ms.remove(at);
        }
        if samples.len() >= SAMPLES {
            samples.remove(0);
        }
        samples.push(sample);
        let offset_ms = most_precise_ms(samples).unwrap_or(sample.offset_ms);
        self.offsets_ms.insert(self.offsets_ms.partition_point(|other_ms| *other_ms < offset_ms), offset_ms);
    }

    fn remove_expired(&mut self, now_ms: u64) {
        self.expired_ms = now_ms;
        self.peers.retain(|_, samples| {
            samples.retain(|sample| now_ms.abs_diff(sample.at_ms) <= SAMPLE_MS);
            !samples.is_empty()
        });
        self.offsets_ms = self.peers.values().filter_map(|samples| most_precise_ms(samples)).collect();
        self.offsets_ms.sort_unstable();
    }
}

/// Returns the offset in the sample with the shortest round trip.
fn most_precise_ms(samples: &[Sample]) -> Option<i64> {
    samples.iter().min_by_key(|sample| sample.rtt_ms).map(|sample| sample.offset_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_sample_applies_at_once_and_later_ones_gradually() {
        let mut offsets = ClockSync::default();
        offsets.on_sample("a", 100, 10, 1_000);
        let first = offsets.offset_ms(1_000);
        assert!(first > 0);
        for peer in ["a", "b", "c", "d"] {
            offsets.on_sample(peer, 400, 5, 1_000);
        }
        let after = |ms: u64| offsets.offset_ms(1_000 + ms);
        assert_eq!(after(0), first);
        assert_eq!(after(1_000), first + SLEW_PER_S);
        assert!(after(600_000) <= OFFSET_MAX_MS);
    }

    #[test]
    fn frequent_samples_do_not_stop_the_correction() {
        let mut clock = ClockSync::default();
        clock.on_sample("first", 0, 5, 0);
        for now_ms in (0..10_000).step_by(10) {
            clock.on_sample(&(now_ms % 1_000).to_string(), 400, 5, now_ms);
        }
        // The median changes with the second of these samples, at 10 ms.
        assert_eq!(clock.offset_ms(10_010), 10 * SLEW_PER_S);
    }

    #[test]
    fn the_median_includes_the_own_clock_and_no_expired_samples() {
        let mut clock = ClockSync::default();
        let samples = [("a", -40, 0), ("b", 10, 0), ("c", 30, 0), ("d", 90, 0), ("a", -8, 2 * SAMPLE_MS)];
        let medians = samples.map(|(peer, offset_ms, now_ms)| {
            clock.on_sample(peer, offset_ms, 5, now_ms);
            clock.skew_ms()
        });
        assert_eq!(medians, [-20, 0, 5, 10, -4]);
    }

    #[test]
    fn the_correction_is_bounded_and_the_full_skew_is_reported() {
        let mut offsets = ClockSync::default();
        for peer in ["a", "b", "c", "d"] {
            offsets.on_sample(peer, 90_000, 5, 1_000);
        }
        assert_eq!(offsets.offset_ms(10_000_000), OFFSET_MAX_MS);
        assert_eq!(offsets.skew_ms(), 90_000);
    }

    #[test]
    fn a_clock_beyond_the_correction_is_skewed_until_it_is_well_within() {
        let skewed = |offset_ms: i64, was: bool| {
            let mut offsets = ClockSync::default();
            for peer in ["a", "b"] {
                offsets.on_sample(peer, offset_ms, 5, 1_000);
            }
            offsets.is_skewed(was)
        };
        for sign in [-1, 1] {
            let results = [400, 401, 500, 501].map(|ms| (skewed(sign * ms, false), skewed(sign * ms, true)));
            assert_eq!(results, [(false, false), (false, true), (false, true), (true, true)]);
        }
        assert!(!ClockSync::default().is_skewed(true));
    }

    #[test]
    fn the_sample_with_the_shortest_round_trip_is_used() {
        let mut offsets = ClockSync::default();
        for (offset_ms, rtt_ms) in [(70, 200), (10, 4), (-60, 300)] {
            offsets.on_sample("a", offset_ms, rtt_ms, 1_000);
            offsets.on_sample("b", offset_ms, rtt_ms, 1_000);
        }
        assert_eq!(offsets.skew_ms(), 10);
    }
}
