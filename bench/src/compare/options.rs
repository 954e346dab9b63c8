//! The command-line options.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use clap::builder::PossibleValuesParser;
use tidegate_bench::workload::WORKLOADS;

/// Compares CPU time per request and latency of tidegate and other gateways
#[derive(Parser)]
#[command(name = "tidegate-bench-compare")]
pub struct CompareOptions {
    /// Other defaults: only nginx and tidegate, 3 rounds of 1 s, workloads plain, limited and routes
    #[arg(long)]
    quick: bool,
    /// Workloads [default: all]
    #[arg(long, value_name = "A,B", value_delimiter = ',', value_parser = workload_names())]
    works: Option<Vec<String>>,
    /// Gateways [default: all that are installed]
    #[arg(long, value_name = "A,B", value_delimiter = ',', value_parser = GATEWAYS)]
    peers: Option<Vec<String>>,
    /// Number of rounds, each with new processes
    #[arg(long, value_name = "N", default_value = "7", default_value_if("quick", "true", "3"))]
    pub rounds: NonZeroUsize,
    /// Duration of a measurement; a round has one of all gateways at once, and one of each gateway's latency
    #[arg(long = "seconds", value_name = "S", value_parser = seconds)]
    #[arg(default_value = "2", default_value_if("quick", "true", "1"))]
    pub duration: Duration,
    /// Measure only the CPU time
    #[arg(long)]
    pub no_latency: bool,
    /// Send each gateway as many requests as it answers, instead of equal volleys
    #[arg(long)]
    pub closed: bool,
    /// Give each gateway its own process of wrk, instead of equal volleys; durations are rounded up to seconds
    #[arg(long, conflicts_with = "closed")]
    pub free_running: bool,
    /// Compare tidegate with two workers to tidegate with one [default workloads: plain and hot]
    #[arg(long, conflicts_with_all = ["peers", "closed", "free_running"])]
    pub two_workers: bool,
    /// The program to measure [default: tidegate in the folder of this program]
    #[arg(long, value_name = "PROGRAM")]
    pub tidegate: Option<PathBuf>,
    /// Another build of tidegate, listed as `before`
    #[arg(long, value_name = "PROGRAM")]
    pub before: Option<PathBuf>,
    /// Folder for the raw results [default: runs in the folder of this program]
    #[arg(long, value_name = "FOLDER")]
    runs: Option<PathBuf>,
}

const GATEWAYS: [&str; 6] = ["nginx", "haproxy", "caddy", "envoy", "pingora", "tidegate"];

impl CompareOptions {
    pub fn includes_workload(&self, name: &str) -> bool {
        if self.two_workers && self.works.is_none() {
            return ["plain", "hot"].contains(&name);
        }
        self.includes(self.works.as_deref(), &["plain", "limited", "routes"], name)
    }

    pub fn includes_gateway(&self, name: &str) -> bool {
        if self.two_workers {
            return name == "tidegate";
        }
        self.includes(self.peers.as_deref(), &["nginx", "tidegate"], name)
    }

    /// Returns the folder for the raw results.
    pub fn runs_folder(&self) -> std::io::Result<PathBuf> {
        self.runs.clone().map_or_else(|| Ok(std::env::current_exe()?.with_file_name("runs")), Ok)
    }

    fn includes(&self, named: Option<&[String]>, if_quick: &[&str], name: &str) -> bool {
        match named {
            Some(named) => named.iter().any(|other| other == name),
            None => !self.quick || if_quick.contains(&name),
        }
    }
}

fn workload_names() -> PossibleValuesParser {
    PossibleValuesParser::new(WORKLOADS.iter().map(|workload| workload.name))
}

fn seconds(text: &str) -> Result<Duration, &'static str> {
    let duration = text.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    duration.filter(|duration| !duration.is_zero()).ok_or("use a positive number of seconds, such as 0.5")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quick_changes_only_the_defaults() {
        let parse = |line: &str| CompareOptions::parse_from(line.split(' '));
        let all = parse("compare");
        assert_eq!((all.rounds.get(), all.duration), (7, Duration::from_secs(2)));
        assert!(all.includes_workload("h2") && all.includes_gateway("envoy"));
        let quick = parse("compare --quick");
        assert_eq!((quick.rounds.get(), quick.duration), (3, Duration::from_secs(1)));
        assert!(quick.includes_workload("plain") && !quick.includes_workload("h2") && !quick.includes_gateway("envoy"));
        let named = parse("compare --works h2,big --rounds 5 --quick");
        assert_eq!(named.rounds.get(), 5);
        assert!(named.includes_workload("big") && !named.includes_workload("plain"));
    }
}
