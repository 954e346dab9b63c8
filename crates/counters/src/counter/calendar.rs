//! Windows: the calendar's seconds, minutes, hours, days, months and years in UTC, billing periods, and multiples of
//! any length.
//!
//! A window is identified by its period and a number that counts the windows since 1970. All nodes compute the same
//! number for the same time. It needs half the bits of a start time in seconds, which saves space in counters and in
//! frames between nodes. The dates are computed with integer arithmetic, because limits per month need them for every
//! request; the tests compare the results with a date library.

use serde::{Deserialize, Serialize};

use crate::counter::any_period::AnyPeriod;
use crate::counter::period::Period;
use crate::counter::shift::Shift;

const DAY_S: u64 = 86_400;
/// The Gregorian calendar repeats after 400 years.
const ERA_DAYS: u64 = 146_097;
const ERA_MONTHS: u64 = 400 * 12;
/// Number of days from 1 March of the year 0 to 1970.
const DAYS_BEFORE_1970: u64 = 719_468;
/// Number of days from a Monday to 1970.
const WEEKDAY_OF_1970: u64 = 3;

/// A window. Its number is the Unix time in seconds divided by the length; months and years are counted from January
/// 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Window<P = Period> {
    pub period: P,
    pub number: u32,
}

/// A window of any period.
pub type AnyWindow = Window<AnyPeriod>;

impl<P: Copy + Into<AnyPeriod>> Window<P> {
    /// Returns the window that contains `unix_s`. Times after the last 32-bit number (for seconds: the year 2106) all
    /// belong to the last window.
    #[inline]
    pub fn at(period: P, unix_s: u64) -> Window<P> {
        Window { period, number: u32::try_from(number_at(period.into(), unix_s)).unwrap_or(u32::MAX) }
    }

    /// Returns the Unix time in seconds at which the window begins.
    pub fn start_s(self) -> u64 {
        start_of(self.period.into(), self.number.into())
    }

    /// Returns the Unix time in seconds at which the window ends; it belongs to the next window.
    pub fn end_s(self) -> u64 {
        start_of(self.period.into(), u64::from(self.number) + 1)
    }

    pub fn next(self) -> Window<P> {
        Window { number: self.number.saturating_add(1), ..self }
    }

    pub fn previous(self) -> Window<P> {
        Window { number: self.number.saturating_sub(1), ..self }
    }

    /// Returns the same window as an `AnyWindow`.
    pub fn any(self) -> AnyWindow {
        Window { period: self.period.into(), number: self.number }
    }
}

impl AnyWindow {
    /// Returns the Unix time in seconds from which the counts of the window may be dropped: its end plus the grace
    /// period.
    #[doc(hidden)]
    pub fn expires_s(self) -> u64 {
        self.end_s().saturating_add(self.period.grace_s())
    }
}

impl AnyPeriod {
    /// Returns this period shifted into a time zone. The result is exact only for the window that contains `unix_s`,
    /// because the zone's offset may change later.
    ///
    /// `offset_s` receives a local time in seconds since 1970, and returns local time minus UTC. For hourly periods it
    /// must be constant and below an hour. Seconds, minutes and periods given as a length are returned unchanged.
    #[must_use]
    pub fn in_zone(self, unix_s: u64, offset_s: impl Fn(u64) -> i64) -> AnyPeriod {
        let Some((unit, shift)) = self.shift().or(self.calendar().map(|unit| (unit, Shift::default()))) else {
            return self;
        };
        let offset_at = |number| offset_s(start_of(self, number));
        let has_begun = |number: &u64| start_of(self, *number).saturating_add_signed(-offset_at(*number)) <= unix_s;
        let in_utc = number_at(self, unix_s);
        let number = [in_utc + 1, in_utc].into_iter().find(has_begun).unwrap_or(in_utc.saturating_sub(1));
        AnyPeriod::shifted(unit, shift.with_offsets(number, [number, number + 1].map(offset_at))).unwrap_or(self)
    }
}

#[inline]
fn number_at(period: AnyPeriod, unix_s: u64) -> u64 {
    match period.calendar() {
        // Written out, so that the compiler replaces each division by a multiplication.
        Some(Period::Second) => unix_s,
        Some(Period::Minute) => unix_s / 60,
        Some(Period::Hour) => unix_s / 3_600,
        Some(Period::Day) => unix_s / DAY_S,
        Some(Period::Month) => month(unix_s / DAY_S),
        Some(Period::Year) => month(unix_s / DAY_S) / 12,
        None => match period.shift() {
            Some((unit, shift)) => shifted_number(unit, shift, unix_s),
            None => unix_s / period.length_s(),
        },
    }
}

