//! Measures each way to load many consumers with keys: its CPU time, its peak memory, and whether its work is linear.
//!
//! The work of a start is counted in instructions, because CPU time also grows with the misses of the processor's caches,
//! and its ratio varies by a third between runs. That of a write is CPU time: under valgrind, a write misses its time limit.

use std::ffi::OsStr;
use std::path::Path;
use std::time::{Duration, Instant};

use tidegate_bench::BenchResult;
use tidegate_bench::client;
use tidegate_bench::gateway::{free_address, tidegate};
use tidegate_bench::valgrind::InstructionCounter;

use crate::command::{self, ProcessCost};
use crate::memory_growth::mb;
use crate::node::{self, ConfigurationSize, MeasuredNode, NodeStore};

/// Maximum ratio of the work for a configuration to that for a tenth of it.
const GROWTH_MAX: f64 = 11.0;
/// Maximum resident memory in MB: half of a Machine of `fly.toml`.
const PEAK_MAX_MB: f64 = 250.0;
/// Number of times that the small configuration is written before the large one, and after it.
const SMALL_WRITES: usize = 3;
/// Maximum time from the response to `POST /config` until the proxy uses the configuration.
const PUBLISHED_MAX: Duration = Duration::from_secs(120);

/// Starts a node with a number of consumers, or of routes.
type Start = fn(&Path, usize, Option<&InstructionCounter>) -> BenchResult<ProcessCost>;
/// Writes a number of consumers.
type Write = fn(&Path, usize) -> BenchResult<ProcessCost>;

const STARTS: [(&str, Start); 3] = [
    ("start with the embedded store", |program, consumers, counter| {
        start(program, NodeStore::Embedded, &configuration(consumers, "a")?, counter)
    }),
    ("start with a declarative file", |program, consumers, counter| {
        start(program, NodeStore::Off, &configuration(consumers, "a")?, counter)
    }),
    ("start with a file of routes", |program, routes, counter| {
        let size = ConfigurationSize { routes, ..ConfigurationSize::default() };
        start(program, NodeStore::Off, &node::configuration(size, free_address()?, "a"), counter)
    }),
];

/// Prints the CPU time and the peak memory of all ways. Returns whether the memory is within its limit.
pub fn measure(program: &Path, count: usize, with_postgres: bool) -> BenchResult<bool> {
    let mut are_within_limit = true;
    for (label, start) in STARTS {
        are_within_limit &= print_cost(label, count, start(program, count, None)?);
    }
    for (label, write) in writes(with_postgres) {
        are_within_limit &= print_cost(label, count, write(program, count)?);
    }
    Ok(are_within_limit)
}

/// Prints how the instructions of starts grow from a tenth of `count`. Returns whether that is within its limit.
pub fn growth_of_starts(program: &Path, count: usize) -> BenchResult<bool> {
    let mut are_within_limit = true;
    for (label, start) in STARTS {
        let instructions = |count| -> BenchResult<f64> {
            let counter = InstructionCounter::new()?;
            start(program, count, Some(&counter))?;
            Ok(counter.total()? as f64)
        };
        // The work of an empty start would hide growth.
        let empty = instructions(0)?;
        let growth = (instructions(count)? - empty) / (instructions(count / 10)? - empty);
        are_within_limit &= print_growth(label, count, growth, "instructions");
    }
    Ok(are_within_limit)
}

/// Prints how the CPU time of writes grows from a tenth of `count`. Returns whether that is within its limit.
pub fn growth_of_writes(program: &Path, count: usize, with_postgres: bool) -> BenchResult<bool> {
    let mut are_within_limit = true;
    for (label, write) in writes(with_postgres) {
        let small_us = || (0..SMALL_WRITES).map(|_| Ok(write(program, count / 10)?.cpu_us)).sum::<BenchResult<f64>>();
        // Before and after the large one, because the speed of a machine changes over time.
        let before_us = small_us()?;
        let large_us = write(program, count)?.cpu_us;
        let mean_small_us = (before_us + small_us()?) / (2 * SMALL_WRITES) as f64;
        are_within_limit &= print_growth(label, count, large_us / mean_small_us, "CPU time");
    }
    Ok(are_within_limit)
}

