//! `tidegate-bench-customers`: measures what shared limits cost in a cluster of real nodes with many customers, and
//! whether their counts survive restarts.
#![allow(clippy::print_stdout)]

mod addresses;
mod backend;
mod bounds;
mod cgroup;
mod clients;
mod cluster;
mod cost;
mod crash;
#[path = "../fleet/fleet.rs"]
mod fleet;
#[path = "../fleet/harness.rs"]
mod harness;
mod memory;
mod options;
mod profiler;
#[path = "../fleet/scenario.rs"]
mod scenario;
mod schedule;
mod statements;
mod store;
mod usage;
mod workloads;

use std::process::ExitCode;

use clap::Parser;
use rustix::process::{Resource, getrlimit, setrlimit};
use tidegate_bench::gateway::tidegate;
use tidegate_bench::{BenchResult, interrupt};

use crate::bounds::Bounds;
use crate::options::{CustomersOptions, Part};

fn main() -> BenchResult<ExitCode> {
    let options = CustomersOptions::parse();
    let program = tidegate::program(options.tidegate.clone())?;
    interrupt::listen()?;
    raise_file_limit()?;
    let backend = backend::start()?;

    let mut bounds = Bounds::default();
    match options.part {
        Part::Cost => cost::measure(&program, backend, &options, &mut bounds)?,
        Part::Memory => memory::measure(&program, backend, &options, &mut bounds)?,
        Part::Crash => crash::measure(&program, backend, &options, &mut bounds)?,
    }
    bounds.print();
    Ok(if options.check && bounds.is_missed() { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// Allows as many open files as the hard limit does: the connections to all nodes can exceed the usual 1,024.
fn raise_file_limit() -> BenchResult<()> {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    Ok(setrlimit(Resource::Nofile, limit)?)
}
