//! *Feeds*: sets of changed table entries, so that no background task has to read the whole table. The persister, which
//! stores counts, has one feed, and the counter sync, which sends counts to peers, has another.
//!
//! The first hit after a counter was read sets its dirty flag, and adds its entry to the feeds that apply to it. A
//! reader clears the flag before it reads the count. So either the reader sees a hit, or the hit adds the entry again.

use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use tidegate_base::lock::Lock;

use crate::counter::any_period::AnyPeriod;
use crate::counter::period::Consistency;
use crate::counter::table::changed::ChangedEntries;
use crate::counter::view::ColdReading;

/// Maximum number of evicted counters whose counts wait to be sent to peers. Beyond it, peers get the counts only when
/// the nodes compare their checkpoints.
const EVICTED_MAX: usize = 1 << 15;

/// The sets of changed entries that the persister and the counter sync read. Entries are numbered across all shards.
#[derive(Debug)]
pub(crate) struct ChangeFeeds {
    /// The changed counters with a period of an hour or longer, which the persister has to store.
    pub lasting: ChangedEntries,
    /// Number of times that the persister has read `lasting`.
    lasting_reads: AtomicU64,
    /// The changed shared counters with a period of 10 s or longer, which the next periodic round sends to peers.
    pub unsent: ChangedEntries,
    /// The last readings of counters that were evicted while they were in `unsent`.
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

    /// Counts a new read of `lasting`, and returns its sequence number, starting at 1.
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
