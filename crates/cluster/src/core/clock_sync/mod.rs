//! Cluster time: the median of all nodes' clocks, as a correction of this node's clock.
//!
//! Rate-limit windows start and end by cluster time, so nodes agree on them however far their clocks differ. Small
//! changes of the correction are gradual, and large ones are steps.
//!
//! - When this node's clock jumps, the correction takes the jump back. Cluster time then follows only if fresh
//!   measurements show that most peers have jumped too.
//! - An even number of nodes has two middle clocks. If these are far apart, there is no majority, and the one that is
//!   nearer to the cluster time of the steadiest node applies. So a clock that jumps or joins moves no other node.
//!
//! Nodes do not follow the clock of a leader, because a leader would have to be elected.

use std::collections::BTreeMap;

use crate::core::members::ClockSample;

/// Difference in ms from cluster time beyond which a clock is skewed. Greater changes of the correction are steps.
pub const OFFSET_MAX_MS: i64 = 500;
/// Extension number of a `ClockClaim` in `Heartbeat::extensions`.
pub(crate) const CLOCK_CLAIM: u16 = 10;
/// Hysteresis in ms: a skewed clock has to come this much closer than `OFFSET_MAX_MS` to count as correct again.
const RETURN_MS: i64 = 100;
/// Maximum gradual change of the correction, in ms per second.
const SLEW_PER_S: i64 = 20;
/// Smallest change of a clock in ms that counts as a jump.
const JUMP_MIN_MS: u64 = 100;
/// Time in ms after the start or a step in which the peers are still being measured, and the smallest step in that time.
const SETTLING_MS: u64 = 10_000;
const SETTLING_STEP_MIN_MS: i64 = 50;
/// Time in ms after which a measurement of a peer's clock expires.
const SAMPLE_MS: u64 = 60_000;
/// Time in ms for which measurements stay valid after this node's clock has jumped forward. The machine may have been
/// suspended, and its peers may be gone.
const CONFIRM_MS: u64 = 2_000;
/// Time in ms for which a node that has lost all peers keeps its correction.
const HOLD_MS: u64 = 300_000;
/// Time in ms between two searches for expired measurements.
const EXPIRY_INTERVAL_MS: u64 = 1_000;
/// Number of measurements kept per peer. The one with the shortest round trip is used, because it is the most precise.
const SAMPLES: usize = 8;
/// Longest round trip of a usable measurement in ms. Its error is at most half of it.
const RTT_MAX_MS: u64 = 2 * OFFSET_MAX_MS.unsigned_abs();
/// Greatest plausible difference between two clocks in ms, about 70 years.
const DIFFERENCE_MAX_MS: u64 = 1 << 41;
/// Maximum number of peers whose clocks are measured.
const PEERS_MAX: usize = 1_024;
/// Maximum number of clocks that the problem names.
const NAMED_MAX: usize = 5;

/// What a node reports about its cluster time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockClaim {
    /// The correction of its clock.
    offset_ms: i64,
    /// Binary logarithm of the seconds since its start or the last step. Coarse, so that two nodes compare alike.
    steadiness: u8,
}

/// One measurement of a peer's clock.
#[derive(Clone, Copy, Debug)]
struct Sample {
    /// The peer's clock minus this node's.
    offset_ms: i64,
    /// Round trip of the measurement.
    rtt_ms: u64,
    /// Time of the measurement by this node's clock.
    at_ms: u64,
    claim: Option<ClockClaim>,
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
    /// This node's clock minus the monotonic time.
    origin_ms: Option<i64>,
    /// Time of the start, or of the last step beyond `OFFSET_MAX_MS`.
    steady_since_ms: Option<u64>,
    /// Time until which the correction is kept without peers.
    held_until_ms: u64,
}

impl ClockClaim {
    pub(crate) fn to_bytes(self) -> Vec<u8> {
        [&self.offset_ms.to_le_bytes()[..], &[self.steadiness]].concat()
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (offset, rest) = bytes.split_first_chunk()?;
        let claim = Self { offset_ms: i64::from_le_bytes(*offset), steadiness: *rest.first()? };
        (claim.offset_ms.unsigned_abs() <= DIFFERENCE_MAX_MS).then_some(claim)
    }
}

