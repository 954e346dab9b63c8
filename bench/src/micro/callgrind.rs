//! Counts the instructions of a benchmark: runs this program under callgrind with N rounds and with 2N rounds, and
//! takes the difference.
//!
//! The processes get an empty environment, because its size changes stack addresses, and the seeds of hash tables
//! depend on addresses.

use std::path::Path;
use std::process::{Command, ExitCode, Stdio};

use crate::benchmarks::{MICROBENCHMARKS, Microbenchmark};
use tidegate_bench::BenchResult;

/// First argument with which this program runs the rounds of one benchmark. Name and number of rounds follow.
pub const ROUNDS: &str = "rounds";

/// Returns the installed version of valgrind, for example `valgrind-3.19.0`.
pub fn version() -> BenchResult<String> {
    let output = Command::new("valgrind").arg("--version").output();
    let output =
        output.map_err(|error| format!("cannot run valgrind: {error}: install it with `apt-get install valgrind`"))?;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Returns the number of instructions per operation.
pub fn count(benchmark: &Microbenchmark) -> BenchResult<f64> {
    let folder = tempfile::tempdir()?;
    let once = total(folder.path(), benchmark, benchmark.rounds)?;
    let twice = total(folder.path(), benchmark, 2 * benchmark.rounds)?;
    let more = twice.checked_sub(once).ok_or("invalid count: twice the rounds took fewer instructions")?;
    Ok(more as f64 / (benchmark.rounds * benchmark.operations) as f64)
}

/// Runs the rounds of a benchmark. Called in the process under callgrind.
pub fn run_rounds(name: &str, rounds: u64) -> BenchResult<ExitCode> {
    let benchmark = MICROBENCHMARKS.iter().find(|benchmark| benchmark.name == name).ok_or("unknown benchmark")?;
    let mut round = (benchmark.prepare)()?;
    (0..rounds).for_each(|_| round());
    // The prepared data is not freed, because that is not part of the benchmark.
    std::mem::forget(round);
    Ok(ExitCode::SUCCESS)
}

fn total(folder: &Path, benchmark: &Microbenchmark, rounds: u64) -> BenchResult<u64> {
    let file = folder.join("counts");
    let output = Command::new("valgrind")
        .args(["--tool=callgrind", "--quiet"])
        .arg(format!("--callgrind-out-file={}", file.display()))
        .arg(std::env::current_exe()?)
        .args([ROUNDS, benchmark.name, &rounds.to_string()])
        .env_clear()
        .env("PATH", std::env::var_os("PATH").unwrap_or_default())
        .stdout(Stdio::null())
        .output()?;
    if !output.status.success() {
        return Err(format!("{}: {}", benchmark.name, String::from_utf8_lossy(&output.stderr)).into());
    }
    let text = std::fs::read_to_string(&file)?;
    totals(&text).ok_or_else(|| "callgrind printed no total".into())
}

/// Returns the total from the end of callgrind's output.
fn totals(text: &str) -> Option<u64> {
    text.lines().rev().find_map(|line| line.strip_prefix("totals: ")?.trim().parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_total_is_parsed() {
        assert_eq!(totals("events: Ir\nsummary: 7\nfn=(0)\n16 3\n\ntotals: 1234\n"), Some(1234));
        assert_eq!(totals("events: Ir\n"), None);
    }
}
