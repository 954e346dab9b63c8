//! `tidegate-bench-scale`: measures memory per connection, route, consumer and certificate, the import of and the start
//! with a large configuration, and latencies while it changes.
//!
//! The node has one worker, and all its threads run on the first core. Load and backend run on the second. So a
//! configuration change that takes CPU time from the worker increases the latencies, as on a machine with one core.
//! Memory is the resident size of the process after its first requests. The memory per connection or entity is
//! calculated from the difference of two sizes.
#![allow(clippy::print_stdout)]

mod certificates;
mod command;
mod idle;
mod import;
mod memory_growth;
mod node;
mod reload;
mod table;
mod writes;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use tidegate_bench::event_loop::EventLoop;
use tidegate_bench::gateway::tidegate;
use tidegate_bench::{BenchResult, cpu};

use crate::memory_growth::MemoryGrowth;
use crate::node::{ConfigurationSize, MeasuredNode, NodeStore};
use crate::table::ReloadResult;

/// Maximum memory in MB for the data of a node with 10,000 routes, key-auth and rate-limiting: a goal of 30 MB, less 9 MB
/// that it allows for code. The pages of the program's file are not measured. They grow with the features and not with
/// the configuration, most are mapped only because a neighbour was used, and the kernel can drop them at any time.
const DATA_MAX_MB: f64 = 21.0;

/// Number of consumers or routes in a start that is counted in instructions. Valgrind needs minutes for 100,000.
const COUNTED_ENTITIES: usize = 10_000;

/// Number of idle clients without TLS.
const IDLE_CLIENTS: usize = 10_000;
/// Number of idle clients with TLS.
const IDLE_TLS_CLIENTS: usize = 1_000;
/// Maximum memory in bytes per idle client without TLS.
const IDLE_MAX_BYTES: f64 = 12_000.0;
/// Maximum memory in bytes per idle client with TLS.
const IDLE_TLS_MAX_BYTES: f64 = 20_000.0;

/// Maximum memory in bytes per certificate.
const CERTIFICATE_MAX_BYTES: f64 = 6_000.0;

/// Number of consumers while single entities are written, each with a key.
const CONSUMERS: usize = 20_000;
/// Number of single writes.
const WRITES: usize = 2_000;
/// Maximum CPU time of a single write in microseconds.
const WRITE_CPU_MAX_US: f64 = 2_000.0;

const MEASUREMENTS: [&str; 7] = ["idle", "entities", "import", "growth", "certificates", "reload", "writes"];

/// Measures memory, the import of and the start with a large configuration, and latencies while it changes
#[derive(Parser)]
#[command(name = "tidegate-bench-scale", after_help = "The exit code is 1 if a limit is exceeded.")]
struct ScaleOptions {
    /// A tenth of all clients and entities
    #[arg(long)]
    quick: bool,
    /// Measurements [default: all]
    #[arg(long, value_name = "PARTS", value_delimiter = ',', value_parser = MEASUREMENTS)]
    only: Vec<String>,
    /// Check only the limits on bytes, instructions and failed requests
    #[arg(long)]
    no_times: bool,
    /// Number of configuration changes of each kind; the result is their median
    #[arg(long, value_name = "N", default_value = "5")]
    rounds: usize,
    /// Also import into the database that the variables TIDEGATE_PG_* name; leaves schemas tidegate_bench_* in it
    #[arg(long)]
    postgres: bool,
    /// The program to measure [default: tidegate in the folder of this program]
    #[arg(long, value_name = "PROGRAM")]
    tidegate: Option<PathBuf>,
}

