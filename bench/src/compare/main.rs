//! `tidegate-bench-compare`: compares CPU time per request and latency of tidegate and other gateways, with the same
//! backend in the same run.
//!
//! Each gateway has one worker on the first core. Load and backend share the second core, so they take no CPU time from
//! the gateway. The CPU time is the user and system time of the gateway's processes, divided by the number of
//! successful requests.
//!
//! Rounds of the gateways are interleaved, and ratios are calculated within each round, because the speed of a machine
//! changes over time. Each round starts new processes: depending on its memory layout, a process is up to 10 % faster
//! or slower than another one of the same program, for its whole life.
#![allow(clippy::print_stdout)]

mod h2load;
mod options;
mod results_file;
mod round;
mod table;

use std::time::Duration;

use clap::Parser;
use tidegate_bench::event_loop::EventLoop;
use tidegate_bench::gateway::{self, GatewayProgram};
use tidegate_bench::workload::{WORKLOADS, Workload, WorkloadKind};
use tidegate_bench::{BenchResult, cpu};

use crate::options::CompareOptions;
use crate::results_file::ResultsFile;
use crate::round::{RoundResult, WorkloadSender};
use crate::table::GatewayResults;

/// Finds a gateway. Returns `None` if it is not installed.
type FindGateway = fn() -> Option<GatewayProgram>;

/// Duration of the warm-up in each round, as a fraction of a measurement.
const WARM_UP_FRACTION: f64 = 0.5;
/// Rate for the latency measurement, as a fraction of the maximum rate of the first gateway.
const LATENCY_RATE_FRACTION: f64 = 0.5;

fn main() -> BenchResult<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let options = CompareOptions::parse();
    cpu::pin_to(1)?;
    let programs = programs(&options)?;
    let versions: Vec<_> = programs.iter().map(|program| (program.name.clone(), program.version.clone())).collect();
    let mut results_file = ResultsFile::create(&options.runs_folder()?, &arguments, &versions)?;
    println!(
        "{} rounds, {:?} per measurement; raw results in {}",
        options.rounds,
        options.duration,
        results_file.path.display()
    );
    for (name, version) in versions {
        println!("  {name}: {version}");
    }
    for workload in WORKLOADS.iter().filter(|workload| options.includes_workload(workload.name)) {
        compare(workload, &programs, &options, &mut results_file)?;
    }
    Ok(())
}

/// Returns the selected gateways that are installed, nginx first, because ratios refer to the first one.
fn programs(options: &CompareOptions) -> BenchResult<Vec<GatewayProgram>> {
    let finders: [(&str, FindGateway); 5] = [
        ("nginx", gateway::nginx::find),
        ("haproxy", gateway::haproxy::find),
        ("caddy", gateway::caddy::find),
        ("envoy", gateway::envoy::find),
        ("pingora", gateway::pingora::find),
    ];
    let mut programs = Vec::new();
    for (name, find) in finders.into_iter().filter(|(name, _)| options.includes_gateway(name)) {
        match find() {
            Some(program) => programs.push(program),
            None => println!("{name} is not installed and will be omitted: see bench/README.md for the installation"),
        }
    }
    if options.includes_gateway("tidegate") {
        programs.push(gateway::tidegate::find("tidegate", options.tidegate.clone())?);
    }
    if let Some(before) = &options.before {
        programs.push(gateway::tidegate::find("before", Some(before.clone()))?);
    }
    Ok(programs)
}

/// Runs all rounds of one workload and prints its table. A gateway that fails is omitted from the remaining rounds.
fn compare(
    workload: &Workload,
    programs: &[GatewayProgram],
    options: &CompareOptions,
    results_file: &mut ResultsFile,
) -> BenchResult<()> {
    let h2load = h2load::find();
    println!("\n{} ({}; {} connections)", workload.title, workload.name, workload.connections);
    if workload.kind == WorkloadKind::Http2 && h2load.is_none() {
        println!("h2load is not installed, the workload is omitted: install the package nghttp2-client");
        return Ok(());
    }
    let mut event_loop = EventLoop::open(workload.response_len)?;
    workload.set_response(&mut event_loop);
    let sender = WorkloadSender { workload, requests: workload.requests(), h2load: h2load.as_deref() };
    let mut gateways: Vec<_> =
        programs.iter().map(|program| (program, GatewayResults { name: &program.name, rounds: Vec::new() })).collect();
    let mut rate = None;
    for round in 0..options.rounds.get() {
        let mut remaining = Vec::new();
        for (program, mut results) in gateways {
            match run_round(program, &sender, &mut rate, options.duration, &mut event_loop) {
                Ok(round_result) => {
                    results_file.write_round(workload.name, &program.name, round, rate, &round_result)?;
                    results.rounds.push(round_result);
                    remaining.push((program, results));
                }
                Err(error) => println!("{} failed and is omitted: {error}", program.name),
            }
        }
        gateways = remaining;
    }
    let results: Vec<_> = gateways.into_iter().map(|(_, results)| results).collect();
    println!(
        "percentiles at {:.0} requests/s; load and backend: {:.1} us/req",
        rate.unwrap_or_default(),
        load_us(&results)
    );
    table::print(&results);
    Ok(())
}

/// Runs one round of one gateway: start, warm-up and measurement. The first warm-up of all determines the rate for the
/// latency measurement.
fn run_round(
    program: &GatewayProgram,
    sender: &WorkloadSender<'_>,
    rate: &mut Option<f64>,
    duration: Duration,
    event_loop: &mut EventLoop,
) -> BenchResult<RoundResult> {
    let gateway = program.start(sender.workload, event_loop)?;
    let load_result = sender.send(&gateway, None, duration.mul_f64(WARM_UP_FRACTION), event_loop)?;
    if load_result.failed > 0 || load_result.succeeded == 0 {
        return Err(format!(
            "{} requests failed in the warm-up, {} succeeded",
            load_result.failed, load_result.succeeded
        )
        .into());
    }
    let rate =
        *rate.get_or_insert((load_result.succeeded as f64 / load_result.seconds * LATENCY_RATE_FRACTION).round());
    sender.measure(&gateway, rate, duration, event_loop)
}

/// Returns the CPU time in microseconds that load and backend used per request in the first round of the first gateway.
fn load_us(results: &[GatewayResults<'_>]) -> f64 {
    results.first().and_then(|results| results.rounds.first()).map_or(f64::NAN, |round| round.load_us)
}
