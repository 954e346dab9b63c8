//! Items of earlier releases that the program no longer uses.

pub mod lock {
    pub use tidegate_base::lock::Lock;
}

use std::collections::BTreeSet;

use crate::checkpoint::recall::current_counts;
use crate::checkpoint::{Checkpoint, ProcessId, Total};
use crate::counter::strict::share::Share;
use crate::counter::{AnyPeriod, Counters};
use crate::escrow::weights::StrictWeights;
use crate::escrow::{Escrow, Now, ShareAssignment, StrictFacts};
use crate::report::{CounterSummary, of_calendar};
use crate::sync::CounterSync;

#[doc(hidden)]
impl Checkpoint {
    pub fn totals(&self) -> &[Total] {
        self.unpacked.get_or_init(|| self.iter().collect())
    }

    pub fn totals_of(&self, key: u64) -> &[Total] {
        let rest = &self.totals()[self.totals().partition_point(|total| total.counter.key < key)..];
        &rest[..rest.partition_point(|total| total.counter.key == key)]
    }

    pub fn by_key(&self) -> impl Iterator<Item = &[Total]> {
        self.totals().chunk_by(|a, b| a.counter.key == b.counter.key)
    }

    pub fn reader<'a>(&'a self) -> impl FnMut(u64) -> &'a [Total] {
        |key| self.totals_of(key)
    }

    /// Makes `counters` decide with the shared counts among the `totals` of one key. The total of the process `me` is
    /// left out, because the counter has it as its own count.
    pub fn restore_shared(totals: &[Total], me: Option<ProcessId>, counters: &Counters, now_ms: u64) {
        let others = totals.iter().filter(|total| !total.counter.is_local && Some(total.process) != me);
        if let Some((last, window, counts)) = current_counts(others, u64::saturating_add, now_ms) {
            counters.restore_shared(last.counter.key, window, last.limit, counts, now_ms);
        }
    }
}

#[doc(hidden)]
impl CounterSync {
    /// Returns those of `most_used_any` whose period is one of the calendar.
    pub fn most_used(&self, max: usize, now_ms: u64) -> Vec<CounterSummary> {
        of_calendar(self.most_used_any(max, now_ms))
    }
}

#[doc(hidden)]
impl Escrow {
    /// Returns those of `most_used_any` whose period is one of the calendar.
    pub fn most_used(&self, max: usize, now: Now) -> Vec<CounterSummary> {
        of_calendar(self.most_used_any(max, now))
    }

    /// Returns this node's share in windows that start at `start_s`.
    pub fn share_at(&self, start_s: u64) -> Share {
        self.shares.share(start_s)
    }
}

#[doc(hidden)]
impl StrictFacts {
    /// Whether this node has no share in a current window of an hour or more in which the other node has one.
    pub fn lacks(&self, other: &StrictFacts) -> bool {
        let is_long = |code: u32| AnyPeriod::from_code(code).is_some_and(AnyPeriod::is_lasting);
        other.held.iter().any(|(code, places)| is_long(*code) && *places > 0 && self.held.get(code) == Some(&0))
    }
}

#[doc(hidden)]
impl ShareAssignment {
    /// Returns the assignment with the greatest version; `None` if there is none.
    pub fn latest(all: impl IntoIterator<Item = StrictWeights>) -> Option<ShareAssignment> {
        all.into_iter().map(|weights| ShareAssignment::new(&weights)).max_by_key(ShareAssignment::version)
    }

    /// Returns the nodes that will never run again.
    pub fn gone(&self) -> &BTreeSet<String> {
        &self.gone
    }

    /// Whether the assignment lists a node, with a share or as gone.
    pub fn lists(&self, node: &str) -> bool {
        self.shares.contains_key(node) || self.gone.contains(node)
    }
}
