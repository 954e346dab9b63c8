//! `tidegate-bench-limits`: simulates all scenarios of `tests/sim/limits/table.rs` and prints the accuracy of the rate
//! limits as a table.
//!
//! A run of all scenarios also replaces the table in `bench/README.md`. `--quick` runs a few scenarios, and names
//! select single ones. `--seed N` sets the seed, `--jobs N` the number of parallel simulations, and `TRACE=1` prints
//! every window. The exit code is 1 if a scenario misses its required accuracy. The simulation is the code of the
//! tests, included as modules.

#![allow(clippy::unwrap_used, clippy::print_stderr, clippy::print_stdout)]
#![allow(dead_code)]

#[path = "../shared/sim/limits/mod.rs"]
pub mod limits;
#[allow(clippy::should_implement_trait)]
#[path = "../shared/sim/random.rs"]
pub mod random;
#[path = "../shared/sim/regions.rs"]
pub mod regions;

use std::collections::VecDeque;
use std::fs;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Mutex;

use crate::limits::network::Delays;
use crate::limits::scenario::{Disturbance, RequiredAccuracy, Scenario, ScenarioResult, TrafficPattern};
use crate::limits::table::{QUICK, scenarios};
use crate::limits::traffic::Distribution;

/// With the system's allocator, allocations took a quarter of the time for 1,000 nodes.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

const SECTION_TITLE: &str = "## Accuracy of shared rate limits";
const TABLE_HEAD: &str = "\
| scenario | nodes | load | mean overshoot | worst overshoot | limit used | bytes/s per node | required | met |
|---|---|---|---|---|---|---|---|---|";

struct Arguments {
    names: Vec<String>,
    quick: bool,
    seed: u64,
    jobs: usize,
}

pub fn main() -> ExitCode {
    let arguments = match parse_arguments(std::env::args().skip(1)) {
        Ok(arguments) => arguments,
        Err(problem) => {
            eprintln!("{problem}");
            return ExitCode::from(2);
        }
    };
    let chosen: Vec<Scenario> = scenarios().into_iter().filter(|scenario| arguments.selects(scenario)).collect();
    println!("{TABLE_HEAD}");
    let rows = run(&chosen, &arguments);
    let violations: Vec<&str> = rows.iter().filter(|(_, violations, _)| *violations).map(|(name, ..)| *name).collect();
    if arguments.names.is_empty() && !arguments.quick {
        let rows: Vec<&str> = rows.iter().map(|(.., row)| row.as_str()).collect();
        write_section(&format!("{TABLE_HEAD}\n{}", rows.join("\n")));
    }
    if violations.is_empty() {
        return ExitCode::SUCCESS;
    }
    eprintln!("required accuracy not met: {}", violations.join(", "));
    ExitCode::FAILURE
}

impl Arguments {
    fn selects(&self, scenario: &Scenario) -> bool {
        let named = self.names.iter().any(|name| name == scenario.name);
        named || (self.names.is_empty() && (!self.quick || QUICK.contains(&scenario.name)))
    }
}

fn parse_arguments(mut words: impl Iterator<Item = String>) -> Result<Arguments, String> {
    let mut arguments = Arguments { names: Vec::new(), quick: false, seed: 1, jobs: 1 };
    while let Some(word) = words.next() {
        let mut number = |name: &str| -> Result<u64, String> {
            let value = words.next().and_then(|value| value.parse().ok());
            value.ok_or(format!("{name} needs a number"))
        };
        match word.as_str() {
            "--quick" => arguments.quick = true,
            "--seed" => arguments.seed = number("--seed")?,
            "--jobs" => arguments.jobs = number("--jobs")?.clamp(1, 64) as usize,
            name if scenarios().iter().any(|scenario| scenario.name == name) => arguments.names.push(word),
            other => {
                let names: Vec<_> = scenarios().iter().map(|scenario| scenario.name).collect();
                return Err(format!("unknown scenario {other}: use one of {}", names.join(" ")));
            }
        }
    }
    Ok(arguments)
}

