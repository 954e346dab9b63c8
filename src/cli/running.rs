//! `tidegate reload` and `tidegate stop`: send signals to the running node.

use std::path::Path;
use std::time::{Duration, Instant};

use crate::cli::command_line::Invocation;
use crate::cli::failure::CommandFailure;
use crate::cli::terminal::print;
use crate::node::process::pid_file;

/// Sends SIGHUP. The node reloads its certificates and reopens its log files.
pub(crate) fn reload(prefix: &Path) -> Result<(), CommandFailure> {
    let pid =
        pid_file::running(prefix).ok_or_else(|| format!("tidegate not running in prefix: {}", prefix.display()))?;
    pid_file::signal(pid, "HUP").map_err(|error| error.to_string())?;
    print("Tidegate reloaded its certificates and log files\n");
    Ok(())
}

/// Sends SIGTERM and waits until the node has stopped, for at most `--timeout` seconds.
pub(crate) fn stop(invocation: &Invocation, prefix: &Path) -> Result<(), CommandFailure> {
    let seconds = seconds(invocation)?;
    let pid = pid_file::running(prefix).ok_or_else(|| format!("tidegate is not running in {}", prefix.display()))?;
    pid_file::signal(pid, "TERM").map_err(|error| error.to_string())?;
    await_end(prefix, pid, seconds)?;
    print("Tidegate stopped\n");
    Ok(())
}

/// Returns the option `--timeout` in seconds. The default of 40 s is longer than the default `drain_timeout` of 30 s.
pub(crate) fn seconds(invocation: &Invocation) -> Result<u64, CommandFailure> {
    let Some(text) = invocation.option("--timeout") else { return Ok(40) };
    text.parse().map_err(|_| format!("--timeout has an invalid value: '{text}' (seconds)").into())
}

/// Waits until the process `pid` has released the prefix, for at most `seconds`.
pub(crate) fn await_end(prefix: &Path, pid: u32, seconds: u64) -> Result<(), CommandFailure> {
    let deadline = Instant::now() + Duration::from_secs(seconds);
    while pid_file::running(prefix) == Some(pid) {
        if Instant::now() >= deadline {
            return Err(format!("still draining after {seconds} s").into());
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}
