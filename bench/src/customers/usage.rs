//! Reads what a cluster has used, and turns two readings into rates.

use std::time::{Duration, Instant};

use tidegate_bench::BenchResult;
use tidegate_bench::harness::fleet::Fleet;
use tidegate_bench::harness::gauges;

/// The totals of a cluster at one time.
pub struct UsageReading {
    time: Instant,
    cpu: Duration,
    /// Disk writes of each node.
    written_bytes: Vec<u64>,
    sent_packets: u64,
    sent_bytes: u64,
}

/// What a cluster has used per second.
pub struct UsageRates {
    /// CPU time of all nodes, including threads that have ended.
    pub cpu_ms: f64,
    /// Disk writes of the node that wrote most.
    pub written_kb: f64,
    /// Packets to peers, as the mean of the nodes.
    pub sent_packets: f64,
    /// UDP payload of these packets.
    pub sent_kb: f64,
}

impl UsageReading {
    pub fn of(fleet: &Fleet) -> BenchResult<Self> {
        let mut cpu = Duration::ZERO;
        let mut written_bytes = Vec::new();
        for node in &fleet.nodes {
            let [user, system] = gauges::user_and_system_time(node.pid()).ok_or("a node has ended")?;
            cpu += user + system;
            written_bytes.push(gauges::written_bytes(node.pid()).ok_or("cannot read the disk writes of a node")?);
        }
        let (sent_packets, sent_bytes) = fleet.relay.forwarded_in_total();
        Ok(Self { time: Instant::now(), cpu, written_bytes, sent_packets, sent_bytes })
    }

    pub fn since(&self, earlier: &Self) -> UsageRates {
        let seconds = (self.time - earlier.time).as_secs_f64();
        let nodes = self.written_bytes.len() as f64;
        let rate = |now: u64, before: u64| (now - before) as f64 / seconds;
        let written = self.written_bytes.iter().zip(&earlier.written_bytes).map(|(now, before)| rate(*now, *before));
        UsageRates {
            cpu_ms: (self.cpu - earlier.cpu).as_secs_f64() * 1e3 / seconds,
            written_kb: written.fold(0.0, f64::max) / 1e3,
            sent_packets: rate(self.sent_packets, earlier.sent_packets) / nodes,
            sent_kb: rate(self.sent_bytes, earlier.sent_bytes) / nodes / 1e3,
        }
    }
}