#[inline]
fn start_of(period: AnyPeriod, number: u64) -> u64 {
    match period.calendar() {
        Some(Period::Month) => DAY_S * month_start(number),
        Some(Period::Year) => DAY_S * month_start(12 * number),
        Some(Period::Second | Period::Minute | Period::Hour | Period::Day) => number * period.length_s(),
        None => match period.shift() {
            Some((unit, shift)) => shifted_start(unit, shift, number),
            None => number * period.length_s(),
        },
    }
}

/// Returns the number of the shifted window that contains `unix_s`. It is the number of the calendar window in which
/// the shifted window begins, by local time.
#[inline(never)]
fn shifted_number(unit: Period, shift: Shift, unix_s: u64) -> u64 {
    let latest_s = unix_s.saturating_add_signed(shift.offset_s(0).max(shift.offset_s(1)));
    let latest = match shift.is_week(unit) {
        true => (latest_s / DAY_S + WEEKDAY_OF_1970) / 7,
        false => number_at(unit.into(), latest_s),
    };
    (0..=latest.min(u32::MAX.into())).rfind(|number| shifted_start(unit, shift, *number) <= unix_s).unwrap_or(0)
}

#[inline(never)]
fn shifted_start(unit: Period, shift: Shift, number: u64) -> u64 {
    let day_in = |month: u64| match u64::from(shift.days) {
        days @ ..28 => month_start(month) + days,
        days => (month_start(month) + days).min(month_start(month + 1) - 1),
    };
    let local_s = match unit {
        Period::Month => DAY_S * day_in(number),
        Period::Year => DAY_S * day_in(12 * number + u64::from(shift.months)),
        Period::Day if shift.is_week(unit) => DAY_S * (7 * number).saturating_sub(WEEKDAY_OF_1970),
        Period::Second | Period::Minute | Period::Hour | Period::Day => number * unit.length_s(),
    };
    local_s.saturating_add_signed(-shift.offset_s(number))
}

/// Returns the month that contains a day. Both are counted from January 1970.
fn month(day: u64) -> u64 {
    // A month begins less than 8 days from where it would if all had the mean length. So the estimate is right, or too
    // high by one.
    let estimate = (day + 8) * ERA_MONTHS / ERA_DAYS;
    estimate - u64::from(month_start(estimate) > day)
}

