//! Writes the raw results, one JSON document per line: first the machine, options and versions, then each measurement.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use tidegate_bench::BenchResult;

use crate::round::RoundResult;

pub struct ResultsFile {
    file: File,
    pub path: PathBuf,
}

impl ResultsFile {
    /// Creates a file in `folder`, named by date and time.
    pub fn create(
        folder: &Path,
        cores: usize,
        options: &[String],
        gateways: &[(String, String)],
    ) -> BenchResult<ResultsFile> {
        std::fs::create_dir_all(folder)?;
        let now = jiff::Timestamp::now();
        let path = folder.join(format!("{}.jsonl", now.strftime("%Y-%m-%dT%H-%M-%SZ")));
        let mut results_file = ResultsFile { file: File::create(&path)?, path };
        let gateways: Vec<Value> =
            gateways.iter().map(|(name, version)| json!({"name": name, "version": version})).collect();
        results_file.write(&json!({
            "date": now.to_string(),
            "machine": {"cpu": cpu_model(), "cores": cores, "kernel": kernel()},
            "options": options,
            "peers": gateways,
        }))?;
        Ok(results_file)
    }

    pub fn write_round(
        &mut self,
        workload: &str,
        gateway: &str,
        round: usize,
        result: &RoundResult,
    ) -> BenchResult<()> {
        let RoundResult { cost, resident_kb, alone } = result;
        self.write(&json!({
            "work": workload,
            "peer": gateway,
            "round": round,
            "cpu_us": rounded(cost.cpu_us()),
            "user_us": rounded(cost.cpu_us() * cost.usage.user_share()),
            "system_us": rounded(cost.cpu_us() * (1.0 - cost.usage.user_share())),
            "batch": rounded(cost.batch()),
            "rps": alone.map(|alone| rounded(alone.rps)),
            "load_us": alone.map(|alone| rounded(alone.load_us)),
            "rate": alone.map(|alone| rounded(alone.rate)),
            "p50_us": alone.map(|alone| rounded(alone.p50_us)),
            "p99_us": alone.map(|alone| rounded(alone.p99_us)),
            "paced_cpu_us": alone.map(|alone| rounded(alone.cpu_us)),
            "resident_kb": resident_kb,
            "succeeded": cost.succeeded,
            "failed": cost.failed + alone.map_or(0, |alone| alone.failed),
        }))
    }

    fn write(&mut self, line: &Value) -> BenchResult<()> {
        writeln!(self.file, "{line}")?;
        Ok(())
    }
}

fn rounded(value: f64) -> f64 {
    (value * 100.0).round() / 100.0
}

fn cpu_model() -> String {
    let text = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let line = text.lines().find_map(|line| line.strip_prefix("model name")).unwrap_or_default();
    line.trim_matches([' ', '\t', ':']).to_owned()
}

fn kernel() -> String {
    let output = Command::new("uname").arg("-r").output();
    output.map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned()).unwrap_or_default()
}
