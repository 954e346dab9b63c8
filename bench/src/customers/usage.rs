//! Reads what a cluster has used, and turns two readings into rates.

use std::time::Instant;

use tidegate_bench::{BenchResult, cpu};

use crate::cluster::CustomerCluster;
use crate::statements::StatementCounter;

/// The totals of a cluster at one time.
pub struct UsageReading {
    time: Instant,
    /// CPU time of each node, including threads that have ended.
    cpu_us: Vec<f64>,
    /// Disk writes of each node.
    written_bytes: Vec<u64>,
    sent_packets: u64,
    sent_bytes: u64,
    statements: Option<u64>,
}

/// What a cluster has used per second.
pub struct UsageRates {
    /// CPU time of each node.
    pub cpu_ms: Vec<f64>,
    /// Disk writes of the node that wrote most.
    pub written_kb: f64,
    /// Packets to peers, as the mean of the nodes.
    pub sent_packets: f64,
    /// UDP payload of these packets.
    pub sent_kb: f64,
    /// Statements of all nodes. `None` with the embedded store.
    pub statements: Option<f64>,
}

impl UsageReading {
    pub fn of(cluster: &CustomerCluster) -> BenchResult<Self> {
        cluster.require_running()?;
        let (sent_packets, sent_bytes) = cluster.fleet.relay.forwarded_in_total();
        Ok(Self {
            time: Instant::now(),
            cpu_us: cluster.pids().into_iter().map(cpu::ticks_us).collect(),
            written_bytes: cluster.pids().into_iter().map(cpu::written_bytes).collect::<Result<_, _>>()?,
            sent_packets,
            sent_bytes,
            statements: cluster.statements.as_ref().map(StatementCounter::completed),
        })
    }

    pub fn since(&self, earlier: &Self) -> UsageRates {
        let seconds = (self.time - earlier.time).as_secs_f64();
        let nodes = self.cpu_us.len() as f64;
        let rate = |now: u64, before: u64| (now - before) as f64 / seconds;
        let cpu_ms = self.cpu_us.iter().zip(&earlier.cpu_us).map(|(now, before)| (now - before) / 1e3 / seconds);
        let written = self.written_bytes.iter().zip(&earlier.written_bytes).map(|(now, before)| rate(*now, *before));
        UsageRates {
            cpu_ms: cpu_ms.collect(),
            written_kb: written.fold(0.0, f64::max) / 1e3,
            sent_packets: rate(self.sent_packets, earlier.sent_packets) / nodes,
            sent_kb: rate(self.sent_bytes, earlier.sent_bytes) / nodes / 1e3,
            statements: self.statements.zip(earlier.statements).map(|(now, before)| rate(now, before)),
        }
    }
}

impl UsageRates {
    /// Returns the CPU time of all nodes.
    pub fn total_cpu_ms(&self) -> f64 {
        self.cpu_ms.iter().sum()
    }
}

/// Returns the greatest resident memory that a process has had in MB, or 0 if the process has ended.
pub fn peak_mb(pid: u32) -> f64 {
    cpu::peak_resident_kb(pid) as f64 / 1024.0
}
