//! The CPU time, memory and disk writes of a process, read from Linux's `/proc`.

use std::fs;
use std::time::Duration;

/// The unit of the times in `/proc/PID/stat`.
const TICK: Duration = Duration::from_millis(10);

/// The memory of a process, in MB of 1,024 kB.
#[derive(Clone, Copy, Debug, Default)]
pub struct Memory {
    pub resident_mb: f64,
    /// The greatest resident memory since the start or [`reset_peak`].
    pub peak_mb: f64,
    /// Without the pages of files, such as the program's code, which the kernel may drop at any time.
    pub data_mb: f64,
    /// The peak without the pages of files that are resident now.
    pub data_peak_mb: f64,
}

/// What the scheduler has counted for one thread.
pub struct ThreadTimes {
    pub name: String,
    pub running: Duration,
    /// Time for which the thread has waited for a core.
    pub waiting: Duration,
    /// Number of times that it got a core.
    pub runs: u64,
}

/// Returns `None` if the process has ended.
pub fn memory(pid: u32) -> Option<Memory> {
    let status = read(pid, "status")?;
    let mb = |label| Some(number_after(&status, label)? as f64 / 1024.0);
    Some(Memory {
        resident_mb: mb("VmRSS:")?,
        peak_mb: mb("VmHWM:")?,
        data_mb: mb("RssAnon:")? + mb("VmSwap:")?,
        data_peak_mb: mb("VmHWM:")? - mb("RssFile:")?,
    })
}

/// Lowers the peak of a process's memory to its present resident memory.
pub fn reset_peak(pid: u32) {
    fs::write(format!("/proc/{pid}/clear_refs"), "5").expect("the process belongs to this user");
}

/// Returns the CPU time of the present threads of a process and its children.
pub fn cpu_time(pid: u32) -> Duration {
    with_children(pid).into_iter().flat_map(threads).map(|thread| thread.running).sum()
}

/// Returns the user and the system time of a process, which most kernels estimate from samples. Unlike [`cpu_time`],
/// they include threads that have ended.
pub fn user_and_system_time(pid: u32) -> Option<[Duration; 2]> {
    let stat = read(pid, "stat")?;
    let (_, after_name) = stat.rsplit_once(')')?;
    let time = |place| Some(TICK * after_name.split_whitespace().nth(place)?.parse::<u32>().ok()?);
    Some([time(11)?, time(12)?])
}

/// Returns the present threads of a process.
pub fn threads(pid: u32) -> Vec<ThreadTimes> {
    let times = |task: fs::DirEntry| {
        let name = fs::read_to_string(task.path().join("comm")).ok()?.trim_end().to_owned();
        let statistics = fs::read_to_string(task.path().join("schedstat")).ok()?;
        let number = |place| statistics.split_whitespace().nth(place)?.parse::<u64>().ok();
        let [running, waiting] = [number(0)?, number(1)?].map(Duration::from_nanos);
        Some(ThreadTimes { name, running, waiting, runs: number(2)? })
    };
    let Ok(tasks) = fs::read_dir(format!("/proc/{pid}/task")) else { return Vec::new() };
    tasks.flatten().filter_map(times).collect()
}

/// Returns the number of bytes that a process has caused to be written to disks.
pub fn written_bytes(pid: u32) -> Option<u64> {
    number_after(&read(pid, "io")?, "write_bytes:")
}

/// Returns the id of a process and those of its children, such as the workers of nginx.
pub fn with_children(pid: u32) -> Vec<u32> {
    let children = read(pid, &format!("task/{pid}/children")).unwrap_or_default();
    let children = children.split_whitespace().filter_map(|word| word.parse().ok());
    std::iter::once(pid).chain(children).collect()
}

fn read(pid: u32, file: &str) -> Option<String> {
    fs::read_to_string(format!("/proc/{pid}/{file}")).ok()
}

fn number_after(text: &str, label: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(label))?.split_whitespace().next()?.parse().ok()
}
