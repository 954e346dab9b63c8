//! Time limits that also hold on a busy machine: each limit is multiplied by the machine's current slowdown.

use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

/// Maximum time of a wait for something that must happen.
pub const WAIT_MAX: Duration = Duration::from_secs(60);
/// The shortest pause between two checks of a condition.
pub const PAUSE_MIN: Duration = Duration::from_millis(5);
/// The longest pause, unless a test has to notice a change at once.
pub const PAUSE_MAX: Duration = Duration::from_millis(200);
/// CPU time that one measurement of the slowdown uses.
const PROBE: Duration = Duration::from_millis(20);
/// Maximum factor for time limits. On an even slower machine tests may fail.
const SLOWDOWN_MAX: u32 = 60;

/// Whether `elapsed` is below `limit`, or below `limit` scaled by the machine's current slowdown.
pub fn in_time(elapsed: Duration, limit: Duration) -> bool {
    elapsed < limit || elapsed < scaled(limit)
}

/// Returns `limit` multiplied by the machine's current slowdown.
pub fn scaled(limit: Duration) -> Duration {
    limit * slowdown()
}

/// Waits until `condition` is true. Panics with `complaint` after [`WAIT_MAX`].
#[track_caller]
pub fn until(complaint: &str, condition: impl FnMut() -> bool) {
    assert!(becomes_true(WAIT_MAX, PAUSE_MAX, condition), "{complaint}");
}

/// Whether `condition` becomes true in time. The pauses grow with the wait, because most checks ask a node, which costs
/// more CPU time than the work that the test waits for.
pub fn becomes_true(limit: Duration, pause_max: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let start = Instant::now();
    while !condition() {
        if !in_time(start.elapsed(), limit) {
            return false;
        }
        std::thread::sleep((start.elapsed() / 4).clamp(PAUSE_MIN, pause_max));
    }
    true
}

/// Measures the slowdown: the wall-clock time that a thread needs for [`PROBE`] of CPU time, divided by [`PROBE`]. The
/// result is doubled, because tests wait for several threads in turn.
fn slowdown() -> u32 {
    let (start, used_before) = (Instant::now(), thread_cpu_time());
    while thread_cpu_time() - used_before < PROBE {
        std::hint::spin_loop();
    }
    let times = start.elapsed().as_secs_f64() / PROBE.as_secs_f64();
    // An idle machine measures slightly over 1.
    if times < 1.3 { 1 } else { ((2.0 * times).ceil() as u32).min(SLOWDOWN_MAX) }
}

/// Returns the CPU time that this thread has used.
fn thread_cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(u64::try_from(time.tv_sec).unwrap_or_default(), u32::try_from(time.tv_nsec).unwrap_or_default())
}
