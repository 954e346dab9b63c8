//! The totals that peers have sent, in about 25 bytes each. A *total* is the count of one process in one window of one
//! counter. A counter that only peers hit needs no entry in the counter table.
//!
//! The totals of a window below an hour stay until the window has expired. Those of longer windows move into the
//! checkpoint: they are *untaken* until the persister reads them, then *taken*, and *booked* once the checkpoint has
//! them.

use std::collections::{BTreeMap, VecDeque};
use std::hash::BuildHasher;

use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashTable};
use smallvec::SmallVec;

use crate::counter::calendar::AnyWindow;
use crate::counter::table::row::Row;

/// Maximum number of distinct pairs of a process and a limit in one window. Beyond it, a total is stored with another
/// limit of the same process, or dropped if that process has none.
const GROUPS_MAX: usize = 16_384;
/// Time in ms for which totals are kept after the checkpoint has them. Within this time, a peer that has lost its
/// connection to the counting process can request them from this node.
const BOOKED_MS: u64 = 20_000;

/// The process that has counted a total.
#[derive(Clone, Debug)]
pub struct Sender {
    /// The id of the process in checkpoints.
    pub id: u64,
    pub node_id: String,
    pub incarnation: u64,
}

/// The total of one process for one counter.
#[derive(Clone, Copy, Debug)]
pub struct ReceivedCount {
    pub key: u64,
    pub window: AnyWindow,
    /// See `Sender::id`.
    pub process: u64,
    pub count: u64,
    pub limit: u64,
}

#[derive(Debug, Default)]
pub struct ReceivedTotals {
    /// The totals of windows below an hour.
    short: Windows,
    /// The totals of long windows that the persister has yet to take.
    untaken: Windows,
    /// The totals that the persister has taken, and that the checkpoint in use lacks.
    taken: Vec<Windows>,
    /// The totals that the checkpoint has, each batch with the time in ms since when. Oldest first.
    booked: VecDeque<(u64, Windows)>,
    /// Number of totals in the four collections above.
    len: usize,
}

type Windows = BTreeMap<AnyWindow, WindowTotals>;

/// The totals of one window, with at most one row for each key and process.
#[derive(Debug, Default)]
struct WindowTotals {
    rows: HashTable<Row>,
    /// The distinct pairs of a process and a limit. Each row refers to one by its index.
    groups: Vec<(Sender, u64)>,
    /// The index in `groups`, by process id and limit.
    group_indexes: HashMap<(u64, u64), usize, FixedState>,
}

impl ReceivedTotals {
    pub fn len(&self) -> usize {
        self.len
    }

    /// Stores the sender's total for a counter, unless a greater one is stored. Returns `false` if there is no room,
    /// because `len_max` totals are stored.
    pub fn add(&mut self, sender: &Sender, total: ReceivedCount, len_max: usize) -> bool {
        if self.len >= len_max {
            self.remove_booked(u64::MAX);
        }
        let windows = if total.window.period.is_lasting() { &mut self.untaken } else { &mut self.short };
        if self.len >= len_max {
            return windows.get_mut(&total.window).is_some_and(|totals| totals.raise(sender, total));
        }

        let totals = windows.entry(total.window).or_default();
        if !totals.raise(sender, total) {
            let is_added = totals.insert(sender, total);
            self.len += usize::from(is_added);
            return is_added;
        }
        true
    }

    /// Visits the totals of a counter that the checkpoint lacks, in `window` and for a sliding period also in the
    /// window before. One process may be visited several times.
    pub fn visit_counter(&self, key: u64, window: AnyWindow, mut visit: impl FnMut(&Sender, ReceivedCount)) {
        let previous = window.period.is_sliding().then(|| window.previous());
        for window in previous.into_iter().chain([window]) {
            for totals in self.unbooked().filter_map(|windows| windows.get(&window)) {
                for row in totals.rows.iter_hash(hash(key)).filter(|row| row.key == key) {
                    let (sender, total) = totals.read(*row, window);
                    visit(sender, total);
                }
            }
        }
    }

    /// Returns the totals that `visit_counter` visits.
    pub(crate) fn of_counter(&self, key: u64, window: AnyWindow) -> SmallVec<[ReceivedCount; 4]> {
        let mut totals = SmallVec::new();
        self.visit_counter(key, window, |_, total| totals.push(total));
        totals
    }

