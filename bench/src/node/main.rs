//! `tidegate-bench-node`: counts the instructions that the proxy's worker thread executes per request, for one or two
//! builds in the same run.
//!
//! The build runs under callgrind with one worker. The program sends N requests and then 2N over one
//! connection, one at a time. The difference of the two counts, divided by N, is the cost of a request without start,
//! warm-up and dump. With one request at a time, each poll of the worker returns one event, so the counts are
//! reproducible. Only the timers of the worker and of its allocator add more if the run waits for a core, so give the
//! program a high priority on a busy machine.
#![allow(clippy::print_stdout)]

mod callgrind;
mod count;

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use tidegate_bench::baseline::Baseline;
use tidegate_bench::gateway::tidegate;
use tidegate_bench::summary::{median, percentile};
use tidegate_bench::workload::{Workload, name_of};
use tidegate_bench::{BenchResult, cores, valgrind};

const BASELINE: Baseline = Baseline::of_instructions("node-baseline.json", 2.0);

/// Counts the instructions per request of the proxy's worker thread, with callgrind in a running node
#[derive(Parser)]
#[command(name = "tidegate-bench-node")]
struct Options {
    /// The program to measure [default: tidegate in the folder of this program]
    #[arg(long, value_name = "PROGRAM")]
    binary: Option<PathBuf>,
    /// Another build, measured in the same run for comparison
    #[arg(long, value_name = "PROGRAM")]
    before: Option<PathBuf>,
    /// Exit with 1 if plain or limited is 2 % above or 15 % below bench/node-baseline.json
    #[arg(long, conflicts_with = "works")]
    baseline: bool,
    /// Save the counts as the new baseline
    #[arg(long, requires = "baseline")]
    save: bool,
    /// Workloads
    #[arg(long, value_name = "A,B", value_delimiter = ',', default_value = "plain,limited")]
    works: Vec<Workload>,
    /// Number of requests in the warm-up and in the first count; the second count has twice as many
    #[arg(long, value_name = "N", default_value = "500")]
    requests: NonZeroUsize,
    /// Number of processes per build and workload; the result is their median
    #[arg(long, value_name = "N", default_value = "3")]
    runs: NonZeroUsize,
    /// Folder for the worker's profiles, which callgrind_annotate can read
    #[arg(long, value_name = "FOLDER")]
    keep: Option<PathBuf>,
}

fn main() -> BenchResult<ExitCode> {
    let options = Options::parse();
    cores::pin_load()?;
    let mut builds = vec![("now", tidegate::program(options.binary.as_deref())?)];
    if let Some(before) = &options.before {
        builds.insert(0, ("before", tidegate::program(Some(before))?));
    }

    println!("instructions per request, {}", valgrind::version()?);
    println!("| work | build | worker | range | change | other threads |\n|---|---|--:|--:|--:|--:|");
    let names: Vec<_> = options.works.iter().map(name_of).collect();
    let mut counted = Vec::new();
    for (name, &workload) in names.iter().zip(&options.works) {
        counted.push((name.as_str(), print_rows(workload, &builds, &options)?));
    }

    if options.baseline && !BASELINE.check(&counted, options.save)? {
        return Ok(ExitCode::FAILURE);
    }
    Ok(ExitCode::SUCCESS)
}

/// Counts a workload on the builds in turn, and prints a row for each. Returns the worker's median in the last build.
fn print_rows(workload: Workload, builds: &[(&str, PathBuf)], options: &Options) -> BenchResult<f64> {
    let name = name_of(&workload);
    let mut costs = vec![Vec::new(); builds.len()];
    for run in 0..options.runs.get() {
        for ((build, program), costs) in builds.iter().zip(&mut costs) {
            let profile = options.keep.as_ref().map(|folder| folder.join(format!("{name}-{build}-{run}")));
            let cost = count::per_request(program, workload, options.requests.get(), profile.as_deref());
            costs.push(cost.map_err(|error| format!("{name}, build {build}: {error}"))?);
        }
    }

    let mut previous: Option<f64> = None;
    for ((build, _), costs) in builds.iter().zip(&costs) {
        let counts = costs.iter().map(|cost| cost.worker);
        let [least, worker, most] = [0, 50, 100].map(|percent| percentile(counts.clone(), percent));
        let change = previous.map(|before| format!("{:+.2} %", (worker / before - 1.0) * 100.0)).unwrap_or_default();
        let others = median(costs.iter().map(|cost| cost.others));
        println!("| {name} | {build} | {worker:.0} | {least:.0} to {most:.0} | {change} | {others:.0} |");
        previous = Some(worker);
    }
    Ok(previous.ok_or("no build was counted")?)
}
