//! Measures each way to load many entities: its peak memory, and whether its work is linear.

use std::path::Path;

use serde_json::Value;
use tidegate_bench::BenchResult;
use tidegate_bench::gateway::tidegate;
use tidegate_bench::harness::process::{Node, free_address};
use tidegate_bench::scenario::client::Client;
use tidegate_bench::valgrind::InstructionCounter;

use crate::configuration::{self, ConfigurationSize};

const CUSTOMERS: usize = 100_000;
/// Number of entities in a start that is counted in instructions. Valgrind needs minutes for 100,000.
const COUNTED_ENTITIES: usize = 10_000;
/// Maximum ratio of the work for a configuration to that for a tenth of it.
const GROWTH_MAX: f64 = 11.0;

/// Returns the peak memory in MB for each way of loading the customers.
pub fn peaks(program: &Path) -> BenchResult<Vec<(&'static str, f64)>> {
    let peak_of_start = |mut node: Node| -> BenchResult<f64> {
        tidegate::start(&mut node)?;
        Ok(tidegate::memory(&node)?.peak_mb)
    };
    let large = customers(CUSTOMERS, "/new");
    let (imported, import_mb) = tidegate::imported(program, &large)?;
    Ok(vec![
        ("peak of config db_import", import_mb),
        ("peak of a start with the embedded store", peak_of_start(imported)?),
        ("peak of a start with a declarative file", peak_of_start(tidegate::declarative(program, &large)?)?),
        ("peak of POST /config", peak_of_post(program, &large)?),
    ])
}

/// Counts instructions and not CPU time, which also grows with the misses of the processor's caches.
pub fn starts_grow_linearly(program: &Path) -> BenchResult<bool> {
    let routes = |count| ConfigurationSize::routes(count).generate(free_address(), "/old");
    let results = [
        grows_linearly(
            "customers in the store",
            |count| Ok(tidegate::imported(program, &customers(count, "/old"))?.0),
        )?,
        grows_linearly("customers in a file", |count| tidegate::declarative(program, &customers(count, "/old")))?,
        grows_linearly("routes in a file", |count| tidegate::declarative(program, &routes(count)))?,
    ];
    Ok(!results.contains(&false))
}

fn grows_linearly(name: &str, prepare: impl Fn(usize) -> BenchResult<Node>) -> BenchResult<bool> {
    let instructions = |count| -> BenchResult<f64> {
        let counter = InstructionCounter::new()?;
        let mut node = prepare(count)?;
        tidegate::run_under(&mut node, &counter.tool());
        tidegate::start(&mut node)?;
        tidegate::abort(node);
        Ok(counter.total()? as f64)
    };
    // The work of an empty start would hide growth.
    let empty = instructions(0)?;
    let growth = (instructions(COUNTED_ENTITIES)? - empty) / (instructions(COUNTED_ENTITIES / 10)? - empty);

    let is_linear = (1.0..=GROWTH_MAX).contains(&growth);
    let result = if is_linear { "ok" } else { "EXCEEDED" };
    println!("start with ten times the {name}: {growth:.2} times the instructions, at most {GROWTH_MAX}: {result}");
    Ok(is_linear)
}

/// Replaces a configuration without customers, and waits until the proxy uses the new one.
fn peak_of_post(program: &Path, large: &Value) -> BenchResult<f64> {
    let mut node = tidegate::declarative(program, &customers(0, "/old"))?;
    tidegate::start(&mut node)?;
    configuration::write(&node, "POST", "/config", large)?;
    // The new route demands a key.
    tidegate::wait_for_route(&mut Client::new(node.proxy, false), "/new", 401)?;
    Ok(tidegate::memory(&node)?.peak_mb)
}

/// Returns a configuration whose service gets no request.
fn customers(count: usize, changed_path: &str) -> Value {
    ConfigurationSize::customers(count).generate(free_address(), changed_path)
}
