//! The checkpoint: the counts of long windows in the form in which they are stored and transferred.
//!
//! A counter is a grow-only counter (G-counter) whose actors are processes: it has one *total* for each process. A
//! checkpoint keeps the totals of many counters in a few sorted arrays, the *runs*, because a tree for each of a
//! million counters needs fifteen times the memory. A merge keeps the greatest total of each process. So
//! checkpoints merge in any order and any number of times without counting a hit twice, and the disk, the database and
//! peers can all hold overlapping subsets of the counts.
//!
//! A total is *shared* if its limit holds for the whole cluster, and *local* if each node counts alone (policy
//! `local`).
//!
//! The checkpoint of a node is a log-structured merge tree: changes become a new run, which merges only with runs of a
//! similar length. So the work of a change grows with the logarithm of the checkpoint's length, and a copy of the
//! checkpoint shares its runs.
//!
//! The totals of processes that have ended are *folded* into a *sum*, so that a counter does not grow with each
//! deployment. A sum is one more entry of the counter, and has one writer, like the total of a process: `folding` says
//! which. A merge never decides to fold. A checkpoint lists the processes of each sum, and no longer keeps their
//! separate totals.

mod codec;
mod digest;
mod folding;
mod merge;
pub mod persister;
mod processes;
pub(crate) mod recall;
mod run;
mod total;

#[cfg(test)]
mod tests;

pub(crate) use crate::checkpoint::digest::PartDigests;
pub(crate) use crate::checkpoint::processes::is_sum;
pub use crate::checkpoint::processes::{CountingProcess, FOLDED, ProcessId, ProcessTable, SIGN_OF_LIFE_MS};
pub use crate::checkpoint::total::{CounterId, Total};
pub(crate) use crate::checkpoint::total::{KeyTotals, TotalGroup};

use std::sync::{Arc, OnceLock};

use crate::checkpoint::merge::MergeInput;
use crate::checkpoint::processes::TableUnion;
use crate::checkpoint::run::{Run, RunBuilder, RunReader};

#[doc(hidden)]
pub use crate::checkpoint::Checkpoint as CountBook;

/// Maximum number of totals of a checkpoint, per counter of its capacity.
const TOTALS_PER_COUNTER: usize = 4;
/// A checkpoint is trimmed when it exceeds its maximum number of totals by 1/`SLACK_DIVISOR`, and then to as much below
/// the maximum. The slack avoids a trim on every change.
const SLACK_DIVISOR: usize = 8;
/// Each run is more than this many times as long as the next one. A larger number means fewer runs to search, and more
/// merges.
const RUN_RATIO: usize = 4;

/// The key of the subject hash. When two nodes have different keys, both continue with the smaller, that is, older one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct HashKey {
    /// Unix time in ms at which a node first used the key.
    pub created_ms: u64,
    pub bytes: [u8; 16],
}

/// Totals by counter and process.
#[derive(Clone, Debug, Default)]
pub struct Checkpoint {
    pub key: Option<HashKey>,
    /// The processes to which the totals belong.
    pub processes: ProcessTable,
    /// The sorted runs of totals, longest and oldest first; none is empty. If several runs have a total for the same
    /// counter and process, the greatest is valid.
    runs: Vec<Arc<Run>>,
    /// Number of totals that the merge which made this checkpoint has dropped for lack of room.
    dropped: usize,
    /// A cached copy of all totals, for the released methods that return references to them.
    pub(crate) unpacked: OnceLock<Vec<Total>>,
}

/// The rules by which totals are removed and folded.
#[derive(Clone, Copy, Debug)]
pub struct MergeRules {
    /// Counters that have expired at this time are removed.
    pub now_ms: u64,
    /// Number of counters for which the checkpoint has room, with four totals each. Beyond it, those with the smallest
    /// counts in the shortest windows are removed.
    pub capacity: usize,
    /// Whether this node has run long enough to have received the last totals of ended processes. If not, it folds no
    /// process for its age. `Checkpoint::merge` itself folds only what one of its inputs has folded.
    pub is_informed: bool,
}

impl Checkpoint {
    /// Creates a checkpoint from totals in any order. Of several for the same counter and process, the greatest is
    /// kept.
    pub fn new(key: Option<HashKey>, processes: ProcessTable, totals: Vec<Total>) -> Self {
        let mut builder = RunBuilder::with_capacity(totals.len());
        for total in totals {
            builder.push(&total);
        }
        Self::of_run(key, processes, builder.sort())
    }

