//! *Cuts*: the times of day at which usage is split, so that a report or a billing period can begin or end there.

use std::ops::{BitOr, BitOrAssign};

use crate::usage::entry::{DAY_S, HOUR_S};

/// All time zones differ from UTC by a multiple of this many seconds.
pub const QUARTER_S: u64 = HOUR_S / 4;
const QUARTERS: u64 = DAY_S / QUARTER_S;

/// A set of times of day in UTC, with one bit for each quarter of an hour. Midnight always counts as a cut.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DayCuts(u128);

impl DayCuts {
    pub const HOURS: Self = Self(0x1111_1111_1111_1111_1111_1111);

    /// Returns the last cut that is not after a Unix time in seconds.
    pub fn floor(self, unix_s: u64) -> u64 {
        let until_then = (self.0 | 1) & ((2 << quarter_of_day(unix_s)) - 1);
        unix_s - unix_s % DAY_S + u64::from(until_then.ilog2()) * QUARTER_S
    }

    /// Returns the first cut after a Unix time in seconds.
    pub fn next(self, unix_s: u64) -> u64 {
        let later = (self.0 | 1 << QUARTERS) >> (quarter_of_day(unix_s) + 1);
        (unix_s - unix_s % QUARTER_S).saturating_add(u64::from(later.trailing_zeros() + 1) * QUARTER_S)
    }

    pub fn has(self, unix_s: u64) -> bool {
        self.floor(unix_s) == unix_s
    }

    /// Returns the cuts in seconds since midnight.
    pub fn times(self) -> impl Iterator<Item = u64> {
        (1..QUARTERS).filter(move |quarter| self.0 >> quarter & 1 == 1).map(|quarter| quarter * QUARTER_S)
    }
}

/// Collects the times of day of Unix times in seconds, each rounded down to a quarter of an hour.
impl FromIterator<u64> for DayCuts {
    fn from_iter<I: IntoIterator<Item = u64>>(times: I) -> Self {
        Self(times.into_iter().fold(0, |bits, unix_s| bits | 1 << quarter_of_day(unix_s)) & !1)
    }
}

impl BitOr for DayCuts {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitOrAssign for DayCuts {
    fn bitor_assign(&mut self, other: Self) {
        self.0 |= other.0;
    }
}

fn quarter_of_day(unix_s: u64) -> u64 {
    unix_s % DAY_S / QUARTER_S
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_time_lies_between_two_neighbouring_cuts(
            quarters in prop::collection::vec(0..QUARTERS, 0..5),
            unix_s in 0..9 * DAY_S,
        ) {
            let cuts = DayCuts::from_iter(quarters.iter().map(|quarter| quarter * QUARTER_S));
            let all = (0..10 * QUARTERS).filter(|it| it % QUARTERS == 0 || quarters.contains(&(it % QUARTERS)));
            let mut all = all.map(|quarter| quarter * QUARTER_S);
            prop_assert_eq!(Some(cuts.floor(unix_s)), all.clone().rfind(|cut| *cut <= unix_s));
            prop_assert_eq!(Some(cuts.next(unix_s)), all.find(|cut| *cut > unix_s));
        }
    }
}
