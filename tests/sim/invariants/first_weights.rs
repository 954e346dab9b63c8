//! With the embedded store, `POST /cluster/strict` may reach any nodes at any time, also while they cannot reach each
//! other. Afterwards, a strict limit admits exactly its number.

use tidegate_base::random::Random;
use tidegate_cluster::core::first_weights;
use tidegate_limits::counter::{AnyWindow, Period, Window};
use tidegate_limits::escrow::weights::{AutomaticWeights, ClusterWeights};

use crate::invariants::cluster::LimitCluster;
use crate::invariants::customers::Customer;
use crate::invariants::strict::weights_entity;
use crate::node::EPOCH_MS;
use crate::random::Seeds;

/// Time in ms in which nodes find each other and agree on weights.
const SETTLING_MS: u64 = 30_000;

/// The calls of a provisioning script.
#[derive(Debug)]
struct Provisioning {
    nodes: usize,
    /// Number of nodes, from the first, that are the seeds of all.
    seeds: usize,
    /// For each node, its side of a partition that lasts from the start until after the calls.
    sides: Vec<usize>,
    /// The node that gets each call, and the pause in ms after it.
    calls: Vec<(usize, u64)>,
}

impl Provisioning {
    fn random(seed: u64) -> Self {
        let mut random = Random(seed);
        let nodes = 3 + random.below(3);
        let seeds = [1, 2, nodes][random.below(3)];
        let side_count = [1, 1, 2, nodes][random.below(4)];
        let sides = (0..nodes).map(|_| random.below(side_count)).collect();
        let calls = (0..random.between(2, 7)).map(|_| (random.below(nodes), random.between(0, 200))).collect();
        Self { nodes, seeds, sides, calls }
    }

    /// Makes the calls, and one more when all nodes are connected. Returns what a burst to all nodes then admits.
    fn admitted(&self, seed: u64) -> u64 {
        let mut cluster = self.start(seed);
        for (node, pause_ms) in &self.calls {
            cluster.ask_for_weights(*node);
            cluster.run_ms(*pause_ms);
        }
        cluster.run_ms(5_000);

        cluster.world.heal();
        cluster.run_ms(SETTLING_MS);
        cluster.ask_for_weights(self.nodes - 1);
        cluster.run_ms(SETTLING_MS);

        for node in 0..self.nodes {
            (0..Customer::Strict.first_plan().limit).for_each(|_| cluster.request_after(0, Customer::Strict, node));
        }
        cluster.use_up(Customer::Strict)
    }

    fn start(&self, seed: u64) -> LimitCluster {
        let month: AnyWindow = Window::at(Period::Month.into(), EPOCH_MS / 1_000);
        let mut cluster = LimitCluster::unstarted(self.nodes, seed, false, (month.end_s() - 20 * 86_400) * 1_000);
        cluster.options.awaits_weights_request = true;
        let members = |side: usize| Vec::from_iter((0..self.nodes).filter(|node| self.sides[*node] == side));
        let sides = Vec::from_iter((0..self.nodes).map(members));
        cluster.world.partition(&Vec::from_iter(sides.iter().map(Vec::as_slice)));
        cluster.start_all();

        let addresses = cluster.world.nodes[..self.seeds].iter().map(|seed| seed.address.parse().unwrap());
        let lookups = Vec::from_iter(addresses.map(|address| vec![(address, None)]));
        for node in &mut cluster.world.nodes {
            node.process.as_mut().unwrap().members.seeds_resolved(lookups.clone(), 0);
        }
        cluster.run_ms(12_000);
        cluster
    }
}

impl LimitCluster {
    /// Sends `POST /cluster/strict` to a node.
    fn ask_for_weights(&mut self, node: usize) {
        if self.weights(node).is_some_and(|weights| weights.listed.number > 0) {
            return;
        }
        let attendance = self.world.nodes[node].process.as_ref().unwrap().members.attendance(self.now_ms());
        if first_weights::obstacle(&attendance).is_some() {
            return;
        }
        if let Some(writer) = first_weights::preceding_writers(&attendance).first() {
            if let Some(writer) = self.callee(node, writer) {
                self.ask_for_weights(writer);
            }
            return;
        }

        let request = AutomaticWeights { nodes: [(attendance.view.me, 0)].into(), ..AutomaticWeights::default() };
        let text = serde_json::to_string(&ClusterWeights::from(request)).unwrap();
        assert!(self.world.commit(node, &[(weights_entity(), Some(text))]));
    }
}

#[test]
#[ignore = "suite sim: simulates 30 clusters"]
fn random_requests_for_the_first_weights_give_exactly_the_limit() {
    let limit = Customer::Strict.first_plan().limit;
    let mut broken = Vec::new();
    for seed in Seeds::search(0..30) {
        let provisioning = Provisioning::random(seed);
        let admitted = provisioning.admitted(seed);
        if admitted != limit {
            eprintln!("SEED={seed} admits {admitted} of {limit}: {provisioning:?}");
            broken.push(seed);
        }
    }
    assert!(broken.is_empty(), "the seeds that break a law: {broken:?}");
}

#[test]
fn nodes_that_cannot_reach_each_other_are_all_asked_for_the_first_weights() {
    let provisioning = Provisioning { nodes: 3, seeds: 3, sides: vec![0, 1, 2], calls: vec![(0, 0), (1, 0), (2, 0)] };
    assert_eq!(provisioning.admitted(1), Customer::Strict.first_plan().limit);
}

#[test]
fn connected_nodes_are_asked_for_the_first_weights_at_once() {
    let calls = vec![(0, 177), (3, 116), (2, 45), (2, 120), (0, 26)];
    let provisioning = Provisioning { nodes: 4, seeds: 4, sides: vec![0; 4], calls };
    assert_eq!(provisioning.admitted(28), Customer::Strict.first_plan().limit);
}
