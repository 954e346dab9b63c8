//! Prints the results of a workload as tables of medians and ratios.

use tidegate_bench::summary::ValueSummary;

use crate::round::{LatencyResult, LoadCost, RoundResult};

/// The results of one gateway, by round.
pub struct GatewayResults<'r> {
    pub name: &'r str,
    pub rounds: Vec<RoundResult>,
}

/// Gateways that the CPU time is compared with. The reference is the one with the lower median in this run.
const REFERENCE_GATEWAYS: [&str; 2] = ["nginx", "haproxy"];

/// Prints the tables of a workload. Ratios are calculated within each round.
pub fn print(rows: &[GatewayResults<'_>]) {
    let Some(first) = rows.first() else { return };
    print_costs(rows, first);
    if let Some(alone) = first.rounds.first().and_then(|round| round.alone) {
        println!(
            "each alone; percentiles at {:.0} requests/s; load and backend: {:.1} us/req",
            alone.rate, alone.load_us
        );
        print_latencies(rows, first);
    }
}

fn print_costs(rows: &[GatewayResults<'_>], first: &GatewayResults<'_>) {
    let reference = reference(rows);
    println!(
        "{:<12} {:>8} {:>8} {:>8} {:>22} {:>26} {:>7} {:>8} {:>7}",
        "",
        "us/req",
        "user",
        "system",
        format!("ratio to {}", first.name),
        reference.map_or_else(String::new, |reference| format!("to the better: {}", reference.name)),
        "batch",
        "RSS MB",
        "failed"
    );
    for row in rows {
        // The samples of a single round are too few to divide its time.
        let all = row.rounds.iter().fold(LoadCost::default(), |sum, round| sum + round.cost);
        let (cpu_us, user_share) = (row.median(cpu_us_of), all.usage.user_share());
        println!(
            "{:<12} {cpu_us:>8.1} {:>8.1} {:>8.1} {:>22} {:>26} {:>7.1} {:>8.1} {:>7}",
            row.name,
            cpu_us * user_share,
            cpu_us * (1.0 - user_share),
            row.ratio_to(first, cpu_us_of),
            reference.map_or_else(String::new, |reference| row.ratio_to(reference, cpu_us_of)),
            all.batch(),
            row.rounds.iter().map(|round| round.resident_kb).max().unwrap_or_default() as f64 / 1024.0,
            all.failed
        );
    }
}

fn print_latencies(rows: &[GatewayResults<'_>], first: &GatewayResults<'_>) {
    println!("{:<12} {:>8} {:>8} {:>8} {:>22} {:>7}", "", "req/s", "p50 ms", "p99 ms", "p99 ratio", "failed");
    for row in rows {
        println!(
            "{:<12} {:>8.0} {:>8.3} {:>8.3} {:>22} {:>7}",
            row.name,
            row.median(|round| alone(round).rps),
            row.median(|round| alone(round).p50_us / 1e3),
            row.median(|round| alone(round).p99_us / 1e3),
            row.ratio_to(first, |round| alone(round).p99_us),
            row.rounds.iter().map(|round| alone(round).failed).sum::<usize>()
        );
    }
}

impl GatewayResults<'_> {
    fn median(&self, pick: fn(&RoundResult) -> f64) -> f64 {
        ValueSummary::of(self.rounds.iter().map(pick)).median
    }

    fn ratio_to(&self, other: &GatewayResults<'_>, pick: fn(&RoundResult) -> f64) -> String {
        ValueSummary::of(self.rounds.iter().zip(&other.rounds).map(|(own, others)| pick(own) / pick(others))).text()
    }
}

/// Returns the reference gateway: the one of [`REFERENCE_GATEWAYS`] with the lower median CPU time. `None` if none was
/// measured.
fn reference<'r>(rows: &'r [GatewayResults<'r>]) -> Option<&'r GatewayResults<'r>> {
    let references = rows.iter().filter(|row| REFERENCE_GATEWAYS.contains(&row.name) && !row.rounds.is_empty());
    references.min_by(|one, other| one.median(cpu_us_of).total_cmp(&other.median(cpu_us_of)))
}

fn cpu_us_of(round: &RoundResult) -> f64 {
    round.cost.cpu_us()
}

fn alone(round: &RoundResult) -> LatencyResult {
    round.alone.unwrap_or_default()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tidegate_bench::cpu::CpuUsage;

    use super::*;

    fn row(name: &'static str, cpu_us: &[f64]) -> GatewayResults<'static> {
        let measured = |cpu_us: &f64| {
            let usage = CpuUsage { total_us: *cpu_us, ..CpuUsage::default() };
            RoundResult { cost: LoadCost { usage, succeeded: 1, failed: 0 }, ..RoundResult::default() }
        };
        GatewayResults { name, rounds: cpu_us.iter().map(measured).collect() }
    }

    #[test]
    fn the_reference_is_the_better_of_nginx_and_haproxy() {
        let nginx = row("nginx", &[9.0, 12.0, 13.0]);
        let haproxy = row("haproxy", &[10.0, 11.0, 20.0]);
        let envoy = row("envoy", &[1.0, 1.0, 1.0]);
        assert_eq!(reference(&[nginx, haproxy, envoy]).unwrap().name, "haproxy");
        assert!(reference(&[row("envoy", &[1.0])]).is_none());
    }
}
