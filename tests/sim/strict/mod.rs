//! Strict rate limits under faults: no window of any counter may ever admit more requests than its limit.
//!
//! The cluster is that of `invariants`, with many more requests, a network that loses, duplicates, delays and cuts, disks that
//! write late or fail, and uncorrected clocks that differ and jump. After each request, the sum over all nodes is compared
//! with the greatest limit that any node had for that window.
//! By the seed, the weights come from an operator, or from the nodes with either store.
//!
//! A failure names the seed and the smallest number of its faults that is sufficient.

mod answers;
mod faults;
mod hand_overs;
mod operator;
mod reservations;
mod run;

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use tidegate_base::random::Random;
use tidegate_limits::counter::{Limit, Period};

use crate::random::Seeds;
use crate::strict::faults::{Fault, NODES, plan};
use crate::strict::run::{BEGIN_MS, StrictRun, Writer};

/// Virtual duration of a run with faults in ms: from [`FIRST_LONG_SEED`] on, and below it.
const LONG_MS: u64 = 300_000;
const SHORT_MS: u64 = 120_000;
const FIRST_LONG_SEED: u64 = 1_000;

struct RunTotals {
    requests: u64,
    admitted: u64,
    /// Whether an operator has written weights.
    is_manual: bool,
}

fn simulate(seed: u64, faults: &[(u64, Fault)], until_ms: u64, hits_per_ms: f64) -> RunTotals {
    let writer = [Writer::Database, Writer::Embedded, Writer::Database, Writer::Operator][seed as usize % 4];
    let mut world = StrictRun::new(seed, writer, hits_per_ms);
    for (at_ms, fault) in faults {
        world.run_until(*at_ms);
        world.apply_fault(fault);
    }
    world.run_until(until_ms);
    RunTotals { requests: world.requests, admitted: world.admitted, is_manual: world.is_manual }
}

/// Runs a simulation with faults. If it fails, prints the last faults of the shortest sequence with which it also
/// fails.
fn check(seed: u64, until_ms: u64, hits_per_ms: f64) -> RunTotals {
    let faults = plan(seed, until_ms);
    let with =
        |count: usize| catch_unwind(AssertUnwindSafe(|| simulate(seed, &faults[..count], until_ms, hits_per_ms)));
    match with(faults.len()) {
        Ok(done) => done,
        Err(failure) => {
            // A longer sequence need not fail if a shorter one does, so a binary search is not possible.
            let fewest = (0..faults.len()).find(|count| with(*count).is_err()).unwrap_or(faults.len());
            eprintln!("seed {seed}: {fewest} of {} faults are sufficient; the last of them:", faults.len());
            faults[..fewest].iter().rev().take(12).rev().for_each(|(at_ms, fault)| eprintln!("  {at_ms} ms {fault:?}"));
            resume_unwind(failure)
        }
    }
}

/// Faults: joins, departures, removals, restarts, lost and duplicated frames, jumping clocks, limits that change within
/// a window, partitions, and changes of weights on both sides of a partition.
#[test]
fn limits_are_never_exceeded_under_random_faults() {
    let mut seeds = Seeds::search(2..3);
    let run = |seed| if seed < FIRST_LONG_SEED { check(seed, SHORT_MS, 1.5) } else { check(seed, LONG_MS, 3.0) };
    let runs = Vec::from_iter(seeds.by_ref().map(run));

    let requests: u64 = runs.iter().map(|run| run.requests).sum();
    let automatic: u64 = runs.iter().filter(|run| !run.is_manual).map(|run| run.requests).sum();
    let admitted: u64 = runs.iter().map(|run| run.admitted).sum();
    println!("{requests} requests ({automatic} with automatic weights only): {admitted} admitted, none above a limit");
    if seeds.is_representative() {
        let count = runs.len() as u64;
        assert!(requests > 100_000 * count && admitted > 1_000 * count, "{admitted} of {requests}");
    }
}

/// With this seed, all nodes have a debt, and pass three different limits to each other.
#[test]
#[ignore = "suite sim: simulates 5 minutes"]
fn nodes_that_disagree_about_a_limit_send_a_bounded_number_of_frames() {
    assert!(check(1_799_179_986, LONG_MS, 3.0).admitted > 0);
}

/// Runs for `minutes` after a warm-up of two minutes. Returns the fraction of the limit that was used per window: the
/// mean and the minimum.
fn used(world: &mut StrictRun, limit: u64, minutes: u64) -> (f64, f64) {
    world.run_until((minutes + 2) * 60_000);
    let first = BEGIN_MS / 60_000 + 2;
    let sum = |minute: u64| {
        let mut windows = world.windows.iter().filter(|((_, window), _)| u64::from(window.number) == minute);
        windows.next().map_or(0, |(_, (sum, _))| *sum)
    };
    let parts: Vec<f64> = (first..first + minutes).map(|minute| sum(minute) as f64 / limit as f64).collect();
    (parts.iter().sum::<f64>() / parts.len() as f64, parts.iter().copied().fold(1.0, f64::min))
}

