//! `tidegate-bench-micro`: counts the instructions of functions on the request path and compares them with a baseline
//! in the repository. Instruction counts are reproducible, unlike times.
//!
//! Each benchmark runs in its own process under valgrind's callgrind, once with some rounds and once with twice as
//! many. The difference contains the rounds only, without the preparation. Two requirements concern time, so the
//! program also measures some times without valgrind.
//!
//! Marking the measured region by client requests of valgrind would need `unsafe`, and selecting it by function name
//! would need a build without inlining.
#![allow(clippy::print_stdout)]

mod baseline;
mod benchmarks;
mod callgrind;
mod choices;
mod configuration;
mod requests;
mod shapes;
mod times;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use tidegate_bench::BenchResult;

use crate::baseline::Baseline;
use crate::benchmarks::{MICROBENCHMARKS, Microbenchmark};

/// Maximum increase over the baseline in percent.
const INCREASE_MAX: f64 = 5.0;
/// The first benchmark of each row takes at most this many times the instructions of the second.
const RATIOS: [(&str, &str, f64); 2] = [
    (benchmarks::MATCH_MANY, benchmarks::MATCH_FEW, times::SCALE_MAX),
    (benchmarks::MATCH_EXPRESSIONS, benchmarks::MATCH_THOUSANDS, 2.0),
];

/// Counts the instructions of functions on the request path, and compares them with bench/micro-baseline.json
#[derive(Parser)]
#[command(name = "tidegate-bench-micro", disable_help_subcommand = true)]
#[command(after_help = "The exit code is 1 if a benchmark exceeds the baseline by over 5 %, or another limit.")]
struct MicroOptions {
    /// Save the counts as the new baseline
    #[arg(long)]
    save: bool,
    /// Run only benchmarks with this word in their name; --save then changes only their counts. `times` runs the
    /// measurements of time, and `shapes` the time of the router by kind and number of routes
    #[arg(long, value_name = "WORD")]
    only: Option<String>,
    /// Omit the measurements of time
    #[arg(long)]
    no_times: bool,
    #[command(subcommand)]
    internal: Option<InternalCommand>,
}

#[derive(Subcommand)]
enum InternalCommand {
    /// Runs the rounds of one benchmark, in the process under callgrind.
    #[command(name = callgrind::ROUNDS, hide = true)]
    Rounds { name: String, rounds: u64 },
}

fn main() -> BenchResult<ExitCode> {
    let MicroOptions { save, only, no_times, internal } = MicroOptions::parse();
    if let Some(InternalCommand::Rounds { name, rounds }) = internal {
        return callgrind::run_rounds(&name, rounds);
    }
    let only = only.unwrap_or_default();
    if only == "shapes" {
        return shapes::measure().map(|()| ExitCode::SUCCESS);
    }
    let benchmarks: Vec<&Microbenchmark> =
        MICROBENCHMARKS.iter().filter(|benchmark| benchmark.name.contains(&only)).collect();
    let mut is_within_limits = instructions(&benchmarks, save)?;
    if !no_times && (only.is_empty() || only == "times") {
        is_within_limits &= times::measure()?;
    }
    Ok(ExitCode::from(u8::from(!is_within_limits)))
}

/// Counts the instructions and compares them with the baseline. Returns whether all benchmarks are within their limits.
fn instructions(benchmarks: &[&Microbenchmark], save: bool) -> BenchResult<bool> {
    let valgrind = callgrind::version()?;
    let mut baseline = Baseline::read()?;
    println!("instructions per operation, {valgrind}; baseline counted with {}", baseline.origin());
    println!("| benchmark | instructions | baseline | change |\n|---|---:|---:|---:|");
    let (mut counted, mut exceeded) = (Vec::new(), Vec::new());
    for benchmark in benchmarks {
        let count = callgrind::count(benchmark)?;
        let before = baseline.of(benchmark.name);
        let change = before.map(|before| (count / before - 1.0) * 100.0);
        let text = |number: Option<f64>| number.map_or_else(|| "none".to_owned(), grouped);
        let change_text = change.map_or_else(|| "new".to_owned(), |change| format!("{change:+.2} %"));
        println!("| {} | {} | {} | {change_text} |", benchmark.name, grouped(count), text(before));
        if let Some(change) = change.filter(|change| *change > INCREASE_MAX) {
            exceeded.push(format!(
                "LIMIT EXCEEDED: {} takes {change:.1} % more instructions than the baseline",
                benchmark.name
            ));
        }
        counted.push((benchmark.name, count));
    }
    let of = |name: &str| counted.iter().find(|(other, _)| *other == name).map(|(_, count)| *count);
    for (name, reference, max) in RATIOS {
        let (Some(count), Some(reference_count)) = (of(name), of(reference)) else { continue };
        let ratio = count / reference_count;
        println!("{name}: {ratio:.2} times the instructions of {reference} (at most {max})");
        if ratio > max {
            exceeded.push(format!("LIMIT EXCEEDED: {name} takes {ratio:.2} times the instructions of {reference}"));
        }
    }
    if save {
        baseline.replace(&counted, &valgrind);
        println!("saved: {}", baseline.write()?.display());
        return Ok(true);
    }
    exceeded.iter().for_each(|line| println!("{line}"));
    Ok(exceeded.is_empty())
}

/// Returns a number with thousands separators, such as `1,234,567`. Numbers below 1,000 have one decimal.
fn grouped(number: f64) -> String {
    if number < 1_000.0 {
        return format!("{number:.1}");
    }
    let digits = format!("{number:.0}");
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_grouped_by_thousands() {
        for (number, expected) in [(0.25, "0.2"), (999.96, "1000.0"), (1_000.4, "1,000"), (12_345_678.0, "12,345,678")]
        {
            assert_eq!(grouped(number), expected);
        }
    }
}
