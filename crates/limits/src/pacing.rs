//! Decides when the persisters of counts and of usage save, and call a peer or the database. Times are monotonic, in ms.
//!
//! A [`CallLane`] lets one call run at a time, and backs off after failures. [`Rounds`] selects the peers for each
//! *round* of anti-entropy. A regular round compares with one peer. After an event that may have left a node behind, a
//! few *eager* rounds follow, which come sooner and compare with several peers.

use tidegate_base::backoff::Backoff;

use crate::process::Now;

/// Interval in ms at which new counts and usage are saved and passed on. They are owed within 5 s, which leaves a second
/// for the disk, the network and the database.
const SAVE_INTERVAL_MS: u64 = 4_000;
/// Cluster time in ms, within that interval, at which all nodes save. The offers of all peers then arrive together, and
/// the database gets them in one write. It is just after an hour may close, and coincides with a round of the counter
/// sync.
const SAVE_PHASE_MS: u64 = 1_500;
/// A save up to this many ms before that time counts as the regular one, because the two clocks drift apart.
const EARLY_MS: u64 = 20;

/// Default backoff after failed calls.
const BACKOFF: Backoff = Backoff::from_ms(250, 4_000);
/// Default time in ms after which a call without a result is given up.
const CALL_TIMEOUT_MS: u64 = 300_000;
/// Interval in ms of the regular rounds.
const ROUND_INTERVAL_MS: u64 = 30_000;
/// Number of peers that an eager round compares with. A regular round compares with one.
const EAGER_PEERS: usize = 4;

/// Schedules the calls of one kind to one peer or to the database: one at a time, with a timeout, and with backoff
/// after failures.
pub(crate) struct CallLane {
    backoff: Backoff,
    timeout_ms: u64,
    free_ms: u64,
    failures: u32,
}

/// The rounds in which a node compares its totals with those of its peers.
#[derive(Default)]
pub(crate) struct Rounds {
    last_ms: u64,
    /// Number of upcoming rounds that are eager: they come sooner, and include `EAGER_PEERS` peers.
    eager: u32,
}

/// Returns the time of the next regular save.
pub(crate) fn next_save_ms(now: Now) -> u64 {
    let since_save_ms = now.cluster_ms.saturating_sub(SAVE_PHASE_MS - EARLY_MS) % SAVE_INTERVAL_MS;
    now.mono_ms + EARLY_MS + SAVE_INTERVAL_MS - since_save_ms
}

impl CallLane {
    pub(crate) fn new(backoff: Backoff, timeout_ms: u64) -> Self {
        Self { backoff, timeout_ms, free_ms: 0, failures: 0 }
    }

    /// Returns the earliest time of the next call.
    pub(crate) fn free_ms(&self) -> u64 {
        self.free_ms
    }

    pub(crate) fn is_free(&self, now_ms: u64) -> bool {
        self.free_ms <= now_ms
    }

    /// Returns the number of failures in a row.
    pub(crate) fn failures(&self) -> u32 {
        self.failures
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.failures > 0
    }

    /// Records the start of a call. No other call may begin until its result or its timeout.
    pub(crate) fn begin(&mut self, now_ms: u64) {
        self.free_ms = now_ms + self.timeout_ms;
    }

    /// Allows the next call at once, and clears the failures. Used after a success, or for an attempt that cannot wait.
    pub(crate) fn reset(&mut self) {
        self.reset_at(0);
    }

    /// Like `reset`, with the earliest time of the next call.
    pub(crate) fn reset_at(&mut self, free_ms: u64) {
        self.free_ms = free_ms;
        self.failures = 0;
    }

    /// Records a failed call. The next call may begin after a backoff that grows with each consecutive failure.
    pub(crate) fn fail(&mut self, now_ms: u64) {
        self.free_ms = now_ms + self.backoff.pause_ms(self.failures);
        self.failures = self.failures.saturating_add(1);
    }

    /// Clears the failures. A running call or a pause continues.
    pub(crate) fn clear_failures(&mut self) {
        self.failures = 0;
    }
}

impl Default for CallLane {
    fn default() -> Self {
        Self::new(BACKOFF, CALL_TIMEOUT_MS)
    }
}

impl Rounds {
    /// Makes at least the next `count` rounds eager: they come sooner, and include more peers.
    pub(crate) fn hurry(&mut self, count: u32) {
        self.eager = self.eager.max(count);
    }

    pub(crate) fn is_eager(&self) -> bool {
        self.eager > 0
    }

    /// Returns the time of the next round.
    pub(crate) fn due_ms(&self, eager_interval_ms: u64) -> u64 {
        self.last_ms + if self.is_eager() { eager_interval_ms } else { ROUND_INTERVAL_MS }
    }

    /// Begins a round, and returns the candidates whose last comparison is the oldest. Each candidate comes with the
    /// time of that comparison. Not round-robin by position in the list, because peers come and go.
    pub(crate) fn begin<P>(&mut self, mut candidates: Vec<(u64, P)>, now_ms: u64) -> Vec<P> {
        let count = if self.is_eager() { EAGER_PEERS } else { 1 };
        self.last_ms = now_ms;
        self.eager = self.eager.saturating_sub(1);

        candidates.sort_by_key(|(compared_ms, _)| *compared_ms);
        candidates.into_iter().take(count).map(|(_, peer)| peer).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lane_waits_for_its_call_and_backs_off_until_a_success() {
        let mut lane = CallLane::new(Backoff::from_ms(10, 30), 500);
        lane.begin(1_000);
        assert!(!lane.is_free(1_499) && lane.is_free(1_500));

        for pause_ms in [10, 20, 30, 30] {
            lane.fail(2_000);
            assert_eq!(lane.free_ms(), 2_000 + pause_ms);
        }

        lane.reset();
        assert!(lane.is_free(2_000) && !lane.has_failed());
    }

    #[test]
    fn nodes_save_at_the_same_cluster_times_and_once_at_each() {
        const BEAT_MS: u64 = 100 * SAVE_INTERVAL_MS + SAVE_PHASE_MS;
        let next = |mono_ms, cluster_ms| next_save_ms(Now { mono_ms, cluster_ms }) - mono_ms + cluster_ms;
        assert_eq!([next(7, BEAT_MS - 3_000), next(9_999, BEAT_MS - 100)], [BEAT_MS; 2]);
        assert_eq!([BEAT_MS - 1, BEAT_MS, BEAT_MS + 1].map(|it| next(7, it)), [BEAT_MS + SAVE_INTERVAL_MS; 3]);
    }

    #[test]
    fn a_round_takes_the_peers_that_have_waited_longest() {
        let candidates = || vec![(50, 'a'), (10, 'b'), (40, 'c'), (0, 'd'), (30, 'e')];
        let mut rounds = Rounds::default();
        rounds.hurry(1);
        assert_eq!(rounds.due_ms(100), 100);
        assert_eq!(rounds.begin(candidates(), 100), ['d', 'b', 'e', 'c']);

        assert_eq!(rounds.due_ms(100), 100 + ROUND_INTERVAL_MS);
        assert_eq!(rounds.begin(candidates(), 100 + ROUND_INTERVAL_MS), ['d']);
    }
}
