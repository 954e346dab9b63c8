//! The period of any limit: a calendar period, a length in seconds with fixed or sliding windows, or a billing period.
//!
//! A period has a code of 27 bits, which is stored and sent to peers. Bits 0 to 2 are the number of a calendar period.
//! If bits 3 to 25 are not 0, they are the length in seconds or minutes, or the `Shift` of a longer calendar period.
//! Bit 26 is set for sliding windows.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::counter::period::Period;
use crate::counter::shift::Shift;

/// Largest number of seconds, or of minutes, that a code can contain.
const UNITS_MAX: u32 = (1 << 23) - 1;
/// Largest limit that a frame between nodes can carry. The higher bits of that field hold part of the period's code.
const WIRE_LIMIT_MAX: u64 = (1 << 40) - 1;
const SLIDING_BIT: u32 = 1 << 26;
/// Windows shorter than this many seconds are reported to peers as often as those of one second.
const SHORT_S: u64 = 10;

/// A calendar [`Period`], a length whose windows begin at its multiples since 1970, or a billing period. A billing
/// period is a week, or a calendar period that is shifted into a time zone or begins on another day than the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "PeriodCode", try_from = "PeriodCode")]
pub struct AnyPeriod {
    /// The calendar period. For other periods, a calendar period of similar length; see the method `class`.
    class: Period,
    /// 0 for a calendar period; the packed `Shift` of a billing period; else the length in seconds.
    extent: u32,
    shape: Shape,
}

/// The serialized form of a period: `AnyPeriod::code`.
#[derive(Serialize, Deserialize)]
struct PeriodCode(u32);

impl From<AnyPeriod> for PeriodCode {
    fn from(period: AnyPeriod) -> Self {
        Self(period.code())
    }
}

impl TryFrom<PeriodCode> for AnyPeriod {
    type Error = String;

