//! The rows of a count book, and how the rows of one counter merge.

use std::ops::Range;

use crdts::{CmRDT, Dot, VClock};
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

/// The number of hits that one process admitted: one dot of the counter.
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
/// of each book, and `union` those of the result. `counter` is empty before and after, and keeps its memory.
pub(super) fn merge(
    totals: &[Total],
    counter: &mut VClock<ProcessId>,
    tables: &[&ProcessTable],
    union: &ProcessTable,
) -> SmallVec<[Total; 4]> {
    let Some(last) = totals.last() else { return SmallVec::new() };
    let CounterId { window, is_local, .. } = last.counter;
    let is_fold = |total: &&Total| BOOK_POSITIONS.contains(&total.process);
    for it in totals.iter().filter(|total| !is_fold(total)) {
        counter.apply(Dot::new(it.process, it.count));
    }
    let ended = || counter.iter().filter(|dot| union.is_folded(*dot.actor, window));
    let earlier_folds = totals.iter().filter(is_fold);
    let folded = if is_local {
        earlier_folds.map(|fold| fold.count).chain(ended().map(|dot| dot.counter)).max().unwrap_or(0)
    } else {
        // Each earlier fold, completed by the processes that it lacks, is a lower bound of the new fold.
        let completed = |fold: &Total| {
            let table = tables.get(fold.process as usize).copied().unwrap_or(union);
            fold.count.saturating_add(sum(ended().filter(|dot| !table.is_folded(*dot.actor, window))))
        };
        earlier_folds.map(completed).fold(sum(ended()), u64::max)
    };
    let running = std::iter::from_fn(|| counter.dots.pop_first()).filter(|(it, _)| !union.is_folded(*it, window));
    let dots = std::iter::once((FOLDED, folded.min(COUNT_MAX))).chain(running).filter(|(_, count)| *count > 0);
    let limit = latest_limit(totals);
    dots.map(|(process, count)| Total { counter: last.counter, process, count, limit }).collect()
}

/// Returns the last known limit among the totals of one counter; 0 if there is none.
pub(super) fn latest_limit(totals: &[Total]) -> u64 {
    totals.iter().rev().map(|total| total.limit).find(|limit| *limit > 0).unwrap_or(0)
}

fn sum<'a>(dots: impl Iterator<Item = Dot<&'a ProcessId>>) -> u64 {
    dots.map(|dot| dot.counter).fold(0, u64::saturating_add)
}
