//! The strict limits in the configuration, and those of them that were lowered in the current windows.
//!
//! A *family* is the set of counters with the same scope: a plugin's route and service, or its namespace. A *shifted*
//! period is a billing period whose windows are offset from the UTC calendar, by a time zone or a billing day.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::counter::shift::SHIFT_UNIT_S;
use crate::counter::strict::{ConfiguredLimit, CounterFamily, Lowering, Lowerings, is_long};
use crate::counter::{AnyPeriod, AnyWindow, Window};

/// Maximum number of families and windows whose greatest limit is remembered.
const GREATEST_MAX: usize = 65_536;

#[derive(Default)]
pub(super) struct LimitHistory {
    /// The configured limits, with each shifted period replaced by its UTC calendar period. `None` until they are set;
    /// limits may then have any family and period.
    pub limits: Option<BTreeSet<ConfiguredLimit>>,
    /// The families of `limits` by period, each with its highest limit.
    pub families: BTreeMap<AnyPeriod, BTreeMap<CounterFamily, u64>>,
    /// For each family and current window, the greatest limit that earlier configurations had during that window.
    greatest: BTreeMap<(CounterFamily, AnyWindow), u64>,
    pub lowerings: Lowerings,
    /// Length in seconds of the longest shifted period; 0 if there is none.
    pub shifted_s: u64,
}

impl LimitHistory {
    /// Returns the highest limit that the counters of a family have in the current configuration.
    pub fn highest(&self, family: CounterFamily, period: AnyPeriod) -> Option<u64> {
        self.families.get(&period.unshifted())?.get(&family).copied()
    }

    /// Whether a current window of a shifted period may start within these Unix times in seconds.
    pub fn may_start_shifted(&self, starts: Range<u64>, now_s: u64) -> bool {
        let earliest_s = starts.start.max(now_s.saturating_sub(self.shifted_s + self.shifted_s / 10));
        self.shifted_s > 0 && earliest_s.next_multiple_of(SHIFT_UNIT_S) < starts.end
    }

    /// Replaces the limits. Returns whether they have changed. A new or changed limit counts as lowered if its family
    /// has had a higher one in the current window, because it may apply to the same counters.
    pub fn replace(&mut self, limits: BTreeSet<ConfiguredLimit>, now_ms: u64) -> bool {
        let shifted = limits.iter().map(|limit| limit.period).filter(|period| *period != period.unshifted());
        self.shifted_s = shifted.map(AnyPeriod::length_s).max().unwrap_or(0);
        let limits = limits.into_iter().map(|it| ConfiguredLimit { period: it.period.unshifted(), ..it }).collect();
        if self.limits.as_ref() == Some(&limits) {
            return false;
        }
        let previous = self.limits.take().unwrap_or_default();
        let current = |period: AnyPeriod| Window::at(period, now_ms / 1000);
        self.greatest.retain(|(_, window), _| *window == current(window.period));
        for earlier in previous.iter().filter(|earlier| is_long(earlier.period)) {
            if self.greatest.len() < GREATEST_MAX {
                let greatest = self.greatest.entry((earlier.family, current(earlier.period))).or_default();
                *greatest = earlier.limit.max(*greatest);
            }
        }
        // A current shifted window may have begun during the previous calendar window, so lowerings from then are kept
        // too.
        let earliest = |period| if self.shifted_s > 0 { current(period).previous() } else { current(period) };
        self.lowerings.retain(|_, old| limits.contains(&old.to) && old.applies_to(earliest(old.to.period)));
        for to in limits.difference(&previous).copied() {
            if self.greatest.get(&(to.family, current(to.period))) > Some(&to.limit) {
                self.lowerings.insert((to.family, to.period, to.limit), Lowering { to, at_ms: now_ms });
            }
        }
        self.families.clear();
        for limit in &limits {
            let highest = self.families.entry(limit.period).or_default().entry(limit.family).or_default();
            *highest = limit.limit.max(*highest);
        }
        self.limits = Some(limits);
        true
    }
}
