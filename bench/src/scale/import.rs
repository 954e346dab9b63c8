//! Measures the CPU time and the peak memory of each way to load many consumers with keys.
//!
//! The CPU time of a large configuration is compared with that of a tenth of it. The small one is loaded before and
//! after the large one, because the speed of a machine changes over time.

use std::ffi::OsStr;
use std::path::Path;
use std::time::{Duration, Instant};

use tidegate_bench::BenchResult;
use tidegate_bench::client;
use tidegate_bench::gateway::{free_address, tidegate};

use crate::command::{self, ProcessCost};
use crate::memory_growth::mb;
use crate::node::{self, ConfigurationSize, MeasuredNode, NodeStore};

/// Maximum ratio of the CPU time of a configuration to that of a tenth of it.
const CPU_RATIO_MAX: f64 = 11.0;
/// Maximum resident memory in MB: half of a Machine of `fly.toml`.
const PEAK_MAX_MB: f64 = 250.0;
/// Number of times that the small configuration is loaded before the large one, and after it.
const SMALL_LOADS: usize = 3;
/// Maximum time from the response to `POST /config` until the proxy uses the configuration.
const PUBLISHED_MAX: Duration = Duration::from_secs(120);

/// Loads a number of consumers, or of routes, in one way.
type Loader = fn(&Path, usize) -> BenchResult<ProcessCost>;

/// Measures and prints all ways. Returns whether all are within the limits.
pub fn measure(program: &Path, consumers: usize, with_postgres: bool) -> BenchResult<bool> {
    let ways: [(&str, Loader); 5] = [
        ("config db_import, embedded store", |program, consumers| db_import(program, consumers, "embedded")),
        ("start with the embedded store", |program, consumers| start(program, consumers, NodeStore::Embedded)),
        ("start with a declarative file", |program, consumers| start(program, consumers, NodeStore::Off)),
        ("POST /config", post_config),
        ("start with a file of routes", start_with_routes),
    ];
    let postgres: Loader = |program, consumers| db_import(program, consumers, "postgres");
    let mut are_within_limits = true;
    for (label, load) in ways.into_iter().chain(with_postgres.then_some(("config db_import, PostgreSQL", postgres))) {
        let small_us = || {
            (0..SMALL_LOADS).map(|_| load(program, consumers / 10).map(|cost| cost.cpu_us)).sum::<BenchResult<f64>>()
        };
        let (before_us, large, after_us) = (small_us()?, load(program, consumers)?, small_us()?);
        let ratio = large.cpu_us / ((before_us + after_us) / (2 * SMALL_LOADS) as f64);
        let is_within_limits = ratio <= CPU_RATIO_MAX && mb(large.peak_kb) <= PEAK_MAX_MB;
        println!(
            "{label:<34} {consumers}: {:.2} s CPU, {ratio:.1} times that of a tenth, at most {CPU_RATIO_MAX}; \
             peak {:.0} MB, at most {PEAK_MAX_MB} MB: {}",
            large.cpu_us / 1e6,
            mb(large.peak_kb),
            if is_within_limits { "ok" } else { "EXCEEDED" }
        );
        are_within_limits &= is_within_limits;
    }
    Ok(are_within_limits)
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

fn start(program: &Path, consumers: usize, store: NodeStore) -> BenchResult<ProcessCost> {
    let (node, _) = MeasuredNode::start(program, store, false, &configuration(consumers, "a")?)?;
    Ok(ProcessCost::of(node.gateway.pid()))
}

fn start_with_routes(program: &Path, routes: usize) -> BenchResult<ProcessCost> {
    let size = ConfigurationSize { routes, ..ConfigurationSize::default() };
    let configuration = node::configuration(size, free_address()?, "a");
    let (node, _) = MeasuredNode::start(program, NodeStore::Off, false, &configuration)?;
    Ok(ProcessCost::of(node.gateway.pid()))
}

/// Replaces a configuration without consumers, and waits until the proxy uses the new one.
fn post_config(program: &Path, consumers: usize) -> BenchResult<ProcessCost> {
    let (node, _) = MeasuredNode::start(program, NodeStore::Off, false, &configuration(0, "a")?)?;
    let (text, before) = (configuration(consumers, "b")?.to_string(), ProcessCost::of(node.gateway.pid()));
    let status = client::send_request(&mut client::connect(node.admin)?, "POST", "/config", text.as_bytes())?.status;
    let (start, mut proxy) = (Instant::now(), client::connect(node.gateway.address)?);
    // The new route demands a key.
    while client::send_request(&mut proxy, "GET", "/changed-b", &[])?.status != 401 {
        if status != 201 || start.elapsed() > PUBLISHED_MAX {
            return Err(format!("the proxy does not use the configuration; POST /config returned {status}").into());
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    let after = ProcessCost::of(node.gateway.pid());
    Ok(ProcessCost { cpu_us: after.cpu_us - before.cpu_us, ..after })
}

/// Returns a configuration whose service gets no request.
fn configuration(consumers: usize, changed: &str) -> BenchResult<serde_json::Value> {
    let size = ConfigurationSize { consumers, with_plugins: true, ..ConfigurationSize::default() };
    Ok(node::configuration(size, free_address()?, changed))
}
