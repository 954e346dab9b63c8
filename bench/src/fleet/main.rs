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
mod interrupt;
mod measurements;
mod options;

// The tests use the parts of their modules that this program does not.
#[allow(dead_code, clippy::unwrap_used)]
#[path = "../../shared/harness"]
mod harness {
    pub mod claim;
    pub mod clock;
    pub mod fleet;
    pub mod process;
    pub mod relay;
    pub mod signal;
    pub mod time_limits;

    /// `process` names this type. The measured nodes have no database.
    pub mod postgres {
        pub enum Database {}

        impl Database {
            pub fn env(&self) -> Vec<(&'static str, String)> {
                match *self {}
            }
        }
    }
}
#[allow(dead_code, clippy::unwrap_used)]
#[path = "../../shared/scenario"]
mod scenario {
    pub mod client;
    pub mod http2;
    pub mod stream;
}

use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use tidegate_bench::BenchResult;

use crate::harness::fleet::Fleet;
use crate::options::FleetOptions;

fn main() -> BenchResult<ExitCode> {
    let options = FleetOptions::parse();
    interrupt::listen()?;
    let mut fleet = Fleet::for_measurements(&options)?;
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
