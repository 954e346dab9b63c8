//! Gives a counter the counts that are kept outside the table: those in the checkpoint, and those that peers have sent.
//!
//! For long windows, the table is only a cache of the checkpoint. The own count of an evicted counter waits here until
//! the checkpoint has it.

use std::collections::HashMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use arc_swap::ArcSwapOption;
use foldhash::fast::FixedState;
use tidegate_base::lock::Lock;

use crate::counter::calendar::AnyWindow;
use crate::counter::period::Consistency;
use crate::counter::table::received::{ReceivedCount, ReceivedTotals};
use crate::counter::view::AnyReading;

/// Maximum number of evicted counters that wait for the checkpoint. Further ones lose what it lacks.
const EVICTED_MAX: usize = 1 << 17;

/// Returns the counts of the counter with this key, by the checkpoint and by these totals that it may lack.
pub(crate) type StoredLookup = Box<dyn Fn(u64, AnyWindow, &[ReceivedCount]) -> Option<StoredCount> + Send + Sync>;

/// Returns this number of the fullest counters in the checkpoint, at a cluster time in ms.
pub(crate) type StoredRanking = Box<dyn Fn(usize, u64) -> Vec<(u64, AnyWindow, StoredCount)> + Send + Sync>;

/// The stored counts of a counter, in the previous and the current window.
#[derive(Clone, Copy, Debug, Default)]
pub struct StoredCount {
    /// Of this process, and whether it has counted them with the policy `local`.
    pub own: [u64; 2],
    pub is_local: bool,
    pub others: [u64; 2],
    /// Number of the other processes that have counted in the current window.
    pub sources: u32,
    pub limit: u64,
}

#[derive(Default)]
pub(crate) struct Recall {
    lookup: ArcSwapOption<StoredLookup>,
    pub ranking: ArcSwapOption<StoredRanking>,
    /// By key: the last reading, and whether the persister has seen it.
    evicted: Mutex<HashMap<u64, (AnyReading, bool), FixedState>>,
    received: RwLock<ReceivedTotals>,
    /// Grows with each change of the checkpoint or of the received totals.
    version: AtomicU64,
}

impl StoredCount {
    /// Returns the index of a count of `counted` while `current` runs; `None` if it does not count then.
    pub fn position(counted: AnyWindow, current: AnyWindow) -> Option<usize> {
        let is_previous = current.period.is_sliding() && counted == current.previous();
        [is_previous, counted == current].iter().position(|is_it| *is_it)
    }

    pub fn add_other(&mut self, position: usize, count: u64) {
        self.others[position] = self.others[position].saturating_add(count);
        self.sources += u32::from(position == 1 && count > 0);
    }

    /// Returns the sum of totals, of which each process has at most one in a window.
    fn of_received(totals: &[ReceivedCount], window: AnyWindow) -> Option<Self> {
        let mut stored = Self { limit: totals.iter().map(|total| total.limit).max()?, ..Self::default() };
        for total in totals {
            stored.add_other(Self::position(total.window, window)?, total.count);
        }
        Some(stored)
    }
}

impl Recall {
    /// Uses a checkpoint that has all readings which `visit_evicted` has given out, and all received totals that were
    /// taken.
    pub(crate) fn use_stored(&self, lookup: StoredLookup, now_ms: u64) {
        self.lookup.store(Some(Arc::new(lookup)));
        self.evicted.locked().retain(|_, (_, is_seen)| !*is_seen);
        self.change_received().on_booked(now_ms);
    }

    pub(crate) fn has_checkpoint(&self) -> bool {
        self.lookup.load().is_some()
    }

    /// Returns `false` if the reading is dropped for lack of room.
    pub(crate) fn on_evicted(&self, reading: AnyReading) -> bool {
        let mut evicted = self.evicted.locked();
        let has_room = evicted.len() < EVICTED_MAX || evicted.contains_key(&reading.key);
        if self.has_checkpoint() && has_room {
            evicted.insert(reading.key, (reading, false));
        }
        has_room
    }

    /// Visits each reading of an evicted counter once.
    pub(crate) fn visit_evicted(&self, mut visit: impl FnMut(&AnyReading)) {
        for (reading, is_seen) in self.evicted.locked().values_mut().filter(|(_, is_seen)| !is_seen) {
            *is_seen = true;
            visit(reading);
        }
    }

    pub(crate) fn received(&self) -> RwLockReadGuard<'_, ReceivedTotals> {
        self.received.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn change_received(&self) -> RwLockWriteGuard<'_, ReceivedTotals> {
        let received = self.received.write().unwrap_or_else(PoisonError::into_inner);
        self.version.fetch_add(1, SeqCst);
        received
    }

    /// Whoever changes the stored counts raises the counter afterwards, if there is one. So a hit that creates the counter
    /// has to repeat its `find` if this number has changed meanwhile.
    pub(crate) fn version(&self) -> u64 {
        self.version.load(SeqCst)
    }

    /// `has_evicted`: whether the table has ever been full. If not, the evicted counters need no lock.
    pub(crate) fn find(&self, key: u64, window: AnyWindow, has_evicted: bool) -> Option<StoredCount> {
        // Both before the checkpoint, because they are removed only after the checkpoint that has them is in use.
        let received = self.received().of_counter(key, window);
        if !window.period.is_lasting() {
            return StoredCount::of_received(&received, window);
        }
        let reading = has_evicted.then(|| self.evicted.locked().get(&key).map(|(reading, _)| *reading)).flatten();

        let stored = match self.lookup.load().as_ref() {
            Some(lookup) => lookup(key, window, &received),
            None => StoredCount::of_received(&received, window),
        };
        let Some(reading) = reading else { return stored };
        let mut stored = stored.unwrap_or_default();
        let counts = [reading.previous, Some((reading.window, reading.own))];
        for (own, window) in stored.own.iter_mut().zip([window.previous(), window]) {
            *own =
                counts.iter().flatten().filter(|(of, _)| *of == window).map(|(_, count)| *count).fold(*own, u64::max);
        }
        Some(StoredCount { is_local: reading.consistency == Consistency::Local, limit: reading.limit, ..stored })
    }
}

impl std::fmt::Debug for Recall {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Recall").finish_non_exhaustive()
    }
}
