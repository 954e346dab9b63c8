//! With a database, a deployment loses no permit, whichever second a window starts in. New nodes start and old ones stop in batches, at
//! almost the same time, and one of the old nodes may be unable to reach the database.

use tidegate_base::random::Random;
use tidegate_limits::counter::strict::share::{SHARE_PLACES, Share};
use tidegate_limits::counter::{AnyWindow, Period, Window};
use tidegate_limits::escrow::LEAD_S;

use crate::invariants::cluster::LimitCluster;
use crate::node::EPOCH_MS;
use crate::random::Seeds;

/// Time in ms in which nodes find each other and agree on weights.
const SETTLING_MS: u64 = 15_000;
const STEP_MS: u64 = 50;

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
    /// The old node that does not reach the database.
    without_database: Option<usize>,
}

impl Deployment {
    fn random(random: &mut Random) -> Self {
        let nodes = [2, 3, 3, 4, 8][random.below(5)];
        Self {
            nodes,
            batch: [nodes, nodes, nodes.div_ceil(3), 2][random.below(4)],
            overlap_ms: random.between(3_000, 12_000),
            spread_ms: [0, 300, 2_000, 8_000][random.below(4)],
            without_database: random.chance(0.4).then(|| random.below(nodes)),
        }
    }

    /// Replaces all nodes. Returns the Unix times at which a window would start without the whole limit.
    fn incomplete_starts(&self, seed: u64, random: &mut Random) -> Vec<u64> {
        let month: AnyWindow = Window::at(Period::Month.into(), EPOCH_MS / 1_000);
        let mut cluster = LimitCluster::unstarted(2 * self.nodes, seed, true, (month.end_s() - 20 * 86_400) * 1_000);
        cluster.used_regions = self.nodes;
        cluster.start_all();
        cluster.run_ms(SETTLING_MS + LEAD_S * 1_000 + random.between(0, 10_000));
        cluster.world.database.as_mut().unwrap().unreachable_from = self.without_database;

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
        for start_s in first_s..stopped_s + 3 * LEAD_S {
            cluster.run_ms((start_s * 1_000).saturating_sub(cluster.true_ms()));
            if cluster.places_at(start_s) != SHARE_PLACES {
                incomplete.push(start_s);
            }
        }
        incomplete
    }
}

impl LimitCluster {
    /// Returns the size of the shares that the running nodes have in windows with this start.
    fn places_at(&self, start_s: u64) -> u32 {
        let held = self.running().into_iter().flat_map(|node| self.process(node).rights.held_shares(self.now(node)));
        let shares = held.flatten().filter(|share| (share.from_s..share.until_s).contains(&start_s));
        shares.map(|share| Share::from_bounds(share.bounds).places()).sum()
    }
}

#[test]
#[ignore = "suite sim: simulates 30 deployments"]
fn a_random_deployment_leaves_every_window_its_whole_limit() {
    let mut broken = Vec::new();
    for seed in Seeds::search(0..30) {
        let mut random = Random(seed);
        let deployment = Deployment::random(&mut random);
        let incomplete = deployment.incomplete_starts(seed, &mut random);
        if !incomplete.is_empty() {
            eprintln!("SEED={seed}: after {deployment:?}, shares are missing in windows that start at {incomplete:?}");
            broken.push(seed);
        }
    }
    assert!(broken.is_empty(), "the seeds that lose permits: {broken:?}");
}
