//! A baseline: the accepted instructions or bytes of each benchmark of a program, stored in the repository.
//!
//! Baselines are measured in the profile `release`. The member `reasons` of a file is written by hand, and says why a
//! figure was raised.
#![allow(clippy::print_stdout)]

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use crate::{BenchResult, valgrind};

/// Any lower figure passes, because the kernel may reclaim pages during a measurement.
pub const MEMORY: Baseline =
    Baseline { file: "memory-baseline.json", unit: "bytes", increase_max: 15.0, decrease_max: None };

/// A file in the folder `bench`, and the margins of its figures in percent.
pub struct Baseline {
    file: &'static str,
    unit: &'static str,
    increase_max: f64,
    decrease_max: Option<f64>,
}

impl Baseline {
    /// A count far below its baseline fails too, because it could grow back unnoticed.
    pub const fn of_instructions(file: &'static str, increase_max: f64) -> Self {
        Self { file, unit: "instructions", increase_max, decrease_max: Some(15.0) }
    }

    /// Prints the figures beside the baseline. Returns whether all agree with it, or have replaced it because of `save`.
    pub fn check(&self, measured: &[(&str, f64)], save: bool) -> BenchResult<bool> {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(self.file);
        let text = std::fs::read_to_string(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        let mut content = serde_json::from_str(&text)?;
        let all_agree = self.compare(&content, measured);
        if !save {
            return Ok(all_agree);
        }

        let rustc = Command::new("rustc").arg("--version").output()?;
        content["rustc"] = json!(String::from_utf8_lossy(&rustc.stdout).trim());
        if let Some(version) = content.get_mut("valgrind") {
            *version = json!(valgrind::version()?);
        }
        for &(name, figure) in measured {
            content[self.unit][name] = json!(figure.round() as u64);
        }
        std::fs::write(path, serde_json::to_string_pretty(&content)? + "\n")?;
        Ok(true)
    }

    fn compare(&self, content: &Value, measured: &[(&str, f64)]) -> bool {
        let tools: Vec<_> = ["rustc", "valgrind"].iter().filter_map(|tool| content[tool].as_str()).collect();
        println!("\nthe baseline is of the profile release, {}", tools.join(" and "));
        println!("| benchmark | {} | baseline | change | result |\n|---|---:|---:|---:|---|", self.unit);

        let mut all_agree = true;
        for &(name, figure) in measured {
            let accepted = content[self.unit][name].as_f64().unwrap_or(f64::NAN);
            let change = (figure / accepted - 1.0) * 100.0;
            let fault = self.fault(change);
            let result = fault.as_deref().unwrap_or("ok");
            println!("| {name} | {figure:.0} | {accepted:.0} | {change:+.2} % | {result} |");
            all_agree &= fault.is_none();
        }
        all_agree
    }

    /// Returns why a change in percent is not accepted.
    fn fault(&self, change: f64) -> Option<String> {
        if change.is_nan() {
            Some("NO BASELINE: record it with --save".to_owned())
        } else if change > self.increase_max {
            Some(format!("EXCEEDED by over {} %", self.increase_max))
        } else if self.decrease_max.is_some_and(|max| change < -max) {
            Some("OUTDATED: lower the baseline with --save".to_owned())
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_count_near_its_baseline_is_accepted() {
        let baseline = Baseline::of_instructions("", 5.0);
        let content = json!({"instructions": {"hit": 100}});
        for (count, is_accepted) in [(104.0, true), (106.0, false), (86.0, true), (84.0, false)] {
            assert_eq!(baseline.compare(&content, &[("hit", count)]), is_accepted, "{count}");
        }
        assert!(!baseline.compare(&content, &[("unknown", 100.0), ("hit", 100.0)]));
    }
}
