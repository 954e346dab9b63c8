//! The *shift* of a billing period: how its windows differ from calendar windows in UTC. It takes 23 bits of the
//! period's code.
//!
//! A shift names no time zone, because nodes would then have to agree on the rules of all zones. It has two offsets
//! from UTC: one for the starts of the windows with even numbers, and one for the odd ones. So a shift can describe any
//! single window in any zone, also one in which summer time begins. The next window may need another shift.

use crate::counter::period::Period;

/// Unit of offsets in seconds. All present time zones differ from UTC by a multiple of it.
pub const SHIFT_UNIT_S: u64 = 900;
/// Largest offset from UTC, and largest difference between the two offsets, in `SHIFT_UNIT_S`. The latter keeps every
/// day at least 12 hours long.
const OFFSET_MAX: i64 = 63;
const CHANGE_MAX: i64 = 48;
/// The value of `Shift::days` that makes days into weeks from Monday.
const WEEK_DAYS: u8 = 7;

/// The time zone and start day of a billing period. The default is UTC and the first day.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Shift {
    /// Local time minus UTC at the start of even and of odd windows, in `SHIFT_UNIT_S`.
    pub offsets: [i8; 2],
    /// Days from the first of the month to the start of a window. In a shorter month, the window starts on the last
    /// day.
    pub days: u8,
    /// Months from January to the start of a year.
    pub months: u8,
}

impl Shift {
    pub(crate) const WEEK: Shift = Shift { offsets: [0; 2], days: WEEK_DAYS, months: 0 };

    pub(crate) const fn pack(self) -> u32 {
        let [even, odd] = self.offsets;
        (even as u32 & 127) | (odd as u32 & 127) << 7 | (self.days as u32) << 14 | (self.months as u32) << 19
    }

    pub(crate) fn unpack(bits: u32) -> Shift {
        let offset = |bits: u32| ((bits << 1) as i8) >> 1;
        Shift { offsets: [offset(bits), offset(bits >> 7)], days: (bits >> 14 & 31) as u8, months: (bits >> 19) as u8 }
    }

    /// Sets the offsets in seconds at the start and the end of the window with this number.
    pub(crate) fn with_offsets(self, number: u64, [start_s, end_s]: [i64; 2]) -> Shift {
        let units = |offset_s: i64| (offset_s / SHIFT_UNIT_S.cast_signed()).clamp(-OFFSET_MAX, OFFSET_MAX);
        let start = units(start_s);
        let end = units(end_s).clamp(start - CHANGE_MAX, start + CHANGE_MAX);
        let offsets = if number.is_multiple_of(2) { [start, end] } else { [end, start] };
        Shift { offsets: offsets.map(|offset| offset as i8), ..self }
    }

    /// Returns the offset in seconds at the start of the window with this number.
    pub(crate) fn offset_s(self, number: u64) -> i64 {
        i64::from(self.offsets[(number % 2) as usize]) * SHIFT_UNIT_S.cast_signed()
    }

    pub(crate) fn is_week(self, unit: Period) -> bool {
        unit == Period::Day && self.days == WEEK_DAYS
    }

    /// Whether windows of this unit can have the shift.
    pub(crate) fn fits(self, unit: Period) -> bool {
        let [even, odd] = self.offsets.map(i64::from);
        let is_possible = match unit {
            Period::Second | Period::Minute => false,
            Period::Hour => even == odd && (0..4).contains(&even) && (self.days, self.months) == (0, 0),
            Period::Day => matches!(self.days, 0 | WEEK_DAYS) && self.months == 0,
            Period::Month => self.days < 31 && self.months == 0,
            Period::Year => self.days < 31 && self.months < 12,
        };
        is_possible && (even - odd).abs() <= CHANGE_MAX
    }
}
