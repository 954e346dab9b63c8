//! A deployment loses no permit, whichever second a window starts in. New nodes start and old ones stop in batches, at
//! almost the same time. If the cluster has a database, one of the old nodes may be unable to reach it.

use tidegate_base::random::Random;
use tidegate_limits::counter::strict::InheritedShare;
use tidegate_limits::counter::strict::share::{SHARE_PLACES, Share};
use tidegate_limits::counter::{AnyWindow, Period, Window};
use tidegate_limits::escrow::LEAD_S;

use crate::invariants::cluster::LimitCluster;
use crate::network::Delays;
use crate::node::EPOCH_MS;
use crate::random::Seeds;

/// Time in ms in which nodes find each other and agree on weights.
pub(super) const SETTLING_MS: u64 = 15_000;
const STEP_MS: u64 = 50;
/// Time in ms for which a share has no holder while a node passes it to a peer. The sender writes its disk first.
const REBALANCE_MS: u64 = 200;

/// What orders the changes of the weights.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Order {
    Database,
    Turns,
    /// Nothing, as in an embedded store whose nodes have waited too long. Only later windows have to be whole then.
    Unordered,
}

#[derive(Debug)]
struct Deployment {
    /// Number of old nodes, and of new ones.
    nodes: usize,
    /// Number of nodes that are replaced at once. All of them, in a blue-green deployment.
    batch: usize,
    /// Time in ms from the start of a batch of new nodes until the first old one gets its signal.
    overlap_ms: u64,
    /// Time in ms within which all old nodes of a batch get their signals.
    spread_ms: u64,
    /// The round trip in ms between all nodes; `None` for those of real regions.
    rtt_ms: Option<u64>,
    order: Order,
    /// The old node that does not reach the database.
    without_database: Option<usize>,
}

impl Deployment {
    fn random(random: &mut Random, order: Order) -> Self {
        let nodes = [2, 3, 3, 4, 8][random.below(5)];
        Self {
            nodes,
            batch: [nodes, nodes, nodes.div_ceil(3), 2][random.below(4)],
            overlap_ms: random.between(3_000, 12_000),
            spread_ms: [0, 300, 2_000, 8_000][random.below(4)],
            rtt_ms: None,
            order,
            without_database: (order == Order::Database && random.chance(0.4)).then(|| random.below(nodes)),
        }
    }

    /// Replaces all nodes. Returns the Unix times at which a window would start without the whole limit.
    fn incomplete_starts(&self, seed: u64, random: &mut Random) -> Vec<u64> {
        let month: AnyWindow = Window::at(Period::Month.into(), EPOCH_MS / 1_000);
        let start_ms = (month.end_s() - 20 * 86_400) * 1_000;
        let mut cluster = LimitCluster::unstarted(2 * self.nodes, seed, self.order == Order::Database, start_ms);
        cluster.options.takes_turns = self.order == Order::Turns;
        if let Some(rtt_ms) = self.rtt_ms {
            cluster.world.network.delays = Delays::Fixed { rtt_us: rtt_ms * 1_000 };
        }
        cluster.used_regions = self.nodes;
        cluster.start_all();
        cluster.run_ms(SETTLING_MS + LEAD_S * 1_000 + random.between(0, 10_000));
        if let Some(database) = &mut cluster.world.database {
            database.unreachable_from = self.without_database;
        }

        let first_s = cluster.true_ms() / 1_000;
        for batch in Vec::from_iter(0..self.nodes).chunks(self.batch) {
            batch.iter().for_each(|old| cluster.start(self.nodes + old));
            cluster.run_ms(self.overlap_ms);
            let signals_ms: Vec<u64> = batch.iter().map(|_| random.between(0, self.spread_ms + 1)).collect();
            for step in 0..=self.spread_ms / STEP_MS {
                let signalled = batch.iter().zip(&signals_ms).filter(|(_, at_ms)| *at_ms / STEP_MS == step);
                signalled.for_each(|(old, _)| cluster.begin_stop(*old));
                cluster.run_ms(STEP_MS);
            }
            assert!(cluster.run_until(SETTLING_MS, |it| batch.iter().all(|old| it.processes[*old].is_none())));
        }

        // The shares are read just before they are needed, so those that arrive late are missing too.
        let mut incomplete = Vec::new();
        let stopped_s = cluster.true_ms() / 1_000;
        cluster.run_ms(SETTLING_MS);
        let whole_from_s = if self.order == Order::Unordered { stopped_s + 2 * LEAD_S } else { first_s };
        for start_s in whole_from_s..stopped_s + 3 * LEAD_S {
            cluster.run_ms((start_s * 1_000).saturating_sub(cluster.true_ms()));
            if !cluster.run_until(REBALANCE_MS, |it| it.places_at(start_s) == SHARE_PLACES) {
                incomplete.push(start_s);
            }
        }
        incomplete
    }
}