fn writes(with_postgres: bool) -> Vec<(&'static str, Write)> {
    let mut writes: Vec<(&str, Write)> = vec![
        ("POST /config", post_config),
        ("config db_import, embedded store", |program, consumers| db_import(program, consumers, "embedded")),
    ];
    if with_postgres {
        writes.push(("config db_import, PostgreSQL", |program, consumers| db_import(program, consumers, "postgres")));
    }
    writes
}

fn print_cost(label: &str, count: usize, cost: ProcessCost) -> bool {
    let is_within_limit = mb(cost.peak_kb) <= PEAK_MAX_MB;
    println!(
        "{label:<34} {count}: {:.2} s CPU; peak {:.0} MB, at most {PEAK_MAX_MB} MB: {}",
        cost.cpu_us / 1e6,
        mb(cost.peak_kb),
        if is_within_limit { "ok" } else { "EXCEEDED" }
    );
    is_within_limit
}

fn print_growth(label: &str, count: usize, growth: f64, work: &str) -> bool {
    let is_within_limit = (1.0..=GROWTH_MAX).contains(&growth);
    let result = if is_within_limit { "ok" } else { "EXCEEDED" };
    println!("{label:<34} {count}: {growth:.2} times the {work} of a tenth, at most {GROWTH_MAX}: {result}");
    is_within_limit
}

/// Imports into an empty store. The CPU time and the memory of PostgreSQL itself do not count.
fn db_import(program: &Path, consumers: usize, database: &str) -> BenchResult<ProcessCost> {
    let folder = tempfile::tempdir()?;
    let text = configuration(consumers, "a")?.to_string();
    let mut node = tidegate::node(program, folder.path(), free_address()?, None, &text)?;
    node.env("TIDEGATE_DATABASE", database).env_remove("TIDEGATE_DECLARATIVE_CONFIG");
    if database == "postgres" {
        node.env("TIDEGATE_PG_SCHEMA", format!("tidegate_bench_{}", jiff::Timestamp::now().as_millisecond()));
        command::run(&node, &["migrations", "bootstrap"].map(OsStr::new))?;
    }
    node::import(&node, folder.path())
}

fn start(
    program: &Path,
    store: NodeStore,
    configuration: &serde_json::Value,
    counter: Option<&InstructionCounter>,
) -> BenchResult<ProcessCost> {
    let (node, _) = MeasuredNode::start_counted(program, store, false, configuration, counter)?;
    node.finish()
}

/// Replaces a configuration without consumers, and waits until the proxy uses the new one.
fn post_config(program: &Path, consumers: usize) -> BenchResult<ProcessCost> {
    let (node, _) = MeasuredNode::start(program, NodeStore::Off, false, &configuration(0, "a")?)?;
    let text = configuration(consumers, "b")?.to_string();
    let before = ProcessCost::of(node.gateway.pid());
    let status = client::send_request(&mut client::connect(node.admin)?, "POST", "/config", text.as_bytes())?.status;

    let start = Instant::now();
    let mut proxy = client::connect(node.gateway.address)?;
    // The new route demands a key.
    while client::send_request(&mut proxy, "GET", "/changed-b", &[])?.status != 401 {
        if status != 201 || start.elapsed() > PUBLISHED_MAX {
            return Err(format!("the proxy does not use the configuration; POST /config returned {status}").into());
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    let after = node.finish()?;
    Ok(ProcessCost { cpu_us: after.cpu_us - before.cpu_us, ..after })
}

/// Returns a configuration whose service gets no request.
fn configuration(consumers: usize, changed: &str) -> BenchResult<serde_json::Value> {
    let size = ConfigurationSize { consumers, with_plugins: true, ..ConfigurationSize::default() };
    Ok(node::configuration(size, free_address()?, changed))
}
