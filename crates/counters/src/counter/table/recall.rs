//! Loads the counts that are kept outside the table: those in the checkpoint on the disk, and those that peers have
//! sent.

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

/// Maximum number of evicted counters that wait for the checkpoint. Further ones lose the counts that are not stored
/// yet.
const EVICTED_MAX: usize = 1 << 17;

/// Returns the counts of a key and window from the checkpoint, merged with the given totals of peers, which the
/// checkpoint may lack.
pub(crate) type StoredLookup = Box<dyn Fn(u64, AnyWindow, &[ReceivedCount]) -> Option<StoredCount> + Send + Sync>;

/// Returns the fullest counters in the checkpoint. The arguments are their maximum number, and the cluster time in ms.
pub(crate) type StoredRanking = Box<dyn Fn(usize, u64) -> Vec<(u64, AnyWindow, StoredCount)> + Send + Sync>;

/// The stored counts of a counter, in the previous and the current window.
#[derive(Clone, Copy, Debug, Default)]
pub struct StoredCount {
    /// The counts of this process. `is_local` is whether it counted them under `Consistency::Local`.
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
    /// The last reading of each evicted counter, by key, and whether `visit_evicted` has passed it to the persister.
    evicted: Mutex<HashMap<u64, (AnyReading, bool), FixedState>>,
    received: RwLock<ReceivedTotals>,
    /// Grows with each change of the checkpoint or of the received totals.
    version: AtomicU64,
}

impl StoredCount {
    /// Returns the index in `own` and `others` for a count of the window `counted`: 1 if that is `current`, 0 if it is
    /// the previous window of a sliding period, else `None`.
    pub fn position(counted: AnyWindow, current: AnyWindow) -> Option<usize> {
        let is_previous = current.period.is_sliding() && counted == current.previous();
        [is_previous, counted == current].iter().position(|is_it| *is_it)
    }

    pub fn add_other(&mut self, position: usize, count: u64) {
        self.others[position] = self.others[position].saturating_add(count);
        self.sources += u32::from(position == 1 && count > 0);
    }

    /// Sums up the totals that peers have sent; `None` if there are none. Each process must have at most one per
    /// window.
    fn of_received(totals: &[ReceivedCount], window: AnyWindow) -> Option<Self> {
        let mut stored = Self { limit: totals.iter().map(|total| total.limit).max()?, ..Self::default() };
        for total in totals {
            stored.add_other(Self::position(total.window, window)?, total.count);
        }
        Some(stored)
    }
}

impl Recall {
    /// Switches to a new checkpoint. It must contain all readings that `visit_evicted` has visited, and all totals that
    /// `ReceivedTotals::take_lasting` has visited.
    pub(crate) fn use_stored(&self, lookup: StoredLookup, now_ms: u64) {
        self.lookup.store(Some(Arc::new(lookup)));
        self.evicted.locked().retain(|_, (_, is_seen)| !*is_seen);
        self.change_received().on_booked(now_ms);
    }

    pub(crate) fn has_checkpoint(&self) -> bool {
        self.lookup.load().is_some()
    }

    /// Keeps the reading of an evicted counter until the checkpoint has it. Returns `false` if there is no room for it.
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

    /// Returns a number that changes with the stored counts. A writer of stored counts updates the counter only if it
    /// exists. So a hit that creates a counter has to repeat its `find` if this number has changed meanwhile.
    pub(crate) fn version(&self) -> u64 {
        self.version.load(SeqCst)
    }

    /// Returns the counts of a counter from the checkpoint, the totals of peers and the evicted readings. `has_evicted`
    /// is whether the table has ever evicted a counter; if not, the lock of the evicted readings is skipped.
    pub(crate) fn find(&self, key: u64, window: AnyWindow, has_evicted: bool) -> Option<StoredCount> {
        // Read the received totals and the evicted reading before the checkpoint. They are removed only after a
        // checkpoint that contains them is in use, so this order misses no count.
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
