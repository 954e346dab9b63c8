//! A regular stop loses no permit of the transfers that a client's requests have just caused.

use tidegate_base::random::Random;
use tidegate_limits::escrow::LEAD_S;

use crate::invariants::cluster::LimitCluster;
use crate::invariants::customers::Customer;
use crate::invariants::deployments::SETTLING_MS;
use crate::network::Delays;
use crate::node::EPOCH_MS;
use crate::random::Seeds;

/// A client sends to one node after another, and each of these but the last stops, sometimes right after a reload of any
/// node. Returns the number of requests that the client can get admitted in all.
fn admitted_through_stops(seed: u64) -> u64 {
    let mut random = Random(seed);
    let nodes = 2 + random.below(4);
    let mut cluster = LimitCluster::unstarted(nodes, seed, random.chance(0.5), EPOCH_MS);
    cluster.options.takes_turns = true;
    cluster.world.network.delays = Delays::Fixed { rtt_us: random.pick(&[2, 100, 200, 400]) * 1_000 };
    cluster.start_all();
    cluster.run_ms(SETTLING_MS + LEAD_S * 1_000);

    let limit = Customer::Loyal.first_plan().limit;
    let interval_ms = random.pick(&[5, 10, 20]);
    let last = 1 + random.below(2.min(nodes - 1));
    for node in 0..=last {
        for _ in 0..random.between(1, limit * 2 / 3) {
            cluster.request(Customer::Loyal, node);
            cluster.run_ms(interval_ms);
        }
        if node < last {
            if random.chance(0.3) {
                cluster.reload(node + random.below(nodes - node));
                cluster.run_ms(random.pick(&[0, 200, 1_000]));
            }
            cluster.begin_stop(node);
        }
    }
    assert!(cluster.run_until(2 * SETTLING_MS, |it| it.running().len() == nodes - last));
    cluster.run_ms(SETTLING_MS);
    cluster.use_up(Customer::Loyal)
}

#[test]
fn random_stops_of_busy_nodes_lose_no_permit() {
    let limit = Customer::Loyal.first_plan().limit;
    let admitted = Seeds::search(0..40).map(|seed| (seed, admitted_through_stops(seed)));
    assert_eq!(Vec::from_iter(admitted.filter(|(_, admitted)| *admitted != limit)), [], "seeds and admitted requests");
}
