//! With the embedded store, a peer keeps the share of a stopped node usable until the weights can change, and no other
//! node gets that share meanwhile.

use tidegate_base::random::Random;
use tidegate_cluster::core::view::MemberState;
use tidegate_limits::counter::strict::InheritedShare;
use tidegate_limits::counter::strict::share::{SHARE_PLACES, Share};
use tidegate_limits::escrow::LEAD_S;

use crate::invariants::cluster::LimitCluster;
use crate::invariants::deployments::SETTLING_MS;
use crate::node::EPOCH_MS;
use crate::random::Seeds;

/// Number of nodes that a cluster starts with.
const NODES: usize = 5;
/// Number of random events in one run of `find_share_with_two_holders`.
const EVENTS: usize = 24;

/// Creates `count` nodes, starts the first `NODES` of them, and waits until these have their shares.
fn settled_cluster(count: usize, seed: u64, random: &mut Random) -> LimitCluster {
    let mut cluster = LimitCluster::unstarted(count, seed, false, EPOCH_MS);
    cluster.used_regions = NODES;
    cluster.start_all();
    cluster.run_ms(SETTLING_MS + LEAD_S * 1_000 + random.between(0, 10_000));
    cluster
}

/// Kills a node. Then the others stop, restart and are replaced at random, except for one, which may restart without
/// downtime. In the end the dead node returns, or is removed. Returns the Unix times at which a window would start with another part of the limit than the
/// running nodes should have.
fn wrong_starts_beside_a_dead_node(seed: u64) -> Vec<u64> {
    let mut random = Random(seed);
    let mut cluster = settled_cluster(2 * NODES, seed, &mut random);
    cluster.options.takes_turns = true;
    let dead = random.below(NODES);
    let lasting = (dead + 1 + random.below(NODES - 1)) % NODES;
    cluster.end_process(dead, false);
    let first_s = cluster.true_ms() / 1_000;
    let of_others = cluster.places_at(first_s);

    for node in (0..NODES).filter(|node| ![dead, lasting].contains(node)) {
        cluster.run_ms([0, 300, 4_000, 30_000][random.below(4)]);
        cluster.begin_stop(node);
        if random.chance(0.3) {
            continue;
        }
        assert!(cluster.run_until(SETTLING_MS, |it| it.processes[node].is_none()));
        cluster.run_ms([0, 2_000, 40_000][random.below(3)]);
        cluster.start(if random.chance(0.5) { node } else { NODES + node });
    }
    cluster.run_ms(LEAD_S * 1_000);
    if random.chance(0.5) {
        cluster.reload(lasting);
    }
    cluster.run_ms(2 * LEAD_S * 1_000);

    // All shares are read in the end. Those of windows that have begun are kept for an hour.
    let ended_s = cluster.true_ms() / 1_000;
    let returns = random.chance(0.5);
    if returns {
        cluster.start(dead);
    } else {
        cluster.removed.push(dead);
    }
    cluster.run_ms(4 * LEAD_S * 1_000);
    let is_right = |start_s: &u64| match cluster.places_at(*start_s) {
        places if returns || *start_s >= ended_s + 2 * LEAD_S => places == SHARE_PLACES,
        places if *start_s < ended_s => places == of_others,
        places => (of_others..=SHARE_PLACES).contains(&places),
    };
    // A crash costs the short windows that were open.
    (first_s + LEAD_S..cluster.true_ms() / 1_000).filter(|start_s| !is_right(start_s)).collect()
}

#[test]
#[ignore = "suite sim: simulates 15 clusters"]
fn random_stops_beside_a_dead_node_cost_no_share() {
    for seed in Seeds::search(0..15) {
        assert_eq!(wrong_starts_beside_a_dead_node(seed), [0; 0], "SEED={seed}");
    }
}

/// Three of five nodes stop together. The other two stop right after them, and only these two start again.
#[test]
fn the_nodes_that_stop_last_get_the_whole_limit_back_without_the_others() {
    for seed in Seeds::fixed(8) {
        let mut cluster = settled_cluster(NODES, seed, &mut Random(seed));
        cluster.options.takes_turns = true;
        (2..NODES).for_each(|node| cluster.begin_stop(node));
        let has_left = |it: &LimitCluster, node| it.world.state_of(0, node) == Some(MemberState::Left);
        assert!(cluster.run_until(SETTLING_MS, |it| (2..NODES).all(|node| has_left(it, node))));
        (0..2).for_each(|node| cluster.begin_stop(node));
        assert!(cluster.run_until(SETTLING_MS, |it| it.running().is_empty()));

        cluster.run_ms(2 * LEAD_S * 1_000);
        (0..2).for_each(|node| cluster.start(node));
        let started_s = cluster.true_ms() / 1_000;
        cluster.run_ms(2 * LEAD_S * 1_000);
        for start_s in started_s..cluster.true_ms() / 1_000 {
            assert_eq!(cluster.places_at(start_s), SHARE_PLACES, "SEED={seed}");
        }
    }
}

