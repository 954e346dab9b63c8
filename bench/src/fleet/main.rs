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

use tidegate_bench::BenchResult;
use tidegate_bench::gateway::tidegate;

use crate::fleet::Fleet;

const USAGE: &str = "\
usage: tidegate-bench-fleet [--nodes N] [--rtt MS] [--only PARTS] [--cut S] [--cpu PERCENT] [--logs FOLDER]
                            [--tidegate PROGRAM]

  --nodes N            number of nodes, 2 to 250 (default: 35)
  --rtt MS             round-trip time between nodes (default: 100)
  --only PARTS         measurements after the start: idle, writes, cut, kill (default: all; `none` for the start only)
  --cut S              time in seconds for which all links are cut (default: 30)
  --cpu PERCENT        maximum share of a core that each node may use while the cluster forms
  --logs FOLDER        keep the logs of the nodes in this folder
  --tidegate PROGRAM   tidegate program to measure (default: the one in the folder of this program)";

const MEASUREMENTS: [&str; 5] = ["idle", "writes", "cut", "kill", "none"];
const NODES: std::ops::RangeInclusive<usize> = 2..=250;

/// Options of the command line.
pub struct FleetOptions {
    pub program: PathBuf,
    pub nodes: usize,
    pub rtt: Duration,
    only: Option<Vec<String>>,
    cut: Duration,
    /// Maximum share of a core for each node, from 0 to 1.
    cpu_share: Option<f64>,
    pub logs: Option<PathBuf>,
}

fn main() -> BenchResult<ExitCode> {
    let Some(options) = options(std::env::args().skip(1))? else {
        println!("{USAGE}");
        return Ok(ExitCode::SUCCESS);
    };
    interrupt::listen()?;
    let mut fleet = Fleet::new(&options)?;
    measurements::form(&mut fleet, options.cpu_share)?;
    if options.includes("idle") {
        measurements::idle(&fleet)?;
    }
    if options.includes("writes") {
        measurements::writes(&fleet)?;
    }
    if options.includes("cut") {
        measurements::cut(&fleet, options.cut)?;
    }
    if options.includes("kill") {
        measurements::kill(&mut fleet)?;
    }
    Ok(ExitCode::SUCCESS)
}

impl FleetOptions {
    fn includes(&self, measurement: &str) -> bool {
        self.only.as_ref().is_none_or(|only| only.iter().any(|name| name == measurement))
    }
}

fn options(mut arguments: impl Iterator<Item = String>) -> BenchResult<Option<FleetOptions>> {
    let (mut program, mut nodes, mut rtt_ms, mut only, mut cut_s, mut cpu_share, mut logs) =
        (None, 35, 100, None, 30, None, None);
    while let Some(argument) = arguments.next() {
        let mut value = || arguments.next().ok_or_else(|| format!("{argument} needs a value\n\n{USAGE}"));
        match argument.as_str() {
            "--nodes" => nodes = value()?.parse()?,
            "--rtt" => rtt_ms = value()?.parse()?,
            "--only" => only = Some(value()?.split(',').map(str::to_owned).collect::<Vec<_>>()),
            "--cut" => cut_s = value()?.parse()?,
            "--cpu" => cpu_share = Some(value()?.parse::<f64>()? / 100.0),
            "--logs" => logs = Some(PathBuf::from(value()?)),
            "--tidegate" => program = Some(PathBuf::from(value()?)),
            "--help" | "-h" => return Ok(None),
            other => return Err(format!("unknown option {other}\n\n{USAGE}").into()),
        }
    }
    if !NODES.contains(&nodes) {
        return Err(format!("the number of nodes must be from {} to {}", NODES.start(), NODES.end()).into());
    }
    if let Some(unknown) = only.iter().flatten().find(|name: &&String| !MEASUREMENTS.contains(&name.as_str())) {
        return Err(format!("unknown measurement {unknown}\n\n{USAGE}").into());
    }
    let (rtt, cut) = (Duration::from_millis(rtt_ms), Duration::from_secs(cut_s));
    Ok(Some(FleetOptions { program: tidegate::program(program)?, nodes, rtt, only, cut, cpu_share, logs }))
}
