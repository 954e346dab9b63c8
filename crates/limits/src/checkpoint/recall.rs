//! Reads the counts of single counters from a checkpoint, for the table of counters.

use std::cmp::Reverse;
use std::sync::Arc;

use crate::checkpoint::Checkpoint;
use crate::checkpoint::processes::ProcessId;
use crate::checkpoint::total::{CounterId, KeyTotals, Total};
use crate::counter::{AnyWindow, Counters, ReceivedCount, StoredCount, Window};

impl Checkpoint {
    /// Adds the greatest local count among the `totals` of one key to `counters`.
    pub fn restore_local(totals: &[Total], counters: &Counters, now_ms: u64) {
        let local = totals.iter().filter(|total| total.counter.is_local);
        if let Some((last, window, counts)) = current_counts(local, u64::max, now_ms) {
            counters.restore_local(last.counter.key, window, last.limit, counts, now_ms);
        }
    }

    /// Attaches this checkpoint to the counters of the process `me`, which reload evicted counts from it. It must
    /// contain all totals that were collected from those counters so far.
    pub(crate) fn lend_to(self: &Arc<Self>, counters: &Counters, me: ProcessId, now_ms: u64) {
        let checkpoint = self.clone();
        let lookup = move |key, window, received: &[ReceivedCount]| {
            checkpoint.recall(me, checkpoint.totals_at(key), window, received)
        };
        counters.use_stored(Box::new(lookup), now_ms);

        let checkpoint = self.clone();
        counters.use_ranking(Box::new(move |max, now_ms| checkpoint.fullest(me, max, now_ms)));
    }

    /// Returns the own and the other processes' counts of one counter in `window` and the window before it. Combines
    /// the counter's `totals` from this checkpoint with those `received` from peers since. `None` if all counts are 0.
    fn recall(
        &self,
        me: ProcessId,
        mut totals: KeyTotals,
        window: AnyWindow,
        received: &[ReceivedCount],
    ) -> Option<StoredCount> {
        for it in received.iter().filter(|it| !self.processes.is_folded(it.process, it.window)) {
            let counter = CounterId { key: it.key, window: it.window, is_local: false };
            totals.insert(Total { counter, process: it.process, count: it.count, limit: it.limit });
        }

        let mut stored = StoredCount::default();
        for total in totals.iter() {
            let Some(at) = StoredCount::position(total.counter.window, window) else { continue };
            if total.process != me && !total.counter.is_local {
                stored.add_other(at, total.count);
            } else if total.process == me && total.count > stored.own[at] {
                stored.own[at] = total.count;
                stored.is_local = total.counter.is_local;
            }
            stored.limit = stored.limit.max(total.limit);
        }
        Some(stored).filter(|stored| stored.own != [0; 2] || stored.others != [0; 2])
    }

    /// Returns the `max` counters that have used the largest part of their limit in the current window.
    fn fullest(&self, me: ProcessId, max: usize, now_ms: u64) -> Vec<(u64, AnyWindow, StoredCount)> {
        let rank = |(key, _, stored): &(u64, AnyWindow, StoredCount)| {
            let count = u128::from(stored.own[1]) + u128::from(stored.others[1]);
            (Reverse((count << 32) / u128::from(stored.limit.max(1))), *key)
        };
        let keep = |rows: &mut Vec<(u64, AnyWindow, StoredCount)>| {
            rows.sort_by_cached_key(rank);
            rows.truncate(max);
        };
        let mut rows = Vec::new();
        let mut last_rank = None;
        for totals in self.keys() {
            let Some(&Total { counter, .. }) = totals.last() else { continue };
            let window = AnyWindow::at(counter.window.period, now_ms / 1_000);
            let row = self.recall(me, totals, window, &[]).map(|stored| (counter.key, window, stored));
            rows.extend(row.filter(|row| last_rank.is_none_or(|last| rank(row) < last)));
            if rows.len() > max.saturating_mul(2) {
                keep(&mut rows);
                last_rank = rows.last().map(rank);
            }
        }
        keep(&mut rows);
        rows
    }
}

/// Sums up the `totals` of one key with `combine`. Returns the last total, the current window, and the counts of the
/// previous and the current window. The previous count is 0 unless the period is sliding.
pub(crate) fn current_counts<'a>(
    totals: impl Iterator<Item = &'a Total> + Clone,
    combine: fn(u64, u64) -> u64,
    now_ms: u64,
) -> Option<(&'a Total, AnyWindow, [u64; 2])> {
    let last = totals.clone().last()?;
    let window = Window::at(last.counter.window.period, now_ms / 1_000);
    let count_in = |window: AnyWindow| {
        totals.clone().filter(|total| total.counter.window == window).map(|total| total.count).fold(0, combine)
    };
    let previous = if window.period.is_sliding() { count_in(window.previous()) } else { 0 };
    Some((last, window, [previous, count_in(window)]))
}
