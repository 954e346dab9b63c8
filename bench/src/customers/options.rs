//! The command line.

use std::path::PathBuf;

use clap::builder::RangedU64ValueParser;
use clap::{Parser, ValueEnum};

use crate::addresses::ADDRESSES_MAX;
use crate::workloads::CustomerWorkload;

/// Measures what shared limits cost in a cluster of real nodes with many customers
#[derive(Parser)]
#[command(name = "tidegate-bench-customers")]
pub struct CustomersOptions {
    /// The measurement
    #[arg(value_enum, default_value = "cost")]
    pub part: Part,
    /// The program to measure [default: tidegate in the folder of this program]
    #[arg(long, value_name = "PROGRAM")]
    pub tidegate: Option<PathBuf>,
    /// Use the scratch database that the variables TIDEGATE_PG_* name, instead of the embedded store
    #[arg(long)]
    pub postgres: bool,
    /// Exit with 1 if a bound on bytes, memory or counts is missed
    #[arg(long)]
    pub check: bool,

    /// Sizes of the clusters, 1 to 100
    #[arg(long, value_name = "N", value_delimiter = ',', default_value = "1,3,12", help_heading = "Cost")]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(1..=100))]
    pub nodes: Vec<usize>,
    /// The workloads [default: all]
    #[arg(long, value_name = "NAMES", value_delimiter = ',', help_heading = "Cost")]
    workloads: Vec<CustomerWorkload>,
    /// Measured time of each row, after the warm-up
    #[arg(long = "duration", value_name = "S", default_value = "15", help_heading = "Cost")]
    #[arg(value_parser = RangedU64ValueParser::<u64>::new().range(1..=3600))]
    pub duration_s: u64,
    /// Also measure key-auth with this other build
    #[arg(long, value_name = "PROGRAM", help_heading = "Cost")]
    pub before: Option<PathBuf>,
    /// First give each measured cluster this number of further monthly counters
    #[arg(long, value_name = "N", default_value = "0", help_heading = "Cost")]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(0..=ADDRESSES_MAX))]
    pub stored: usize,
    /// Record the first node of each row with perf, into this folder
    #[arg(long, value_name = "FOLDER", help_heading = "Cost")]
    pub profile: Option<PathBuf>,

    /// Number of client addresses
    #[arg(long, value_name = "N", default_value = "1000000", help_heading = "Memory")]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(3..=ADDRESSES_MAX))]
    pub addresses: usize,
    /// Send all requests to the first node
    #[arg(long, help_heading = "Memory")]
    pub to_one_node: bool,
}

#[derive(Clone, Copy, ValueEnum)]
pub enum Part {
    /// CPU time, traffic, disk writes, statements and memory of limits, beside key-auth alone
    Cost,
    /// Memory and counts with many client addresses and a restart, and the idle CPU time afterwards
    Memory,
    /// Requests admitted in a window in which a node is killed
    Crash,
}

impl CustomersOptions {
    pub fn workloads(&self) -> &[CustomerWorkload] {
        if self.workloads.is_empty() { CustomerWorkload::value_variants() } else { &self.workloads }
    }
}