/// Runs the scenarios. Returns, in the order of `chosen`, each name, whether the required accuracy was missed, and the
/// table row.
fn run(chosen: &[Scenario], arguments: &Arguments) -> Vec<(&'static str, bool, String)> {
    let waiting: Mutex<VecDeque<usize>> = Mutex::new((0..chosen.len()).collect());
    let done = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..arguments.jobs {
            scope.spawn(|| {
                loop {
                    let Some(at) = waiting.lock().unwrap().pop_front() else { break };
                    let scenario = &chosen[at];
                    let result = scenario.run(arguments.seed);
                    let violations = result.violations(&scenario.required);
                    let row = row(scenario, &result, &violations);
                    println!("{row}");
                    eprintln!(
                        "{}: {} requests, {:.0} s simulated in {:.1} s, {:.0} frames/s per node, at most {:.0} bytes/s, {} unsent counts",
                        scenario.name,
                        result.requests,
                        result.simulated_s,
                        result.real_s,
                        result.frames_per_s,
                        result.bytes_per_s_max,
                        result.unsent,
                    );
                    done.lock().unwrap().push((at, (scenario.name, !violations.is_empty(), row)));
                }
            });
        }
    });
    let mut done = done.into_inner().unwrap();
    done.sort_by_key(|(at, _)| *at);
    done.into_iter().map(|(_, row)| row).collect()
}

fn row(scenario: &Scenario, result: &ScenarioResult, violations: &[String]) -> String {
    let holds = match (scenario.required == RequiredAccuracy::default(), violations.is_empty()) {
        (true, _) => "–".to_owned(),
        (false, true) => "yes".to_owned(),
        (false, false) => format!("**no**: {}", violations.join("; ")),
    };
    format!(
        "| {} | {} | {} | {} | {} | {} | {} | {} | {holds} |",
        scenario.name,
        scenario.nodes,
        load(scenario),
        percent(result.mean_overshoot()),
        percent(result.worst_overshoot()),
        percent(result.mean_utilization()),
        grouped(result.bytes_per_s),
        requirements(&scenario.required),
    )
}

/// Describes the requests, the network and the disturbance of a scenario, for the table.
fn load(scenario: &Scenario) -> String {
    let distribution = |distribution: &Distribution| match distribution {
        Distribution::Even => "even",
        Distribution::Zipf => "zipf",
        Distribution::One(_) => "all at one node",
    };
    let pattern = match &scenario.pattern {
        TrafficPattern::Steady(of) => distribution(of).to_owned(),
        TrafficPattern::Moving(of) => format!("{}, moving every two windows", distribution(of)),
        TrafficPattern::Flash(of) => format!("{} flash crowds, {}", scenario.windows, distribution(of)),
    };
    let network = match scenario.delays {
        Delays::Regions { stretch: 1 } => String::new(),
        Delays::Regions { stretch } => format!(", delays × {stretch}"),
        Delays::Fixed { rtt_us } => format!(", round trips of {} ms", rtt_us / 1_000),
    };
    let disturbance = match scenario.disturbance {
        Disturbance::None => String::new(),
        Disturbance::Restarts => ", a kill every other window".to_owned(),
        Disturbance::Deploy => ", rolling deploy".to_owned(),
        Disturbance::Partition => ", partition for a third of the time".to_owned(),
        Disturbance::Skew(ms) => format!(", clocks ± {ms} ms"),
        Disturbance::Slow => ", one peer at 10 kB/s".to_owned(),
    };
    format!(
        "{} × {} in {} s, {pattern}, {:.0} % loss{network}{disturbance}",
        scenario.factor,
        grouped(scenario.limit),
        scenario.length_us() / 1_000_000,
        scenario.loss * 100.0,
    )
}

fn requirements(required: &RequiredAccuracy) -> String {
    let words = [
        required.mean_overshoot.map(|most| format!("mean ≤ {}", percent(most))),
        required.worst_overshoot.map(|most| format!("worst ≤ {}", percent(most))),
        required.utilization.map(|least| format!("used ≥ {}", percent(least))),
    ];
    words.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

fn percent(share: f64) -> String {
    format!("{:.2} %", share * 100.0)
}

fn grouped(value: f64) -> String {
    let digits = format!("{value:.0}");
    let mut grouped = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at) % 3 == 0 {
            grouped.push(',');
        }
        grouped.push(digit);
    }
    grouped
}

/// Replaces the table in its section of `bench/README.md`, and keeps the text before and after the table.
fn write_section(table: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("README.md");
    let text = fs::read_to_string(&path).unwrap();
    let Some(section) = text.find(SECTION_TITLE) else {
        eprintln!("{} has no section {SECTION_TITLE}", path.display());
        return;
    };
    let body = section + SECTION_TITLE.len();
    let end = text[body..].find("\n## ").map_or(text.len(), |at| body + at + 1);
    let begin = text[body..end].find("\n| ").map_or(end, |at| body + at + 1);
    let after = if end < text.len() { "\n\n" } else { "\n" };
    let rows_end = text[begin..end].rfind("|\n").map_or(begin, |at| begin + at + 2);
    let rest = text[rows_end..end].trim();
    let rest = if rest.is_empty() { String::new() } else { format!("\n\n{rest}") };
    fs::write(&path, format!("{}{table}{rest}{after}{}", &text[..begin], &text[end..])).unwrap();
}
