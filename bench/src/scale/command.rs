//! Runs a command of tidegate to its end, and measures it.

use std::ffi::OsStr;
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use tidegate_bench::{BenchResult, cpu, gateway};

/// Interval at which the memory of a command is read.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// What a process has used.
#[derive(Clone, Copy, Default)]
pub struct ProcessCost {
    pub cpu_us: f64,
    pub peak_kb: u64,
}

impl ProcessCost {
    pub fn of(pid: u32) -> Self {
        Self { cpu_us: cpu::ticks_us(pid), peak_kb: cpu::peak_resident_kb(pid) }
    }
}

/// Runs the program of `node` with its settings and other arguments, on the first core.
pub fn run(node: &Command, arguments: &[&OsStr]) -> BenchResult<ProcessCost> {
    let mut command = Command::new(node.get_program());
    gateway::copy_environment(node, command.args(arguments));
    let log = tempfile::NamedTempFile::new()?;
    let mut child = gateway::pinned(&command, "0").stdout(Stdio::null()).stderr(log.reopen()?).spawn()?;
    // The process is not reaped yet, so that its CPU time can be read after its end.
    let has_ended = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    let mut peak_kb = 0;
    while waitid(WaitId::Pid(Pid::from_child(&child)), has_ended)?.is_none() {
        peak_kb = peak_kb.max(cpu::peak_resident_kb(child.id()));
        std::thread::sleep(POLL_INTERVAL);
    }
    let cost = ProcessCost { peak_kb, ..ProcessCost::of(child.id()) };
    if child.wait()?.success() {
        return Ok(cost);
    }
    Err(format!("tidegate {arguments:?}: {}", std::fs::read_to_string(log.path())?).into())
}