/// Returns the first day of a month. Both are counted from January 1970.
fn month_start(number: u64) -> u64 {
    // In a year that begins with March, the leap day comes last, and every five months have 153 days.
    let since_march = number + 12 * 1970 - 2;
    let year = since_march / 12;
    let month = since_march % 12;
    let leap_days = year / 4 - year / 100 + year / 400;
    365 * year + leap_days + (153 * month + 2) / 5 - DAYS_BEFORE_1970
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use jiff::Timestamp;
    use jiff::Unit;
    use jiff::tz::TimeZone;
    use proptest::prelude::*;

    #[test]
    fn windows_begin_and_end_with_calendar_units() {
        let at = |text: &str| u64::try_from(text.parse::<Timestamp>().unwrap().as_second()).unwrap();
        for (period, now, start, end) in [
            (Period::Second, "2026-11-24T11:23:19Z", "2026-11-24T11:23:19Z", "2026-11-24T11:23:20Z"),
            (Period::Minute, "2026-11-24T11:23:19Z", "2026-11-24T11:23:00Z", "2026-11-24T11:24:00Z"),
            (Period::Hour, "2026-11-24T11:59:59Z", "2026-11-24T11:00:00Z", "2026-11-24T12:00:00Z"),
            (Period::Day, "2026-12-31T23:59:59Z", "2026-12-31T00:00:00Z", "2027-01-01T00:00:00Z"),
            (Period::Month, "2026-11-30T23:59:59Z", "2026-11-01T00:00:00Z", "2026-12-01T00:00:00Z"),
            (Period::Month, "2028-02-29T12:00:00Z", "2028-02-01T00:00:00Z", "2028-03-01T00:00:00Z"),
            (Period::Month, "2100-03-01T00:00:00Z", "2100-03-01T00:00:00Z", "2100-04-01T00:00:00Z"),
            (Period::Year, "2000-12-31T23:59:59Z", "2000-01-01T00:00:00Z", "2001-01-01T00:00:00Z"),
            (Period::Year, "1970-01-01T00:00:00Z", "1970-01-01T00:00:00Z", "1971-01-01T00:00:00Z"),
        ] {
            let window = Window::at(period, at(now));
            assert_eq!((window.start_s(), window.end_s()), (at(start), at(end)), "{period:?} {now}");
        }
    }

    #[test]
    fn times_after_the_last_window_do_not_overflow() {
        for period in Period::ALL {
            let last = Window::at(period, u64::MAX);
            assert_eq!((last.number, last.next().number), (u32::MAX, u32::MAX), "{period:?}");
            assert!(last.start_s() < last.end_s(), "{period:?}");
        }
    }

    #[test]
    fn every_day_of_an_era_is_in_its_month() {
        for (day, date) in (0..=ERA_DAYS).zip(jiff::civil::date(1970, 1, 1).series(jiff::Span::new().days(1))) {
            let number = u64::try_from(12 * (date.year() - 1970) + i16::from(date.month()) - 1).unwrap();
            assert_eq!((month(day), day + 1 - month_start(number)), (number, u64::try_from(date.day()).unwrap()));
        }
    }

    proptest! {
        /// Peers can send any code.
        #[test]
        fn the_windows_of_each_billing_period_follow_each_other(
            unit in 2_u32..6, shift in 1_u32..1 << 23, now_s in 1_u64 << 27..1 << 32,
        ) {
            let codes = [shift, shift & 0x7_ffff, shift & 0x3fff, shift & 0x3fff | 7 << 14, (shift & 3) * 129];
            for period in codes.into_iter().filter_map(|shift| AnyPeriod::from_code(shift << 3 | unit)) {
                let window = Window::at(period, now_s);
                prop_assert!(window.start_s() <= now_s && now_s < window.end_s());
                prop_assert_eq!(Window::at(period, window.start_s()), window);
                prop_assert_eq!(Window::at(period, window.end_s()), window.next());
                prop_assert_eq!(Window::at(period, u64::MAX).number, u32::MAX);
            }
        }

        /// Up to the year 9999, where the date library ends; windows of a second end in 2106.
        #[test]
        fn starts_agree_with_a_date_library(now_s in 0_u64..253_300_000_000) {
            let date = Timestamp::from_second(i64::try_from(now_s).unwrap()).unwrap().to_zoned_datetime(TimeZone::UTC);
            let second = |zoned: &jiff::ZonedDateTime| u64::try_from(zoned.timestamp().as_second()).unwrap();
            let units = [(Period::Minute, Unit::Minute), (Period::Hour, Unit::Hour), (Period::Day, Unit::Day)];
            for (period, unit) in units {
                let round = jiff::ZonedDateTimeRound::new().smallest(unit).mode(jiff::RoundMode::Trunc);
                prop_assert_eq!(Window::at(period, now_s).start_s(), second(&date.round(round).unwrap()));
            }
            let month = date.first_of_month().unwrap().start_of_day().unwrap();
            let year = date.first_of_year().unwrap().start_of_day().unwrap();
            prop_assert_eq!(Window::at(Period::Month, now_s).start_s(), second(&month));
            prop_assert_eq!(Window::at(Period::Year, now_s).start_s(), second(&year));
            prop_assert_eq!(i64::from(Window::at(Period::Year, now_s).number), i64::from(date.year()) - 1970);
        }

        /// Windows of each period follow each other without a gap, and each second is in exactly one. This also detects
        /// lengths in the wrong unit.
        #[test]
        fn windows_follow_each_other(now_s in 0_u64..u64::from(u32::MAX)) {
            for period in Period::ALL {
                let window = Window::at(period, now_s);
                prop_assert!(window.start_s() <= now_s && now_s < window.end_s());
                prop_assert_eq!(window.end_s(), window.next().start_s());
                prop_assert_eq!(Window::at(period, window.start_s()), window);
                prop_assert_eq!(Window::at(period, window.end_s() - 1), window);
                prop_assert_eq!(Window::at(period, window.end_s()), window.next());
                prop_assert!(window.end_s() - window.start_s() >= period.length_s() * 28 / 30);
                prop_assert!(window.end_s() - window.start_s() <= period.length_s() * 31 / 30 + 1);
            }
        }
    }
}