impl ClockSync {
    /// Compares this node's clock with the monotonic time of the same moment. To be called at least once per second, and
    /// before the other methods. Returns whether the clock has jumped; the caller then requests new measurements.
    pub fn on_time(&mut self, mono_ms: u64, now_ms: u64) -> bool {
        let origin_ms = now_ms.wrapping_sub(mono_ms).cast_signed();
        let by_ms = origin_ms - *self.origin_ms.get_or_insert(origin_ms);
        self.steady_since_ms.get_or_insert(now_ms);
        // Both times are whole ms, so their difference varies a little.
        if by_ms.abs() > 2 {
            self.origin_ms = Some(origin_ms);
            self.take_back(by_ms, now_ms);
        }
        if self.remove_expired(now_ms) && self.since_ms.is_some() {
            self.follow_median(now_ms);
        }
        by_ms.unsigned_abs() >= JUMP_MIN_MS
    }

    /// Like `on_measurement`, for a peer that reports nothing about its cluster time.
    pub fn on_sample(&mut self, peer: &str, offset_ms: i64, rtt_ms: u64, now_ms: u64) {
        self.on_measurement(peer, ClockSample { offset_ms, rtt_ms }, None, now_ms);
    }

    /// Adds a measurement of a peer's clock, with the claim in the same heartbeat.
    pub fn on_measurement(&mut self, peer: &str, sample: ClockSample, claim: Option<ClockClaim>, now_ms: u64) {
        let ClockSample { offset_ms, rtt_ms } = sample;
        self.remove_expired(now_ms);
        let has_room = self.peers.len() < PEERS_MAX || self.peers.contains_key(peer);
        if has_room && rtt_ms <= RTT_MAX_MS && offset_ms.unsigned_abs() <= DIFFERENCE_MAX_MS {
            self.insert(peer, Sample { offset_ms, rtt_ms, at_ms: now_ms, claim });
            self.held_until_ms = now_ms + HOLD_MS;
            self.follow_median(now_ms);
        }
    }

    /// Removes the measurements of a peer.
    pub fn on_disconnected(&mut self, peer: &str) {
        if self.peers.remove(peer).is_some() {
            self.sort_offsets();
        }
    }

    /// Whether the clock of a peer has ever been measured.
    pub(crate) fn is_measured(&self) -> bool {
        self.since_ms.is_some()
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
        self.target_ms
    }

    /// Whether this node's clock is too far off for strict limits. `was`: the previous result, because a skewed clock
    /// counts as correct again only when it is well within the bound.
    pub fn is_skewed(&self, was: bool) -> bool {
        self.skew_ms().abs() > if was { OFFSET_MAX_MS - RETURN_MS } else { OFFSET_MAX_MS }
    }

    /// Returns the claim for a heartbeat with the time `now_ms`.
    pub fn claim(&self, now_ms: u64) -> ClockClaim {
        ClockClaim { offset_ms: self.offset_ms(now_ms), steadiness: (self.steady_ms(now_ms) / 1_000 + 1).ilog2() as u8 }
    }

    /// Returns a sentence about the skewed clocks of this node, whose id is `me`, and of its peers.
    pub fn problem(&self, me: &str) -> Option<String> {
        let peers = self.peers.iter().filter_map(|(peer, samples)| Some((peer.as_str(), most_precise(samples)?)));
        let peers = peers.map(|(peer, sample)| (peer, sample.offset_ms, sample.rtt_ms / 2));
        let skewed = [(me, 0, 0)].into_iter().chain(peers).filter_map(|(node, offset_ms, error_ms)| {
            let off_ms = offset_ms.abs_diff(self.target_ms);
            (off_ms > OFFSET_MAX_MS.unsigned_abs() + error_ms).then(|| {
                let direction = if offset_ms > self.target_ms { "ahead" } else { "behind" };
                let digits = usize::from(off_ms < 10_000);
                format!("{node} is {:.digits$} s {direction}", off_ms as f64 / 1_000.0)
            })
        });
        let skewed: Vec<String> = skewed.take(NAMED_MAX).collect();
        (!skewed.is_empty()).then(|| {
            format!(
                "clocks differ from the time of the cluster ({}): rate limits correct that, but such a node refuses \
                 strict limits and misjudges expiry times; synchronize the clocks of all nodes, for example with NTP",
                skewed.join(", ")
            )
        })
    }

    /// Moves the correction towards the median.
    fn follow_median(&mut self, now_ms: u64) {
        let current_ms = self.offset_ms(now_ms);
        let target_ms = self.median_ms(now_ms);
        let change_ms = (target_ms - current_ms).abs();
        if change_ms > OFFSET_MAX_MS {
            self.steady_since_ms = Some(now_ms);
        }
        let is_settling = self.steady_since_ms.is_some() && self.steady_ms(now_ms) < SETTLING_MS;
        let is_step = self.since_ms.is_none() || is_settling && change_ms > SETTLING_STEP_MIN_MS;
        let from_ms = if is_step { target_ms } else { current_ms };
        // The correction moves in whole ms. Restarting the slew before its first step would round all progress away.
        let has_just_begun = from_ms == self.from_ms && from_ms != self.target_ms;
        if !has_just_begun || self.since_ms.is_none_or(|since_ms| since_ms > now_ms) {
            self.from_ms = from_ms;
            self.since_ms = Some(now_ms);
        }
        self.target_ms = target_ms;
    }

