//! `tidegate-bench-compare`: compares CPU time per request and latency of tidegate and other gateways, with the same
//! backend in the same run.
//!
//! All gateways run at the same time on the first core, with one worker each, so that the noise of the machine hits them
//! alike. Load and backend share the second core. The CPU time is the user and system time of the gateway's processes,
//! divided by the number of successful requests. For its latencies, each gateway then gets a load alone.
//!
//! Ratios are calculated within each round, because the speed of a machine changes over time. Each round starts new
//! processes: depending on its memory layout, a process is faster or slower than another one of the same program, for
//! its whole life.
#![allow(clippy::print_stdout)]

mod free_running;
mod options;
mod results_file;
mod round;
mod table;
mod workers;

use clap::Parser;
use tidegate_bench::event_loop::EventLoop;
use tidegate_bench::gateway::{self, GatewayProgram};
use tidegate_bench::load::{Load, LoadPace};
use tidegate_bench::workload::{WORKLOADS, Workload};
use tidegate_bench::{BenchResult, cpu};

use crate::options::CompareOptions;
use crate::results_file::ResultsFile;
use crate::round::RoundResult;
use crate::table::GatewayResults;

/// Finds a gateway. Returns `None` if it is not installed.
type FindGateway = fn() -> Option<GatewayProgram>;

/// All rounds of one workload.
struct Comparison<'c> {
    workload: &'c Workload,
    options: &'c CompareOptions,
    event_loop: EventLoop,
    results_file: &'c mut ResultsFile,
}

fn main() -> BenchResult<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let options = CompareOptions::parse();
    let cores = std::thread::available_parallelism()?.get();
    cpu::pin_to(1)?;
    let programs = programs(&options)?;
    let versions: Vec<_> = programs.iter().map(|program| (program.name.clone(), program.version.clone())).collect();
    let mut results_file = ResultsFile::create(&options.runs_folder()?, cores, &arguments, &versions)?;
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
        println!("\n{} ({}; {} connections)", workload.title, workload.name, workload.connections);
        let mut event_loop = EventLoop::open(workload.response_len)?;
        workload.set_response(&mut event_loop);
        let mut comparison = Comparison { workload, options: &options, event_loop, results_file: &mut results_file };
        if options.two_workers {
            programs.iter().try_for_each(|program| comparison.of_workers(program, workers::cores(cores)))?;
        } else {
            comparison.of_gateways(&programs)?;
        }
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

impl Comparison<'_> {
    /// Compares gateways, and prints their tables. A gateway that does not start is omitted.
    fn of_gateways(&mut self, programs: &[GatewayProgram]) -> BenchResult<()> {
        let requests = self.workload.requests();
        let pace = if self.options.closed { LoadPace::Closed } else { LoadPace::Volleys };
        let load = self.workload.load(&requests, pace, self.options.duration);
        let mut rows: Vec<_> = programs.iter().map(|program| (program, Vec::new())).collect();
        let mut rate = None;
        for number in 0..self.options.rounds.get() {
            let mut gateways = Vec::new();
            rows.retain(|(program, _)| {
                let started = program.start(self.workload, &mut self.event_loop).map(|gateway| gateways.push(gateway));
                started.inspect_err(|error| println!("{} failed and is omitted: {error}", program.name)).is_ok()
            });
            let warm_up = Load { duration: round::warm_up_time(load.duration), ..load };
            let mut costs = |load: &Load<'_>| {
                round::costs(&gateways, |destinations| match self.options.free_running {
                    true => free_running::send_to_all(destinations, load, &mut self.event_loop),
                    false => self.event_loop.send_to_all(destinations, load),
                })
            };
            costs(&warm_up)?;
            let costs = costs(&load)?;
            for (((program, rounds), gateway), cost) in rows.iter_mut().zip(&gateways).zip(costs) {
                let latency = || round::latency(gateway, &load, &mut rate, &mut self.event_loop);
                let alone = (!self.options.no_latency).then(latency).transpose()?;
                let result = RoundResult { cost, resident_kb: gateway.resident_kb(), alone };
                self.results_file.write_round(self.workload.name, &program.name, number, &result)?;
                rounds.push(result);
            }
            self.event_loop.close_clients();
        }
        let rows = rows.into_iter().map(|(program, rounds)| GatewayResults { name: &program.name, rounds });
        table::print(&rows.collect::<Vec<_>>());
        Ok(())
    }

    /// Compares one build with different numbers of workers, and prints their table.
    fn of_workers(&mut self, program: &GatewayProgram, cores: &str) -> BenchResult<()> {
        let mut rows = workers::SETUPS.map(|(name, ..)| GatewayResults { name, rounds: Vec::new() });
        for number in 0..self.options.rounds.get() {
            let results = workers::round(program, cores, self.workload, self.options.duration, &mut self.event_loop)?;
            for (row, result) in rows.iter_mut().zip(results) {
                let name = format!("{}, {}", program.name, row.name);
                self.results_file.write_round(self.workload.name, &name, number, &result)?;
                row.rounds.push(result);
            }
        }
        println!("{} on the cores {cores}", program.name);
        table::print(&rows);
        Ok(())
    }
}
