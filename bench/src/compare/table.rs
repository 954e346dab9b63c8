//! Prints the results of a workload as tables of medians and ratios.

use tidegate_bench::summary::{median, percentile};

use crate::round::{LatencyResult, LoadCost};

/// The results of one gateway, by round.
pub struct GatewayResults {
    name: &'static str,
    pub costs: Vec<LoadCost>,
    pub latencies: Vec<LatencyResult>,
}

impl GatewayResults {
    pub fn new(name: &'static str) -> Self {
        Self { name, costs: Vec::new(), latencies: Vec::new() }
    }
}

pub fn print(rows: &[GatewayResults]) {
    let Some(first) = rows.first() else { return };
    println!("| gateway | µs per request | relative to {} | failed |\n|---|--:|--:|--:|", first.name);
    for GatewayResults { name, costs, .. } in rows {
        let cpu_us = median(costs.iter().map(|cost| cost.cpu_us));
        let ratios = costs.iter().zip(&first.costs).map(|(own, other)| own.cpu_us / other.cpu_us);
        let [least, ratio, most] = [0, 50, 100].map(|percent| percentile(ratios.clone(), percent));
        let failed: usize = costs.iter().map(|cost| cost.failed).sum();
        println!("| {name} | {cpu_us:.1} | {ratio:.3} ({least:.3} to {most:.3}) | {failed} |");
    }

    let Some(LatencyResult { rate, .. }) = first.latencies.first() else { return };
    println!("\n| alone | maximum rate | p50 at {rate}/s, ms | p99, ms | failed |\n|---|--:|--:|--:|--:|");
    for GatewayResults { name, latencies, .. } in rows {
        println!(
            "| {name} | {:.0} | {:.3} | {:.3} | {} |",
            median(latencies.iter().map(|round| round.rate_max)),
            median(latencies.iter().map(|round| round.p50_ms)),
            median(latencies.iter().map(|round| round.p99_ms)),
            latencies.iter().map(|round| round.failed).sum::<usize>()
        );
    }
}
