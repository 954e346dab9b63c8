//! The rows of a checkpoint, and how the rows of one counter merge.

use std::ops::Deref;

use crdts::{CmRDT, Dot, GCounter};
use smallvec::SmallVec;
use tidegate_proto::frame::COUNT_MAX;

use crate::checkpoint::processes::{ProcessId, ProcessTable, is_sum};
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
    /// The process that admitted the hits, or a sum of ended processes, such as `FOLDED`.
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

/// A total of one of the checkpoints that are merged.
#[derive(Clone, Copy)]
pub(super) struct MergedTotal {
    pub total: Total,
    /// The position of its checkpoint.
    pub checkpoint: usize,
    /// The process or sum under which the result keeps it.
    pub entry: ProcessId,
}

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
            Ok(at) => {
                let known = self.0[at];
                let limit = if total.limit > 0 { total.limit } else { known.limit };
                self.0[at] = Total { count: known.count.max(total.count), limit, ..known };
            }
            Err(at) => self.0.insert(at, total),
        }
    }

    /// Returns the count of a process; 0 if it has no total.
    pub(super) fn count_of(&self, counter: CounterId, process: ProcessId) -> u64 {
        self.position(counter, process).map_or(0, |at| self.0[at].count)
    }

    pub(super) fn select(&self, is_selected: impl Fn(&Total) -> bool) -> Self {
        Self(self.0.iter().copied().filter(is_selected).collect())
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

/// Returns the count of one entry of a counter, from all `parts` that the merged checkpoints have of it. `tables` has
/// the process table of each checkpoint.
pub(super) fn count_of_entry(parts: &[MergedTotal], tables: &[&ProcessTable]) -> u64 {
    let are_copies = parts.iter().all(|it| it.total.process == parts[0].total.process);
    if are_copies || parts[0].total.counter.is_local {
        return parts.iter().map(|it| it.total.count).max().unwrap_or(0);
    }

    // A sum has grown by further processes. Each checkpoint that has a version of it adds those that its version lacks.
    // The writer's version is complete, unless a peer has later totals of a process that crashed.
    let read = |checkpoint: Option<usize>| {
        let mut counter = GCounter::new();
        for MergedTotal { total, checkpoint: of, .. } in parts {
            let is_included = |at: usize| tables[at].is_folded(total.process, total.counter.window);
            let counts =
                if is_sum(total.process) { checkpoint == Some(*of) } else { !checkpoint.is_some_and(is_included) };
            if counts {
                counter.apply(Dot::new(total.process, total.count));
            }
        }
        u64::try_from(counter.read()).map_or(COUNT_MAX, |count| count.min(COUNT_MAX))
    };
    let versions = parts.iter().filter(|it| is_sum(it.total.process)).map(|it| Some(it.checkpoint));
    versions.chain([None]).map(read).max().unwrap_or(0)
}
