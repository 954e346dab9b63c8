//! `tidegate-bench-fleet`: starts a cluster of many nodes on this machine, and measures how long it takes to form, what
//! it costs while idle, how fast changes spread, and how it recovers from failures.
//!
//! Each node is a process of its own with the embedded store, so its CPU time is exact. The fleet is that of the tests,
//! whose relay delays all packets between nodes. The relay and the requests of this program use the same cores as the
//! nodes.
#![allow(clippy::print_stdout)]

mod churn;
mod cpu_limit;
mod fleet;
mod harness;
mod measurements;
mod options;
mod scenario;

use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use tidegate_bench::gateway::tidegate;
use tidegate_bench::{BenchResult, interrupt};

use crate::harness::fleet::{Fleet, node_name};
use crate::options::FleetOptions;

fn main() -> BenchResult<ExitCode> {
    let options = FleetOptions::parse();
    interrupt::listen()?;
    let mut fleet = prepare(&options)?;
    measurements::form(&mut fleet, options.cpu_percent.map(|percent| percent / 100.0))?;
    if options.includes("idle") {
        measurements::idle(&fleet)?;
    }
    if options.includes("writes") {
        measurements::writes(&fleet)?;
    }
    if let Some(churn_s) = options.churn_s {
        churn::measure(&fleet, Duration::from_secs(churn_s))?;
    }
    if options.includes("cut") {
        measurements::cut(&fleet, Duration::from_secs(options.cut_s))?;
    }
    if options.includes("kill") {
        measurements::kill(&mut fleet)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Prepares the nodes without starting them.
fn prepare(options: &FleetOptions) -> BenchResult<Fleet> {
    let program = tidegate::program(options.tidegate.clone())?;
    let mut fleet = Fleet::for_measurements(&program, options.nodes, Duration::from_millis(options.rtt_ms));
    for (number, node) in fleet.nodes.iter_mut().enumerate() {
        if let Some(tombstones) = options.tombstones {
            node.change_setting("tombstones_max", &tombstones.to_string());
        }
        if let Some(folder) = &options.logs {
            std::fs::create_dir_all(folder)?;
            let log = folder.canonicalize()?.join(format!("{}.log", node_name(number)));
            std::fs::write(&log, "")?;
            std::os::unix::fs::symlink(log, node.log_path())?;
        }
    }
    Ok(fleet)
}
