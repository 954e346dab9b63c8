//! The wall clock. A clock that is set before 1970 shows 0.

use std::fs::File;
use std::sync::LazyLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Sum of the suspensions of the machine that the monotonic clock has not counted, in ms.
static SUSPENDED_MS: AtomicU64 = AtomicU64::new(0);

/// Returns the time. Debug builds add the offset of a test; other builds have no code for that.
#[inline]
pub fn now() -> SystemTime {
    if cfg!(debug_assertions) { SystemTime::now() + test_offset() - test_lag() } else { SystemTime::now() }
}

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

/// Records a suspension of the machine that the monotonic clock has not counted.
pub fn add_suspension(time: Duration) {
    SUSPENDED_MS.fetch_add(u64::try_from(time.as_millis()).unwrap_or(0), Relaxed);
}

/// Returns the sum of those suspensions in ms. A connection that was idle while it changed is probably dead.
#[inline]
pub fn suspended_ms() -> u64 {
    SUSPENDED_MS.load(Relaxed)
}

/// Returns a monotonic time that includes those suspensions, for what expires. Not for timers.
pub fn aging_now() -> Instant {
    Instant::now() + Duration::from_millis(suspended_ms())
}

fn since_epoch() -> Duration {
    now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Returns `DEBUG_CLOCK_LAG_S`, with which a test opens stored samples at the time of their recording.
fn test_lag() -> Duration {
    static SECONDS: LazyLock<Option<u32>> = LazyLock::new(|| std::env::var("DEBUG_CLOCK_LAG_S").ok()?.parse().ok());
    Duration::from_secs(SECONDS.unwrap_or(0).into())
}

/// Returns the length of the file `DEBUG_CLOCK_OFFSET_FILE` as milliseconds. Not its content, because a length changes
/// atomically for all nodes of a test.
fn test_offset() -> Duration {
    static FILE: LazyLock<Option<File>> =
        LazyLock::new(|| File::open(std::env::var_os("DEBUG_CLOCK_OFFSET_FILE")?).ok());
    Duration::from_millis(FILE.as_ref().and_then(|file| file.metadata().ok()).map_or(0, |data| data.len()))
}
