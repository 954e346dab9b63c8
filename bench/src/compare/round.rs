//! The measurements of a round: CPU time of gateways under the same load, and the latency of each alone.

use std::time::Duration;

use tidegate_bench::BenchResult;
use tidegate_bench::event_loop::EventLoop;
use tidegate_bench::harness::gauges;
use tidegate_bench::load::{Load, LoadDestination, LoadPace, LoadResult};
use tidegate_bench::summary::percentile;

use crate::gateways::RunningGateway;

/// Duration of the warm-up in each round, as a fraction of a measurement.
const WARM_UP_FRACTION: f64 = 0.25;
/// Rate for the latency measurement, as a fraction of the maximum rate of the first gateway.
const LATENCY_RATE_FRACTION: f64 = 0.5;

pub struct LoadCost {
    /// CPU time per successful request.
    pub cpu_us: f64,
    pub failed: usize,
}

/// Results of a gateway that has the core for itself.
pub struct LatencyResult {
    /// Maximum number of requests per second.
    pub rate_max: f64,
    /// The requests per second at which the percentiles were measured.
    pub rate: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub failed: usize,
}

/// Returns the cost of each gateway for the load that `send` sends to all of them at once.
pub fn costs(
    gateways: &[RunningGateway],
    duration: Duration,
    mut send: impl FnMut(&[LoadDestination], Duration) -> BenchResult<Vec<LoadResult>>,
) -> BenchResult<Vec<LoadCost>> {
    let destinations: Vec<_> = gateways.iter().map(|gateway| gateway.destination.clone()).collect();
    send(&destinations, duration.mul_f64(WARM_UP_FRACTION))?;

    let cpu_us = |gateway: &RunningGateway| gauges::cpu_time(gateway.pid).as_secs_f64() * 1e6;
    let before_us: Vec<_> = gateways.iter().map(cpu_us).collect();
    let results = send(&destinations, duration)?;
    let costs = gateways.iter().zip(before_us).zip(results).map(|((gateway, before_us), result)| LoadCost {
        cpu_us: (cpu_us(gateway) - before_us) / result.succeeded as f64,
        failed: result.failed,
    });
    Ok(costs.collect())
}

/// Measures the maximum rate of one gateway, and its latencies at `rate`. The first call determines that rate.
pub fn latency(
    gateway: &RunningGateway,
    load: &Load,
    duration: Duration,
    rate: &mut Option<f64>,
    event_loop: &mut EventLoop,
) -> BenchResult<LatencyResult> {
    let destinations = [gateway.destination.clone()];
    let closed = event_loop.send(&destinations, load, LoadPace::Closed, duration / 2)?.remove(0);
    let rate_max = closed.succeeded as f64 / closed.seconds;

    let rate = *rate.get_or_insert((rate_max * LATENCY_RATE_FRACTION).round().max(1.0));
    let paced = event_loop.send(&destinations, load, LoadPace::Rate(rate), duration)?.remove(0);
    let [p50_ms, p99_ms] = [50, 99].map(|percent| percentile(paced.latencies_ms.iter().copied(), percent));
    Ok(LatencyResult { rate_max, rate, p50_ms, p99_ms, failed: closed.failed + paced.failed })
}
