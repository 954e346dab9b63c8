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

    /// Returns the words that go before the counted command.
    pub fn tool(&self) -> Vec<String> {
        let output = format!("--cachegrind-out-file={}", self.output.path().display());
        tool(&["--tool=cachegrind", "--cache-sim=no", "--quiet", &output])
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

/// Returns the words that run a command under valgrind. The command inherits only `PATH` and settings, because the size
/// of the environment changes stack addresses, and the seeds of hash tables depend on addresses.
pub fn tool(options: &[&str]) -> Vec<String> {
    let mut words = vec!["env".to_owned()];
    for (name, _) in std::env::vars() {
        if name != "PATH" && !name.starts_with("TIDEGATE_") {
            words.push(format!("--unset={name}"));
        }
    }
    words.push("valgrind".to_owned());
    words.extend(options.iter().map(ToString::to_string));
    words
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
