//! `tidegate-bench-fleet`: starts a cluster of many nodes on this machine, and measures how long it takes to form, what
//! it costs while idle, how fast changes spread, and how it recovers from failures.
//!
//! Each node is a process of its own with the embedded store, so its CPU time is exact. All packets between nodes pass
//! the relay of the tests, which delays them. The relay and the requests of this program use the same cores as the
//! nodes.
#![allow(clippy::print_stdout)]

mod cpu_limit;
mod fleet;
mod interrupt;
mod measurements;
mod node;
// The tests use the parts of the relay that this program does not.
#[allow(dead_code, clippy::unwrap_used)]
#[path = "../../shared/harness/relay.rs"]
mod relay;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use clap::builder::RangedU64ValueParser;
use tidegate_bench::BenchResult;

use crate::fleet::Fleet;

const MEASUREMENTS: [&str; 5] = ["idle", "writes", "cut", "kill", "none"];

/// Starts a cluster of many nodes on this machine, and measures its start, idle cost, replication and recovery
#[derive(Parser)]
#[command(name = "tidegate-bench-fleet")]
pub struct FleetOptions {
    /// Number of nodes, 2 to 250
    #[arg(long, value_name = "N", default_value = "35")]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(2..=250))]
    pub nodes: usize,
    /// Round-trip time between nodes
    #[arg(long = "rtt", value_name = "MS", default_value = "100")]
    pub rtt_ms: u64,
    /// Measurements after the start [default: all]
    #[arg(long, value_name = "PARTS", value_delimiter = ',', value_parser = MEASUREMENTS)]
    only: Vec<String>,
    /// Time for which all links are cut
    #[arg(long = "cut", value_name = "S", default_value = "30")]
    cut_s: u64,
    /// Maximum share of a core that each node may use while the cluster forms
    #[arg(long = "cpu", value_name = "PERCENT")]
    cpu_percent: Option<f64>,
    /// Keep the logs of the nodes in this folder
    #[arg(long, value_name = "FOLDER")]
    pub logs: Option<PathBuf>,
    /// The program to measure [default: tidegate in the folder of this program]
    #[arg(long, value_name = "PROGRAM")]
    pub tidegate: Option<PathBuf>,
}

fn main() -> BenchResult<ExitCode> {
    let options = FleetOptions::parse();
    interrupt::listen()?;
    let mut fleet = Fleet::new(&options)?;
    measurements::form(&mut fleet, options.cpu_percent.map(|percent| percent / 100.0))?;
    if options.includes("idle") {
        measurements::idle(&fleet)?;
    }
    if options.includes("writes") {
        measurements::writes(&fleet)?;
    }
    if options.includes("cut") {
        measurements::cut(&fleet, Duration::from_secs(options.cut_s))?;
    }
    if options.includes("kill") {
        measurements::kill(&mut fleet)?;
    }
    Ok(ExitCode::SUCCESS)
}

impl FleetOptions {
    fn includes(&self, measurement: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|name| name == measurement)
    }
}
