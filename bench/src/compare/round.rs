//! The measurements of a round: CPU time of gateways under the same load, and the latency of each alone.

use std::ops::Add;
use std::time::Duration;

use tidegate_bench::BenchResult;
use tidegate_bench::cpu::CpuUsage;
use tidegate_bench::event_loop::EventLoop;
use tidegate_bench::gateway::RunningGateway;
use tidegate_bench::load::{Load, LoadDestination, LoadPace, LoadResult};

/// Duration of the warm-up in each round, as a fraction of a measurement.
const WARM_UP_FRACTION: f64 = 0.25;
/// Rate for the latency measurement, as a fraction of the maximum rate of the first gateway.
const LATENCY_RATE_FRACTION: f64 = 0.5;

/// Results of one gateway in one round.
#[derive(Clone, Copy, Default)]
pub struct RoundResult {
    pub cost: LoadCost,
    pub resident_kb: u64,
    /// `None` if latencies are not measured.
    pub alone: Option<LatencyResult>,
}

/// What a gateway has used to answer a load.
#[derive(Clone, Copy, Default)]
pub struct LoadCost {
    pub usage: CpuUsage,
    pub succeeded: usize,
    pub failed: usize,
}

/// Results of a gateway that has the core for itself.
#[derive(Clone, Copy, Default)]
pub struct LatencyResult {
    /// Maximum number of requests per second.
    pub rps: f64,
    /// CPU time of load and backend per request. A high value shows that they limit the rate, and not the gateway.
    pub load_us: f64,
    /// The requests per second at which the following fields were measured.
    pub rate: f64,
    pub p50_us: f64,
    pub p99_us: f64,
    /// CPU time of the gateway per request, in microseconds.
    pub cpu_us: f64,
    pub failed: usize,
}

impl LoadCost {
    /// Returns the CPU time per successful request in microseconds.
    pub fn cpu_us(&self) -> f64 {
        self.usage.total_us / self.succeeded as f64
    }

    /// Returns how many requests a worker of the gateway served, on average, each time the kernel scheduled it.
    pub fn batch(&self) -> f64 {
        self.succeeded as f64 / self.usage.runs
    }
}

impl Add for LoadCost {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            usage: self.usage + other.usage,
            succeeded: self.succeeded + other.succeeded,
            failed: self.failed + other.failed,
        }
    }
}

/// Returns the duration of the warm-up before a measurement.
pub fn warm_up_time(measurement: Duration) -> Duration {
    measurement.mul_f64(WARM_UP_FRACTION)
}

/// Returns the cost of each gateway for the load that `send` sends to all of them at once.
pub fn costs(
    gateways: &[RunningGateway],
    send: impl FnOnce(&[LoadDestination]) -> BenchResult<Vec<LoadResult>>,
) -> BenchResult<Vec<LoadCost>> {
    let destinations = gateways.iter().map(RunningGateway::destination).collect::<BenchResult<Vec<_>>>()?;
    let before: Vec<_> = gateways.iter().map(|gateway| CpuUsage::of(gateway.pid())).collect();
    let results = send(&destinations)?;
    let costs = gateways.iter().zip(before).zip(results).map(|((gateway, before), result)| LoadCost {
        usage: CpuUsage::of(gateway.pid()) - before,
        succeeded: result.succeeded,
        failed: result.failed,
    });
    Ok(costs.collect())
}

/// Measures the maximum rate of one gateway, and its latencies at `rate`. The first call determines that rate.
pub fn latency(
    gateway: &RunningGateway,
    load: &Load<'_>,
    rate: &mut Option<f64>,
    event_loop: &mut EventLoop,
) -> BenchResult<LatencyResult> {
    let destinations = [gateway.destination()?];
    let mut send = |pace, duration| -> BenchResult<_> {
        Ok(event_loop.send_to_all(&destinations, &Load { pace, duration, ..*load })?.pop().unwrap_or_default())
    };
    let own_us = || CpuUsage::of(std::process::id()).total_us;
    let before_us = own_us();
    let closed = send(LoadPace::Closed, load.duration / 2)?;
    let (rps, load_us) = (closed.succeeded as f64 / closed.seconds, (own_us() - before_us) / closed.succeeded as f64);
    let rate = *rate.get_or_insert((rps * LATENCY_RATE_FRACTION).round().max(1.0));
    let before_us = gateway.cpu_us();
    let paced = send(LoadPace::Rate(rate), load.duration)?;
    Ok(LatencyResult {
        rps,
        load_us,
        rate,
        p50_us: paced.percentile_us(0.50),
        p99_us: paced.percentile_us(0.99),
        cpu_us: (gateway.cpu_us() - before_us) / paced.succeeded as f64,
        failed: closed.failed + paced.failed,
    })
}
