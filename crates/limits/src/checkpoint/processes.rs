//! The table of the processes that have totals in a checkpoint, and of the *sums* into which ended ones are folded.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher;

use siphasher::sip::SipHasher13;

use crate::counter::AnyWindow;

/// Hash of a node id and an incarnation, with the highest bit set. Without that bit, the id of a sum.
pub type ProcessId = u64;

/// The id of the *archive*: the sum of the nodes that are gone, and of all that releases before 0.6 have folded.
pub const FOLDED: ProcessId = 0;
/// The bit that tells the id of a process from that of a sum.
const PROCESS_BIT: u64 = 1 << 63;
/// Interval in ms at which a process records that it still runs.
pub const SIGN_OF_LIFE_MS: u64 = 30 * 60_000;
/// Time in ms from the last sign of life of an ended process until it is *settled*: its last totals have reached all
/// nodes.
const ENDED_MS: u64 = 2 * SIGN_OF_LIFE_MS;
/// The same for a process whose end is not known. Long, because it may be only cut off.
const SILENT_MS: u64 = 7 * 86_400_000;
/// A sign of life up to this many ms after the end of a process is attributed to clock skew and delays.
const LATE_SIGN_MS: u64 = 60_000;
/// Maximum number of folded processes that are remembered; beyond it, the oldest are removed.
const FOLDED_MAX: usize = 65_536;

/// One run of a node. Times are Unix ms, and merge by maximum.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CountingProcess {
    pub node_id: String,
    pub incarnation: u64,
    /// The latest time at which the process was known to run.
    pub seen_ms: u64,
    /// A time by which the process had ended; 0 if it is not known to have ended.
    pub ended_ms: u64,
    /// The time at which the process was folded, or 0. In windows that began before this time, its counts are included
    /// in a sum.
    pub folded_ms: u64,
}

/// Processes by id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProcessTable {
    processes: BTreeMap<ProcessId, CountingProcess>,
    /// The sum of each folded process that is not in the archive.
    sums: BTreeMap<ProcessId, ProcessId>,
}

/// The union of the process tables of several checkpoints.
#[derive(Default)]
pub(super) struct TableUnion {
    pub table: ProcessTable,
    /// For each sum that has become a part of another one, the smaller id of that one.
    joined: BTreeMap<ProcessId, ProcessId>,
}

impl CountingProcess {
    pub fn new(node_id: &str, incarnation: u64, seen_ms: u64) -> Self {
        Self { node_id: node_id.to_owned(), incarnation, seen_ms, ended_ms: 0, folded_ms: 0 }
    }

    /// Returns the id of a process. It is the same on all nodes.
    pub fn id_of(node_id: &str, incarnation: u64) -> ProcessId {
        let mut hash = SipHasher13::new();
        hash.write(&incarnation.to_le_bytes());
        hash.write(node_id.as_bytes());
        hash.finish() | PROCESS_BIT
    }

    pub fn id(&self) -> ProcessId {
        Self::id_of(&self.node_id, self.incarnation)
    }

    /// Whether the process has neither ended nor missed its signs of life.
    pub fn may_run(&self, now_ms: u64) -> bool {
        !self.has_ended() && now_ms.saturating_sub(self.seen_ms) < ENDED_MS
    }

    /// Whether the last sign of life is so old that the totals of the process change no more, on any node.
    pub(super) fn is_settled(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.seen_ms) >= if self.has_ended() { ENDED_MS } else { SILENT_MS }
    }

    /// Whether the process may have totals that no sum includes.
    pub(super) fn is_separate(&self) -> bool {
        self.folded_ms == 0 || self.folded_ms < self.seen_ms
    }

    pub(super) fn has_ended(&self) -> bool {
        self.ended_ms > 0 && self.ended_ms.saturating_add(LATE_SIGN_MS) >= self.seen_ms
    }
}

impl ProcessTable {
    /// Adds a process, or merges it with its existing entry. Returns its id.
    pub fn insert(&mut self, process: CountingProcess) -> ProcessId {
        let id = process.id();
        let times = (process.seen_ms, process.ended_ms, process.folded_ms);
        let known = self.processes.entry(id).or_insert(process);
        known.seen_ms = known.seen_ms.max(times.0);
        known.ended_ms = known.ended_ms.max(times.1);
        known.folded_ms = known.folded_ms.max(times.2);
        id
    }

    pub fn find(&self, id: ProcessId) -> Option<&CountingProcess> {
        self.processes.get(&id)
    }

    pub fn iter(&self) -> impl Iterator<Item = (ProcessId, &CountingProcess)> {
        self.processes.iter().map(|(id, process)| (*id, process))
    }

    pub fn is_empty(&self) -> bool {
        self.processes.is_empty()
    }

    /// Whether the total of a process in this window is part of a sum.
    pub fn is_folded(&self, id: ProcessId, window: AnyWindow) -> bool {
        self.find(id).is_some_and(|process| process.folded_ms > 0 && window.start_s() < process.folded_ms / 1_000)
    }

    /// Whether a process that was heard at `heard_ms` still runs, although it is folded: it was cut off, and taken for
    /// gone. Its own node folds only a process that has ended.
    pub(crate) fn has_outlived_fold(&self, id: ProcessId, heard_ms: u64) -> bool {
        let is_later = |process: &CountingProcess| heard_ms > process.folded_ms.saturating_add(LATE_SIGN_MS);
        !self.sums.contains_key(&id) && self.find(id).is_some_and(is_later)
    }

