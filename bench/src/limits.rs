//! `tidegate-bench-limits`: prints the accuracy of the rate limits as two tables: under overload
//! (`tests/sim/limits/table.rs`), and for well-behaved clients (`tests/sim/limits/clients/table.rs`).
//!
//! The simulation is the code of the tests, included as modules.

#![allow(clippy::unwrap_used, clippy::print_stderr, clippy::print_stdout)]
#![allow(dead_code)]

#[path = "../shared/sim/calls.rs"]
mod calls;
#[path = "../shared/sim/connections.rs"]
mod connections;
#[path = "../shared/sim/database.rs"]
mod database;
#[path = "../shared/sim/invariants/mod.rs"]
mod invariants;
#[path = "../shared/sim/limits/mod.rs"]
mod limits;
#[path = "../shared/sim/network/mod.rs"]
mod network;
#[path = "../shared/sim/node.rs"]
mod node;
#[path = "../shared/sim/random.rs"]
mod random;
#[path = "../shared/sim/world.rs"]
mod world;

use std::collections::VecDeque;
use std::process::ExitCode;
use std::sync::Mutex;

use clap::Parser;
use clap::builder::PossibleValuesParser;

use crate::limits::clients::outcome::CLIENT_TABLE_HEAD;
use crate::limits::clients::run::run_clients;
use crate::limits::clients::table::client_scenarios;
use crate::limits::scenario::{Disturbance, RequiredAccuracy, Scenario, ScenarioResult, TrafficPattern};
use crate::limits::table::{QUICK, scenarios};
use crate::limits::traffic::Distribution;
use crate::network::Delays;

/// Large simulations allocate much, and the system's allocator is slower.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

const TABLE_HEAD: &str = "\
| scenario | nodes | load | mean overshoot | worst overshoot | limit used | bytes/s per node | required | met |
|---|---|---|---|---|---|---|---|---|";

/// Simulates nodes with shared rate limits, and prints the accuracy of each scenario
#[derive(Parser)]
#[command(name = "tidegate-bench-limits")]
#[command(after_help = "TRACE=1 prints every window. The exit code is 1 if a scenario misses its required accuracy.")]
struct Arguments {
    /// Scenarios [default: all]
    #[arg(value_name = "SCENARIO", value_parser = scenario_names())]
    names: Vec<String>,
    /// Without names, run only a few scenarios
    #[arg(long)]
    quick: bool,
    /// Run only the scenarios that have a required accuracy
    #[arg(long, conflicts_with_all = ["names", "quick"])]
    required: bool,
    /// Run only the well-behaved clients, or those whose name contains TEXT
    #[arg(long, value_name = "TEXT", num_args = 0..=1, default_missing_value = "")]
    #[arg(conflicts_with_all = ["names", "quick", "required"])]
    clients: Option<String>,
    /// Seed of the random numbers
    #[arg(long, value_name = "N", default_value = "1")]
    seed: u64,
    /// Number of parallel simulations, at most 64
    #[arg(long, value_name = "N", default_value = "1")]
    jobs: usize,
}

pub fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let mut violations = Vec::new();
    if arguments.clients.is_none() {
        let chosen: Vec<Scenario> = scenarios().into_iter().filter(|scenario| arguments.selects(scenario)).collect();
        println!("{TABLE_HEAD}");
        violations.extend(run(&chosen, &arguments).into_iter().map(str::to_owned));
    }
    if arguments.names.is_empty() && !arguments.quick {
        println!("\n{CLIENT_TABLE_HEAD}");
        violations.extend(run_well_behaved(arguments.clients.as_deref().unwrap_or_default(), arguments.seed));
    }

    if violations.is_empty() {
        return ExitCode::SUCCESS;
    }
    eprintln!("required accuracy not met: {}", violations.join(", "));
    ExitCode::FAILURE
}

impl Arguments {
    fn selects(&self, scenario: &Scenario) -> bool {
        if self.required {
            return scenario.required != RequiredAccuracy::default();
        }
        let named = self.names.iter().any(|name| name == scenario.name);
        named || (self.names.is_empty() && (!self.quick || QUICK.contains(&scenario.name)))
    }
}

fn scenario_names() -> PossibleValuesParser {
    PossibleValuesParser::new(scenarios().iter().map(|scenario| scenario.name))
}

/// Runs the scenarios and prints a row for each. Returns the names of those that missed their required accuracy.
fn run(chosen: &[Scenario], arguments: &Arguments) -> Vec<&'static str> {
    let waiting: Mutex<VecDeque<usize>> = Mutex::new((0..chosen.len()).collect());
    let missed = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..arguments.jobs.clamp(1, 64) {
            scope.spawn(|| {
                loop {
                    let Some(at) = waiting.lock().unwrap().pop_front() else { break };
                    let scenario = &chosen[at];
                    let result = scenario.run(arguments.seed);
                    let violations = result.violations(&scenario.required);
                    println!("{}", row(scenario, &result, &violations));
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
                    if !violations.is_empty() { missed.lock().unwrap().push(scenario.name); }
                }
            });
        }
    });
    missed.into_inner().unwrap()
}

/// Like `run`, for the well-behaved clients whose name contains `text`.
fn run_well_behaved(text: &str, seed: u64) -> Vec<String> {
    let mut missed = Vec::new();
    for scenario in client_scenarios().into_iter().filter(|scenario| scenario.name.contains(text)) {
        let outcome = run_clients(&scenario, seed);
        println!("{}", outcome.row(&scenario));
        if !outcome.violations(&scenario).is_empty() {
            missed.push(scenario.name);
        }
    }
    missed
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
        Delays::Distant => ", round trips of 90 to 250 ms".to_owned(),
        Delays::Fixed { rtt_us } => format!(", round trips of {} ms", rtt_us / 1_000),
        Delays::Random { rtt_ms } => format!(", random delays up to {rtt_ms} ms"),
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
