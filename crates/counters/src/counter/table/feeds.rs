//! Tells the persister and the counter sync which counters have changed, so that neither has to read the whole table.
//!
//! The first hit after a counter was read sets its dirty flag, and adds its entry to the feeds that want it. A reader
//! clears the flag before it reads the count, so it sees a hit, or the hit adds the entry again.

use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use tidegate_base::lock::Lock;

use crate::counter::any_period::AnyPeriod;
use crate::counter::period::Consistency;
use crate::counter::table::changed::ChangedEntries;
use crate::counter::view::ColdReading;

/// Maximum number of evicted counters that wait to be sent. The peers get further ones when they compare their
/// checkpoints.
const EVICTED_MAX: usize = 1 << 15;

/// Entries are numbered across all shards.
#[derive(Debug)]
pub(crate) struct ChangeFeeds {
    /// The counters whose counts are stored.
    pub lasting: ChangedEntries,
    /// Number of times that `lasting` was taken.
    lasting_reads: AtomicU64,
    /// The counters whose totals are sent in rounds.
    pub unsent: ChangedEntries,
    /// The last readings of those among them that were evicted.
    evicted: Mutex<Vec<ColdReading>>,
}

impl ChangeFeeds {
    pub(crate) fn new(entries: usize) -> Self {
        Self {
            lasting: ChangedEntries::new(entries),
            lasting_reads: AtomicU64::new(0),
            unsent: ChangedEntries::new(entries),
            evicted: Mutex::default(),
        }
    }

    pub(crate) fn insert(&self, entry: usize, period: AnyPeriod, consistency: Consistency) {
        if period.is_lasting() {
            self.lasting.insert(entry);
        }
        if consistency == Consistency::Cluster && !period.is_brief() {
            self.unsent.insert(entry);
        }
    }

    /// Returns the number of the read of `lasting` that begins, from 1.
    pub(crate) fn begin_lasting_read(&self) -> u64 {
        self.lasting_reads.fetch_add(1, Relaxed) + 1
    }

    pub(crate) fn on_evicted(&self, reading: ColdReading) {
        let mut evicted = self.evicted.locked();
        if evicted.len() < EVICTED_MAX {
            evicted.push(reading);
        }
    }

    pub(crate) fn pop_evicted(&self) -> Option<ColdReading> {
        self.evicted.locked().pop()
    }

    pub(crate) fn has_unsent(&self) -> bool {
        !self.unsent.is_empty() || !self.evicted.locked().is_empty()
    }
}
