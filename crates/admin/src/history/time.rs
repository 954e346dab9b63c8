//! Points in time in the arguments `since` and `to`.

use tidegate_admin_http::typed::InvalidArgument;

/// Smallest number that is taken as Unix seconds, in the year 2001. A smaller one is a duration that lacks its unit.
const UNIX_S_MIN: u64 = 1_000_000_000;
const UNITS_MS: [(char, u64); 4] = [('s', 1_000), ('m', 60_000), ('h', 3_600_000), ('d', 86_400_000)];

/// Returns the Unix milliseconds of a time ago such as `10m`, of a time with its zone, or of Unix seconds.
pub(super) fn parse(name: &'static str, text: &str, now_ms: u64) -> Result<u64, InvalidArgument> {
    let ago = UNITS_MS.iter().find_map(|(unit, ms)| text.strip_suffix(*unit)?.parse::<u64>().ok()?.checked_mul(*ms));
    let unix = || text.parse::<u64>().ok().filter(|seconds| *seconds >= UNIX_S_MIN)?.checked_mul(1_000);
    let written = || u64::try_from(text.parse::<jiff::Timestamp>().ok()?.as_millisecond()).ok();
    let reason = || format!("'{text}' is no time: write it as 90s, 10m, 2h or 7d ago, or as 2027-01-31T12:00:00Z");
    match ago.map(|ago| now_ms.saturating_sub(ago)).or_else(unix).or_else(written) {
        Some(time_ms) if time_ms <= now_ms => Ok(time_ms),
        Some(_) => {
            Err(InvalidArgument::new(name, &format!("'{text}' is in the future: it is {} now", text_of(now_ms))))
        }
        None => Err(InvalidArgument::new(name, &reason())),
    }
}

/// Returns the text that `parse` reads as this time.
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
        ("-5m", None),
        ("", None),
    ] {
        assert_eq!(parse("to", text, NOW_MS).ok(), expected, "{text}");
    }
}
