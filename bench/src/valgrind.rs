//! Counts instructions with the tools of valgrind.

use std::process::Command;

use tempfile::NamedTempFile;

use crate::BenchResult;

/// Counts all instructions of one process, with cachegrind.
pub struct InstructionCounter {
    output: NamedTempFile,
}

impl InstructionCounter {
    pub fn new() -> BenchResult<Self> {
        Ok(Self { output: NamedTempFile::new()? })
    }

    /// Returns a command that runs and counts `command`.
    pub fn wrap(&self, command: &Command) -> Command {
        let output = format!("--cachegrind-out-file={}", self.output.path().display());
        under(command, &["--tool=cachegrind", "--cache-sim=no", "--quiet", &output])
    }

    /// Returns the count, after the process has ended.
    pub fn total(&self) -> BenchResult<u64> {
        let text = std::fs::read_to_string(self.output.path())?;
        summary(&text).ok_or_else(|| "cachegrind wrote no total".into())
    }
}

/// Returns the installed version of valgrind, for example `valgrind-3.19.0`.
pub fn version() -> BenchResult<String> {
    let output = Command::new("valgrind").arg("--version").output();
    let output =
        output.map_err(|error| format!("cannot run valgrind: {error}: install it with `apt-get install valgrind`"))?;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Returns a command that runs `command` under valgrind. Its environment has only the variables of `command` and `PATH`,
/// because the size of the environment changes stack addresses, and the seeds of hash tables depend on addresses.
pub fn under(command: &Command, options: &[&str]) -> Command {
    let mut under = Command::new("env");
    under.arg("-i").arg(format!("PATH={}", std::env::var("PATH").unwrap_or_default()));
    for (name, value) in command.get_envs() {
        if let Some(value) = value {
            under.arg(format!("{}={}", name.to_string_lossy(), value.to_string_lossy()));
        }
    }
    under.arg("valgrind").args(options).arg(command.get_program()).args(command.get_args());
    under
}

fn summary(text: &str) -> Option<u64> {
    text.lines().rev().find_map(|line| line.strip_prefix("summary: ")?.trim().parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_total_is_parsed() {
        assert_eq!(summary("events: Ir\nfn=main\n16 3\nsummary: 1234\n"), Some(1234));
        assert_eq!(summary("events: Ir\n"), None);
    }
}
