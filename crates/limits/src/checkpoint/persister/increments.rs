//! What a process counts after its persister has saved for the last time.

use std::collections::HashMap;
use std::sync::Arc;

use crate::checkpoint::persister::replica::{CheckpointReplica, totals_of};
use crate::checkpoint::{Checkpoint, CountingProcess, Total};
use crate::counter::{AnyWindow, ChangeMarks, Counters};

/// Collects what a process counts beyond its stored totals.
pub struct LateCounts {
    pub(crate) counters: Arc<Counters>,
    pub(crate) me: CountingProcess,
    stored: Arc<Checkpoint>,
    marks: ChangeMarks,
    /// The counts that earlier batches or the peers have, by key and window.
    passed: HashMap<(u64, AnyWindow), u64>,
}

impl LateCounts {
    pub(super) fn after(replica: &mut CheckpointReplica, had_peers: bool, now_ms: u64) -> Self {
        let mut passed = HashMap::new();
        let process = replica.me.id();
        if had_peers {
            replica.counters.visit_short(now_ms, |reading| {
                let shared = totals_of(reading, process).filter(|total| !total.counter.is_local);
                passed.extend(shared.map(|total| ((total.counter.key, total.counter.window), total.count)));
            });
        }
        Self {
            counters: replica.counters.clone(),
            me: replica.me.clone(),
            stored: replica.checkpoint.clone(),
            marks: std::mem::take(&mut replica.marks),
            passed,
        }
    }

    /// Returns the collector of a process that has stored nothing.
    #[cfg(test)]
    pub(crate) fn new(counters: Arc<Counters>, me: CountingProcess) -> Self {
        Self { counters, me, stored: Arc::default(), marks: ChangeMarks::default(), passed: HashMap::new() }
    }

    /// Returns by how much each total has grown since the last call.
    pub(crate) fn take_increments(&mut self, now_ms: u64) -> Vec<Total> {
        let me = self.me.id();
        let mut totals = Vec::new();
        self.counters.lasting_changes(&mut self.marks, now_ms, |reading| totals.extend(totals_of(reading, me)));
        self.counters.visit_short(now_ms, |reading| totals.extend(totals_of(reading, me)));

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