fn main() -> BenchResult<ExitCode> {
    let options = ScaleOptions::parse();
    let program = tidegate::program(options.tidegate)?;
    let divisor = if options.quick { 10 } else { 1 };
    cpu::pin_to(1)?;
    let is_selected =
        |measurement: &str| options.only.is_empty() || options.only.iter().any(|name| name == measurement);
    let mut is_within_limit = true;
    if is_selected("idle") {
        for (label, count, tls, bytes_max) in [
            ("idle HTTP/1.1 clients", IDLE_CLIENTS, false, IDLE_MAX_BYTES),
            ("idle HTTP/1.1 clients, TLS 1.3", IDLE_TLS_CLIENTS, true, IDLE_TLS_MAX_BYTES),
        ] {
            let memory = idle::measure(&program, count / divisor, tls)?;
            is_within_limit &= memory.print_with_limit(label, bytes_max);
        }
    }
    if is_selected("entities") {
        if !options.no_times {
            print_entities(&program, divisor)?;
        }
        is_within_limit &= check_data(&program)?;
    }
    if is_selected("import") {
        is_within_limit &= import::measure(&program, 100_000 / divisor, options.postgres)?;
    }
    if is_selected("growth") {
        is_within_limit &= import::growth_of_starts(&program, COUNTED_ENTITIES)?;
        is_within_limit &= options.no_times || import::growth_of_writes(&program, 100_000 / divisor, options.postgres)?;
    }
    if is_selected("certificates") {
        let costs = certificates::measure(&program, 10_000 / divisor)?;
        is_within_limit &= costs.memory.print_with_limit("RSA certificates", CERTIFICATE_MAX_BYTES);
        is_within_limit &= options.no_times || table::print_handshakes(&costs);
    }
    if is_selected("reload") {
        let routes = 100_000 / divisor;
        let kinds = [format!("POST /config, {routes} routes"), format!("a route of {routes}")];
        let mut rounds: [Vec<ReloadResult>; 2] = Default::default();
        for _ in 0..options.rounds.max(1) {
            let reloads = [reload::replace_configuration(&program, routes)?, reload::change_routes(&program, routes)?];
            for ((kind, rounds), reload) in kinds.iter().zip(&mut rounds).zip(reloads) {
                reload.print(kind);
                rounds.push(reload);
            }
        }
        for (kind, rounds) in kinds.iter().zip(&rounds) {
            is_within_limit &= table::print_failed(kind, rounds);
            is_within_limit &= options.no_times || table::print_median(kind, rounds);
        }
    }
    if is_selected("writes") && !options.no_times {
        let consumers = CONSUMERS / divisor;
        let cost = writes::measure(&program, consumers, WRITES / divisor)?;
        is_within_limit &= table::print_writes(consumers, &cost, WRITE_CPU_MAX_US);
    }
    Ok(if is_within_limit { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Prints memory and start with many routes and consumers.
fn print_entities(program: &Path, divisor: usize) -> BenchResult<()> {
    let small = ConfigurationSize::default();
    let (before_kb, start_time) = memory_and_start(program, small)?;
    table::print_smallest(before_kb);
    table::print_start(start_time);
    for (label, size) in [
        ("routes", ConfigurationSize { routes: 10_000 / divisor, ..small }),
        ("routes", ConfigurationSize { routes: 100_000 / divisor, ..small }),
        ("consumers, each with a key", ConfigurationSize { consumers: 100_000 / divisor, ..small }),
    ] {
        let (after_kb, start_time) = memory_and_start(program, size)?;
        MemoryGrowth { count: size.routes + size.consumers, before_kb, after_kb }.print(label);
        table::print_start(start_time);
    }
    Ok(())
}

/// Prints the size of the data of a node with 10,000 routes. Returns whether it is within its limit.
fn check_data(program: &Path) -> BenchResult<bool> {
    let node = warm_node(program, ConfigurationSize { routes: 10_000, consumers: 0, with_plugins: true })?;
    std::thread::sleep(node::SETTLE);
    Ok(table::print_data("10,000 routes, key-auth + rate-limiting", cpu::data_kb(node.gateway.pid()), DATA_MAX_MB))
}

/// Returns the resident memory in kB of a node of this size, and the duration of its start.
fn memory_and_start(program: &Path, size: ConfigurationSize) -> BenchResult<(u64, Duration)> {
    let node = warm_node(program, size)?;
    Ok((node.gateway.resident_kb(), node.start_time))
}

/// Starts a node with a declarative file of this size, and sends its first requests.
fn warm_node(program: &Path, size: ConfigurationSize) -> BenchResult<MeasuredNode> {
    let mut event_loop = EventLoop::open(node::RESPONSE_LEN)?;
    let (node, _) =
        MeasuredNode::start(program, NodeStore::Off, false, &node::configuration(size, event_loop.backend, "a"))?;
    node.warm_up(&mut event_loop)?;
    Ok(node)
}