    /// Returns the sum that includes a process; `None` if the process is not folded.
    pub(super) fn sum_of(&self, id: ProcessId) -> Option<ProcessId> {
        self.find(id).filter(|process| process.folded_ms > 0)?;
        Some(self.sums.get(&id).copied().unwrap_or(FOLDED))
    }

    /// Like `insert`, for a process that is folded into `sum`.
    pub(super) fn insert_into(&mut self, process: CountingProcess, sum: ProcessId) -> ProcessId {
        let is_in_sum = process.folded_ms > 0 && sum != FOLDED;
        let id = self.insert(process);
        if is_in_sum {
            self.sums.insert(id, sum);
        }
        id
    }

    /// Returns the processes of each node with their ids, the latest first.
    pub(super) fn by_node(&self) -> BTreeMap<&str, Vec<(ProcessId, &CountingProcess)>> {
        let mut nodes = BTreeMap::<_, Vec<_>>::new();
        for (id, process) in self.iter() {
            nodes.entry(process.node_id.as_str()).or_default().push((id, process));
        }
        for processes in nodes.values_mut() {
            processes.sort_unstable_by_key(|(_, process)| Reverse(process.incarnation));
        }
        nodes
    }

    /// Whether this table folds totals that `earlier` does not, or into another sum.
    pub(super) fn folds_more_than(&self, earlier: &Self) -> bool {
        self.sums != earlier.sums
            || self.iter().any(|(id, process)| process.folded_ms > earlier.find(id).map_or(0, |known| known.folded_ms))
    }

    /// Returns the subset of this table that the given totals need: their own processes, and the folded processes that
    /// a sum among them may include.
    pub(super) fn needed_for(&self, totals: impl IntoIterator<Item = (ProcessId, AnyWindow)>) -> Self {
        let mut counting = BTreeSet::new();
        let mut sums_from_s = BTreeMap::new();
        for (id, window) in totals {
            if is_sum(id) {
                let from_s = sums_from_s.entry(id).or_insert(u64::MAX);
                *from_s = window.start_s().min(*from_s);
            } else {
                counting.insert(id);
            }
        }

        let mut folded_ms: Vec<u64> = self.processes.values().map(|process| process.folded_ms).collect();
        folded_ms.sort_unstable_by(|a, b| b.cmp(a));
        let after_ms = folded_ms.get(FOLDED_MAX).copied().unwrap_or(0);

        let mut needed = Self::default();
        for (id, process) in self.iter() {
            let sum = self.sums.get(&id).copied().unwrap_or(FOLDED);
            let is_included = |from_s: &u64| process.folded_ms > after_ms.max(from_s.saturating_mul(1_000));
            if counting.contains(&id) || sums_from_s.get(&sum).is_some_and(is_included) {
                needed.processes.insert(id, process.clone());
                needed.sums.extend(self.sums.get_key_value(&id));
            }
        }
        needed
    }

    /// Records that processes with a successor have ended.
    fn mark_ended(&mut self) {
        let mut all: Vec<&mut CountingProcess> = self.processes.values_mut().collect();
        all.sort_unstable_by(|a, b| (&a.node_id, b.incarnation).cmp(&(&b.node_id, a.incarnation)));
        for of_node in all.chunk_by_mut(|a, b| a.node_id == b.node_id) {
            // An incarnation is the time at which the process started.
            let mut successor_ms = 0;
            for process in of_node {
                process.ended_ms = process.ended_ms.max(std::mem::replace(&mut successor_ms, process.incarnation));
            }
        }
    }
}

impl TableUnion {
    /// A sum cannot be taken apart, so two sums that include the same process become one.
    pub(super) fn of(tables: &[&ProcessTable]) -> Self {
        let mut union = Self::default();
        let mut sums = BTreeMap::new();
        for table in tables {
            for (id, process) in table.iter() {
                union.table.insert(process.clone());
                if let Some(sum) = table.sum_of(id)
                    && let Some(other) = sums.insert(id, sum)
                {
                    union.join(sum, other);
                }
            }
        }
        let sums = sums.into_iter().map(|(id, sum)| (id, union.whole_of(sum)));
        union.table.sums = sums.filter(|(_, sum)| *sum != FOLDED).collect();
        union.table.mark_ended();
        union
    }

    /// Returns the process or sum under which the merged checkpoint keeps a total of `id`.
    pub(super) fn entry_of(&self, id: ProcessId, window: AnyWindow, is_local: bool) -> ProcessId {
        if is_sum(id) {
            return self.whole_of(id);
        }
        match self.table.sum_of(id).filter(|_| self.table.is_folded(id, window)) {
            // Local totals are never added up, so all nodes can share the greatest.
            Some(_) if is_local => FOLDED,
            Some(sum) => sum,
            None => id,
        }
    }

    fn join(&mut self, one: ProcessId, other: ProcessId) {
        let one = self.whole_of(one);
        let other = self.whole_of(other);
        if one != other {
            self.joined.insert(one.max(other), one.min(other));
        }
    }

    fn whole_of(&self, mut sum: ProcessId) -> ProcessId {
        while let Some(smaller) = self.joined.get(&sum) {
            sum = *smaller;
        }
        sum
    }
}

/// Whether an id is that of a sum, and not of a process.
pub(crate) fn is_sum(id: ProcessId) -> bool {
    id & PROCESS_BIT == 0
}

/// Returns the id of a new sum whose first process is `first`.
pub(super) fn sum_named_after(first: ProcessId) -> ProcessId {
    first & !PROCESS_BIT
}
