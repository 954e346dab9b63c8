//! The period of any limit: a calendar period, or a length in seconds with fixed or sliding windows.
//!
//! A period has a code of 27 bits, which is stored and sent to peers. Bits 0 to 2 are the number of a calendar period.
//! If bits 3 to 25 are not 0, the length is so many of these calendar periods, which are then seconds or minutes. Bit 26
//! is set for sliding windows.

use std::fmt;

use crate::counter::period::Period;

/// Largest number of seconds, or of minutes, that a code can contain.
const UNITS_MAX: u32 = (1 << 23) - 1;
/// Largest limit in a frame; the bits above belong to the code.
const WIRE_LIMIT_MAX: u64 = (1 << 40) - 1;
const SLIDING_BIT: u32 = 1 << 26;
/// Windows shorter than this many seconds are reported to peers as often as those of one second.
const SHORT_S: u64 = 10;

/// A [`Period`] of the calendar, or a length whose windows begin at its multiples since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AnyPeriod {
    /// The calendar period; for other periods, see `class`.
    class: Period,
    /// 0 for a calendar period.
    length_s: u32,
    is_sliding: bool,
}

impl AnyPeriod {
    /// Longest length in seconds that need not be a whole number of minutes: 97 days.
    pub const SECONDS_MAX: u64 = UNITS_MAX as u64;
    /// Longest length in seconds: almost 16 years.
    pub const LENGTH_MAX_S: u64 = 60 * Self::SECONDS_MAX;

    /// Returns the period of fixed windows with this length; for a second, a minute, an hour and a day, that is the
    /// calendar period. `None` for 0, and for lengths beyond `SECONDS_MAX` and `LENGTH_MAX_S`.
    pub fn fixed(length_s: u64) -> Option<AnyPeriod> {
        let calendar = Period::ALL[..4].iter().find(|period| period.length_s() == length_s);
        calendar.map(|period| (*period).into()).or_else(|| AnyPeriod::of_length(length_s, false))
    }

    /// Returns the period of sliding windows with this length; `None` as for `fixed`.
    pub fn sliding(length_s: u64) -> Option<AnyPeriod> {
        AnyPeriod::of_length(length_s, true)
    }

    /// Returns the calendar period, if this is one.
    #[inline]
    pub fn calendar(self) -> Option<Period> {
        (self.length_s == 0).then_some(self.class)
    }

    /// Length in seconds; calendar months have 30 days and calendar years 365.
    #[inline]
    pub fn length_s(self) -> u64 {
        self.calendar().map_or(self.length_s.into(), Period::length_s)
    }

    /// Whether the previous window counts too, with the part of it that lies within one length before now.
    #[inline]
    pub fn is_sliding(self) -> bool {
        self.is_sliding
    }

    /// Whether the counts of this period are stored, so that they outlast the process: an hour or longer.
    pub fn is_lasting(self) -> bool {
        self.length_s() >= Period::Hour.length_s()
    }

    /// Returns the index in `Period::ALL` of a calendar period of similar length. The counts of one class are sent to
    /// peers in the same batches.
    pub fn class(self) -> usize {
        self.class as usize
    }

    /// Time in seconds for which a counter is kept after its window ended. A sliding window counts in the next one.
    pub fn grace_s(self) -> u64 {
        self.length_s().clamp(10, 60) + if self.is_sliding { self.length_s() } else { 0 }
    }

    /// Returns the number that stands for this period in stores and frames; 0 to 5 for calendar periods.
    pub fn code(self) -> u32 {
        let (unit, units) = match self.length_s {
            0 => (self.class, 0),
            1..=UNITS_MAX => (Period::Second, self.length_s),
            _ => (Period::Minute, self.length_s / 60),
        };
        let sliding = if self.is_sliding { SLIDING_BIT } else { 0 };
        sliding | units << 3 | unit as u32
    }

