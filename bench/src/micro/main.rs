//! `tidegate-bench-micro`: counts the instructions of functions on the request path and compares them with a baseline
//! in the repository. Instruction counts are reproducible, unlike times.
//!
//! Each benchmark runs in its own process under valgrind, once with some rounds and once with twice as
//! many. The difference contains the rounds only, without the preparation.
//!
//! Marking the measured region by client requests of valgrind would need `unsafe`, and selecting it by function name
//! would need a build without inlining.
#![allow(clippy::print_stdout)]

mod benchmarks;
mod configuration;
mod requests;
mod rounds;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use tidegate_bench::baseline::Baseline;
use tidegate_bench::{BenchResult, valgrind};

use crate::benchmarks::{MICROBENCHMARKS, Microbenchmark};

const BASELINE: Baseline = Baseline::of_instructions("micro-baseline.json", 5.0);
/// The first benchmark of each row takes at most this many times the instructions of the second.
const RATIOS: [(&str, &str, f64); 2] = [
    (benchmarks::MATCH_MANY, benchmarks::MATCH_FEW, 3.0),
    (benchmarks::MATCH_EXPRESSIONS, benchmarks::MATCH_THOUSANDS, 2.0),
];

/// Counts the instructions of functions on the request path, and compares them with bench/micro-baseline.json
#[derive(Parser)]
#[command(name = "tidegate-bench-micro", disable_help_subcommand = true)]
#[command(
    after_help = "The exit code is 1 if a count is 5 % above or 15 % below the baseline, or exceeds another limit."
)]
struct MicroOptions {
    /// Save the counts as the new baseline
    #[arg(long)]
    save: bool,
    /// Run only benchmarks with this word in their name; --save then changes only their counts
    #[arg(long, value_name = "WORD")]
    only: Option<String>,
    #[command(subcommand)]
    internal: Option<InternalCommand>,
}

#[derive(Subcommand)]
enum InternalCommand {
    /// Runs the rounds of one benchmark, in the process under valgrind.
    #[command(name = rounds::ROUNDS, hide = true)]
    Rounds { name: String, rounds: u64 },
}

fn main() -> BenchResult<ExitCode> {
    let MicroOptions { save, only, internal } = MicroOptions::parse();
    if let Some(InternalCommand::Rounds { name, rounds }) = internal {
        return rounds::run(&name, rounds);
    }
    let only = only.unwrap_or_default();
    let benchmarks: Vec<&Microbenchmark> =
        MICROBENCHMARKS.iter().filter(|benchmark| benchmark.name.contains(&only)).collect();
    if benchmarks.is_empty() {
        return Err("no benchmark has the word of --only in its name".into());
    }
    println!("instructions per operation, {}", valgrind::version()?);
    let mut counted = Vec::new();
    for benchmark in benchmarks {
        counted.push((benchmark.name, rounds::count(benchmark)?));
    }

    let agrees = BASELINE.check(&counted, save)?;
    let scales = print_ratios(&counted);
    Ok(if agrees && scales { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Prints the [`RATIOS`] whose benchmarks were counted. Returns whether all are within their limits.
fn print_ratios(counted: &[(&str, f64)]) -> bool {
    let of = |name: &str| counted.iter().find(|(other, _)| *other == name).map(|(_, count)| *count);
    let mut are_within_limits = true;
    for (name, reference, max) in RATIOS {
        let Some((count, reference_count)) = of(name).zip(of(reference)) else { continue };
        let ratio = count / reference_count;
        let result = if ratio <= max { "ok" } else { "EXCEEDED" };
        println!("{name}: {ratio:.2} times the instructions of {reference}, at most {max}: {result}");
        are_within_limits &= ratio <= max;
    }
    are_within_limits
}