#[test]
fn nodes_that_stop_one_by_one_beside_a_dead_node_have_their_shares_when_they_return() {
    let mut cluster = settled_cluster(NODES, 1, &mut Random(1));
    cluster.end_process(0, false);
    let of_others = cluster.places_at(cluster.true_ms() / 1_000);
    for node in 1..NODES {
        cluster.begin_stop(node);
        assert!(cluster.run_until(SETTLING_MS, |it| it.processes[node].is_none()));
    }

    (1..NODES).for_each(|node| cluster.start(node));
    cluster.run_ms(3 * LEAD_S * 1_000);
    assert_eq!(cluster.places_at(cluster.true_ms() / 1_000), of_others);
}

#[test]
fn a_dead_node_that_returns_beside_one_serving_peer_has_its_share() {
    let mut cluster = settled_cluster(NODES, 1, &mut Random(1));
    cluster.end_process(0, false);
    cluster.end_process(1, false);
    (2..4).for_each(|node| cluster.begin_stop(node));
    cluster.run_ms(2 * LEAD_S * 1_000);

    cluster.start(0);
    cluster.run_ms(2 * LEAD_S * 1_000);
    let places = cluster.places_at(cluster.true_ms() / 1_000);
    assert!(places.abs_diff(SHARE_PLACES / 5 * 4) < 5, "{places}");
}

#[test]
fn a_removed_holder_and_one_other_removed_node_are_no_majority() {
    let mut cluster = settled_cluster(NODES, 1, &mut Random(1));
    cluster.end_process(4, false);
    for node in [1, 2, 3, 0] {
        cluster.begin_stop(node);
        assert!(cluster.run_until(SETTLING_MS, |it| it.processes[node].is_none()));
    }
    (1..4).for_each(|node| cluster.start(node));
    cluster.removed.extend([0, 4]);
    cluster.run_ms(3 * LEAD_S * 1_000);

    cluster.world.partition(&[&[0, 4], &[1, 2, 3]]);
    cluster.start(0);
    cluster.start(4);
    cluster.run_ms(3 * LEAD_S * 1_000);
    assert_eq!(cluster.places_at(cluster.true_ms() / 1_000), SHARE_PLACES);
}

/// Whether two shares have a place in common in a window of any length.
fn overlap(one: &InheritedShare, other: &InheritedShare) -> bool {
    let [starts, other_starts] = [one, other].map(InheritedShare::lasting_starts);
    let is_concurrent = starts.start.max(other_starts.start) < starts.end.min(other_starts.end);
    is_concurrent && Share::from_bounds(one.bounds).intersection(Share::from_bounds(other.bounds)) != Share::EMPTY
}

/// Stops, kills, starts and cuts off nodes at random. An operator removes nodes that have ended, on either side of a cut.
/// The first node runs all the time, because the proof needs a node that all weights list.
fn find_share_with_two_holders(seed: u64) -> Option<String> {
    let mut random = Random(seed);
    let count = 3 * NODES;
    let mut cluster = settled_cluster(count, seed, &mut random);
    let mut removed = Vec::new();
    for _ in 0..EVENTS {
        let running = cluster.running();
        let node = running[random.below(running.len())];
        let may_end = node != 0 && cluster.process(node).stopping.is_none();
        let ended = (0..count).filter(|it| !running.contains(it) && !removed.contains(it));
        let (used, unused): (Vec<_>, Vec<_>) = ended.partition(|it| cluster.world.nodes[*it].incarnation > 0);
        match random.below(10) {
            0..=2 if may_end => cluster.begin_stop(node),
            3 if may_end => cluster.end_process(node, false),
            4 if !used.is_empty() => cluster.start(used[random.below(used.len())]),
            5 if !unused.is_empty() => cluster.start(unused[0]),
            6 | 7 => {
                for other in used {
                    cluster.remove_member(node, other);
                    removed.push(other);
                }
            }
            8 => {
                let (cut, rest): (Vec<usize>, Vec<usize>) = (0..count).partition(|_| random.chance(0.4));
                cluster.world.partition(&[&cut, &rest]);
            }
            _ => cluster.world.heal(),
        }

        for _ in 0..[1, 4, 20, 70][random.below(4)] {
            cluster.run_ms(500);
            let held = cluster.held_shares();
            for (at, one) in held.iter().enumerate() {
                if let Some(other) = held[..at].iter().find(|other| overlap(one, other)) {
                    return Some(format!("{one:?} and {other:?} at {} ms", cluster.true_ms()));
                }
            }
        }
    }
    None
}

#[test]
#[ignore = "suite sim: simulates 10 clusters"]
fn random_stops_cuts_and_removals_give_no_share_to_two_nodes() {
    for seed in Seeds::search(0..10) {
        assert_eq!(find_share_with_two_holders(seed), None, "SEED={seed}");
    }
}
