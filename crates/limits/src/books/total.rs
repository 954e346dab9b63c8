//! The rows of a count book, and how the rows of one counter merge.

use std::ops::Range;

use crdts::{CmRDT, Dot, GCounter, ResetRemove, VClock};
use smallvec::SmallVec;
use tidegate_proto::frame::COUNT_MAX;

use crate::books::processes::{FOLDED, ProcessId, ProcessTable};
use crate::counter::AnyWindow;

/// One counter in one window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CounterId {
    pub key: u64,
    pub window: AnyWindow,
    /// Whether the policy is `local`. The total of a process then includes what its predecessors admitted, and the
    /// totals of different processes are never added.
    pub is_local: bool,
}

/// The number of hits that one process admitted: one dot of the counter's `GCounter`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Total {
    pub counter: CounterId,
    /// `FOLDED` for all processes that the book has folded.
    pub process: ProcessId,
    pub count: u64,
    /// Hits that the limit admits per window; 0 if unknown.
    pub limit: u64,
}

/// While books are merged, the process of a folded total is the position of its book. No `ProcessId` is that small.
pub(super) const BOOK_POSITIONS: Range<ProcessId> = 0..1 << 63;

impl CounterId {
    /// Whether no decision needs the counter any more.
    pub fn has_expired(self, now_ms: u64) -> bool {
        now_ms / 1_000 >= self.window.end_s().saturating_add(self.window.period.grace_s())
    }
}

/// Merges the totals of one counter from several books, and returns them sorted by process. `tables` has the processes
/// of each book, and `union` those of the result.
pub(super) fn merge(totals: &[Total], tables: &[&ProcessTable], union: &ProcessTable) -> SmallVec<[Total; 4]> {
    let Some(last) = totals.last() else { return SmallVec::new() };
    let CounterId { window, is_local, .. } = last.counter;
    let (mut counter, mut processes) = (GCounter::new(), SmallVec::<[ProcessId; 8]>::new());
    for total in totals.iter().filter(|total| !BOOK_POSITIONS.contains(&total.process)) {
        counter.apply(Dot::new(total.process, total.count));
        processes.push(total.process);
    }
    processes.sort_unstable();
    processes.dedup();
    // `GCounter` shows the dot of an actor only as the result of an increment.
    let dot_of = |process: &ProcessId| counter.inc_many(*process, 0);
    let folded_in = |table: &ProcessTable| -> VClock<ProcessId> {
        processes.iter().filter(|process| table.is_folded(**process, window)).map(dot_of).collect()
    };
    let ended = folded_in(union);
    let earlier_folds = totals.iter().filter(|total| BOOK_POSITIONS.contains(&total.process));
    let folded = if is_local {
        earlier_folds.map(|fold| fold.count).chain(ended.iter().map(|dot| dot.counter)).max().unwrap_or(0)
    } else {
        let mut all_ended = GCounter::new();
        ended.iter().for_each(|dot| all_ended.apply(Dot::new(*dot.actor, dot.counter)));
        // Each earlier fold, completed by the processes that it lacks, is a lower bound of the new fold.
        let completed = |fold: &Total| {
            let mut lacking = all_ended.clone();
            lacking.reset_remove(&folded_in(tables.get(fold.process as usize).copied().unwrap_or(union)));
            fold.count.saturating_add(value(&lacking))
        };
        earlier_folds.map(completed).fold(value(&all_ended), u64::max)
    };
    let running = processes.iter().filter(|process| ended.get(process) == 0).map(dot_of);
    let dots = std::iter::once(Dot::new(FOLDED, folded.min(COUNT_MAX))).chain(running).filter(|dot| dot.counter > 0);
    let limit = latest_limit(totals);
    dots.map(|dot| Total { counter: last.counter, process: dot.actor, count: dot.counter, limit }).collect()
}

/// Returns the last known limit among the totals of one counter; 0 if there is none.
pub(super) fn latest_limit(totals: &[Total]) -> u64 {
    totals.iter().rev().map(|total| total.limit).find(|limit| *limit > 0).unwrap_or(0)
}

fn value(counter: &GCounter<ProcessId>) -> u64 {
    u64::try_from(counter.read()).unwrap_or(u64::MAX)
}
