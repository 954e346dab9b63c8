//! The command line.

use std::path::PathBuf;

use clap::Parser;
use clap::builder::RangedU64ValueParser;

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
    pub cut_s: u64,
    /// Also create and delete routes and consumers for this time, and print the memory of the nodes
    #[arg(long = "churn", value_name = "S")]
    pub churn_s: Option<u64>,
    /// The nodes' setting tombstones_max, so that a short --churn reaches it
    #[arg(long, value_name = "N")]
    pub tombstones: Option<usize>,
    /// Maximum share of a core that each node may use while the cluster forms
    #[arg(long = "cpu", value_name = "PERCENT")]
    pub cpu_percent: Option<f64>,
    /// Keep the logs of the nodes in this folder
    #[arg(long, value_name = "FOLDER")]
    pub logs: Option<PathBuf>,
    /// The program to measure [default: tidegate in the folder of this program]
    #[arg(long, value_name = "PROGRAM")]
    pub tidegate: Option<PathBuf>,
}

impl FleetOptions {
    pub fn includes(&self, measurement: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|name| name == measurement)
    }
}
