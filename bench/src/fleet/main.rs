//! `tidegate-bench-fleet`: starts a cluster of many nodes on this machine, and measures how long it takes to form, what
//! it costs while idle, how fast changes spread, and how soon it notices a failure.
//!
//! Each node is a process of its own with the embedded store, so its CPU time is exact. The fleet is that of the tests,
//! whose relay delays all packets between nodes. The relay and the requests of this program use the same cores as the
//! nodes.
#![allow(clippy::print_stdout)]

mod measurements;

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::RangedU64ValueParser;
use clap::{Parser, ValueEnum};
use tidegate_bench::gateway::tidegate;
use tidegate_bench::harness::fleet::Fleet;
use tidegate_bench::{BenchResult, interrupt};

const ROUND_TRIP: Duration = Duration::from_millis(100);

/// Starts a cluster of many nodes on this machine, and measures its start, idle cost, replication and failure detection
#[derive(Parser)]
#[command(name = "tidegate-bench-fleet")]
struct Options {
    /// Number of nodes, 2 to 250
    #[arg(long, value_name = "N", default_value = "35")]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(2..=250))]
    nodes: usize,
    /// Measurements after the start
    #[arg(long, value_name = "PARTS", value_delimiter = ',', default_value = "idle,writes,kill")]
    only: Vec<Part>,
    /// The program to measure [default: tidegate in the folder of this program]
    #[arg(long, value_name = "PROGRAM")]
    tidegate: Option<PathBuf>,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Part {
    Idle,
    Writes,
    Kill,
}

fn main() -> BenchResult<()> {
    let options = Options::parse();
    interrupt::listen()?;
    let program = tidegate::program(options.tidegate.as_deref())?;
    let mut fleet = Fleet::for_measurements(&program, options.nodes, ROUND_TRIP);

    measurements::form(&mut fleet)?;
    if options.only.contains(&Part::Idle) {
        measurements::idle(&fleet)?;
    }
    if options.only.contains(&Part::Writes) {
        measurements::writes(&fleet)?;
    }
    if options.only.contains(&Part::Kill) {
        measurements::kill(&mut fleet)?;
    }
    Ok(())
}
