//! `tidegate-bench-customers`: measures what shared limits cost in a cluster of real nodes with many customers.
//!
//! Each row has two new clusters, which get their loads at the same time: one with the workload, and a reference with
//! key-auth alone. So the noise of the machine affects both, and neither has counters or background work from an earlier
//! row.
#![allow(clippy::print_stdout)]

mod cluster;
mod profiler;
mod schedule;
mod usage;
mod workloads;

use std::path::PathBuf;

use clap::Parser;
use clap::builder::RangedU64ValueParser;
use tidegate_bench::event_loop::{self, EventLoop};
use tidegate_bench::gateway::tidegate;
use tidegate_bench::harness::fleet::Fleet;
use tidegate_bench::load::{self, LoadDestination};
use tidegate_bench::workload::{RESPONSE_LEN, name_of};
use tidegate_bench::{BenchResult, interrupt};

use crate::cluster::ClusterTemplate;
use crate::profiler::Profiler;
use crate::usage::UsageReading;
use crate::workloads::CustomerWorkload;

const WARM_UP_S: u64 = 5;
const WARM_UP_SEED: u64 = 1;
const SEED: u64 = 2;
/// Delay of the requests above which a row is invalid: they arrived in bursts, or at a lower rate.
const LATE_MAX_MS: f64 = 500.0;

const HEADER: &str = "\
| nodes | workload | CPU, ms/s | reference, ms/s | ratio | sent, kB/s | packets/s | disk, kB/s | late, ms |
|--:|---|--:|--:|--:|--:|--:|--:|--:|";

/// Measures what shared limits cost in a cluster of real nodes with many customers
#[derive(Parser)]
#[command(name = "tidegate-bench-customers")]
struct Options {
    /// Sizes of the clusters, 1 to 100
    #[arg(long, value_name = "N", value_delimiter = ',', default_value = "3,12")]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(1..=100))]
    nodes: Vec<usize>,
    /// The workloads
    #[arg(long, value_name = "NAMES", value_delimiter = ',', default_value = "minute,strict,quota")]
    workloads: Vec<CustomerWorkload>,
    /// Measured time of each row, after the warm-up
    #[arg(long = "duration", value_name = "S", default_value = "15")]
    #[arg(value_parser = RangedU64ValueParser::<u64>::new().range(1..=3600))]
    duration_s: u64,
    /// The program to measure [default: tidegate in the folder of this program]
    #[arg(long, value_name = "PROGRAM")]
    tidegate: Option<PathBuf>,
    /// Also measure key-auth with this other build
    #[arg(long, value_name = "PROGRAM")]
    before: Option<PathBuf>,
    /// Record the first node of each row with perf, into this folder
    #[arg(long, value_name = "FOLDER")]
    profile: Option<PathBuf>,
}

fn main() -> BenchResult<()> {
    let options = Options::parse();
    interrupt::listen()?;
    load::raise_file_limit()?;
    let backend = event_loop::spawn_backend(RESPONSE_LEN)?;
    let template = |named| ClusterTemplate::new(tidegate::program(named)?, schedule::CUSTOMERS, backend);
    let current = template(options.tidegate.as_deref())?;
    let before = options.before.as_deref().map(|before| template(Some(before))).transpose()?;

    let mut rows: Vec<_> = options.workloads.iter().map(|workload| (name_of(workload), &current, *workload)).collect();
    if let Some(before) = &before {
        rows.insert(0, ("before".to_owned(), before, CustomerWorkload::KeyAuth));
    }

    println!("{HEADER}");
    for &nodes in &options.nodes {
        for (name, template, workload) in &rows {
            let measured = template.start(nodes, *workload)?;
            let reference = current.start(nodes, CustomerWorkload::KeyAuth)?;
            print_row(name, &measured, &reference, &options)?;
        }
    }
    Ok(())
}

/// Sends the load to both clusters, and prints what they have used.
fn print_row(name: &str, measured: &Fleet, reference: &Fleet, options: &Options) -> BenchResult<()> {
    let nodes = measured.nodes.len();
    let proxies: Vec<LoadDestination> =
        measured.nodes.iter().chain(&reference.nodes).map(|node| node.proxy.into()).collect();
    let load = schedule::load();
    let arrivals = schedule::arrivals(nodes, options.duration_s, SEED);

    let mut clients = EventLoop::open(RESPONSE_LEN)?;
    clients.send_scheduled(&proxies, &load, &schedule::arrivals(nodes, WARM_UP_S, WARM_UP_SEED))?;
    let attach = |folder| Profiler::attach(measured.nodes[0].pid(), folder, &format!("{name}-{nodes}"));
    let _profiler = options.profile.as_deref().map(attach).transpose()?;

    let measured_before = UsageReading::of(measured)?;
    let reference_before = UsageReading::of(reference)?;
    let late_ms = clients.send_scheduled(&proxies, &load, &arrivals)?;
    let used = UsageReading::of(measured)?.since(&measured_before);
    let reference_ms = UsageReading::of(reference)?.since(&reference_before).cpu_ms;

    let warning = if late_ms > LATE_MAX_MS { " OVERLOADED" } else { "" };
    println!(
        "| {nodes} | {name} | {:.0} | {reference_ms:.0} | {:.2} | {:.1} | {:.0} | {:.1} | {late_ms:.0}{warning} |",
        used.cpu_ms,
        used.cpu_ms / reference_ms,
        used.sent_kb,
        used.sent_packets,
        used.written_kb,
    );
    Ok(())
}