    /// Returns all totals, also those that the checkpoint has received lately. A process may have several for one
    /// counter.
    pub fn iter(&self) -> impl Iterator<Item = (&Sender, ReceivedCount)> {
        self.unbooked().chain(self.booked.iter().map(|(_, windows)| windows)).flat_map(totals_in)
    }

    pub fn has_untaken(&self) -> bool {
        !self.untaken.is_empty()
    }

    /// Visits the totals of long windows that no earlier call has visited. Lookups still find them until `on_booked`
    /// confirms that the checkpoint has them.
    pub fn take_lasting(&mut self, mut visit: impl FnMut(&Sender, ReceivedCount)) {
        for (sender, total) in totals_in(&self.untaken) {
            visit(sender, total);
        }
        if self.has_untaken() {
            self.taken.push(std::mem::take(&mut self.untaken));
        }
    }

    /// Records that the checkpoint in use has all totals that were taken.
    pub(crate) fn on_booked(&mut self, now_ms: u64) {
        self.booked.extend(self.taken.drain(..).map(|windows| (now_ms, windows)));
    }

    /// Removes the totals that are no longer needed.
    pub fn expire(&mut self, now_ms: u64) {
        let expired = self.short.extract_if(.., |window, _| window.expires_s() <= now_ms / 1_000);
        self.len -= expired.map(|(_, totals)| totals.rows.len()).sum::<usize>();
        self.remove_booked(now_ms.saturating_sub(BOOKED_MS));
    }

    fn remove_booked(&mut self, before_ms: u64) {
        let count = self.booked.iter().take_while(|(booked_ms, _)| *booked_ms < before_ms).count();
        for (_, windows) in self.booked.drain(..count) {
            self.len -= windows.values().map(|totals| totals.rows.len()).sum::<usize>();
        }
    }

    fn unbooked(&self) -> impl Iterator<Item = &Windows> {
        [&self.short, &self.untaken].into_iter().chain(&self.taken)
    }
}

impl WindowTotals {
    /// Raises the sender's stored total for the key. Returns `false` if the sender has no row for the key.
    fn raise(&mut self, sender: &Sender, total: ReceivedCount) -> bool {
        let Some(group) = self.group_index(sender, total.limit) else { return false };
        let groups = &self.groups;
        let is_same = |row: &Row| row.key == total.key && groups[row.group()].0.id == sender.id;
        let Some(row) = self.rows.find_mut(hash(total.key), is_same) else { return false };
        *row = Row::new(total.key, group, total.count.max(row.count()));
        true
    }

    /// Adds a row for a total. Returns `false` if `groups` is full and lacks the sender.
    fn insert(&mut self, sender: &Sender, total: ReceivedCount) -> bool {
        let Some(group) = self.group_index(sender, total.limit) else { return false };
        self.rows.insert_unique(hash(total.key), Row::new(total.key, group, total.count), |row| hash(row.key));
        true
    }

    /// Returns the index of a sender and limit in `groups`, adding the pair if it is new. If `groups` is full, returns
    /// the sender's last group, if any.
    fn group_index(&mut self, sender: &Sender, limit: u64) -> Option<usize> {
        if let Some(index) = self.group_indexes.get(&(sender.id, limit)) {
            return Some(*index);
        }
        if self.groups.len() >= GROUPS_MAX {
            return self.groups.iter().rposition(|(known, _)| known.id == sender.id);
        }
        self.group_indexes.insert((sender.id, limit), self.groups.len());
        self.groups.push((sender.clone(), limit));
        Some(self.groups.len() - 1)
    }

    fn read(&self, row: Row, window: AnyWindow) -> (&Sender, ReceivedCount) {
        let (sender, limit) = &self.groups[row.group()];
        (sender, ReceivedCount { key: row.key, window, process: sender.id, count: row.count(), limit: *limit })
    }
}

fn totals_in(windows: &Windows) -> impl Iterator<Item = (&Sender, ReceivedCount)> {
    windows.iter().flat_map(|(window, totals)| totals.rows.iter().map(|row| totals.read(*row, *window)))
}

fn hash(key: u64) -> u64 {
    FixedState::default().hash_one(key)
}
