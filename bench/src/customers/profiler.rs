//! Records a process with `perf`.

use std::path::Path;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tidegate_bench::BenchResult;

/// A running `perf record`. It completes its file when it is dropped.
pub struct Profiler(Child);

impl Profiler {
    /// Records into `NAME.data` in `folder`.
    pub fn attach(pid: u32, folder: &Path, name: &str) -> BenchResult<Self> {
        std::fs::create_dir_all(folder)?;
        let mut perf = Command::new("perf");
        // Optimized builds have no frame pointers, so each sample copies the stack.
        perf.args(["record", "--quiet", "--no-buildid-cache", "--freq", "2999", "--call-graph", "dwarf,16384"]);
        perf.arg("--pid").arg(pid.to_string());
        perf.arg("--output").arg(folder.join(format!("{name}.data")));
        let child = perf.stdin(Stdio::null()).spawn().map_err(|error| format!("cannot start perf: {error}"))?;
        Ok(Self(child))
    }
}

impl Drop for Profiler {
    fn drop(&mut self) {
        let _ = kill_process(Pid::from_child(&self.0), Signal::INT);
        let _ = self.0.wait();
    }
}