impl LimitCluster {
    /// Returns the shares of the running nodes. A stopping node still lists those that it has passed on, and is left out.
    pub(super) fn held_shares(&self) -> Vec<InheritedShare> {
        let holders = self.running().into_iter().filter(|node| self.process(*node).stopping.is_none());
        holders.flat_map(|node| self.process(node).rights.held_shares(self.now(node))).flatten().collect()
    }

    /// Returns the size of the shares that the running nodes have in windows with this start.
    pub(super) fn places_at(&self, start_s: u64) -> u32 {
        let shares = self.held_shares().into_iter().filter(|share| (share.from_s..share.until_s).contains(&start_s));
        shares.map(|share| Share::from_bounds(share.bounds).places()).sum()
    }
}

fn search(order: Order) {
    let mut broken = Vec::new();
    for seed in Seeds::search(0..30) {
        let mut random = Random(seed);
        let deployment = Deployment::random(&mut random, order);
        let incomplete = deployment.incomplete_starts(seed, &mut random);
        if !incomplete.is_empty() {
            eprintln!("SEED={seed}: after {deployment:?}, shares are missing in windows that start at {incomplete:?}");
            broken.push(seed);
        }
    }
    assert!(broken.is_empty(), "the seeds that lose permits: {broken:?}");
}

#[test]
#[ignore = "suite sim: simulates 30 deployments"]
fn a_random_deployment_with_a_database_leaves_every_window_its_whole_limit() {
    search(Order::Database);
}

#[test]
#[ignore = "suite sim: simulates 30 deployments"]
fn a_random_deployment_with_the_embedded_store_leaves_every_window_its_whole_limit() {
    search(Order::Turns);
}

#[test]
#[ignore = "suite sim: simulates 30 deployments"]
fn concurrent_changes_of_an_embedded_store_lose_no_share_for_good() {
    search(Order::Unordered);
}

#[test]
#[ignore = "suite sim: simulates 32 nodes"]
fn many_distant_nodes_of_an_embedded_store_stop_together_and_leave_every_window_its_whole_limit() {
    for (seed, overlap_ms) in [(1, 12_000), (2, 3_000)] {
        let deployment = Deployment {
            nodes: 16,
            batch: 16,
            overlap_ms,
            spread_ms: 0,
            rtt_ms: Some(500),
            order: Order::Turns,
            without_database: None,
        };
        assert_eq!(deployment.incomplete_starts(seed, &mut Random(seed)), [0; 0], "{deployment:?}");
    }
}

#[test]
fn the_nodes_that_return_after_all_have_stopped_still_have_their_shares() {
    for absent in 0..3 {
        let mut cluster = LimitCluster::unstarted(3, 1, false, EPOCH_MS);
        cluster.start_all();
        cluster.run_ms(SETTLING_MS);
        (0..3).for_each(|node| cluster.begin_stop(node));
        assert!(cluster.run_until(SETTLING_MS, |it| it.running().is_empty()));

        (0..3).filter(|node| *node != absent).for_each(|node| cluster.start(node));
        cluster.run_ms(3 * LEAD_S * 1_000);
        let places = cluster.places_at(cluster.true_ms() / 1_000);
        assert!(places.abs_diff(SHARE_PLACES / 3 * 2) <= 1, "{places} places without node {absent}");
    }
}
