//! Time limits that also hold on a busy machine: each limit is multiplied by the machine's current slowdown.

use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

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

/// Returns the CPU time of the present threads of a process, and the time for which they have waited for a CPU.
pub fn scheduler_times(pid: u32) -> (Duration, Duration) {
    let (mut running_ns, mut waiting_ns) = (0, 0);
    for thread in std::fs::read_dir(format!("/proc/{pid}/task")).unwrap().flatten() {
        let stats = std::fs::read_to_string(thread.path().join("schedstat")).unwrap_or_default();
        let mut fields = stats.split_whitespace().map(|field| field.parse::<u64>().unwrap());
        running_ns += fields.next().unwrap_or(0);
        waiting_ns += fields.next().unwrap_or(0);
    }
    (Duration::from_nanos(running_ns), Duration::from_nanos(waiting_ns))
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