    /// Merges checkpoints into one. If they record different limits for a counter, the later checkpoint's limit wins.
    pub fn merge<'a>(checkpoints: impl IntoIterator<Item = &'a Checkpoint>, rules: MergeRules) -> Self {
        let checkpoints: Vec<&Checkpoint> = checkpoints.into_iter().collect();
        Self::merge_after(&checkpoints, 0, &union(&checkpoints), rules)
    }

    /// Returns this checkpoint merged with `changes`. Unlike `merge`, it reuses the long runs, unless totals have to be
    /// folded or removed.
    pub(crate) fn extended(&self, changes: &[Checkpoint], rules: MergeRules) -> Self {
        let checkpoints: Vec<&Checkpoint> = std::iter::once(self).chain(changes).collect();
        let union = union(&checkpoints);
        let mut len: usize = changes.iter().map(Self::len).sum();

        let has_expired = self.runs.iter().any(|run| run.expires_s <= rules.now_ms / 1_000);
        let is_full = self.len() + len > rules.totals_max().saturating_add(rules.totals_max() / SLACK_DIVISOR);
        if has_expired || is_full || union.table.folds_more_than(&self.processes) {
            return Self::merge_after(&checkpoints, 0, &union, rules);
        }

        let mut kept = &self.runs[..];
        while let Some((last, earlier)) = kept.split_last().filter(|(last, _)| last.rows.len() <= RUN_RATIO * len) {
            len += last.rows.len();
            kept = earlier;
        }
        Self::merge_after(&checkpoints, kept.len(), &union, rules)
    }

    /// Returns the number of totals. In the checkpoint of a node, that includes superseded totals that no merge has
    /// dropped yet.
    pub fn len(&self) -> usize {
        self.runs.iter().map(|run| run.rows.len()).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// Whether merging this total would change nothing.
    pub fn includes(&self, total: &Total) -> bool {
        self.is_among(&self.totals_at(total.counter.key), total)
    }

    /// Returns the cluster-wide (not local) totals that would change `other` if they were merged into it.
    pub fn shared_beyond(&self, other: &Self) -> Self {
        self.beyond(other, |total| !total.counter.is_local)
    }

    /// Returns a checkpoint with the selected totals.
    pub fn select(&self, is_selected: impl FnMut(&Total) -> bool) -> Self {
        self.with_totals(self.iter().filter(is_selected), self.len())
    }

    /// Splits the checkpoint into checkpoints of at most `len_max` totals; at least one.
    pub fn parts(&self, len_max: usize) -> Vec<Self> {
        if self.len() <= len_max {
            return vec![self.clone()];
        }
        let mut totals = self.iter();
        let parts = std::iter::repeat_with(|| self.with_totals(totals.by_ref().take(len_max), len_max));
        parts.take_while(|part| !part.is_empty()).collect()
    }

    /// Returns all totals, sorted by counter and process.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Total> {
        self.keys().flatten()
    }

    /// Returns the totals of each counter key, in the order of the keys.
    pub(crate) fn keys(&self) -> impl Iterator<Item = KeyTotals> {
        run::by_key(&self.runs)
    }

    /// Returns the totals of one counter key, in all windows.
    pub(crate) fn totals_at(&self, key: u64) -> KeyTotals {
        RunReader::new(&self.runs).totals_of(key)
    }

    /// Returns the groups of the totals (window, process and limit), without reading the rows.
    pub(crate) fn groups(&self) -> impl Iterator<Item = &TotalGroup> {
        self.runs.iter().flat_map(|run| &run.groups)
    }

    pub(crate) fn digests(&self) -> PartDigests {
        digest::of_runs(&self.runs)
    }

    pub(crate) fn dropped(&self) -> usize {
        self.dropped
    }

    /// Returns the selected totals that `other` does not include. With one sum of a counter it returns all, because
    /// releases before 0.6 read them as one total.
    pub(crate) fn beyond(&self, other: &Self, is_selected: impl Fn(&Total) -> bool) -> Self {
        let mut reader = RunReader::new(&other.runs);
        let lacking = self.keys().flat_map(|totals| {
            let known = reader.totals_of(totals[0].counter.key);
            let is_lacking = |total: &Total| is_selected(total) && !other.is_among(&known, total);
            let lacks_sum = totals.iter().any(|total| is_sum(total.process) && is_lacking(total));
            totals
                .select(|total| if is_sum(total.process) { lacks_sum && is_selected(total) } else { is_lacking(total) })
        });
        self.with_totals(lacking, self.len())
    }

    /// Returns the subset of this checkpoint's shared totals that `other` needs. Merging the subset into `other` has
    /// the same effect as merging all shared totals.
    ///
    /// Unlike `shared_beyond`, the result keeps the whole process table, and all totals of each key that has a greater
    /// total. A merge needs both to compute sums correctly.
    pub(crate) fn news_for(&self, other: &Self) -> Self {
        let mut reader = RunReader::new(&other.runs);
        let mut builder = RunBuilder::with_capacity(self.len());
        for totals in self.keys() {
            let shared = totals.iter().filter(|total| !total.counter.is_local);
            let Some(known) = totals.first().map(|first| reader.totals_of(first.counter.key)) else { continue };
            if shared.clone().any(|total| total.count > known.count_of(total.counter, total.process)) {
                shared.for_each(|total| builder.push(total));
            }
        }
        Self::of_run(self.key, self.processes.clone(), builder.finish())
    }

    /// Merges all runs of `checkpoints`, except the first `kept` runs of the first checkpoint.
    fn merge_after(checkpoints: &[&Checkpoint], kept: usize, union: &TableUnion, rules: MergeRules) -> Self {
        let runs = checkpoints
            .iter()
            .enumerate()
            .flat_map(|(checkpoint, it)| it.runs.iter().map(move |run| (checkpoint, run)));
        let inputs: Vec<MergeInput<'_>> =
            runs.clone().skip(kept).map(|(checkpoint, run)| MergeInput { run, checkpoint }).collect();
        let tables: Vec<&ProcessTable> = checkpoints.iter().map(|checkpoint| &checkpoint.processes).collect();
        let mut merged = merge::merge(&inputs, &tables, union, rules.now_ms);

        let len = merged.rows.len();
        if len > rules.totals_max() {
            merge::trim(&mut merged, rules.totals_max() - rules.totals_max() / SLACK_DIVISOR);
        }
        let dropped = len - merged.rows.len();

        let key = checkpoints.iter().filter_map(|checkpoint| checkpoint.key).min();
        let mut checkpoint = Self { dropped, ..Self::of_run(key, ProcessTable::default(), merged) };
        checkpoint.runs.splice(..0, runs.take(kept).map(|(_, run)| run.clone()));
        checkpoint.processes = union.table.needed_for(checkpoint.groups().map(TotalGroup::part));
        checkpoint
    }

    fn of_run(key: Option<HashKey>, processes: ProcessTable, run: Run) -> Self {
        let runs = if run.rows.is_empty() { Vec::new() } else { vec![Arc::new(run)] };
        Self { key, processes, runs, dropped: 0, unpacked: OnceLock::new() }
    }

    /// Returns a checkpoint with this one's hash key and the given `totals`, which must be a sorted subset of its own.
    /// `len_max` is the number of rows to reserve.
    fn with_totals(&self, totals: impl Iterator<Item = Total>, len_max: usize) -> Self {
        let mut builder = RunBuilder::with_capacity(len_max);
        for total in totals {
            builder.push(&total);
        }
        let run = builder.finish();
        Self::of_run(self.key, self.processes.needed_for(run.groups.iter().map(TotalGroup::part)), run)
    }

    /// Like `includes`, for a caller that has already looked up `of_key`: this checkpoint's totals for the key of
    /// `total`.
    fn is_among(&self, of_key: &KeyTotals, total: &Total) -> bool {
        of_key.count_of(total.counter, total.process) >= total.count.max(1)
            || self.processes.is_folded(total.process, total.counter.window)
    }
}

impl PartialEq for Checkpoint {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key && self.processes == other.processes && self.iter().eq(other.iter())
    }
}

impl Eq for Checkpoint {}

impl MergeRules {
    fn totals_max(self) -> usize {
        self.capacity.saturating_mul(TOTALS_PER_COUNTER)
    }
}

impl std::fmt::Debug for HashKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HashKey").field("created_ms", &self.created_ms).finish_non_exhaustive()
    }
}

fn union(checkpoints: &[&Checkpoint]) -> TableUnion {
    TableUnion::of(&Vec::from_iter(checkpoints.iter().map(|checkpoint| &checkpoint.processes)))
}
