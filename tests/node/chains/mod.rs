//! Plugins together: random chains of two to five plugins get odd requests on a real node, and must obey the [`laws`].
//! Some also get a [`crowd`] of concurrent requests, [`conditions`], or slow [`uploads`]. All must get the right [`bills`].
//!
//! A seed determines one chain with its requests. To run one chain, or another range of seeds:
//!
//!     SEED=17 cargo test --test node chains::random
//!     FIRST_SEED=5000 SEARCH_SECONDS=60 NODE_PROGRAM=$PWD/target/release/tidegate cargo test --test node chains::random
//!
//! The chain of a seed changes with the table of plugins. So a failure prints its case as a line for `cases.jsonl`.

mod bills;
mod chain;
pub mod choices;
pub mod codings;
mod conditions;
mod crowd;
mod functions;
mod gateway;
mod laws;
pub mod plugins;
pub mod promises;
pub mod requests;
pub mod service;
mod stored;
mod tally;
mod uploads;

use std::collections::BTreeSet;
use std::fmt::Write;
use std::ops::RangeInclusive;
use std::sync::Mutex;

use tidegate_core::testing::search::Seeds;

use crate::chains::bills::Charges;
use crate::chains::chain::{Chain, Route};
use crate::chains::gateway::{Gateway, send_at_once};
use crate::chains::laws::{Case, LAWS};
use crate::chains::plugins::{ABSENT, TABLE};
use crate::chains::promises::Promise;
use crate::chains::service::{Outcome, Style};
use crate::chains::tally::Tally;
use crate::chains::uploads::PacedUpload;
use crate::harness::process::Node;
use crate::scenario::client::Response;

/// Number of chains by default. It suffices for each law on each protocol, and for each plugin.
const CHAINS: u64 = 400;
/// Number of chains in one configuration of a node.
const BATCH: u64 = bills::CUSTOMERS;
/// Number of nodes that run chains at the same time.
const NODES: usize = 2;

#[test]
fn random_chains_obey_the_laws() {
    let seeds = Mutex::new(Seeds::search(0..CHAINS));
    let next_batch = || seeds.lock().unwrap().next_batch(BATCH);
    let tally = Mutex::default();
    let run_batches = || {
        let mut node = None;
        while let Some(batch) = next_batch() {
            let (gateway, charges) = node.get_or_insert_with(|| (Gateway::start(), Charges::new()));
            run_batch(&Vec::from_iter(batch.0.clone().map(Chain::generate)), gateway, charges, &tally);
        }
        if let Some((gateway, _)) = &node {
            assert_no_panic(gateway);
        }
    };
    std::thread::scope(|scope| (0..NODES).for_each(|_| drop(scope.spawn(run_batches))));

    let tally = tally.into_inner().unwrap();
    println!("{tally}");
    tally.assert_no_violations();
    if seeds.into_inner().unwrap().is_representative() {
        tally.assert_not_vacuous();
    }
}

/// Each of these chains has found a fault.
#[test]
fn stored_chains_obey_the_laws() {
    let lines = include_str!("cases.jsonl").lines().zip(1..);
    let chains = Vec::from_iter(lines.map(|(line, seed)| Chain { seed, ..stored::parse(line) }));
    let tally = Mutex::default();
    for batch in chains.chunks(BATCH as usize) {
        let mut gateway = Gateway::start();
        run_batch(batch, &mut gateway, &mut Charges::new(), &tally);
        assert_no_panic(&gateway);
    }
    tally.into_inner().unwrap().assert_no_violations();
}

#[test]
fn a_printed_case_is_read_as_the_same_chain() {
    let requests = |chain: &Chain| Vec::from_iter(chain.requests.iter().map(ToString::to_string));
    for chain in (0..50).map(Chain::generate) {
        let read = Chain { seed: chain.seed, ..stored::parse(&serde_json::to_string(&chain).unwrap()) };
        assert!(read.services().eq(chain.services()) && read.promises().eq(chain.promises()));
        assert_eq!(read.to_string(), chain.to_string());
        assert_eq!(requests(&read), requests(&chain));
    }
}

#[test]
fn the_table_has_every_bundled_plugin_in_the_order_of_execution() {
    let node = Node::started([("database", "embedded")]);
    let available = &node.read("/")["plugins"]["available_on_server"];
    let bundled: BTreeSet<_> = available.as_object().unwrap().keys().map(String::as_str).collect();
    let listed: BTreeSet<_> = TABLE.iter().map(|row| row.0).chain(ABSENT.iter().map(|row| row.0)).collect();
    assert_eq!(listed, bundled, "each plugin needs a row in tests/node/chains/plugins.rs");
    assert!(TABLE.iter().map(|row| (available[row.0]["priority"].as_i64().unwrap(), row.0)).rev().is_sorted());
}

/// Runs chains in one configuration. `charges`: those of the earlier batches on this gateway.
fn run_batch(batch: &[Chain], gateway: &mut Gateway, charges: &mut Charges, tally: &Mutex<Tally>) {
    gateway.configure(batch);
    // First, so that the worker has ended these exchanges when the charges are read.
    let billed = Vec::from_iter(batch.iter().map(|chain| run_billed(chain, gateway)));
    let mut uploads = Vec::from_iter(batch.iter().filter_map(|chain| PacedUpload::begin(chain, gateway)));
    for chain in batch {
        run(chain, gateway, tally);
        run_conditional(chain, gateway, tally);
        uploads.iter_mut().for_each(PacedUpload::advance);
    }
    for upload in uploads {
        let (chain, plan) = (upload.chain, upload.plan);
        let verdict = upload.finish(gateway);
        tally.lock().unwrap().add_upload(chain, plan, verdict);
    }
    *charges = check_bills(batch, &billed, charges, &gateway.node, tally);
    gateway.services.record(Style::default(), Outcome::Success, || run_crowds(batch, &gateway.node, tally));
}

