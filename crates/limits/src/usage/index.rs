//! The in-memory index of the segment store: the quota periods that the parts mention, the latest plan of each
//! customer, and the erased customers.

use std::collections::BTreeSet;
use std::io::{self, Read, Seek};
use std::sync::Arc;

use crate::usage::erasures::Erasures;
use crate::usage::head::PartDetails;
use crate::usage::part::PartReader;
use crate::usage::terms::NotedTerms;
use tidegate_counters::usage::context::LimitPeriod;
use tidegate_counters::usage::cuts::DayCuts;
use tidegate_counters::usage::day_of;
use tidegate_counters::usage::entry::DAY_S;
use tidegate_counters::usage::line::UsageLine;

/// Maximum number of quota periods in the index. One limit has about 400 in each time zone.
const PERIODS_MAX: usize = 200_000;

#[derive(Default)]
pub(super) struct SegmentIndex {
    /// The quota periods that the stored parts mention, in the order of their starts.
    pub periods: BTreeSet<LimitPeriod>,
    /// The times of day at which one of `periods` begins or ends.
    pub cuts: DayCuts,
    pub terms: NotedTerms,
    pub erasures: Erasures,
    /// The first day that had usage, even if it has expired.
    pub first_day: Option<u32>,
}

impl SegmentIndex {
    /// Adds the periods and notes of a part to the index. Returns the length in bytes of the part's appended
    /// increments; `None` if an incomplete write follows them.
    pub(super) fn read(&mut self, reader: &mut PartReader<impl Read + Seek>) -> io::Result<Option<usize>> {
        let day = reader.head.day;
        for period in &reader.periods {
            self.add_period(period);
        }
        for block in reader.blocks_with_notes(self.terms.closed_s()) {
            self.add_lines(day, &block?);
        }

        let tail_len = reader.increments(|lines| self.add_lines(day, &lines))?;
        self.add_day(day, &reader.details);
        Ok(tail_len)
    }

    pub(super) fn add_day(&mut self, day: u32, details: &PartDetails) {
        self.first_day = [self.first_day, details.first_day, Some(day)].into_iter().flatten().min();
    }

    pub(super) fn add_lines(&mut self, day: u32, lines: &[UsageLine]) {
        let mut contexts = BTreeSet::new();
        for line in lines {
            if contexts.insert(line.context.as_ref().map(Arc::as_ptr)) {
                for terms in line.limits() {
                    self.add_period(&terms.period);
                }
            }
            if line.is_erasure() {
                self.erasures.add(line.key.consumer, day);
                self.terms.outdate([line.key.consumer]);
            } else if line.is_note() {
                self.terms.add(line);
            }
        }
    }

    pub(super) fn add_period(&mut self, period: &LimitPeriod) {
        if !self.periods.contains(period) && self.periods.len() < PERIODS_MAX {
            self.cuts |= DayCuts::from_iter([period.start_s, period.end_s]);
            self.periods.insert(period.clone());
        }
    }

    /// Returns the first day that has not expired. All days of a quota period are kept for `retention_days` after the
    /// period ends, unless the period itself is longer than `retention_days`.
    pub(super) fn first_kept_day(&self, today: u32, retention_days: u32) -> u32 {
        let first_day = today.saturating_sub(retention_days);
        let is_kept = |period: &&LimitPeriod| {
            day_of(period.end_s) >= first_day && (period.end_s - period.start_s) / DAY_S <= retention_days.into()
        };
        let mut earlier = self.periods.iter().take_while(|period| day_of(period.start_s) < first_day);
        earlier.find(is_kept).map_or(first_day, |period| day_of(period.start_s))
    }

    /// Drops the periods and erasures from before `oldest_day`, the oldest day that still has a file.
    pub(super) fn expire(&mut self, oldest_day: u32) {
        self.periods.retain(|period| day_of(period.end_s) >= oldest_day);
        self.terms.outdate(self.erasures.expire(oldest_day));
    }
}
