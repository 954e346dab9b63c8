//! Compares the memory that a configuration holds with `tidegate_configuration_bytes`, which decides the status 507.
//!
//! A failure means that something compiled is large and not counted: give it a `CompiledMemory`, or make it smaller. Each
//! bundled plugin takes part with the config of its example. This prints the figures of 200 configurations:
//!
//!     SEEDS=200 cargo test --test node counted_memory::random -- --nocapture

mod conditions;
#[cfg(feature = "lua")]
mod configuration;
mod regexes;

use serde_json::Value;

use crate::harness::process::{Node, free_address};

/// The limit bounds the search caches. Linux does not enforce it.
const MEMORY_MIB: u64 = 256;

/// Starts a node whose resident memory is what it uses.
fn node_with(file: &Value, router_flavor: &str) -> Node {
    // No server answers, so the host names of the examples lead nowhere.
    let resolver = free_address().to_string();
    let mut node = Node::new([("database", "off"), ("dns_resolver", &resolver), ("router_flavor", router_flavor)]);
    node.return_freed_memory();
    node.limits = node.limits.take().map(|allocator| format!("{allocator}; ulimit -m {}", MEMORY_MIB << 10));
    node.declare(file);
    node.into_ready()
}

fn counted_mb(node: &Node) -> f64 {
    node.metric("tidegate_configuration_bytes").unwrap() / f64::from(1 << 20)
}

#[cfg(feature = "lua")]
#[test]
fn random_configurations_hold_no_more_than_is_counted() {
    use tidegate_core::testing::search::Seeds;

    use crate::harness::backend::Backend;
    use crate::harness::requests::get;
    use crate::harness::time_limits::WAIT_MAX;
    use crate::storage::counted_memory::configuration::{Configuration, DEFAULT_SEEDS, ExamplePlugins};

    let backend = Backend::responding_ok();
    let examples = ExamplePlugins::read();
    let empty_mb = node_with(&Configuration::empty(&backend.url()).file(), "expressions").memory().data_mb;

    for seed in Seeds::search(DEFAULT_SEEDS) {
        let configuration = Configuration::random(seed, &backend.url(), &examples);
        let mut node = node_with(&configuration.file(), configuration.router_flavor);
        for target in &configuration.targets {
            assert_eq!(get(node.proxy, target, &[]).status, 200, "{target}");
        }

        let held_mb = |node: &Node| node.memory().data_mb - empty_mb;
        let parts = configuration.parts.join(", ");
        let figures =
            format!("seed {seed} holds {:.1} MB and counts {:.1} MB: {parts}", held_mb(&node), counted_mb(&node));
        println!("{figures}");
        node.wait_for(&figures, WAIT_MAX, |node| held_mb(node) <= 1.25 * counted_mb(node) + 10.0);
    }
}
