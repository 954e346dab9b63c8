//! A baseline: the accepted number of instructions of each benchmark of a program, stored in the repository.
//!
//! Baselines are counted in the profile `release`. The member `reasons` of a file is written by hand, and says why a
//! count was raised.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use crate::{BenchResult, valgrind};

/// Maximum decrease below a baseline in percent. A baseline far above the count would let the count grow back unnoticed.
const DECREASE_MAX: f64 = 15.0;

/// The content of a file such as `bench/micro-baseline.json`.
pub struct Baseline {
    path: PathBuf,
    content: Value,
}

impl Baseline {
    /// Reads the file of this name in the folder `bench`.
    pub fn read(name: &str) -> BenchResult<Baseline> {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(name);
        let text = std::fs::read_to_string(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        Ok(Baseline { content: serde_json::from_str(&text)?, path })
    }

    /// Prints the counts beside the baseline. Returns whether all agree with it; `increase_max` is in percent.
    #[allow(clippy::print_stdout)]
    pub fn compare(&self, counted: &[(&str, f64)], increase_max: f64) -> bool {
        let [rustc, valgrind] = ["rustc", "valgrind"].map(|tool| self.content[tool].as_str().unwrap_or_default());
        println!("the baseline is of the profile release, {rustc} and {valgrind}");
        println!("| benchmark | instructions | baseline | change | result |\n|---|---:|---:|---:|---|");

        let mut all_agree = true;
        for &(name, count) in counted {
            let accepted = self.content["instructions"][name].as_f64();
            let change = accepted.map(|accepted| (count / accepted - 1.0) * 100.0);
            let fault = fault(change, increase_max);
            println!(
                "| {name} | {} | {} | {} | {} |",
                grouped(count),
                accepted.map(grouped).unwrap_or_default(),
                change.map(|change| format!("{change:+.2} %")).unwrap_or_default(),
                fault.as_deref().unwrap_or("ok"),
            );
            all_agree &= fault.is_none();
        }
        all_agree
    }

    /// Replaces the counts of these benchmarks in the file.
    pub fn save(mut self, counted: &[(&str, f64)]) -> BenchResult<()> {
        let rustc = Command::new("rustc").arg("--version").output()?;
        self.content["rustc"] = json!(String::from_utf8_lossy(&rustc.stdout).trim());
        self.content["valgrind"] = json!(valgrind::version()?);
        for &(name, count) in counted {
            self.content["instructions"][name] = json!(count.round() as u64);
        }
        Ok(std::fs::write(&self.path, serde_json::to_string_pretty(&self.content)? + "\n")?)
    }
}

/// Returns why a change in percent is not accepted. `change` is `None` if the baseline lacks the benchmark.
fn fault(change: Option<f64>, increase_max: f64) -> Option<String> {
    match change {
        None => Some("NO BASELINE: record it with --save".to_owned()),
        Some(change) if change > increase_max => Some(format!("EXCEEDED by over {increase_max} %")),
        Some(change) if change < -DECREASE_MAX => Some("OUTDATED: lower the baseline with --save".to_owned()),
        Some(_) => None,
    }
}

/// Returns a number with thousands separators, such as `1,234,567`. Numbers below 1,000 have one decimal.
fn grouped(number: f64) -> String {
    if number < 1_000.0 {
        return format!("{number:.1}");
    }
    let digits = format!("{number:.0}");
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_grouped_by_thousands() {
        for (number, expected) in [(0.25, "0.2"), (999.96, "1000.0"), (1_000.4, "1,000"), (12_345_678.0, "12,345,678")]
        {
            assert_eq!(grouped(number), expected);
        }
    }

    #[test]
    fn only_a_count_near_its_baseline_is_accepted() {
        let baseline = Baseline { path: PathBuf::new(), content: json!({"instructions": {"hit": 100}}) };
        for (count, is_accepted) in [(104.0, true), (106.0, false), (86.0, true), (84.0, false)] {
            assert_eq!(baseline.compare(&[("hit", count)], 5.0), is_accepted, "{count}");
        }
        assert!(!baseline.compare(&[("unknown", 100.0), ("hit", 100.0)], 5.0));
    }
}
