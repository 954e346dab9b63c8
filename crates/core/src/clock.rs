//! The wall clock. A clock that is set before 1970 shows 0.

use std::sync::LazyLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Returns the Unix time in milliseconds.
pub fn unix_ms() -> u64 {
    u64::try_from(since_epoch().as_millis()).unwrap_or(u64::MAX)
}

/// Returns the Unix time in seconds.
pub fn unix_s() -> i64 {
    i64::try_from(since_epoch().as_secs()).unwrap_or(i64::MAX)
}

/// Returns the time until the next multiple of `interval`, counted from the first call in this process. Periodic tasks
/// that sleep for this time share their wake-ups, which are most of what an idle node costs.
pub fn until_next(interval: Duration) -> Duration {
    static FIRST_CALL: LazyLock<Duration> = LazyLock::new(since_epoch);
    let first_call = *FIRST_CALL;
    let passed_ns = since_epoch().abs_diff(first_call).as_nanos() % interval.as_nanos().max(1);
    interval.saturating_sub(Duration::from_nanos(u64::try_from(passed_ns).unwrap_or(0)))
}

fn since_epoch() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}
