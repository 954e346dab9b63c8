//! The parser of the times and durations in commands, in arguments of the Admin API and in forms of the console.

use std::time::Duration;

use jiff::civil::DateTime;
use jiff::tz::Offset;
use jiff::{Span, SpanRelativeTo, Timestamp};

use crate::typed::InvalidArgument;

pub const MILLISECOND: Duration = Duration::from_millis(1);
pub const SECOND: Duration = Duration::from_secs(1);
pub const HOUR: Duration = Duration::from_secs(3_600);

const UNITS_S: [(char, u64); 4] = [('s', 1), ('m', 60), ('h', 3_600), ('d', 86_400)];
/// Minimum number of digits of Unix seconds. Shorter numbers are years, dates without hyphens, or lack their unit.
const UNIX_DIGITS_MIN: usize = 9;
const DATE_LEN: usize = "2027-01-31".len();

/// A point in time, not before 1970.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Moment {
    pub unix_ms: u64,
    pub form: MomentForm,
}

/// How a point in time was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MomentForm {
    /// `now`, `7d` or `7d ago`.
    Relative,
    UnixSeconds,
    /// A day or a month, which stands for its beginning in UTC.
    Date,
    WithZone,
    /// A time of day, which is taken as UTC.
    WithoutZone,
}

impl Moment {
    /// Parses the value of the argument `name`.
    pub fn parse(name: &'static str, text: &str, now_ms: u64) -> Result<Self, InvalidArgument> {
        let moment = relative(text.trim(), now_ms).or_else(|| absolute(text.trim()));
        moment.ok_or_else(|| {
            let forms = "10m, 7d ago, 2027-01-31, 2027-01-31T12:00:00Z, or in Unix seconds";
            InvalidArgument::new(name, &format!("'{text}' is no time: write it as {forms}"))
        })
    }
}

/// Returns a duration as a number of `unit`, which is also the unit of a bare number. `None` if that leaves a fraction.
pub fn count<T: TryFrom<u128>>(text: &str, unit: Duration) -> Option<T> {
    let with_unit = || {
        let nanos = duration(text)?.as_nanos();
        (nanos.checked_rem(unit.as_nanos())? == 0).then(|| nanos / unit.as_nanos())
    };
    text.trim().parse().ok().or_else(with_unit)?.try_into().ok()
}

/// Parses a duration with units, such as `90s`, `1h30m` or `2 days`. Months and years have no fixed length.
pub fn duration(text: &str) -> Option<Duration> {
    let text = text.trim();
    // Unlike a span of jiff, this form may exceed 20,000 years, as a row of nines for "always" does.
    let simple = UNITS_S.iter().find_map(|(unit, s)| text.strip_suffix(*unit)?.parse::<u64>().ok()?.checked_mul(*s));
    if let Some(seconds) = simple {
        return Some(Duration::from_secs(seconds));
    }
    // jiff would read the time of day 08:00:00 as eight hours, and 1,000s as one second.
    if text.contains([':', ',']) {
        return None;
    }

    let span: Span = text.parse().ok()?;
    span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?.try_into().ok()
}

fn relative(text: &str, now_ms: u64) -> Option<Moment> {
    let ago = if text == "now" { Duration::ZERO } else { duration(text.strip_suffix(" ago").unwrap_or(text))? };
    Some(Moment { unix_ms: now_ms.saturating_sub(ago.as_millis().try_into().ok()?), form: MomentForm::Relative })
}

fn absolute(text: &str) -> Option<Moment> {
    let (time, form) = if let Ok(seconds) = text.parse::<i64>() {
        let is_plausible = text.len() >= UNIX_DIGITS_MIN || seconds == 0;
        (Timestamp::from_second(seconds).ok().filter(|_| is_plausible)?, MomentForm::UnixSeconds)
    } else if let Some(time) = with_zone(text) {
        (time, MomentForm::WithZone)
    } else if text.len() > DATE_LEN {
        (in_utc(text)?, MomentForm::WithoutZone)
    } else {
        (in_utc(text).or_else(|| in_utc(&format!("{text}-01")))?, MomentForm::Date)
    };
    Some(Moment { unix_ms: time.as_millisecond().try_into().ok()?, form })
}

fn with_zone(text: &str) -> Option<Timestamp> {
    text.parse().ok().or_else(|| match text.rsplit_once(' ')? {
        (time, "UTC") => in_utc(time),
        (time, offset) if offset.starts_with(['+', '-']) => format!("{time}{offset}").parse().ok(),
        // In a query, a plus that is not encoded arrives as a space.
        (time, offset) => format!("{time}+{offset}").parse().ok(),
    })
}

fn in_utc(text: &str) -> Option<Timestamp> {
    // The parser of dates would ignore an offset.
    let is_plain = text.get(DATE_LEN..).is_some_and(|time| !time.contains(['+', '-', '[']));
    Offset::UTC.to_timestamp(text.parse::<DateTime>().ok().filter(|_| is_plain)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2027-01-15T08:00:00Z
    const NOW_S: u64 = 1_800_000_000;

    #[test]
    fn a_duration_has_units_or_that_of_its_argument() {
        for text in ["5400", "+5400", " 5400s ", "90m", "90 min", "1h30m", "1h 30m", "1.5h", "PT1H30M", "5400000ms"] {
            assert_eq!(count(text, SECOND), Some(5_400_u64), "{text}");
        }
        for text in ["168", "7d", "7 days", "1w"] {
            assert_eq!(count(text, HOUR), Some(168_u8), "{text}");
        }
        for text in ["", "m", "-1", "-5m", "5m ago", "1.5", "1500ms", "1M", "1mo", "1y", "1,000s", "1h30", "99999d"] {
            assert_eq!(count::<u32>(text, SECOND), None, "{text}");
        }
    }

    #[test]
    fn a_time_is_relative_or_written_out() {
        let seconds = |text| Moment::parse("at", text, NOW_S * 1_000).ok().map(|moment| moment.unix_ms / 1_000);
        for (texts, expected) in [
            (&["now", "0s", "1800000000", "2027-01-15T08:00:00Z", "2027-01-15 08:00"][..], Some(NOW_S)),
            (&["2027-01-15T09:00+01:00", "2027-01-15T09:00:00 01:00", "2027-01-15 08:00:00 UTC"], Some(NOW_S)),
            (&["2027-01-15 09:00:00 +0100", "2027-01-15 03:00:00 -05:00"], Some(NOW_S)),
            (&["7d", "7d ago", "1 week ago"], Some(NOW_S - 7 * 86_400)),
            (&["2027-01", "2027-01-01", "14d8h"], Some(NOW_S - 14 * 86_400 - 8 * 3_600)),
            (&["0", "999999999d"], Some(0)),
            (&["", "10", "2027", "20270115", "08:00:00", "-5m", "01/02/2027", "2027-02-29", "1969-12-31"], None),
            (&["1800000000000", "2027-01-15 08:00 CET", "2027-01-15T08:00[Europe/Berlin]", "2027-01-1é"], None),
        ] {
            for text in texts {
                assert_eq!(seconds(text), expected, "{text}");
            }
        }
    }
}
