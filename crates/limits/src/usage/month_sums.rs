//! The sums of whole days by day and by consumer, which the overview of a month needs.
//!
//! A month has millions of lines, and those of past days seldom change. So a node keeps the sums of the past days of the
//! period that was asked for last, with the versions of their parts.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex};

use foldhash::fast::FixedState;
use uuid::Uuid;

use crate::usage::head::{PartId, PartRank};
use tidegate_counters::usage::entry::add_to;
use tidegate_counters::usage::line::{UsageLine, UsageTotals};

/// Maximum number of consumers with sums. 100,000 take about 4 MB, and this number takes twice as much.
const CONSUMERS_MAX: usize = 200_000;

/// The lock is held while parts are added, so that simultaneous reports read them once. Only reports take it.
pub(super) type KeptSums = Arc<Mutex<MonthSums>>;

#[derive(Clone, Default)]
pub(super) struct MonthSums {
    /// The parts whose lines were added.
    pub parts: BTreeMap<PartId, PartRank>,
    /// Has only the days with usage.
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
