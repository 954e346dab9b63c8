//! A restarted node uses the permits on its disk only after a peer that would know of a reclaim has answered. A new node
//! that has the weights from that same disk is no such peer.

use tidegate_base::random::Random;
use tidegate_limits::escrow::LEAD_S;

use crate::invariants::cluster::LimitCluster;
use crate::invariants::customers::Customer;
use crate::invariants::deployments::SETTLING_MS;
use crate::node::EPOCH_MS;
use crate::random::Seeds;

/// The node that ends. The two before it have shares too, and the two after it are new.
const ABSENT: usize = 2;
const NODES: usize = 5;
/// Number of random events in one run of `admitted_beside_new_nodes`.
const EVENTS: usize = 8;

/// Starts the first three nodes, and waits until they have their shares.
fn settled_cluster(seed: u64, has_database: bool) -> LimitCluster {
    let mut cluster = LimitCluster::unstarted(NODES, seed, has_database, EPOCH_MS);
    cluster.used_regions = ABSENT + 1;
    cluster.start_all();
    cluster.run_ms(SETTLING_MS + LEAD_S * 1_000);
    cluster
}

/// Cuts off and ends one node, removes it, and uses up a limit after a reclaim. Behind the cut, that node and new ones then
/// start, stop, crash and reload at random. Returns the number of requests that all nodes have admitted.
fn admitted_beside_new_nodes(seed: u64) -> u64 {
    let mut random = Random(seed);
    let mut cluster = settled_cluster(seed, random.chance(0.3));
    cluster.world.database.iter_mut().for_each(|database| database.beside = Some(0));
    cluster.world.partition(&[&Vec::from_iter(0..ABSENT), &Vec::from_iter(ABSENT..NODES)]);
    cluster.run_ms(SETTLING_MS);
    if random.chance(0.5) {
        cluster.begin_stop(ABSENT);
    } else {
        cluster.end_process(ABSENT, false);
    }
    assert!(cluster.run_until(2 * SETTLING_MS, |it| it.processes[ABSENT].is_none()));

    cluster.removed.push(ABSENT);
    cluster.run_ms(4 * SETTLING_MS);
    cluster.reclaim(0).unwrap();
    let mut admitted = cluster.use_up_at(0, Customer::Loyal);

    cluster.start(ABSENT);
    for _ in 0..EVENTS {
        let node = ABSENT + random.below(NODES - ABSENT);
        match random.below(3) {
            _ if cluster.processes[node].is_none() => cluster.start(node),
            0 => cluster.begin_stop(node),
            1 => cluster.end_process(node, false),
            _ => cluster.reload(node),
        }
        cluster.run_ms(2 * SETTLING_MS);
        for node in cluster.running().into_iter().filter(|node| *node >= ABSENT) {
            admitted = cluster.use_up_at(node, Customer::Loyal);
        }
    }
    admitted
}

#[test]
fn a_removed_node_uses_no_reclaimed_permit_in_random_moves_with_new_nodes() {
    for seed in Seeds::search(0..8) {
        assert_eq!(admitted_beside_new_nodes(seed), Customer::Loyal.first_plan().limit, "SEED={seed}");
    }
}

#[test]
fn a_restarted_node_spends_its_permits_beside_a_new_node_that_has_met_the_cluster() {
    for restarts_too in [false, true] {
        let mut cluster = settled_cluster(1, false);
        cluster.end_process(ABSENT, false);
        cluster.run_ms(SETTLING_MS);
        let new = ABSENT + 1;
        cluster.start(new);
        cluster.run_ms(SETTLING_MS);
        (0..ABSENT).for_each(|node| cluster.end_process(node, false));
        if restarts_too {
            cluster.end_process(new, false);
            cluster.start(new);
        }

        cluster.start(ABSENT);
        cluster.run_ms(2 * SETTLING_MS);
        let limit = Customer::Loyal.first_plan().limit;
        let (share, lease) = (limit / 3, limit / 100);
        let admitted = cluster.use_up_at(ABSENT, Customer::Loyal);
        assert!((share - lease..=share).contains(&admitted), "{admitted}, {restarts_too}");
    }
}
