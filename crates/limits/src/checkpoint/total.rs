//! The rows of a checkpoint, and how the rows of one counter merge.

use std::ops::{Deref, Range};

use crdts::{CmRDT, Dot, VClock};
use smallvec::SmallVec;
use tidegate_proto::frame::COUNT_MAX;

use crate::checkpoint::processes::{FOLDED, ProcessId, ProcessTable};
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

/// The number of hits that one process admitted for one counter in one window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Total {
    pub counter: CounterId,
    /// The process that admitted the hits, or `FOLDED` for the sum of all ended processes that the checkpoint has
    /// folded.
    pub process: ProcessId,
    pub count: u64,
    /// Hits that the limit admits per window; 0 if unknown.
    pub limit: u64,
}

/// The window, the process and the limit of a total, which many totals share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct TotalGroup {
    pub process: ProcessId,
    pub window: AnyWindow,
    pub limit: u64,
    pub is_local: bool,
}

/// The totals of one key, sorted by counter and process, without two for the same pair.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyTotals(SmallVec<[Total; 2]>);

/// Pseudo process ids used during a merge: a folded total gets the position of its checkpoint as its id, to keep it
/// distinct from the folded totals of other checkpoints. Real ids have the highest bit set.
const CHECKPOINT_POSITIONS: Range<ProcessId> = 0..1 << 63;

impl CounterId {
    /// Whether the counter has expired, so that no decision depends on it.
    pub fn has_expired(self, now_ms: u64) -> bool {
        now_ms / 1_000 >= self.window.expires_s()
    }
}

impl Total {
    pub(crate) fn group(&self) -> TotalGroup {
        let CounterId { window, is_local, .. } = self.counter;
        TotalGroup { process: self.process, window, limit: self.limit, is_local }
    }
}

impl TotalGroup {
    /// Returns the process and the window. Nodes compare their shared totals with one digest for each such pair.
    pub(crate) fn part(&self) -> (ProcessId, AnyWindow) {
        (self.process, self.window)
    }

    pub(super) fn total(&self, key: u64, count: u64) -> Total {
        let counter = CounterId { key, window: self.window, is_local: self.is_local };
        Total { counter, process: self.process, count, limit: self.limit }
    }
}

impl KeyTotals {
    /// Adds a total. If there is one for the same counter and process, keeps the greater count and the newer limit.
    pub(super) fn insert(&mut self, total: Total) {
        match self.position(total.counter, total.process) {
            Ok(at) => self.0[at] = greatest(&[self.0[at], total]).unwrap_or(total),
            Err(at) => self.0.insert(at, total),
        }
    }

    /// Returns the count of a process; 0 if it has no total.
    pub(super) fn count_of(&self, counter: CounterId, process: ProcessId) -> u64 {
        self.position(counter, process).map_or(0, |at| self.0[at].count)
    }

    fn position(&self, counter: CounterId, process: ProcessId) -> Result<usize, usize> {
        self.0.binary_search_by_key(&(counter, process), |total| (total.counter, total.process))
    }
}

impl Deref for KeyTotals {
    type Target = [Total];

    fn deref(&self) -> &[Total] {
        &self.0
    }
}

impl IntoIterator for KeyTotals {
    type Item = Total;
    type IntoIter = smallvec::IntoIter<[Total; 2]>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

/// Merges the totals of one counter from several checkpoints, and returns them sorted by process. `tables` has the
/// process table of each checkpoint, and `union` is that of the result. `counter` is scratch space, and is empty before
/// and after the call.
pub(super) fn merge(
    totals: &[Total],
    counter: &mut VClock<ProcessId>,
    tables: &[&ProcessTable],
    union: &ProcessTable,
) -> SmallVec<[Total; 4]> {
    let Some(last) = totals.last() else { return SmallVec::new() };
    let CounterId { window, is_local, .. } = last.counter;
    let is_fold = |total: &&Total| CHECKPOINT_POSITIONS.contains(&total.process);

    // Fast path: if all totals belong to one process, the result is the greatest of them.
    if totals.iter().all(|total| total.process == last.process) {
        let process = if is_fold(&last) || union.is_folded(last.process, window) { FOLDED } else { last.process };
        return greatest(totals).map(|total| Total { process, ..total }).into_iter().collect();
    }

    for it in totals.iter().filter(|total| !is_fold(total)) {
        counter.apply(Dot::new(it.process, it.count));
    }
    let ended = || counter.iter().filter(|dot| union.is_folded(*dot.actor, window));
    let earlier_folds = totals.iter().filter(is_fold);
    let folded = if is_local {
        earlier_folds.map(|fold| fold.count).chain(ended().map(|dot| dot.counter)).max().unwrap_or(0)
    } else {
        // Each checkpoint's folded total, plus the totals of newly folded processes that it does not include, is a
        // lower bound of the true sum. Take the greatest bound.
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

/// Returns the greatest of several totals of one process, with the last known limit.
fn greatest(totals: &[Total]) -> Option<Total> {
    totals.iter().max_by_key(|total| total.count).map(|total| Total { limit: latest_limit(totals), ..*total })
}

/// Returns the last known limit among the totals of one counter; 0 if there is none.
fn latest_limit(totals: &[Total]) -> u64 {
    totals.iter().rev().map(|total| total.limit).find(|limit| *limit > 0).unwrap_or(0)
}

fn sum<'a>(dots: impl Iterator<Item = Dot<&'a ProcessId>>) -> u64 {
    dots.map(|dot| dot.counter).fold(0, u64::saturating_add)
}
