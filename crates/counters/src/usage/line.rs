//! Usage lines. A *line* is the usage of one consumer, credential and service in one `UsageContext` on one day.

use std::sync::Arc;

use prost::Message;

use crate::usage::context::{LimitTerms, UsageContext};
use crate::usage::cuts::{DayCuts, QUARTER_S};
use crate::usage::entry::{HOUR_S, UsageCounts, UsageKey, UsageNames, add_to};

/// Lines are sorted and merged by their key, their context, and whether they are notes.
pub type LineKey = (UsageKey, Option<Arc<UsageContext>>, bool);

/// The usage of one key in one context on one day. A line without `hours` is a *note*: it records the quota limits in
/// its context, or that the customer's names were erased.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UsageLine {
    pub key: UsageKey,
    /// `None` if a release without contexts has recorded or copied the line.
    pub context: Option<Arc<UsageContext>>,
    pub names: UsageNames,
    /// Unix time in ms at which the quota limits in `context` applied; it orders a customer's plan changes. 0 if the
    /// context has no limits.
    pub as_of_ms: u64,
    /// By hour of the day in UTC, ascending.
    pub hours: Vec<(u8, UsageTotals)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UsageTotals {
    pub counts: UsageCounts,
    pub doubts: UsageDoubts,
}

/// The usage that a customer may dispute.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct UsageDoubts {
    /// Admitted requests that were not served, or whose response reports a failure of the service.
    #[prost(uint64, tag = "1")]
    pub failed: u64,
    /// The part of `units` that these requests cost.
    #[prost(uint64, tag = "2")]
    pub failed_units: u64,
    /// The parts of the tokens and of `cost` that no model has reported.
    #[prost(uint64, tag = "3")]
    pub estimated_tokens: u64,
    #[prost(uint64, tag = "4")]
    pub estimated_cost: u64,
}

impl UsageLine {
    pub fn new(key: UsageKey, context: Option<Arc<UsageContext>>, names: UsageNames, as_of_ms: u64) -> Self {
        Self { key, context, names, as_of_ms, hours: Vec::new() }
    }

    pub fn add(&mut self, hour: u8, totals: &UsageTotals) {
        let at = self.hours.partition_point(|(other, _)| *other < hour);
        if self.hours.get(at).is_none_or(|(other, _)| *other != hour) {
            self.hours.reserve_exact(1);
            self.hours.insert(at, (hour, UsageTotals::default()));
        }
        self.hours[at].1.add(totals);
    }

    /// Sorts lines, and merges those with the same key and context.
    pub fn sort_and_merge(lines: &mut Vec<Self>) {
        lines.sort_by_cached_key(Self::sort_key);
        lines.dedup_by(|later, line| {
            let is_equal = later.key == line.key && later.sort_key() == line.sort_key();
            if is_equal {
                line.merge(std::mem::take(later));
            }
            is_equal
        });
    }

    pub fn sort_key(&self) -> LineKey {
        (self.key, self.context.clone(), self.is_note())
    }

    pub fn is_note(&self) -> bool {
        self.hours.is_empty()
    }

    pub fn is_erasure(&self) -> bool {
        self.context.as_ref().is_some_and(|context| context.is_erasure)
    }

    pub fn limits(&self) -> &[LimitTerms] {
        self.context.as_ref().map_or(&[], |context| &context.limits)
    }

    /// Returns the totals, each with the Unix time in seconds at which it begins. `day_s` is the start of the day.
    pub fn totals(&self, day_s: u64) -> impl Iterator<Item = (u64, &UsageTotals)> {
        let first_s = day_s + u64::from(self.quarter()) * QUARTER_S;
        self.hours.iter().map(move |(hour, totals)| (first_s + u64::from(*hour) * HOUR_S, totals))
    }

    /// Adds a later line with the same sort key, and takes its names.
    pub fn merge(&mut self, later: Self) {
        for (hour, totals) in &later.hours {
            self.add(*hour, totals);
        }
        self.names = later.names;
        self.as_of_ms = self.as_of_ms.max(later.as_of_ms);
    }

    /// Coarsens the line: moves each hour's totals to the first whole hour at or after the preceding time in `cuts`.
    /// Does nothing to a line whose usage begins within an hour.
    pub fn fold(&mut self, cuts: DayCuts) {
        if self.quarter() > 0 {
            return;
        }
        for (hour, totals) in std::mem::take(&mut self.hours) {
            let first = cuts.floor(u64::from(hour) * HOUR_S).div_ceil(HOUR_S);
            self.add(first as u8, &totals);
        }
    }

    fn quarter(&self) -> u32 {
        self.context.as_ref().map_or(0, |context| context.quarter)
    }
}

impl UsageTotals {
    #[inline]
    pub fn add(&mut self, more: &Self) {
        self.counts.add(&more.counts);
        self.doubts.add(&more.doubts);
    }
}

impl From<UsageCounts> for UsageTotals {
    fn from(counts: UsageCounts) -> Self {
        Self { counts, doubts: UsageDoubts::default() }
    }
}

impl UsageDoubts {
    #[inline]
    pub fn add(&mut self, more: &Self) {
        add_to(&mut self.failed, more.failed);
        add_to(&mut self.failed_units, more.failed_units);
        add_to(&mut self.estimated_tokens, more.estimated_tokens);
        add_to(&mut self.estimated_cost, more.estimated_cost);
    }
}
