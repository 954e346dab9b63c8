//! The table of the processes that have totals in a checkpoint. It decides when an ended process is *folded*: its
//! totals are added to one common total for each counter, so that counters do not grow with each restart.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher;

use siphasher::sip::SipHasher13;

use crate::counter::AnyWindow;

/// Hash of a node id and an incarnation, with the highest bit set.
pub type ProcessId = u64;

/// The process id under which a counter keeps the sum of all folded (ended and summed up) processes.
pub const FOLDED: ProcessId = 0;
/// Interval in ms at which a process records that it still runs.
pub const SIGN_OF_LIFE_MS: u64 = 30 * 60_000;
/// Time in ms from the end of a process until it is folded, which adds its totals to those of earlier processes. Its
/// last totals must reach all nodes within this time, because they are ignored afterwards.
const ENDED_MS: u64 = 2 * SIGN_OF_LIFE_MS;
/// Time in ms without a sign of life after which a process is folded although its end is not known. Long, because the
/// hits of a process that was only cut off would count twice after the fold.
const SILENT_MS: u64 = 7 * 86_400_000;
/// A sign of life up to this many ms after the end of a process is attributed to clock skew and delays.
const LATE_SIGN_MS: u64 = 60_000;
/// An ended process is folded at once when its node has started this many later processes, so that a crash loop cannot
/// fill the checkpoint.
const SUCCESSORS_MAX: usize = 3;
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
    /// in the total of `FOLDED`.
    pub folded_ms: u64,
}

/// Processes by id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProcessTable(BTreeMap<ProcessId, CountingProcess>);

impl CountingProcess {
    pub fn new(node_id: &str, incarnation: u64, seen_ms: u64) -> Self {
        Self { node_id: node_id.to_owned(), incarnation, seen_ms, ended_ms: 0, folded_ms: 0 }
    }

    /// Returns the id of a process. It is the same on all nodes.
    pub fn id_of(node_id: &str, incarnation: u64) -> ProcessId {
        let mut hash = SipHasher13::new();
        hash.write(&incarnation.to_le_bytes());
        hash.write(node_id.as_bytes());
        hash.finish() | 1 << 63
    }

    pub fn id(&self) -> ProcessId {
        Self::id_of(&self.node_id, self.incarnation)
    }

    /// Whether the process has neither ended nor missed its signs of life.
    pub fn may_run(&self, now_ms: u64) -> bool {
        !self.has_ended() && now_ms.saturating_sub(self.seen_ms) < ENDED_MS
    }

    fn has_ended(&self) -> bool {
        self.ended_ms > 0 && self.ended_ms.saturating_add(LATE_SIGN_MS) >= self.seen_ms
    }
}

impl ProcessTable {
    /// Adds a process, or merges it with its existing entry. Returns its id.
    pub fn insert(&mut self, process: CountingProcess) -> ProcessId {
        let id = process.id();
        let times = (process.seen_ms, process.ended_ms, process.folded_ms);
        let known = self.0.entry(id).or_insert(process);
        known.seen_ms = known.seen_ms.max(times.0);
        known.ended_ms = known.ended_ms.max(times.1);
        known.folded_ms = known.folded_ms.max(times.2);
        id
    }

    pub fn find(&self, id: ProcessId) -> Option<&CountingProcess> {
        self.0.get(&id)
    }

    pub fn iter(&self) -> impl Iterator<Item = (ProcessId, &CountingProcess)> {
        self.0.iter().map(|(id, process)| (*id, process))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the total of a process in this window is part of the folded total.
    pub fn is_folded(&self, id: ProcessId, window: AnyWindow) -> bool {
        self.find(id).is_some_and(|process| process.folded_ms > 0 && window.start_s() < process.folded_ms / 1_000)
    }

    /// Records that processes with a successor have ended, and marks those that are due as folded. `is_informed`:
    /// whether this node has run long enough to have received the last totals of other nodes.
    pub(super) fn mark_folded(&mut self, now_ms: u64, is_informed: bool) {
        let mut all: Vec<&mut CountingProcess> = self.0.values_mut().collect();
        all.sort_unstable_by(|a, b| (&a.node_id, b.incarnation).cmp(&(&b.node_id, a.incarnation)));
        for of_node in all.chunk_by_mut(|a, b| a.node_id == b.node_id) {
            // An incarnation is the time at which the process started.
            let mut successor_ms = 0;
            for (successors, process) in of_node.iter_mut().enumerate() {
                process.ended_ms = process.ended_ms.max(std::mem::replace(&mut successor_ms, process.incarnation));
                let has_ended = process.has_ended();
                let silent_ms = now_ms.saturating_sub(process.seen_ms);
                let is_old = is_informed && silent_ms >= if has_ended { ENDED_MS } else { SILENT_MS };
                if (is_old || has_ended && successors >= SUCCESSORS_MAX) && process.folded_ms < process.seen_ms {
                    process.folded_ms = now_ms;
                }
            }
        }
    }

    /// Whether this table folds totals that `earlier` does not.
    pub(super) fn folds_more_than(&self, earlier: &Self) -> bool {
        self.iter().any(|(id, process)| process.folded_ms > earlier.find(id).map_or(0, |known| known.folded_ms))
    }

    /// Returns the subset of this table that the given totals need: their own processes, and the folded processes that
    /// may be included in a folded total among them.
    pub(super) fn needed_for(&self, totals: impl IntoIterator<Item = (ProcessId, AnyWindow)>) -> Self {
        let mut counting = BTreeSet::new();
        let mut folded_windows = BTreeSet::new();
        for (process, window) in totals {
            match process {
                FOLDED => folded_windows.insert(window),
                process => counting.insert(process),
            };
        }
        let folded_from_s = folded_windows.into_iter().map(|window| window.start_s()).min().unwrap_or(u64::MAX);

        let mut folded_ms: Vec<u64> = self.0.values().map(|process| process.folded_ms).collect();
        folded_ms.sort_unstable_by(|a, b| b.cmp(a));
        let after_ms = folded_ms.get(FOLDED_MAX).copied().unwrap_or(0).max(folded_from_s.saturating_mul(1_000));

        let needed = self.iter().filter(|(id, process)| counting.contains(id) || process.folded_ms > after_ms);
        Self(needed.map(|(id, process)| (id, process.clone())).collect())
    }
}
