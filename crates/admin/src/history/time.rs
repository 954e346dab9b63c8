//! Points in time in the arguments `since` and `to`.

use tidegate_admin_http::time::{Moment, MomentForm};
use tidegate_admin_http::typed::InvalidArgument;

/// Earliest Unix time to which a restore returns, in the year 2001. A smaller number is a duration that lacks its unit.
const UNIX_MS_MIN: u64 = 1_000_000_000_000;

/// Parses a time that is not in the future.
pub(super) fn past(name: &'static str, text: &str, now_ms: u64) -> Result<Moment, InvalidArgument> {
    let moment = Moment::parse(name, text, now_ms)?;
    if moment.unix_ms > now_ms {
        return Err(InvalidArgument::new(name, &format!("'{text}' is in the future: it is {} now", text_of(now_ms))));
    }
    Ok(moment)
}

/// Returns the Unix milliseconds of `to`. Refuses ambiguous forms, because a wrong guess would undo other changes.
pub(super) fn of_restore(text: &str, now_ms: u64) -> Result<u64, InvalidArgument> {
    let Moment { unix_ms, form, .. } = past("to", text, now_ms)?;
    let lack = match form {
        MomentForm::WithoutZone => format!("its time zone: for UTC, write {}", text_of(unix_ms)),
        MomentForm::UnixSeconds if unix_ms < UNIX_MS_MIN => "its unit: write a time such as 10m".to_owned(),
        _ => return Ok(unix_ms),
    };
    Err(InvalidArgument::new("to", &format!("'{text}' lacks {lack}")))
}

/// Returns the text that `of_restore` reads as this time.
pub(super) fn text_of(unix_ms: u64) -> String {
    let time = i64::try_from(unix_ms).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    time.map(|time| time.to_string()).unwrap_or_default()
}

#[test]
fn a_time_is_relative_or_has_a_zone() {
    const NOW_MS: u64 = 1_800_000_000_500;
    for (text, expected) in [
        ("10m", Some(NOW_MS - 600_000)),
        ("0s", Some(NOW_MS)),
        ("99999d", Some(0)),
        ("1800000000", Some(NOW_MS - 500)),
        ("2027-01-15T09:00:00+01:00", Some(NOW_MS - 500)),
        (text_of(NOW_MS - 7).as_str(), Some(NOW_MS - 7)),
        ("2027-01-15T08:00:01Z", None),
        ("2027-01-15 08:00", None),
        ("10", None),
        ("0", None),
        ("2027-01-15", Some(NOW_MS - 500 - 8 * 3_600_000)),
        ("-5m", None),
        ("", None),
    ] {
        assert_eq!(of_restore(text, NOW_MS).ok(), expected, "{text}");
    }
}
