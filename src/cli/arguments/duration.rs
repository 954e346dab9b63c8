//! The values of options that are durations.

use tidegate_admin_http::time;

/// Parses a number of seconds, or a duration with units.
pub(super) fn seconds(text: &str) -> Result<u64, &'static str> {
    time::count(text, time::SECOND).ok_or("expected whole seconds, or a duration such as 90s, 1h30m or 7d")
}
