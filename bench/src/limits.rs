//! `tidegate-bench-limits`: prints the accuracy of the rate limits in the scenarios of `tests/sim/limits/table.rs`.
//!
//! The simulation is the code of the tests, included as modules.

#![allow(clippy::unwrap_used, clippy::print_stderr, clippy::print_stdout)]
#![allow(dead_code)]

#[path = "../shared/sim/calls.rs"]
mod calls;
#[path = "../shared/sim/connections.rs"]
mod connections;
#[path = "../shared/sim/database.rs"]
mod database;
#[path = "../shared/sim/invariants/mod.rs"]
mod invariants;
#[path = "../shared/sim/limits/mod.rs"]
mod limits;
#[path = "../shared/sim/network/mod.rs"]
mod network;
#[path = "../shared/sim/node.rs"]
mod node;
#[path = "../shared/sim/random.rs"]
mod random;
#[path = "../shared/sim/world.rs"]
mod world;

use clap::Parser;
use clap::builder::PossibleValuesParser;

use crate::limits::table::{scenario, scenarios};

/// Large simulations allocate much, and the system's allocator is slower.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Simulates nodes with shared rate limits, and prints the accuracy of each scenario
#[derive(Parser)]
#[command(name = "tidegate-bench-limits", after_help = "TRACE=1 prints every window.")]
struct Options {
    /// Scenarios [default: all]
    #[arg(value_name = "SCENARIO", value_parser = PossibleValuesParser::new(names()))]
    #[arg(default_values = names(), hide_default_value = true)]
    names: Vec<String>,
    /// Seed of the random numbers
    #[arg(long, value_name = "N", default_value = "1")]
    seed: u64,
}

fn main() {
    let options = Options::parse();
    println!("| scenario | mean overshoot | worst window | limit used | bytes/s per node |\n|---|--:|--:|--:|--:|");
    for name in options.names {
        let result = scenario(&name).run(options.seed);
        println!(
            "| {name} | {:.2} % | {:.1} % | {:.1} % | {:.0} |",
            result.mean_overshoot() * 100.0,
            result.worst_overshoot() * 100.0,
            result.mean_utilization() * 100.0,
            result.bytes_per_s,
        );
    }
}

fn names() -> Vec<&'static str> {
    scenarios().iter().map(|scenario| scenario.name).collect()
}