fn assert_no_panic(gateway: &Gateway) {
    assert_eq!(gateway.node.log().lines().find(|line| line.contains("panic")), None);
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

/// Sends the requests of a chain to the route with its condition.
fn run_conditional(chain: &Chain, gateway: &mut Gateway, tally: &Mutex<Tally>) {
    let Some(condition) = &chain.condition else { return };
    for (number, (request, runs)) in chain.requests.iter().zip(&condition.values).enumerate() {
        let mut request = request.clone();
        request.add_header(conditions::SWITCH, &runs.to_string());
        // How much arrives of a broken response depends on timing.
        if request.outcome == Outcome::CutOff {
            request.outcome = Outcome::Failure;
        }
        let exchange = gateway.send(chain, Route::Conditional, &request);
        let case = Case { chain, request: &request, exchange: &exchange, admitted: 0 };
        let verdict = laws::equals_decided_chain(&case, *runs, gateway);
        tally.lock().unwrap().add(&case, number, [(conditions::LAW, verdict)]);
    }
}

/// The prices that the requests of a chain may have, and a description of the exchanges.
type BilledRequests = (Vec<RangeInclusive<u64>>, String);

fn run_billed(chain: &Chain, gateway: &mut Gateway) -> BilledRequests {
    let tariff = chain.tariff();
    let calls_function = chain.promises().any(|(_, promise)| promise == Promise::CallsService);
    let is_call = chain.protocol.transcoder().is_some() && !calls_function;
    let mut prices = Vec::new();
    let mut record = format!("{chain}\n  {tariff:?}\n");
    for request in &chain.requests {
        let exchange = gateway.send(chain, Route::Billed, request);
        let is_hit = exchange.response.as_ref().is_ok_and(|response| response.header("x-cache-status") == Some("Hit"));
        let is_unusable = exchange.response.as_ref().is_ok_and(is_bad_gateway);
        let is_internal = exchange.response.as_ref().is_ok_and(|response| response.header("grpc-status") == Some("13"));
        let price = match request.outcome {
            _ if is_hit => tariff.price(Outcome::Success, false),
            _ if !exchange.reached_service() => 0..=0,
            Outcome::Failure | Outcome::CutOff if calls_function => 0..=0,
            _ if calls_function && exchange.response.as_ref().is_ok_and(|it| is_failed_call(chain, it)) => 0..=0,
            // The gateway cannot use the response, and may not have read its cost.
            // The response to HEAD ends before the trailers.
            _ if is_unusable || (is_call && request.method == "HEAD") => {
                0..=*tariff.price(Outcome::Success, false).end()
            }
            // A plugin has made the message unreadable, so the client gets `INTERNAL`.
            Outcome::Success if is_internal => tariff.price(Outcome::Failure, is_call),
            outcome => tariff.price(outcome, is_call),
        };
        writeln!(record, "  request for {price:?} units: {request}{exchange}").unwrap();
        prices.push(price);
    }
    (prices, record)
}

/// Whether a response reports a failed call of `aws-lambda`. Its status is 500, or 503 if Lua code in the chain has
/// replaced it.
fn is_failed_call(chain: &Chain, response: &Response) -> bool {
    let is_replaced =
        chain.plugins.iter().any(|(_, it)| it.config.to_string().contains(functions::REPLACES_500_BY_503));
    response.status == 500 || (is_replaced && response.status == 503) || response.header("grpc-status") == Some("13")
}

/// A client of gRPC-Web gets `UNAVAILABLE` in place of status 502. The service sends neither.
fn is_bad_gateway(response: &Response) -> bool {
    response.status == 502 || response.header("grpc-status") == Some("14")
}

/// Judges what the customers of these chains were charged since `before`. Returns the present charges.
fn check_bills(
    chains: &[Chain],
    billed: &[BilledRequests],
    before: &Charges,
    node: &Node,
    tally: &Mutex<Tally>,
) -> Charges {
    let customer = |chain: &Chain| chain.tariff().customer;
    let charges = bills::charges(node, chains.iter().map(|chain| (customer(chain), chain.host(Route::Billed))));
    for (chain, (prices, record)) in chains.iter().zip(billed) {
        let [before, after] = [before, &charges].map(|all| all.get(&customer(chain)).copied().unwrap_or_default());
        let describe = || format!("{record}  quota, report and statement went from {before:?} to {after:?}\n");
        tally.lock().unwrap().add_bill(chain, prices, bills::check(before, after, prices), describe);
    }
    charges
}

/// Checks the crowds of these chains. They run at the same time, because each mostly waits.
fn run_crowds(chains: &[Chain], node: &Node, tally: &Mutex<Tally>) {
    std::thread::scope(|scope| {
        for chain in chains {
            let Some(crowd) = &chain.crowd else { continue };
            scope.spawn(move || {
                let mut clients = Vec::new();
                let mut record = String::new();
                let verdict = crowd.check(|routes| {
                    let responses = send_at_once(node, &mut clients, chain, routes);
                    let seen = Vec::from_iter(responses.iter().map(|it| (it.status, it.header("ratelimit-remaining"))));
                    writeln!(record, "  routes {routes:?}: statuses and remaining numbers {seen:?}").unwrap();
                    responses
                });
                tally.lock().unwrap().add_crowd(chain, crowd, verdict, &record);
            });
        }
    });
}
