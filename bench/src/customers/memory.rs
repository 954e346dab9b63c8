//! The part `memory`: whether the counters of many addresses fit into small machines, and survive a restart.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use tidegate_bench::{BenchResult, interrupt, random};

use crate::addresses;
use crate::bounds::Bounds;
use crate::cgroup::MemoryCgroup;
use crate::cluster::CustomerCluster;
use crate::harness::fleet::node_name;
use crate::harness::process::Node;
use crate::harness::signal::Signal;
use crate::options::CustomersOptions;
use crate::store::StoreTemplate;
use crate::usage::{self, UsageRates, UsageReading};

const NODES: usize = 3;
/// The node that restarts. It is not the seed.
const RESTARTED: usize = NODES - 1;
/// Memory of the Machine of `fly.toml`.
const MACHINE_MB: u64 = 512;
/// Maximum number of addresses whose count is read on each node.
const SAMPLE_LEN_MAX: usize = 3000;
const IDLE_TIME: Duration = Duration::from_secs(30);
/// Maximum time for a regular stop.
const STOP_MAX: Duration = Duration::from_secs(60);
/// Interval at which the memory of a stopping node is read.
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(5);

const PEAK_MAX_MB: f64 = 350.0;
/// Maximum CPU time of an idle node, in percent of a core.
const IDLE_MAX_PERCENT: f64 = 0.5;

struct NodeResult {
    peak_mb: f64,
    /// The monthly counts of the sampled addresses. Each should be 1.
    counts: Vec<u64>,
    idle_percent: f64,
}

pub fn measure(
    program: &Path,
    backend: SocketAddr,
    options: &CustomersOptions,
    bounds: &mut Bounds,
) -> BenchResult<()> {
    let template = StoreTemplate::new(program, 0, options.postgres)?;
    // Declared before the cluster, so that the nodes end before their cgroups are removed.
    let cgroups = create_cgroups();
    let mut cluster = CustomerCluster::new(&template, NODES, backend)?;
    for (cgroup, node) in cgroups.iter().zip(&mut cluster.fleet.nodes) {
        cgroup.confine(node);
    }
    addresses::trust_header(&mut cluster);
    cluster.start()?;
    addresses::add_service(&cluster, &["hour", "day", "month"])?;

    fill(&cluster, options)?;
    let stopped_peak_mb = stop(&mut cluster.fleet.nodes[RESTARTED])?;
    cluster.start_again(RESTARTED)?;
    interrupt::sleep(addresses::SETTLE_TIME)?;
    let counts = sample_counts(&cluster, options.addresses)?;
    let idle = idle_usage(&cluster)?;

    let mut peaks_mb: Vec<f64> = cluster.pids().into_iter().map(usage::peak_mb).collect();
    peaks_mb[RESTARTED] = peaks_mb[RESTARTED].max(stopped_peak_mb);
    let result = |(node, counts): (usize, Vec<u64>)| NodeResult {
        peak_mb: peaks_mb[node],
        counts,
        idle_percent: idle.cpu_ms[node] / 10.0,
    };
    let results: Vec<NodeResult> = counts.into_iter().enumerate().map(result).collect();
    report(&results, bounds);
    if let Some(statements) = idle.statements {
        println!("\nidle: {:.0} statements an hour", statements * 3600.0);
    }
    Ok(())
}

/// Returns a cgroup for each node, or none if they cannot be created.
fn create_cgroups() -> Vec<MemoryCgroup> {
    let created = (0..NODES).map(|node| MemoryCgroup::create(&node_name(node), MACHINE_MB << 20)).collect();
    match created {
        Ok(cgroups) => {
            println!("each node is limited to {MACHINE_MB} MB");
            cgroups
        }
        Err(error) => {
            println!("NO MEMORY LIMIT IS ENFORCED: cannot create a cgroup: {error}");
            Vec::new()
        }
    }
}

fn fill(cluster: &CustomerCluster, options: &CustomersOptions) -> BenchResult<()> {
    let mut proxies = cluster.proxies();
    if options.to_one_node {
        proxies.truncate(1);
    }
    let start = Instant::now();
    let sent = addresses::send_one_each(&proxies, options.addresses);
    // The end of a node explains a failed request better than the error of its connection.
    cluster.require_running()?;
    sent?;
    println!("{} addresses in {:.1} s", options.addresses, start.elapsed().as_secs_f64());
    Ok(())
}

/// Stops a node regularly. Returns its peak memory in MB, which includes the stop.
fn stop(node: &mut Node) -> BenchResult<f64> {
    let start = Instant::now();
    let mut peak_mb = usage::peak_mb(node.pid());
    node.signal(Signal::TERM);
    while start.elapsed() < STOP_MAX {
        let current_mb = usage::peak_mb(node.pid());
        if current_mb == 0.0 {
            break;
        }
        peak_mb = current_mb;
        interrupt::sleep(STOP_POLL_INTERVAL)?;
    }
    match node.wait_for_exit(STOP_MAX) {
        Some(0) => Ok(peak_mb),
        code => Err(format!("the stopped node ended with the code {code:?}, at a peak of {peak_mb:.0} MB").into()),
    }
}

/// Returns the monthly counts of random addresses on each node. The samples are disjoint, because a query also counts.
fn sample_counts(cluster: &CustomerCluster, address_count: usize) -> BenchResult<Vec<Vec<u64>>> {
    cluster.require_running()?;
    let order = random::order(address_count);
    let samples = order.chunks(SAMPLE_LEN_MAX.min(address_count / NODES));
    cluster.proxies().into_iter().zip(samples).map(|(proxy, sample)| addresses::monthly_counts(proxy, sample)).collect()
}

fn idle_usage(cluster: &CustomerCluster) -> BenchResult<UsageRates> {
    interrupt::sleep(addresses::SETTLE_TIME)?;
    let before = UsageReading::of(cluster)?;
    interrupt::sleep(IDLE_TIME)?;
    Ok(UsageReading::of(cluster)?.since(&before))
}

fn report(results: &[NodeResult], bounds: &mut Bounds) {
    println!(
        "\n| node | peak, MB | sampled | lost | counted too often | idle, % of a core |\n|---|--:|--:|--:|--:|--:|"
    );
    for (node, NodeResult { peak_mb, counts, idle_percent }) in results.iter().enumerate() {
        let name = node_name(node);
        let note = if node == RESTARTED { ", restarted" } else { "" };
        let lost = counts.iter().filter(|count| **count == 0).count();
        let excessive = counts.iter().filter(|count| **count > 1).count();
        println!("| {name}{note} | {peak_mb:.0} | {} | {lost} | {excessive} | {idle_percent:.2} |", counts.len());
    }

    let peak_mb = results.iter().map(|result| result.peak_mb).fold(0.0, f64::max);
    let wrong = results.iter().flat_map(|result| &result.counts).filter(|count| **count != 1).count();
    let idle_percent = results.iter().map(|result| result.idle_percent).fold(0.0, f64::max);
    bounds.require("peak of a node, MB", peak_mb, PEAK_MAX_MB);
    bounds.require("wrong monthly counts", wrong as f64, 0.0);
    bounds.compare("idle node, % of a core", idle_percent, IDLE_MAX_PERCENT);
}