/// Checks that without faults at least 99 % of the limit is used if the requests are at least twice as many, whatever
/// their distribution over the nodes.
fn assert_used(name: &str, limit: u64, times: f64, shares: &[u64], minutes: u64) {
    let nodes = shares.len();
    let minute = Limit { period: Period::Minute, limit: limit as f64 };
    let mut world = StrictRun::quiet(Writer::Operator, minute, shares, limit as f64 * times / 60_000.0);
    let (mean, worst) = used(&mut world, limit, minutes);
    let frames = world.cluster.frames_sent as f64 / (minutes + 2) as f64;
    let (mean_pct, worst_pct) = (mean * 100.0, worst * 100.0);
    println!(
        "{nodes:>2} nodes, limit {limit:>4}, {times:>2} times, {name:<8}: {mean_pct:6.2} % used, worst window {worst_pct:6.2} %, {frames:.0} frames a minute"
    );
    assert!(worst >= 0.99, "{name}, {nodes} nodes, limit {limit}: {worst}");
}

fn zipf(nodes: u64) -> Vec<u64> {
    (1..=nodes).map(|rank| 1_000 / rank).collect()
}

fn all_on_node_1(nodes: usize) -> Vec<u64> {
    (0..nodes).map(|node| u64::from(node == 1)).collect()
}

#[test]
fn the_limit_can_be_used_up_without_faults() {
    assert_used("even", 300, 2.0, &[1; 3], 1);
    assert_used("one node", 300, 2.0, &all_on_node_1(3), 1);
}

/// Restarts of all nodes within one window. Permits of nodes that shut down gracefully must remain usable; those of
/// killed nodes are lost.
#[test]
fn the_limit_can_be_used_up_during_a_rolling_restart() {
    const LIMIT: u64 = 600;
    let minute = Limit { period: Period::Minute, limit: LIMIT as f64 };
    let used_with = |end: fn(usize) -> Fault| {
        let mut world = StrictRun::quiet(Writer::Database, minute, &[1; 3], LIMIT as f64 * 3.0 / 60_000.0);
        for node in 0..3 {
            world.run_until(3 * 60_000 + 3_000 + 6_000 * node as u64);
            world.apply_fault(&end(node));
        }
        used(&mut world, LIMIT, 2).1
    };
    let stopped = used_with(|node| Fault::Stop { node, pause_ms: 2_000, has_recipient: false });
    let killed = used_with(|node| Fault::Crash { node, pause_ms: 2_000, new_disk: false });
    println!(
        "three restarts within a minute: {:.2} % of the limit used; with kills {:.2} %",
        stopped * 100.0,
        killed * 100.0
    );
    assert!(stopped >= 0.99 && killed < stopped, "{stopped} {killed}");
}

/// Returns how many requests of a subject were admitted in all windows.
fn admitted(world: &StrictRun, subject: usize) -> u64 {
    world.windows.iter().filter(|((of, _), _)| *of == subject).map(|(_, (sum, _))| sum).sum()
}

#[test]
fn a_small_limit_is_used_up_exactly_in_one_of_many_regions() {
    let hour = Limit { period: Period::Hour, limit: 5.0 };
    let mut world = StrictRun::quiet(Writer::Database, hour, &[0; 20], 0.002);
    world.run_until(3_000);
    world.nodes[7].traffic_share = 1;
    while world.requests < 5 {
        world.run_until(world.now_ms() + 5);
    }
    assert_eq!(admitted(&world, 0), 5, "the first five requests");
    world.run_until(world.now_ms() + 3_000);
    assert_eq!(admitted(&world, 0), 5);
}

/// Regular stops lose nothing: neither of the counters in use, nor of a limit that is added afterwards.
#[test]
fn a_quota_is_whole_after_restarts_and_departures() {
    let month = Limit { period: Period::Month, limit: 900.0 };
    for writer in [Writer::Database, Writer::Embedded] {
        let mut world = StrictRun::quiet(writer, month, &[1; 4], 0.04);
        let stops = [(0, 1_000, false), (1, 1_000, false), (2, u64::MAX / 2, true), (3, u64::MAX / 2, true)];
        for (step, (node, pause_ms, has_recipient)) in (1..).zip(stops) {
            world.run_until(4_000 * step);
            world.apply_fault(&Fault::Stop { node, pause_ms, has_recipient });
        }
        world.run_until(20_000);
        assert!(admitted(&world, 0) < 900);
        world.add_limit(Limit { period: Period::Year, limit: 200.0 });
        world.run_until(70_000);
        assert_eq!((admitted(&world, 0), admitted(&world, 1)), (900, 200), "{writer:?}");
    }
}

