//! Prints the counts of all workloads as a table.

/// Instructions per request in one run.
#[derive(Clone, Copy)]
pub struct RequestCost {
    /// Instructions of the proxy's worker thread.
    pub worker: f64,
    /// Instructions of all other threads. Most of them depend on the elapsed time, not on requests.
    pub others: f64,
}

/// The counts of one workload: of the build given by `--before`, if any, and of the current build.
pub struct WorkloadCosts {
    pub workload: &'static str,
    /// Counts by build, and then by run.
    pub builds: Vec<Vec<RequestCost>>,
}

/// Maximum increase of [`LIMITED_WORKLOADS`] over the previous build or the baseline, in percent.
pub const INCREASE_MAX: f64 = 2.0;
pub const LIMITED_WORKLOADS: [&str; 2] = ["plain", "limited"];

impl WorkloadCosts {
    /// Returns all counts of the worker as one line, printed while later workloads are running.
    pub fn progress(&self) -> String {
        let build = |counts: &Vec<RequestCost>| {
            let each: Vec<_> = counts.iter().map(|count| format!("{:.0}", count.worker)).collect();
            each.join(" ")
        };
        format!("  {}: {}", self.workload, self.builds.iter().map(build).collect::<Vec<_>>().join(" | "))
    }

    /// Returns the median of the worker's counts in the current build.
    pub fn current(&self) -> f64 {
        self.builds.last().map_or(f64::NAN, |counts| median(counts, |count| count.worker))
    }

    /// Returns the change of the worker's median in percent, or `None` if there is only one build.
    fn change(&self) -> Option<f64> {
        match self.builds.as_slice() {
            [before, now] => {
                Some((median(now, |count| count.worker) / median(before, |count| count.worker) - 1.0) * 100.0)
            }
            _ => None,
        }
    }

    fn is_within_limit(&self) -> bool {
        !LIMITED_WORKLOADS.contains(&self.workload) || self.change().is_none_or(|change| change <= INCREASE_MAX)
    }
}

/// Prints the table. Returns whether all workloads are within their limits.
pub fn print(rows: &[WorkloadCosts]) -> bool {
    println!("\ninstructions per request of the worker: median, and (max - min) / median of the runs");
    let compared = rows.iter().any(|row| row.builds.len() > 1);
    if compared {
        println!("| work | before | spread | now | spread | change | other threads, before | now |");
        println!("|---|---:|---:|---:|---:|---:|---:|---:|");
    } else {
        println!("| work | now | spread | other threads |\n|---|---:|---:|---:|");
    }
    for row in rows {
        let counts = row
            .builds
            .iter()
            .map(|counts| format!("{:.0} | {:.2} % | ", median(counts, |count| count.worker), spread(counts)));
        let change = row.change().map_or_else(String::new, |change| format!("{change:+.2} % | "));
        let others = row.builds.iter().map(|counts| format!("{:.0} |", median(counts, |count| count.others)));
        println!("| {} | {}{change}{}", row.workload, counts.collect::<String>(), others.collect::<Vec<_>>().join(" "));
    }
    for row in rows.iter().filter(|row| !row.is_within_limit()) {
        println!("LIMIT EXCEEDED: {} takes over {INCREASE_MAX} % more instructions than before", row.workload);
    }
    rows.iter().all(WorkloadCosts::is_within_limit)
}

fn median(counts: &[RequestCost], pick: fn(&RequestCost) -> f64) -> f64 {
    let mut values: Vec<f64> = counts.iter().map(pick).collect();
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}

/// Returns the difference between the maximum and the minimum of the worker's counts, in percent of the median.
fn spread(counts: &[RequestCost]) -> f64 {
    let values = || counts.iter().map(|count| count.worker);
    let (least, greatest) = (values().fold(f64::INFINITY, f64::min), values().fold(0.0, f64::max));
    (greatest - least) / median(counts, |count| count.worker) * 100.0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(workload: &'static str, before: &[f64], now: &[f64]) -> WorkloadCosts {
        let counts =
            |values: &[f64]| values.iter().map(|worker| RequestCost { worker: *worker, others: 0.0 }).collect();
        WorkloadCosts { workload, builds: vec![counts(before), counts(now)] }
    }

    #[test]
    fn only_plain_and_limited_have_a_limit() {
        for (workload, now, is_within_limit) in
            [("plain", 101.9, true), ("plain", 102.1, false), ("limited", 103.0, false), ("h2", 150.0, true)]
        {
            assert_eq!(
                row(workload, &[90.0, 100.0, 110.0], &[now]).is_within_limit(),
                is_within_limit,
                "{workload} {now}"
            );
        }
    }

    #[test]
    fn the_spread_is_relative_to_the_median() {
        let row = row("plain", &[100.0, 99.0, 101.0], &[100.0]);
        assert!((spread(&row.builds[0]) - 2.0).abs() < 1e-9 && spread(&row.builds[1]).abs() < 1e-9);
    }
}
