//! Plugins together: random chains of two to five plugins get odd requests on a real node, and must obey the [`laws`].
//!
//! A seed determines one chain with its requests. To run one chain, or another range of seeds:
//!
//!     SEED=17 cargo test --test node chains::random
//!     FIRST_SEED=5000 CHAINS=100000 NODE_PROGRAM=$PWD/target/release/tidegate cargo test --test node chains::random

mod chain;
mod choices;
mod codings;
mod functions;
mod gateway;
mod laws;
mod plugins;
mod promises;
mod requests;
mod service;
mod tally;

use std::collections::BTreeSet;
use std::sync::Mutex;

use serde_json::Value;

use crate::chains::chain::{Chain, Route};
use crate::chains::gateway::Gateway;
use crate::chains::laws::{Case, LAWS};
use crate::chains::plugins::{ABSENT, TABLE};
use crate::chains::tally::Tally;
use crate::harness::process::Node;

/// Number of chains by default. It suffices for each law on each protocol, and for each plugin.
const CHAINS: u64 = 800;
/// Number of chains in one configuration of a node.
const BATCH: usize = 100;
/// Number of nodes that run chains at the same time.
const NODES: usize = 2;

#[test]
fn random_chains_obey_the_laws() {
    let variable = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().expect(name));
    let (first, count) = match variable("SEED") {
        Some(seed) => (seed, 1),
        None => (variable("FIRST_SEED").unwrap_or(0), variable("CHAINS").unwrap_or(CHAINS)),
    };
    check(first..first + count);
}

/// These seeds have found faults that the default number of chains misses.
#[test]
fn rare_chains_obey_the_laws() {
    check([1_019, 14_182, 20_670, 29_774, 30_194, 32_317, 46_868, 72_441, 76_180, 83_773, 89_776].into_iter());
}

#[test]
#[ignore = "takes more than a minute"]
fn many_random_chains_obey_the_laws() {
    check(CHAINS..50_000);
}

#[test]
fn the_table_has_every_bundled_plugin_in_the_order_of_execution() {
    let node = Node::started([("database", "embedded")]);
    let available = &node.admin_ok("GET", "/", &Value::Null)["plugins"]["available_on_server"];
    let bundled: BTreeSet<_> = available.as_object().unwrap().keys().map(String::as_str).collect();
    let listed: BTreeSet<_> = TABLE.iter().map(|row| row.0).chain(ABSENT.iter().map(|row| row.0)).collect();
    assert_eq!(listed, bundled, "each plugin needs a row in tests/node/chains/plugins.rs");
    assert!(TABLE.iter().map(|row| (available[row.0]["priority"].as_i64().unwrap(), row.0)).rev().is_sorted());
}

fn check(seeds: impl Iterator<Item = u64> + Send) {
    let is_representative = seeds.size_hint().0 as u64 >= CHAINS;
    let (seeds, tally) = (Mutex::new(seeds), Mutex::new(Tally::default()));
    let next_batch = || Some(Vec::from_iter(seeds.lock().unwrap().by_ref().take(BATCH))).filter(|all| !all.is_empty());
    let run_batches = || {
        let mut gateway = Gateway::start();
        while let Some(batch) = next_batch() {
            let chains: Vec<_> = batch.into_iter().map(|seed| Chain::generate(seed, gateway.services.ports)).collect();
            gateway.configure(&chains);
            chains.iter().for_each(|chain| run(chain, &mut gateway, &tally));
        }
        let log = gateway.node.log();
        assert_eq!(log.lines().find(|line| line.contains("panic")), None);
    };
    std::thread::scope(|scope| (0..NODES).for_each(|_| drop(scope.spawn(run_batches))));
    let tally = tally.into_inner().unwrap();
    println!("{tally}");
    tally.assert_no_violations();
    if is_representative {
        tally.assert_not_vacuous();
    }
}

/// Sends the requests of a chain, and applies all laws to each.
fn run(chain: &Chain, gateway: &mut Gateway, tally: &Mutex<Tally>) {
    let mut admitted = 0;
    for (number, request) in chain.requests.iter().enumerate() {
        let exchange = gateway.send(chain, Route::Whole, request);
        admitted += usize::from(exchange.reached_service());
        let case = Case { chain, request, exchange: &exchange, admitted };
        let verdicts = LAWS.map(|(name, law)| (name, law(&case, gateway)));
        tally.lock().unwrap().add(&case, number, verdicts);
    }
}
