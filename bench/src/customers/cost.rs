//! The part `cost`: the resources that a workload needs, and its CPU time relative to key-auth alone.
//!
//! Each row has two new clusters, which get their loads at the same time: one with the workload, and the reference. So
//! the noise of the machine affects both, and neither has counters or background work from an earlier row.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use tidegate_bench::gateway::tidegate;
use tidegate_bench::{BenchResult, interrupt};

use crate::addresses;
use crate::bounds::Bounds;
use crate::clients::Clients;
use crate::cluster::CustomerCluster;
use crate::options::CustomersOptions;
use crate::profiler::Profiler;
use crate::schedule::{self, Population};
use crate::store::StoreTemplate;
use crate::usage::{self, UsageRates, UsageReading};
use crate::workloads::CustomerWorkload;

const CONSUMERS: usize = 20_000;
/// Requests per second to a cluster.
const RATE: usize = 2400;
/// Maximum requests per second and node. The busiest consumer of a region then sends 85, and stays below its limits.
const NODE_RATE_MAX: usize = 800;
const WARM_UP_S: u64 = 5;
const WARM_UP_SEED: u64 = 1;
const SEED: u64 = 2;
/// Delay of the requests above which a row is invalid: they arrived in bursts, or at a lower rate.
const LATE_MAX: Duration = Duration::from_millis(500);
/// Maximum disk writes of a node without a limit, in kB per second.
const WRITTEN_MAX_KB: f64 = 10.0;

const HEADER: &str = "\
| nodes | workload | CPU, ms/s | reference, ms/s | ratio | sent, kB/s | packets/s | disk, kB/s | statements/s | peak, MB | late, ms |
|--:|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|";

/// What all rows of one cluster size have in common.
struct Comparison<'c> {
    options: &'c CustomersOptions,
    reference: &'c StoreTemplate,
    backend: SocketAddr,
    nodes: usize,
}

struct Row {
    measured: UsageRates,
    reference: UsageRates,
    /// Peak memory of the largest measured node.
    peak_mb: f64,
    /// 99th percentile of the delays with which the requests were sent.
    late: Duration,
}

pub fn measure(
    program: &Path,
    backend: SocketAddr,
    options: &CustomersOptions,
    bounds: &mut Bounds,
) -> BenchResult<()> {
    let template = |program: &Path| StoreTemplate::new(program, CONSUMERS, options.postgres);
    let before = options.before.clone().map(|before| template(&tidegate::program(Some(before))?)).transpose()?;
    let current = template(program)?;

    println!("{HEADER}");
    for &nodes in &options.nodes {
        let comparison = Comparison { options, reference: &current, backend, nodes };
        if let Some(before) = &before {
            let row = comparison.print_row("before", before, CustomerWorkload::KeyAuth)?;
            if row.is_on_time() {
                bounds.compare(&format!("key-auth on {nodes}: CPU relative to before"), 1.0 / row.ratio(), 1.0);
            }
        }
        for &workload in options.workloads() {
            let name = workload.name();
            let row = comparison.print_row(&name, &current, workload)?;
            if let Some(ratio_max) = workload.ratio_max(nodes)
                && row.is_on_time()
            {
                bounds.compare(&format!("{name} on {nodes}: CPU relative to key-auth"), row.ratio(), ratio_max);
            }
            if workload == CustomerWorkload::KeyAuth && options.stored == 0 {
                bounds.require(&format!("{name} on {nodes}: kB/s to a disk"), row.measured.written_kb, WRITTEN_MAX_KB);
            }
        }
    }
    Ok(())
}

impl Comparison<'_> {
    /// Measures a workload on the build of `template`, and prints its row.
    fn print_row(&self, name: &str, template: &StoreTemplate, workload: CustomerWorkload) -> BenchResult<Row> {
        let measured = self.start(template, workload, self.options.stored)?;
        let reference = self.start(self.reference, CustomerWorkload::KeyAuth, 0)?;
        let population = Population::new(CONSUMERS / self.nodes, workload == CustomerWorkload::Roaming);
        let row = self.load(name, &measured, &reference, &population)?;
        println!("| {} | {name} | {} |", self.nodes, row.cells().join(" | "));
        Ok(row)
    }

    /// Starts a cluster with the plugins of a workload, and `stored` counters that the workload does not use.
    fn start(
        &self,
        template: &StoreTemplate,
        workload: CustomerWorkload,
        stored: usize,
    ) -> BenchResult<CustomerCluster> {
        let mut cluster = CustomerCluster::new(template, self.nodes, self.backend)?;
        if stored > 0 {
            addresses::trust_header(&mut cluster);
        }
        cluster.start()?;
        cluster.add_service("customers", &workload.plugins())?;
        if workload == CustomerWorkload::Strict {
            cluster.share_strict_limits()?;
        }
        if stored > 0 {
            addresses::add_service(&cluster, &["month"])?;
            addresses::send_one_each(&cluster.proxies(), stored)?;
            interrupt::sleep(addresses::SETTLE_TIME)?;
        }
        Ok(cluster)
    }

    fn load(
        &self,
        name: &str,
        measured: &CustomerCluster,
        reference: &CustomerCluster,
        population: &Population,
    ) -> BenchResult<Row> {
        let proxies = [measured.proxies(), reference.proxies()];
        let rate = RATE.min(NODE_RATE_MAX * self.nodes);
        let warm_up = population.schedule(&proxies, rate, WARM_UP_S, WARM_UP_SEED);
        let arrivals = population.schedule(&proxies, rate, self.options.duration_s, SEED);

        let mut clients = Clients::new(schedule::RUNNING_MAX)?;
        schedule::send(&mut clients, &warm_up)?;
        let attach = |folder| Profiler::attach(measured.pids()[0], folder, &format!("{name}-{}", self.nodes));
        let _profiler = self.options.profile.as_deref().map(attach).transpose()?;

        let measured_before = UsageReading::of(measured)?;
        let reference_before = UsageReading::of(reference)?;
        let late = schedule::send(&mut clients, &arrivals)?;
        clients.finish()?.require(&[200])?;
        Ok(Row {
            measured: UsageReading::of(measured)?.since(&measured_before),
            reference: UsageReading::of(reference)?.since(&reference_before),
            peak_mb: measured.pids().into_iter().map(usage::peak_mb).fold(0.0, f64::max),
            late,
        })
    }
}

impl Row {
    fn ratio(&self) -> f64 {
        self.measured.total_cpu_ms() / self.reference.total_cpu_ms()
    }

    fn is_on_time(&self) -> bool {
        self.late <= LATE_MAX
    }

    fn cells(&self) -> [String; 9] {
        let warning = if self.is_on_time() { "" } else { " OVERLOADED" };
        [
            format!("{:.0}", self.measured.total_cpu_ms()),
            format!("{:.0}", self.reference.total_cpu_ms()),
            format!("{:.2}", self.ratio()),
            format!("{:.1}", self.measured.sent_kb),
            format!("{:.0}", self.measured.sent_packets),
            format!("{:.1}", self.measured.written_kb),
            self.measured.statements.map_or_else(|| "–".to_owned(), |statements| format!("{statements:.1}")),
            format!("{:.0}", self.peak_mb),
            format!("{}{warning}", self.late.as_millis()),
        ]
    }
}
