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
mod gateways;
mod round;
mod table;

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use tidegate_bench::event_loop::EventLoop;
use tidegate_bench::gateway::tidegate;
use tidegate_bench::harness::tools;
use tidegate_bench::load::{Load, LoadPace};
use tidegate_bench::workload::{Workload, name_of};
use tidegate_bench::{BenchResult, cores};

use crate::gateways::GatewayProgram;
use crate::table::GatewayResults;

/// nginx is the first, because ratios refer to the first one.
const GATEWAYS: [&str; 3] = ["nginx", "haproxy", "tidegate"];

/// Compares CPU time per request and latency of tidegate, nginx and HAProxy
#[derive(Parser)]
#[command(name = "tidegate-bench-compare")]
struct Options {
    /// Workloads
    #[arg(long, value_name = "A,B", value_delimiter = ',', default_value = "plain,limited,typical")]
    works: Vec<Workload>,
    /// Gateways
    #[arg(long, value_name = "A,B", value_delimiter = ',', value_parser = GATEWAYS, default_values = GATEWAYS)]
    peers: Vec<String>,
    /// Number of rounds, each with new processes
    #[arg(long, value_name = "N", default_value = "7")]
    rounds: NonZeroUsize,
    /// Duration of each measurement. A round measures the CPU time of all gateways at once, then the latency of each
    #[arg(long, value_name = "S", default_value = "2", value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// Measure only the CPU time
    #[arg(long)]
    no_latency: bool,
    /// Give each gateway its own process of wrk, instead of equal volleys
    #[arg(long)]
    free_running: bool,
    /// The program to measure [default: tidegate in the folder of this program]
    #[arg(long, value_name = "PROGRAM")]
    tidegate: Option<PathBuf>,
    /// Another build of tidegate, listed as `before`
    #[arg(long, value_name = "PROGRAM")]
    before: Option<PathBuf>,
}

fn main() -> BenchResult<()> {
    let options = Options::parse();
    cores::pin_load()?;
    let programs = programs(&options)?;
    for program in &programs {
        println!("{}: {}", program.name, program.version()?);
    }
    for &workload in &options.works {
        println!("\n{}, {} connections", name_of(&workload), workload.connections());
        table::print(&compare(&programs, workload, &options)?);
    }
    Ok(())
}

fn programs(options: &Options) -> BenchResult<Vec<GatewayProgram>> {
    let mut programs = Vec::new();
    for name in GATEWAYS.into_iter().filter(|name| options.peers.iter().any(|peer| peer == name)) {
        let path = if name == "tidegate" {
            tidegate::program(options.tidegate.as_deref())?
        } else {
            tools::find(name).ok_or_else(|| format!("{name} is not installed: install it, or omit it from --peers"))?
        };
        programs.push(GatewayProgram { name, path });
    }
    if let Some(before) = &options.before {
        programs.push(GatewayProgram { name: "before", path: tidegate::program(Some(before))? });
    }
    Ok(programs)
}

/// Runs all rounds of a workload.
fn compare(programs: &[GatewayProgram], workload: Workload, options: &Options) -> BenchResult<Vec<GatewayResults>> {
    let mut event_loop = EventLoop::open(workload.response_len())?;
    let load = Load::of(workload);
    let duration = Duration::from_secs(options.seconds);
    let mut rows: Vec<_> = programs.iter().map(|program| GatewayResults::new(program.name)).collect();
    let mut rate = None;

    for _ in 0..options.rounds.get() {
        let gateways = programs.iter().map(|program| program.start(workload, event_loop.backend));
        let gateways = gateways.collect::<BenchResult<Vec<_>>>()?;
        let costs = round::costs(&gateways, duration, |destinations, duration| {
            if options.free_running {
                free_running::send(destinations, workload, duration, &mut event_loop)
            } else {
                event_loop.send(destinations, &load, LoadPace::Volleys, duration)
            }
        })?;
        for ((row, gateway), cost) in rows.iter_mut().zip(&gateways).zip(costs) {
            row.costs.push(cost);
            if !options.no_latency {
                row.latencies.push(round::latency(gateway, &load, duration, &mut rate, &mut event_loop)?);
            }
        }
        event_loop.close_clients();
    }
    Ok(rows)
}