    fn median_ms(&self, now_ms: u64) -> i64 {
        if self.peers.is_empty() && now_ms < self.held_until_ms {
            return self.target_ms;
        }
        // The offset of this node's own clock, 0, belongs at the position `own`.
        let own = self.offsets_ms.partition_point(|offset_ms| *offset_ms < 0);
        let nth = |at: usize| if at == own { 0 } else { self.offsets_ms[at - usize::from(at > own)] };
        let low = nth(self.offsets_ms.len() / 2);
        let high = nth(self.offsets_ms.len().div_ceil(2));
        if high - low <= 2 * OFFSET_MAX_MS {
            return low.midpoint(high);
        }
        let claims = self.peers.values().filter_map(|samples| {
            let claim = samples.last()?.claim?;
            Some((claim.steadiness, most_precise(samples)?.offset_ms + claim.offset_ms))
        });
        let own = self.claim(now_ms);
        let (_, steadiest_ms) = claims.fold((own.steadiness, own.offset_ms), Ord::max);
        if steadiest_ms < low.midpoint(high) { low } else { high }
    }

    fn steady_ms(&self, now_ms: u64) -> u64 {
        self.steady_since_ms.map_or(0, |since_ms| now_ms.saturating_sub(since_ms))
    }

    /// Converts all times to a clock that has jumped by `by_ms`, so that cluster time continues.
    fn take_back(&mut self, by_ms: i64, now_ms: u64) {
        let Some(since_ms) = self.since_ms else {
            self.steady_since_ms = Some(now_ms);
            return;
        };
        let moved = |time_ms: u64| time_ms.saturating_add_signed(by_ms);
        let may_have_slept = by_ms >= JUMP_MIN_MS.cast_signed();
        let latest_ms = if may_have_slept { (now_ms + CONFIRM_MS).saturating_sub(SAMPLE_MS) } else { now_ms };
        for sample in self.peers.values_mut().flatten() {
            (sample.offset_ms, sample.at_ms) = (sample.offset_ms - by_ms, moved(sample.at_ms).min(latest_ms));
        }
        (self.from_ms, self.target_ms) = (self.from_ms - by_ms, self.target_ms - by_ms);
        (self.since_ms, self.steady_since_ms) = (Some(moved(since_ms)), self.steady_since_ms.map(moved));
        self.held_until_ms = if may_have_slept { 0 } else { moved(self.held_until_ms) };
        self.sort_offsets();
    }

    fn insert(&mut self, peer: &str, sample: Sample) {
        let samples = self.peers.entry(peer.to_owned()).or_default();
        if let Some(Ok(at)) = most_precise(samples).map(|best| self.offsets_ms.binary_search(&best.offset_ms)) {
            self.offsets_ms.remove(at);
        }
        // Measurements that contradict the new one are from before a jump of the peer's clock.
        samples.retain(|old| old.offset_ms.abs_diff(sample.offset_ms) < JUMP_MIN_MS + (old.rtt_ms + sample.rtt_ms) / 2);
        if samples.len() >= SAMPLES {
            samples.remove(0);
        }
        samples.push(sample);
        let offset_ms = most_precise(samples).map_or(sample.offset_ms, |best| best.offset_ms);
        self.offsets_ms.insert(self.offsets_ms.partition_point(|other_ms| *other_ms < offset_ms), offset_ms);
    }

    /// Removes the expired measurements if that is due, and returns whether it was.
    fn remove_expired(&mut self, now_ms: u64) -> bool {
        if now_ms.abs_diff(self.expired_ms) < EXPIRY_INTERVAL_MS {
            return false;
        }
        self.expired_ms = now_ms;
        self.peers.retain(|_, samples| {
            samples.retain(|sample| now_ms.abs_diff(sample.at_ms) <= SAMPLE_MS);
            !samples.is_empty()
        });
        self.sort_offsets();
        true
    }

    fn sort_offsets(&mut self) {
        self.offsets_ms = self.peers.values().filter_map(|samples| Some(most_precise(samples)?.offset_ms)).collect();
        self.offsets_ms.sort_unstable();
    }
}

/// Returns the sample with the shortest round trip.
fn most_precise(samples: &[Sample]) -> Option<&Sample> {
    samples.iter().min_by_key(|sample| sample.rtt_ms)
}

#[cfg(test)]
mod tests;