/// Raises and lowers a limit under load, while frames are lost and overtake each other. No request may pass beyond the
/// greatest limit that a node has at that moment, and in the end the latest limit is used up, and no
/// node shows another limit or a remaining request.
fn check_changes(seed: u64) {
    let mut random = Random(seed);
    let (mut limit, loss) = ([16.0, 48.0, 640.0][random.below(3)], [0.0, 0.1][random.below(2)]);
    let month = Limit { period: Period::Month, limit };
    let mut world = StrictRun::quiet(Writer::Database, month, &[0; NODES], limit / 20_000.0);
    world.run_until(3_000);
    world.holds_latest_limit = true;
    world.apply_fault(&Fault::Network { loss, duplication: 0.0, delay_ms: random.between(1, 150) });
    for factor in [1.0, 0.5, 2.0, 0.75, 2.0, 0.5, 1.5] {
        let mut shares = std::array::from_fn(|_| random.between(0, 2).pow(3));
        shares[random.below(NODES)] += 1;
        world.apply_fault(&Fault::Traffic { shares });
        world.apply_fault(&Fault::Limit { subject: 0, factor });
        limit *= factor;
        world.run_until(world.now_ms() + random.between(3_500, 6_000));
    }
    let before = admitted(&world, 0);
    world.run_until(world.now_ms() + 40_000);
    let (sum, expected) = (admitted(&world, 0), before.max(limit.ceil() as u64));
    assert!(sum == expected || loss > 0.0 && sum < expected, "seed {seed}: {sum} admitted, not {expected}");
    if loss == 0.0 && before as f64 <= limit {
        for node in 0..NODES {
            let usage = &world.cluster.process(node).rights.most_used(1, world.cluster.now(node))[0];
            assert_eq!((usage.limit, usage.remaining), (expected, 0), "seed {seed}: node {node}");
        }
    }
}

#[test]
fn a_randomly_changed_limit_holds_once_all_nodes_have_it_and_can_be_used_up() {
    Seeds::search(1..4).for_each(check_changes);
}

#[test]
fn a_crash_of_a_node_without_requests_costs_neither_an_old_limit_nor_a_new_one() {
    let month = Limit { period: Period::Month, limit: 90.0 };
    let mut world = StrictRun::quiet(Writer::Database, month, &[1, 0, 0], 0.02);
    world.run_until(2_000);
    world.apply_fault(&Fault::Crash { node: 2, pause_ms: 500, new_disk: false });
    world.run_until(6_000);
    world.add_limit(month);
    world.run_until(25_000);
    assert_eq!((admitted(&world, 0), admitted(&world, 1)), (90, 90));
}

/// A crash under load loses a lease of 10, and the permits that are on their way from or to the node.
#[test]
#[ignore = "suite sim: simulates 20 clusters"]
fn crashes_between_stops_cost_little_of_a_quota() {
    for seed in Seeds::fixed(20) {
        let (mut random, month) = (Random(seed), Limit { period: Period::Month, limit: 1_000.0 });
        let mut world = StrictRun::quiet(Writer::Database, month, &[3, 1, 0], 0.02);
        let mut crashes = 0;
        for step in 1..=8 {
            world.run_until(4_000 * step + random.between(0, 1_000));
            let (node, pause_ms, is_crash) = (random.below(3), 500, random.chance(0.6));
            crashes += u64::from(is_crash);
            world.apply_fault(&match is_crash {
                true => Fault::Crash { node, pause_ms, new_disk: false },
                false => Fault::Stop { node, pause_ms, has_recipient: true },
            });
        }
        world.run_until(36_000);
        world.add_limit(Limit { period: Period::Year, limit: 100.0 });
        world.run_until(110_000);
        let sums = (admitted(&world, 0), admitted(&world, 1));
        assert!(sums.0 >= 1_000 - 20 * crashes && sums.1 == 100, "seed {seed}: {sums:?} after {crashes} crashes");
    }
}

mod large {
    use super::*;

    #[test]
    #[ignore = "suite accuracy: a large simulation"]
    fn the_limit_can_be_used_up_with_35_nodes() {
        assert_used("even", 700, 2.0, &[1; 35], 2);
        assert_used("skewed", 6_000, 2.0, &zipf(35), 2);
        assert_used("one node", 6_000, 10.0, &all_on_node_1(35), 2);
    }
}