    /// The inverse of `code`; `None` for a number that `code` never returns.
    pub fn from_code(code: u32) -> Option<AnyPeriod> {
        let unit = *Period::ALL.get(code as usize & 7)?;
        let length_s = u64::from(code >> 3 & UNITS_MAX) * unit.length_s();
        let period = match (length_s, code & SLIDING_BIT) {
            (0, _) => unit.into(),
            (_, 0) => AnyPeriod::fixed(length_s)?,
            _ => AnyPeriod::sliding(length_s)?,
        };
        (period.code() == code).then_some(period)
    }

    /// Returns the fields `period` and `limit` of a group in a `Counts` frame. The bits of the code that do not fit
    /// into the first are in the second, above the 40 bits of the limit.
    pub fn to_wire(self, limit: u64) -> (u8, u64) {
        let code = self.code();
        (code as u8 & 7, u64::from(code >> 3) << 40 | limit.min(WIRE_LIMIT_MAX))
    }

    /// The inverse of `to_wire`: returns the period and the limit.
    pub fn from_wire(period: u8, limit: u64) -> Option<(AnyPeriod, u64)> {
        let code = (period < 8).then_some(((limit >> 40) as u32) << 3 | u32::from(period))?;
        Some((AnyPeriod::from_code(code)?, limit & WIRE_LIMIT_MAX))
    }

    fn of_length(length_s: u64, is_sliding: bool) -> Option<AnyPeriod> {
        let fits = length_s <= Self::SECONDS_MAX || (length_s <= Self::LENGTH_MAX_S && length_s.is_multiple_of(60));
        let longest = Period::ALL.into_iter().rfind(|period| period.length_s() <= length_s)?;
        let class = if length_s < SHORT_S { longest } else { longest.max(Period::Minute) };
        fits.then_some(AnyPeriod { class, length_s: length_s as u32, is_sliding })
    }
}

impl From<Period> for AnyPeriod {
    #[inline]
    fn from(class: Period) -> AnyPeriod {
        AnyPeriod { class, length_s: 0, is_sliding: false }
    }
}

impl PartialEq<Period> for AnyPeriod {
    #[inline]
    fn eq(&self, other: &Period) -> bool {
        self.calendar() == Some(*other)
    }
}

/// Writes `minute`, `30s` or `30s sliding`.
impl fmt::Display for AnyPeriod {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.calendar() {
            Some(period) => f.write_str(period.name()),
            None => write!(f, "{}s{}", self.length_s, if self.is_sliding { " sliding" } else { "" }),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn codes_and_names_never_change() {
        for (period, code, name) in [
            (Some(Period::Year.into()), 5, "year"),
            (AnyPeriod::fixed(3_600), 2, "hour"),
            (AnyPeriod::fixed(30), 240, "30s"),
            (AnyPeriod::sliding(60), 0x400_01e0, "60s sliding"),
            (AnyPeriod::fixed(31_536_000), 4_204_801, "31536000s"),
        ] {
            assert_eq!((period.unwrap().code(), period.unwrap().to_string()), (code, name.to_owned()));
        }
    }

    #[test]
    fn lengths_without_a_code_are_no_periods() {
        for length_s in [0, AnyPeriod::SECONDS_MAX + 1, AnyPeriod::LENGTH_MAX_S + 60, u64::MAX] {
            assert_eq!((AnyPeriod::fixed(length_s), AnyPeriod::sliding(length_s)), (None, None), "{length_s}");
        }
        for code in [6, 7, 60 << 3, 2 << 3 | 1, SLIDING_BIT, 1 << 27] {
            assert_eq!(AnyPeriod::from_code(code), None, "{code}");
        }
    }

    proptest! {
        #[test]
        fn periods_and_limits_survive_a_frame(units in 1..=AnyPeriod::SECONDS_MAX, limit in 0..=WIRE_LIMIT_MAX) {
            for length_s in [units, 60 * units, units % 100 + 1] {
                for period in [AnyPeriod::fixed(length_s).unwrap(), AnyPeriod::sliding(length_s).unwrap()] {
                    let (number, packed) = period.to_wire(limit);
                    prop_assert!(usize::from(number) < Period::ALL.len(), "every release accepts the frame");
                    prop_assert_eq!(AnyPeriod::from_wire(number, packed), Some((period, limit)));
                    prop_assert_eq!(period.length_s(), length_s);
                }
            }
        }
    }
}
