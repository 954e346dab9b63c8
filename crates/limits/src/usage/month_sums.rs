//! A cache of the sums by day and by consumer that the overview of a month needs.
//!
//! A month has millions of lines, and the lines of past days seldom change. So a node caches the sums of the past days
//! of the month that was requested last. It keeps the versions of the summed parts, to detect when the cache is stale.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex};

use foldhash::fast::FixedState;
use uuid::Uuid;

use crate::usage::head::{PartId, PartRank};
use tidegate_counters::usage::entry::add_to;
use tidegate_counters::usage::line::{UsageLine, UsageTotals};

/// Maximum number of consumers whose sums are cached. They take about 8 MB.
const CONSUMERS_MAX: usize = 200_000;

/// The shared cache of sums. Only reports lock it. They hold the lock while they add parts, so that concurrent reports
/// read each part only once.
pub(super) type KeptSums = Arc<Mutex<MonthSums>>;

#[derive(Clone, Default)]
pub(super) struct MonthSums {
    /// The parts whose lines were added.
    pub parts: BTreeMap<PartId, PartRank>,
    /// The sums by day since 1970. Days without usage have no entry.
    pub days: BTreeMap<u32, UsageTotals>,
    /// The units and the requests of each consumer. Empty if `has_overflowed`.
    consumers: HashMap<Uuid, [u64; 2], FixedState>,
    has_overflowed: bool,
}

impl MonthSums {
    pub(super) fn add(&mut self, day: u32, line: &UsageLine) {
        if line.is_note() {
            return;
        }
        let mut sum = UsageTotals::default();
        for (_, totals) in &line.hours {
            sum.add(totals);
        }
        self.days.entry(day).or_default().add(&sum);

        if self.consumers.len() > CONSUMERS_MAX {
            self.consumers = HashMap::default();
            self.has_overflowed = true;
        }
        if !self.has_overflowed {
            let [units, requests] = self.consumers.entry(line.key.consumer).or_default();
            add_to(units, sum.counts.units);
            add_to(requests, sum.counts.requests);
        }
    }

    /// Returns the `size` consumers with the most units, then the most requests, then the smallest ids; `None` if there
    /// are too many consumers.
    pub(super) fn largest(&self, size: usize) -> Option<BTreeSet<Uuid>> {
        let mut largest = BTreeSet::new();
        for rank in self.consumers.iter().map(|(id, sums)| (Reverse(*sums), *id)) {
            if largest.len() < size || largest.last().is_some_and(|last| rank < *last) {
                largest.insert(rank);
            }
            if largest.len() > size {
                largest.pop_last();
            }
        }
        (!self.has_overflowed).then(|| largest.into_iter().map(|(_, id)| id).collect())
    }
}
