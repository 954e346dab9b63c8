//! Prints the measurements, and checks them against their limits.

use std::time::Duration;

use tidegate_bench::load::LoadResult;

use crate::certificates::CertificateCosts;
use crate::memory_growth::mb;
use crate::writes::WriteCost;

/// Results of the requests before, during and after a configuration change.
pub struct ReloadResult {
    pub before: LoadResult,
    pub during: LoadResult,
    pub after: LoadResult,
    /// Time per change from the Admin API request until the proxy applies the change.
    pub took_each: Duration,
}

/// Maximum ratio of the 99th percentile of latencies during a change to that before.
const P99_RATIO_MAX: f64 = 2.0;

/// Maximum ratio of the CPU time of a handshake with many certificates to that with one. Two measurements of the same
/// node differ by some percent.
const HANDSHAKE_RATIO_MAX: f64 = 1.1;

impl ReloadResult {
    pub fn print(&self, label: &str) {
        for (phase, result) in [("before", &self.before), ("during", &self.during), ("after", &self.after)] {
            println!(
                "{label:<28} {phase:<7} {:>8} succeeded {:>4} failed   p50 {:>7.3} ms   p99 {:>7.3} ms   max {:>7.3} ms",
                result.succeeded,
                result.failed,
                result.percentile_us(0.5) / 1e3,
                result.percentile_us(0.99) / 1e3,
                result.percentile_us(1.0) / 1e3
            );
        }
        println!(
            "{label:<28} {:.3} s per change; p99 {:.2} times as long",
            self.took_each.as_secs_f64(),
            self.p99_ratio()
        );
    }

    /// Returns the ratio of the 99th percentile during the change to that before.
    fn p99_ratio(&self) -> f64 {
        self.during.percentile_us(0.99) / self.before.percentile_us(0.99)
    }

    fn failed(&self) -> usize {
        self.before.failed + self.during.failed + self.after.failed
    }
}

/// Prints the number of failed requests in all rounds. Returns whether there were none.
pub fn print_failed(label: &str, rounds: &[ReloadResult]) -> bool {
    let failed: usize = rounds.iter().map(ReloadResult::failed).sum();
    println!("{label:<28} {failed} failed requests, at most 0: {}", if failed == 0 { "ok" } else { "EXCEEDED" });
    failed == 0
}

/// Prints the median ratio of all rounds. Returns whether it is within its limit.
pub fn print_median(label: &str, rounds: &[ReloadResult]) -> bool {
    let mut ratios: Vec<f64> = rounds.iter().map(ReloadResult::p99_ratio).collect();
    ratios.sort_by(f64::total_cmp);
    let ratio = ratios[ratios.len() / 2];
    let is_within_limit = ratio <= P99_RATIO_MAX;
    println!(
        "{label:<28} {} rounds: p99 during a change {ratio:.2} times as long as before (median; {:.2} to {:.2}), at most {P99_RATIO_MAX:.1}: {}",
        rounds.len(),
        ratios[0],
        ratios[ratios.len() - 1],
        if is_within_limit { "ok" } else { "EXCEEDED" }
    );
    is_within_limit
}

/// Prints the cost of single writes with the limit of their CPU time. Returns whether it is within the limit.
pub fn print_writes(consumers: usize, cost: &WriteCost, cpu_max_us: f64) -> bool {
    let is_within_limit = cost.cpu_us <= cpu_max_us;
    println!(
        "a consumer or key written beside {consumers} consumers: {:.0} us CPU, at most {cpu_max_us:.0} us: {}; {:.0} us elapsed",
        cost.cpu_us,
        if is_within_limit { "ok" } else { "EXCEEDED" },
        cost.elapsed_us
    );
    is_within_limit
}

/// Prints the CPU times of TLS handshakes. Returns whether many certificates leave them unchanged.
pub fn print_handshakes(costs: &CertificateCosts) -> bool {
    let ratio = costs.used_us / costs.single_us;
    let is_within_limit = ratio <= HANDSHAKE_RATIO_MAX;
    println!(
        "TLS handshake: {:.0} µs with one certificate, {:.0} µs with all, {:.0} µs with one that was not used before; \
         {ratio:.2} times as long, at most {HANDSHAKE_RATIO_MAX}: {}",
        costs.single_us,
        costs.used_us,
        costs.unused_us,
        if is_within_limit { "ok" } else { "EXCEEDED" }
    );
    is_within_limit
}

/// Prints the size of the data in memory with its limit. Returns whether it is within the limit.
pub fn print_data(label: &str, kb: u64, mb_max: f64) -> bool {
    let is_within_limit = mb(kb) <= mb_max;
    println!(
        "{label:<44} {:>8} {:>9.1} MB of data, at most {mb_max:.0} MB: {}",
        "",
        mb(kb),
        if is_within_limit { "ok" } else { "EXCEEDED" }
    );
    is_within_limit
}

/// Prints the memory of a node with the smallest configuration.
pub fn print_smallest(kb: u64) {
    println!("{:<44} {:>8} {:>9.1} MB", "two routes and a consumer", "", mb(kb));
}

/// Prints the duration of the start of the node whose memory was printed last.
pub fn print_start(time: Duration) {
    println!("  proxy open after {:.3} s", time.as_secs_f64());
}
