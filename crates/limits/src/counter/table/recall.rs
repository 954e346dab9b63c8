//! Reads the counts of long windows back: for those, the table is only a cache of the count book.
//!
//! The own count of an evicted counter waits here until the book has it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use arc_swap::ArcSwapOption;
use foldhash::fast::FixedState;
use tidegate_base::lock::Lock;

use crate::counter::calendar::AnyWindow;
use crate::counter::period::Consistency;
use crate::counter::view::AnyReading;

/// Maximum number of evicted counters that wait for the book. Further ones lose what it lacks.
const EVICTED_MAX: usize = 1 << 17;

/// Returns what the count book has of the counter with this key.
pub(crate) type StoredLookup = Box<dyn Fn(u64, AnyWindow) -> Option<StoredCount> + Send + Sync>;

/// Returns this number of the fullest counters in the count book, at a cluster time in ms.
pub(crate) type StoredRanking = Box<dyn Fn(usize, u64) -> Vec<(u64, AnyWindow, StoredCount)> + Send + Sync>;

/// The stored counts of a counter, in the previous and the current window.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StoredCount {
    /// Of this process, and whether it has counted them with the policy `local`.
    pub own: [u64; 2],
    pub is_local: bool,
    pub others: [u64; 2],
    pub limit: u64,
}

#[derive(Default)]
pub(crate) struct Recall {
    lookup: ArcSwapOption<StoredLookup>,
    pub ranking: ArcSwapOption<StoredRanking>,
    /// By key: the last reading, and whether the keeper has seen it.
    evicted: Mutex<HashMap<u64, (AnyReading, bool), FixedState>>,
}

impl Recall {
    /// Uses a book that has all readings which `visit_evicted` has given out.
    pub(crate) fn use_stored(&self, lookup: StoredLookup) {
        self.lookup.store(Some(Arc::new(lookup)));
        self.evicted.locked().retain(|_, (_, is_seen)| !*is_seen);
    }

    pub(crate) fn on_evicted(&self, reading: AnyReading) {
        let mut evicted = self.evicted.locked();
        if self.lookup.load().is_some() && (evicted.len() < EVICTED_MAX || evicted.contains_key(&reading.key)) {
            evicted.insert(reading.key, (reading, false));
        }
    }

    /// Visits each reading of an evicted counter once.
    pub(crate) fn visit_evicted(&self, mut visit: impl FnMut(&AnyReading)) {
        for (reading, is_seen) in self.evicted.locked().values_mut().filter(|(_, is_seen)| !is_seen) {
            *is_seen = true;
            visit(reading);
        }
    }

    /// `has_evicted`: whether the table has ever been full. If not, no lock is taken.
    pub(crate) fn find(&self, key: u64, window: AnyWindow, has_evicted: bool) -> Option<StoredCount> {
        // Before the book, because a reading is removed only after the book that has it is in use.
        let reading = has_evicted.then(|| self.evicted.locked().get(&key).map(|(reading, _)| *reading)).flatten();
        let stored = self.lookup.load().as_ref().and_then(|lookup| lookup(key, window));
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