    fn try_from(PeriodCode(code): PeriodCode) -> Result<Self, String> {
        Self::from_code(code).ok_or_else(|| format!("{code} is not the code of a period"))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Shape {
    Fixed,
    Sliding,
    Billing,
}

impl AnyPeriod {
    /// Longest length in seconds that need not be a whole number of minutes: 97 days.
    pub const SECONDS_MAX: u64 = UNITS_MAX as u64;
    /// Longest length in seconds: almost 16 years.
    pub const LENGTH_MAX_S: u64 = 60 * Self::SECONDS_MAX;
    /// Weeks from Monday, in UTC.
    pub const WEEK: AnyPeriod = AnyPeriod { class: Period::Day, extent: Shift::WEEK.pack(), shape: Shape::Billing };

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

    /// Returns this monthly or yearly period with windows that begin on `day`, or on the last day of a shorter month.
    /// Yearly windows begin in `month`. Both arguments count from 1. Other periods are returned unchanged.
    #[must_use]
    pub fn beginning_on(self, month: u8, day: u8) -> AnyPeriod {
        let days = day.clamp(1, 31) - 1;
        let months = month.clamp(1, 12) - 1;
        let shifted = match self.calendar() {
            Some(Period::Month) => AnyPeriod::shifted(Period::Month, Shift { days, ..Shift::default() }),
            Some(Period::Year) => AnyPeriod::shifted(Period::Year, Shift { days, months, ..Shift::default() }),
            _ => None,
        };
        shifted.unwrap_or(self)
    }

    /// Returns the period without its time zone and start day. Subjects of one limit can have different billing
    /// periods, so the unshifted period is used to identify the limit itself.
    #[must_use]
    pub fn unshifted(self) -> AnyPeriod {
        match self.shift() {
            Some((unit, shift)) if shift.is_week(unit) => AnyPeriod::WEEK,
            Some((unit, _)) => unit.into(),
            None => self,
        }
    }

    /// Returns the calendar period, if this is one.
    #[inline]
    pub fn calendar(self) -> Option<Period> {
        (self.extent == 0).then_some(self.class)
    }

    /// Length in seconds; calendar months have 30 days and calendar years 365.
    #[inline]
    pub fn length_s(self) -> u64 {
        match self.shape {
            _ if self.extent == 0 => self.class.length_s(),
            Shape::Fixed | Shape::Sliding => self.extent.into(),
            Shape::Billing => self.class.length_s() * if self.unshifted() == AnyPeriod::WEEK { 7 } else { 1 },
        }
    }

    /// Whether windows are sliding: the previous window counts too, weighted by its overlap with the last `length_s`
    /// seconds.
    #[inline]
    pub fn is_sliding(self) -> bool {
        self.shape == Shape::Sliding
    }

    /// Whether the period is an hour or longer. Only the counts of these periods are stored, and survive a crash.
    pub fn is_lasting(self) -> bool {
        self.length_s() >= Period::Hour.length_s()
    }

    /// Whether the period is shorter than 10 seconds, so that a window may end before the periodic report to peers.
    #[inline]
    #[doc(hidden)]
    pub fn is_brief(self) -> bool {
        self.class == Period::Second
    }

    /// Returns the index in `Period::ALL` of a calendar period of similar length. The counts of one class are sent to
    /// peers in the same batches.
    pub fn class(self) -> usize {
        self.class as usize
    }

    /// Time in seconds for which a counter is kept after its window ended. A sliding period adds one length, because
    /// the ended window still counts during the next one.
    pub fn grace_s(self) -> u64 {
        self.length_s().clamp(10, 60) + if self.is_sliding() { self.length_s() } else { 0 }
    }

    /// Returns the number that stands for this period in stores and frames; 0 to 5 for calendar periods.
    pub fn code(self) -> u32 {
        let (unit, units) = match self.extent {
            0 => (self.class, 0),
            shift if self.shape == Shape::Billing => (self.class, shift),
            1..=UNITS_MAX => (Period::Second, self.extent),
            _ => (Period::Minute, self.extent / 60),
        };
        let sliding = if self.is_sliding() { SLIDING_BIT } else { 0 };
        sliding | units << 3 | unit as u32
    }

    /// The inverse of `code`; `None` for a number that `code` never returns.
    pub fn from_code(code: u32) -> Option<AnyPeriod> {
        let unit = *Period::ALL.get(code as usize & 7)?;
        let length_s = u64::from(code >> 3 & UNITS_MAX) * unit.length_s();
        let period = match (length_s, code & SLIDING_BIT) {
            (0, _) => unit.into(),
            _ if unit >= Period::Hour => AnyPeriod::shifted(unit, Shift::unpack(code >> 3 & UNITS_MAX))?,
            (_, 0) => AnyPeriod::fixed(length_s)?,
            _ => AnyPeriod::sliding(length_s)?,
        };
        (period.code() == code).then_some(period)
    }

    /// Encodes the period and a limit as the fields `period` and `limit` of a `Counts` frame. `period` gets the low 3
    /// bits of the code. `limit` gets the other bits of the code, above the 40 bits of the limit.
    pub fn to_wire(self, limit: u64) -> (u8, u64) {
        let code = self.code();
        (code as u8 & 7, u64::from(code >> 3) << 40 | limit.min(WIRE_LIMIT_MAX))
    }

    /// The inverse of `to_wire`: returns the period and the limit.
    pub fn from_wire(period: u8, limit: u64) -> Option<(AnyPeriod, u64)> {
        let code = (period < 8).then_some(((limit >> 40) as u32) << 3 | u32::from(period))?;
        Some((AnyPeriod::from_code(code)?, limit & WIRE_LIMIT_MAX))
    }

    /// Returns the billing period for a calendar unit and a shift; `None` if the shift is invalid for that unit.
    pub(super) fn shifted(class: Period, shift: Shift) -> Option<AnyPeriod> {
        match shift.pack() {
            0 => Some(class.into()),
            extent => shift.fits(class).then_some(AnyPeriod { class, extent, shape: Shape::Billing }),
        }
    }

    /// Returns the calendar period and the shift of a billing period.
    #[inline]
    pub(super) fn shift(self) -> Option<(Period, Shift)> {
        (self.shape == Shape::Billing).then(|| (self.class, Shift::unpack(self.extent)))
    }

    fn of_length(length_s: u64, is_sliding: bool) -> Option<AnyPeriod> {
        let fits = length_s <= Self::SECONDS_MAX || (length_s <= Self::LENGTH_MAX_S && length_s.is_multiple_of(60));
        let longest = Period::ALL.into_iter().rfind(|period| period.length_s() <= length_s)?;
        let class = if length_s < SHORT_S { longest } else { longest.max(Period::Minute) };
        let shape = if is_sliding { Shape::Sliding } else { Shape::Fixed };
        fits.then_some(AnyPeriod { class, extent: length_s as u32, shape })
    }
}

impl From<Period> for AnyPeriod {
    #[inline]
    fn from(class: Period) -> AnyPeriod {
        AnyPeriod { class, extent: 0, shape: Shape::Fixed }
    }
}

impl PartialEq<Period> for AnyPeriod {
    #[inline]
    fn eq(&self, other: &Period) -> bool {
        self.calendar() == Some(*other)
    }
}

/// Writes `minute`, `week`, `30s` or `30s sliding`. A shift is not shown.
impl fmt::Display for AnyPeriod {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.unshifted().calendar() {
            Some(period) => f.write_str(period.name()),
            None if self.shape == Shape::Billing => f.write_str("week"),
            None => write!(f, "{}s{}", self.extent, if self.is_sliding() { " sliding" } else { "" }),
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
            (Some(AnyPeriod::WEEK), 7 << 17 | 3, "week"),
            (Some(AnyPeriod::from(Period::Year).beginning_on(2, 29)), 1 << 22 | 28 << 17 | 5, "year"),
            (Some(AnyPeriod::from(Period::Month).in_zone(0, |_| -3_600)), 124 << 10 | 124 << 3 | 4, "month"),
        ] {
            assert_eq!((period.unwrap().code(), period.unwrap().to_string()), (code, name.to_owned()));
        }
    }

    #[test]
    fn lengths_without_a_code_are_no_periods() {
        for length_s in [0, AnyPeriod::SECONDS_MAX + 1, AnyPeriod::LENGTH_MAX_S + 60, u64::MAX] {
            assert_eq!((AnyPeriod::fixed(length_s), AnyPeriod::sliding(length_s)), (None, None), "{length_s}");
        }
        for code in
            [6, 7, 60 << 3, 2 << 3 | 1, SLIDING_BIT, 1 << 27, 31 << 17 | 4, 1 << 3 | 2, SLIDING_BIT | 1 << 17 | 4]
        {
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
