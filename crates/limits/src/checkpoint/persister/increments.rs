//! Collects the *late counts*: the hits that a draining process counts after its last save, which it passes to its
//! successor in batches.

use std::sync::Arc;

use foldhash::HashMap;

use crate::checkpoint::persister::replica::{CheckpointReplica, totals_of};
use crate::checkpoint::{Checkpoint, CountingProcess, Total};
use crate::counter::{AnyWindow, ChangeMarks, Counters};

/// Collects the hits that a process counts after its last save, as increments over its stored totals.
pub struct LateCounts {
    pub(crate) counters: Arc<Counters>,
    pub(crate) me: CountingProcess,
    stored: Arc<Checkpoint>,
    marks: ChangeMarks,
    /// By key and window, how much of this process's count is already stored or passed to the successor.
    passed: HashMap<(u64, AnyWindow), u64>,
    /// Whether peers may have the shared counts of short windows.
    has_mesh: bool,
    /// The result of `take_short_totals`. It is moved into `passed` later, because that is too slow to do while
    /// requests are paused for the restart.
    short_totals: Vec<Total>,
    /// Whether `take_increments` has not been called since `take_short_totals`.
    are_totals_fresh: bool,
}

impl LateCounts {
    pub(super) fn after(replica: &mut CheckpointReplica, has_mesh: bool) -> Self {
        replica.counters.trust_clock();
        Self {
            stored: replica.checkpoint.clone(),
            marks: std::mem::take(&mut replica.marks),
            has_mesh,
            ..Self::new(replica.counters.clone(), replica.me.clone())
        }
    }

    /// Returns the collector of a process that has stored nothing, and has no mesh.
    pub(crate) fn new(counters: Arc<Counters>, me: CountingProcess) -> Self {
        Self {
            counters,
            me,
            stored: Arc::default(),
            marks: ChangeMarks::default(),
            passed: HashMap::default(),
            has_mesh: false,
            short_totals: Vec::new(),
            are_totals_fresh: false,
        }
    }

    /// Returns the final totals of this process in shared short windows, if peers may have them too. To be called once,
    /// before any increments are taken.
    pub(crate) fn take_short_totals(&mut self, now_ms: u64) -> &[Total] {
        if self.has_mesh {
            let me = self.me.id();
            self.counters.visit_short(now_ms, |reading| {
                self.short_totals.extend(totals_of(reading, me).filter(|total| !total.counter.is_local));
            });
            self.are_totals_fresh = true;
        }
        &self.short_totals
    }

    /// Returns by how much each total has grown since the last call. The first call after `take_short_totals` runs
    /// while requests are paused for the restart. To be quick, it leaves the shared counters of short windows to the
    /// next call.
    pub(crate) fn take_increments(&mut self, now_ms: u64) -> Vec<Total> {
        let skips_shared = std::mem::take(&mut self.are_totals_fresh);
        if !skips_shared {
            let totals = std::mem::take(&mut self.short_totals).into_iter();
            self.passed.extend(totals.map(|total| ((total.counter.key, total.counter.window), total.count)));
        }

        let me = self.me.id();
        let mut totals = Vec::new();
        self.counters.lasting_changes(&mut self.marks, now_ms, |reading| totals.extend(totals_of(reading, me)));
        self.counters.visit_short(now_ms, |reading| {
            totals.extend(totals_of(reading, me).filter(|total| total.counter.is_local || !skips_shared));
        });

        totals.retain_mut(|Total { counter, count, .. }| {
            let passed = self.passed.entry((counter.key, counter.window)).or_insert_with(|| {
                let stored = self.stored.totals_at(counter.key);
                let own = stored.iter().filter(|it| it.process == me && it.counter.window == counter.window);
                own.map(|total| total.count).max().unwrap_or(0)
            });
            *count = count.saturating_sub(*passed);
            *passed += *count;
            *count > 0
        });
        totals
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::counter::{Consistency, Limit, Period};

    #[test]
    fn each_hit_is_either_in_the_totals_or_in_one_increment() {
        const NOW_MS: u64 = 1_800_001_200_000;
        let counters = Arc::new(Counters::default());
        let mut late =
            LateCounts { has_mesh: true, ..LateCounts::new(counters.clone(), CountingProcess::new("a", 1, NOW_MS)) };
        let hit_both = || {
            for (subject, consistency) in [(1 << 40, Consistency::Local), (2 << 40, Consistency::Cluster)] {
                let _ = counters.hit(subject, consistency, &[Limit { period: Period::Minute, limit: 1e6 }], NOW_MS);
            }
        };
        let counts = |totals: &[Total]| Vec::from_iter(totals.iter().map(|it| (it.counter.is_local, it.count)));

        hit_both();
        assert_eq!(counts(late.take_short_totals(NOW_MS)), [(false, 1)]);
        hit_both();
        assert_eq!(counts(&late.take_increments(NOW_MS)), [(true, 2)]);
        assert_eq!(counts(&late.take_increments(NOW_MS)), [(false, 1)]);
        assert_eq!(late.take_increments(NOW_MS), []);
    }
}
