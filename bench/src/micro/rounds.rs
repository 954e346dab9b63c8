//! Counts the instructions of a benchmark: runs this program under valgrind with N rounds and with 2N rounds, and
//! takes the difference.

use std::process::{Command, ExitCode};

use tidegate_bench::BenchResult;
use tidegate_bench::valgrind::InstructionCounter;

use crate::benchmarks::{MICROBENCHMARKS, Microbenchmark};

/// First argument with which this program runs the rounds of one benchmark. Name and number of rounds follow.
pub const ROUNDS: &str = "rounds";

/// Returns the number of instructions per operation.
pub fn count(benchmark: &Microbenchmark) -> BenchResult<f64> {
    let (once, twice) = std::thread::scope(|scope| {
        let once = scope.spawn(|| total(benchmark, benchmark.rounds));
        let twice = total(benchmark, 2 * benchmark.rounds);
        (once.join(), twice)
    });
    let once = once.map_err(|_| "a counting thread panicked")??;
    let more = twice?.checked_sub(once).ok_or("invalid count: twice the rounds took fewer instructions")?;
    Ok(more as f64 / (benchmark.rounds * benchmark.operations) as f64)
}

/// Runs the rounds of a benchmark. Called in the process under valgrind.
pub fn run(name: &str, rounds: u64) -> BenchResult<ExitCode> {
    let benchmark = MICROBENCHMARKS.iter().find(|benchmark| benchmark.name == name).ok_or("unknown benchmark")?;
    let mut round = (benchmark.prepare)()?;
    (0..rounds).for_each(|_| round());
    // The prepared data is not freed, because that is not part of the benchmark.
    std::mem::forget(round);
    Ok(ExitCode::SUCCESS)
}

fn total(benchmark: &Microbenchmark, rounds: u64) -> BenchResult<u64> {
    let counter = InstructionCounter::new()?;
    let tool = counter.tool();
    let mut command = Command::new(&tool[0]);
    command.args(&tool[1..]).arg(std::env::current_exe()?);
    let output = command.args([ROUNDS, benchmark.name, &rounds.to_string()]).output()?;
    if !output.status.success() {
        return Err(format!("{}: {}", benchmark.name, String::from_utf8_lossy(&output.stderr)).into());
    }
    counter.total()
}
