//! The diagnosis says "refused" exactly when the next request is, and names the limit that refuses it.
//!
//! A seed determines one [`shop`]: a service with random [`limits`], and its client. The shops of a batch share three
//! nodes, which go through a cut, two reloads and the end of a window. [`cases`] has the wording of single verdicts.
//!
//!     SEED=17 cargo test --test node verdicts::random

mod cases;
mod limits;
mod service;
mod shop;

use std::collections::BTreeSet;
use std::thread;

use serde_json::json;
use tidegate_core::testing::search::Seeds;
use tidegate_plugins::bundled;

use crate::commands::command::check;
use crate::commands::hand_over::shop::LONG_DRAIN;
use crate::harness::clock::{Clock, HOUR, MINUTE};
use crate::harness::fleet::Fleet;
use crate::harness::process::{Node, free_address};
use crate::rate_limits::strict_automatic::until_settled;
use crate::rate_limits::verdicts::limits::TABLE;
use crate::rate_limits::verdicts::service::Service;
use crate::rate_limits::verdicts::shop::{Shop, Site};

/// Number of shops on one cluster.
const BATCH: u64 = 16;
const WHOLE: &[&[usize]] = &[&[0, 1, 2]];
const CUT: &[&[usize]] = &[&[0, 1], &[2]];

#[test]
fn the_table_has_every_plugin_that_counts() {
    let names = bundled::PLUGINS.iter().map(|plugin| plugin.declaration.name);
    let counting = BTreeSet::from_iter(names.filter(|name| bundled::facts(name).counting.is_some()));
    let listed = BTreeSet::from_iter(TABLE.iter().map(|kind| kind.name));
    assert_eq!(listed, counting, "each such plugin needs a row in tests/node/rate_limits/verdicts/limits.rs");
}

#[test]
fn random_limits_refuse_exactly_when_the_diagnosis_says_so() {
    Clock::require_movable();
    let mut seeds = Seeds::search(0..BATCH);
    let mut refusing = BTreeSet::new();
    while let Some(batch) = seeds.next_batch(BATCH) {
        refusing.extend(run_batch(batch.0.clone()));
    }
    if seeds.is_representative() {
        assert_eq!(refusing, BTreeSet::from_iter(TABLE.iter().map(|kind| kind.name)), "a plugin has never refused");
    }
}

/// Returns the plugins that have refused a request.
fn run_batch(seeds: std::ops::Range<u64>) -> BTreeSet<&'static str> {
    let streams = Vec::from_iter(seeds.clone().map(|_| [(); 3].map(|()| free_address())));
    let fleet = Fleet::new(3, |node| {
        let listeners = Vec::from_iter(streams.iter().map(|addresses| addresses[node].to_string())).join(", ");
        let settings =
            [("database", "embedded"), ("trusted_ips", "127.0.0.1"), ("stream_listen", &listeners), LONG_DRAIN];
        settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
    });
    fleet.clock.reserve(15 * MINUTE, HOUR);
    let mut site = Site { fleet: fleet.started(), service: Service::start() };
    let mut shops = Vec::from_iter(seeds.zip(streams).map(|(seed, streams)| Shop::open(&site, seed, streams)));
    // The shops may have no strict limit, and then the nodes would need no weights.
    let limits = json!([{"limit": 1, "period": "hour", "mode": "strict"}]);
    site.fleet.create("/consumers", json!({"username": "idle"}));
    site.fleet.create("/consumers/idle/plugins", json!({"name": "quota", "config": {"limits": limits}}));
    site.fleet.nodes[0].admin_ok("POST", "/cluster/strict", &json!({}));
    until_settled(&site.fleet, &[0, 1, 2]);

    trade_and_rest(&mut shops, &site, WHOLE, 5);
    site.fleet.relay.partition(CUT);
    site.fleet.until("the cut is not noticed", |fleet| {
        [(0, 2), (1, 2), (2, 0), (2, 1)].into_iter().all(|(node, other)| fleet.member_state(node, other) == "dead")
    });
    trade_and_rest(&mut shops, &site, CUT, 4);
    reload(&mut site.fleet.nodes[2]);
    trade_and_rest(&mut shops, &site, CUT, 2);
    site.fleet.relay.heal();
    site.fleet.until("the cut does not heal", |fleet| fleet.is_converged(3));

    // The requests that keep running end in the draining process.
    in_all(&mut shops, |shop| shop.trade(&site, WHOLE, 4));
    reload(&mut site.fleet.nodes[1]);
    site.fleet.until("the new process does not join", |fleet| fleet.is_converged(3));
    trade_and_rest(&mut shops, &site, WHOLE, 4);
    site.fleet.clock.next_window(HOUR);
    trade_and_rest(&mut shops, &site, WHOLE, 4);

    let checks: usize = shops.iter().map(|shop| shop.checks).sum();
    let refusals: usize = shops.iter().map(|shop| shop.refusing.len()).sum();
    println!("{checks} requests were as the diagnosis said, of which {refusals} were refused");
    shops.into_iter().flat_map(|shop| shop.refusing).collect()
}

fn reload(node: &mut Node) {
    node.change_setting("usage_retention_days", "10");
    check(node, "reload", 0, "serves now", "");
}

fn trade_and_rest(shops: &mut [Shop], site: &Site, sides: &[&[usize]], steps: usize) {
    in_all(shops, |shop| {
        shop.trade(site, sides, steps);
        shop.rest(site, sides);
    });
}

/// Runs a phase in all shops at once.
fn in_all(shops: &mut [Shop], phase: impl Fn(&mut Shop) + Sync) {
    thread::scope(|scope| {
        for shop in shops {
            scope.spawn(|| phase(shop));
        }
    });
}
