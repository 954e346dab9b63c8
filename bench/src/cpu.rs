//! CPU affinity, CPU time, memory and disk writes of processes, read from Linux's `/proc`.

use std::io;
use std::ops::{Add, Sub};
use std::process::Command;

/// Clock ticks per second in `/proc/PID/stat` on Linux.
const TICKS_PER_S: f64 = 100.0;
/// Beginning of the names of tidegate's worker threads.
const WORKER_NAME: &str = "proxy-";

/// What processes have used of the CPU.
#[derive(Clone, Copy, Default)]
pub struct CpuUsage {
    /// User and system time in microseconds, as the scheduler has measured it.
    pub total_us: f64,
    /// User time in microseconds. Most kernels estimate it from samples, a few hundred per second.
    pub user_us: f64,
    /// System time in microseconds, estimated in the same way.
    pub system_us: f64,
    /// Number of times that a worker got a core. In a process whose workers have no name, all threads count.
    pub runs: f64,
}

impl CpuUsage {
    /// Returns the usage of a process and its running children so far.
    pub fn of(pid: u32) -> Self {
        let one = |pid| {
            let [user_us, system_us] = user_and_system_us(pid);
            let (total_us, runs) = scheduler_statistics(pid).unwrap_or((user_us + system_us, 0.0));
            Self { total_us, user_us, system_us, runs }
        };
        process_and_children(pid).into_iter().map(one).fold(Self::default(), Add::add)
    }

    /// Returns the fraction of the time that was spent in user space.
    pub fn user_share(self) -> f64 {
        self.user_us / (self.user_us + self.system_us)
    }

    fn combine(self, other: Self, operation: fn(f64, f64) -> f64) -> Self {
        Self {
            total_us: operation(self.total_us, other.total_us),
            user_us: operation(self.user_us, other.user_us),
            system_us: operation(self.system_us, other.system_us),
            runs: operation(self.runs, other.runs),
        }
    }
}

impl Add for CpuUsage {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        self.combine(other, Add::add)
    }
}

impl Sub for CpuUsage {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        self.combine(other, Sub::sub)
    }
}

/// Binds this process to one core.
pub fn pin_to(core: usize) -> io::Result<()> {
    let pid = std::process::id().to_string();
    let done = Command::new("taskset").args(["-cp", &core.to_string(), &pid]).output()?;
    if done.status.success() {
        Ok(())
    } else {
        Err(io::Error::other(String::from_utf8_lossy(&done.stderr).into_owned()))
    }
}

/// Returns the user and system time of a process and its running children, in microseconds.
pub fn spent_us(pid: u32) -> f64 {
    CpuUsage::of(pid).total_us
}

/// Returns the user and system time of a process in microseconds, with the precision of a clock tick. Cheaper than
/// [`spent_us`], and includes threads that have ended.
pub fn ticks_us(pid: u32) -> f64 {
    user_and_system_us(pid).iter().sum()
}

/// Returns the resident memory of a process and its children in kB.
pub fn resident_kb(pid: u32) -> u64 {
    process_and_children(pid).into_iter().map(|pid| status_kb(pid, "VmRSS:")).sum()
}

/// Returns the memory of a process in kB without the pages of files, which the kernel may drop at any time.
pub fn data_kb(pid: u32) -> u64 {
    status_kb(pid, "RssAnon:") + status_kb(pid, "VmSwap:")
}

/// Returns the greatest resident memory that a process has had in kB, or 0 if the process has ended.
pub fn peak_resident_kb(pid: u32) -> u64 {
    status_kb(pid, "VmHWM:")
}

/// Returns the number of bytes that a process has caused to be written to disks, including threads that have ended.
pub fn written_bytes(pid: u32) -> io::Result<u64> {
    let counters = std::fs::read_to_string(format!("/proc/{pid}/io"))?;
    let written = counters.lines().find_map(|line| line.strip_prefix("write_bytes:")).unwrap_or_default();
    written.trim().parse().map_err(io::Error::other)
}

fn status_kb(pid: u32, label: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix(label)).unwrap_or_default();
    line.split_whitespace().next().and_then(|word| word.parse().ok()).unwrap_or(0)
}

fn process_and_children(pid: u32) -> Vec<u32> {
    let children = std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap_or_default();
    let mut all = vec![pid];
    all.extend(children.split_whitespace().filter_map(|word| word.parse::<u32>().ok()));
    all
}

/// Returns the CPU time of all threads in microseconds and the runs of the workers, or `None` if the kernel does not
/// provide them.
fn scheduler_statistics(pid: u32) -> Option<(f64, f64)> {
    let (mut total_us, mut runs, mut worker_runs) = (0.0, 0.0, None);
    for task in std::fs::read_dir(format!("/proc/{pid}/task")).ok()?.flatten() {
        let text = std::fs::read_to_string(task.path().join("schedstat")).ok()?;
        let number = |place: usize| text.split_whitespace().nth(place)?.parse::<f64>().ok();
        total_us += number(0)? / 1_000.0;
        runs += number(2)?;
        if std::fs::read_to_string(task.path().join("comm")).ok()?.starts_with(WORKER_NAME) {
            *worker_runs.get_or_insert(0.0) += number(2)?;
        }
    }
    Some((total_us, worker_runs.unwrap_or(runs)))
}

fn user_and_system_us(pid: u32) -> [f64; 2] {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let rest = stat.rsplit(')').next().unwrap_or_default();
    let ticks = |place: usize| rest.split_whitespace().nth(place).and_then(|word| word.parse::<f64>().ok());
    [11, 12].map(|place| ticks(place).unwrap_or(0.0) * 1_000_000.0 / TICKS_PER_S)
}
