//! Compares sliding windows in a cluster with one central counter: `cargo test --release --test sim limits_sliding --
//! --include-ignored --nocapture` prints the figures.
//!
//! The error of a window is the difference between the requests that the cluster and the central counter admitted in
//! it, divided by the limit. Windows in which neither admits a request, as under the penalty, do not lower the mean.

use std::sync::Arc;

use tidegate_limits::counter::{AnyPeriod, Charge, Consistency, CounterOptions, Counters, Limit, Period};
use tidegate_limits::sync::{
    CounterSync, PartitionPolicy, SHARED_COUNTERS_MAX, SyncIdentity, SyncInput, SyncOptions, SyncOutput,
};
use tidegate_proto::frame::{Frame, VERSION};
use tidegate_proto::kind::FrameKind;
use uuid::Uuid;

use crate::limits::central::CentralCounter;
use crate::limits::run::{START_MS, TrafficRun};
use crate::limits::traffic::{Distribution, Phase};
use crate::random::Seeds;

/// Time at which the requests begin; the nodes have connected by then.
const REQUESTS_FROM_MS: u64 = 2_000;

#[derive(Clone, Debug)]
struct Run {
    nodes: usize,
    length_s: u64,
    limit: f64,
    /// Rate of requests, divided by the limit.
    factor: f64,
    distribution: Distribution,
    has_penalty: bool,
    windows: u64,
}

const REGIONS: Run = Run {
    nodes: 35,
    length_s: 10,
    limit: 1_000.0,
    factor: 10.0,
    distribution: Distribution::Even,
    has_penalty: false,
    windows: 8,
};
const SMALL: Run = Run { nodes: 4, limit: 200.0, factor: 5.0, windows: 4, ..REGIONS };

impl Run {
    fn start(&self, seed: u64) -> TrafficRun {
        let mut world = TrafficRun::new(self.nodes, seed);
        world.network().faults.loss = 0.01;
        let per_s = self.factor * self.limit / self.length_s as f64;
        let phase =
            |from_us, per_s| Phase { from_us, per_s, distribution: self.distribution.clone(), reshuffles: false };
        let phases = [phase(0, 0.0), phase(REQUESTS_FROM_MS * 1_000, per_s)];
        let key = world.add(AnyPeriod::sliding(self.length_s).unwrap(), self.limit, &phases);
        world.keys[key].central = Some(CentralCounter::new(self.length_s, self.has_penalty));
        world
    }

    /// Returns the errors of the windows, with their sign, and prints them.
    fn errors(&self, seed: u64) -> Vec<f64> {
        let mut world = self.start(seed);
        world.run_ms(self.windows * self.length_s * 1_000 - 1);
        let errors = errors_in(&world);
        let bytes_per_s =
            world.cluster.world.network.bytes.iter().sum::<u64>() * 1_000_000 / world.now_us() / self.nodes as u64;
        let percents: Vec<_> = errors.iter().map(|error| format!("{:+.1}", error * 100.0)).collect();
        println!("{self:?}: errors in % {}; {bytes_per_s} bytes/s per node", percents.join(" "));
        errors
    }

    /// Checks the mean error over the windows of several runs.
    fn check(&self, runs: u64, error_max: f64) {
        for seed in Seeds::fixed(1) {
            let errors: Vec<f64> = (seed..seed + runs).flat_map(|seed| self.errors(seed)).collect();
            let mean = errors.iter().map(|error| error.abs()).sum::<f64>() / errors.len() as f64;
            println!("mean error {:.2} % in {} windows", mean * 100.0, errors.len());
            assert!(mean <= error_max, "{self:?}: mean error {mean}");
        }
    }
}

fn errors_in(world: &TrafficRun) -> Vec<f64> {
    let key = &world.keys[0];
    let windows = key.central.iter().flat_map(|central| central.windows.values());
    let used = windows.filter(|window| window.admitted + window.admitted_by_cluster > 0);
    used.map(|window| (window.admitted_by_cluster as f64 - window.admitted as f64) / key.limit).collect()
}

#[test]
fn a_few_regions_admit_what_a_central_counter_admits() {
    SMALL.check(1, 0.02);
    Run { has_penalty: true, windows: 2, ..SMALL }.check(2, 0.04);
    // Each node refuses requests much faster than it has turns for them.
    Run { has_penalty: true, factor: 20.0, windows: 2, ..SMALL }.check(2, 0.04);
}

#[test]
fn requests_at_one_node_are_decided_exactly() {
    for (has_penalty, factor) in [(false, 1.5), (true, 1.5), (true, 20.0)] {
        Run { distribution: Distribution::One(1), factor, limit: 50.0, has_penalty, ..SMALL }.check(1, 0.0);
    }
}

#[test]
fn restarted_nodes_get_the_previous_window() {
    for seed in Seeds::fixed(1) {
        let mut world = Run { distribution: Distribution::One(0), factor: 0.0, ..SMALL }.start(seed);
        world.run_ms(8_000);
        for node in [0, 1] {
            assert!((0..50).all(|_| world.decide_request(node, 0)));
        }
        world.run_ms(2_500);
        world.cluster.begin_stop(0);
        world.run_ms(500);
        world.start(0);
        world.run_ms(4_000);
        // Half of the 50 requests of its predecessor count, and half of those of its peer.
        let key = &world.keys[0];
        let counters = &world.cluster.process(0).counters;
        let counts = counters.window_counts(key.subject, Consistency::Cluster, key.period, world.cluster.unix_ms(0));
        assert_eq!(counts.usage(), 50);
    }
}

/// Sends five requests of each identifier to a limit of two within a minute, on a node with one peer. Returns the bytes
/// per second that the node sends.
fn flood(period: AnyPeriod, identifiers: u64, capacity: usize) -> u64 {
    const STEPS: u64 = 600;
    let counters = Arc::new(Counters::new(CounterOptions { capacity, key: [7; 16] }));
    let me = SyncIdentity { node_id: "a".to_owned(), incarnation: 1 };
    let options = SyncOptions { budget_per_s: 1_000_000, partition: PartitionPolicy::Redistribute };
    let mut sync = CounterSync::new(me, counters.clone(), options, START_MS);
    sync.on(SyncInput::Connected { peer: "b".to_owned(), incarnation: 1 }, START_MS);
    let (limits, charge) = ([Limit { period, limit: 2.0 }], Charge { has_penalty: period.is_sliding(), ..Charge::ONE });
    let (per_step, mut bytes) = (identifiers.div_ceil(STEPS), 0);
    for step in 0..STEPS {
        let now_ms = START_MS + 100 * step;
        // Each identifier is used in five steps in a row, so that its count changes after it was reported.
        for identifier in step.saturating_sub(4) * per_step..(step + 1) * per_step {
            let subject = counters.subject(Uuid::nil(), Uuid::nil(), &identifier.to_le_bytes());
            counters.hit_any(subject, Consistency::Cluster, &limits, charge, now_ms);
        }
        for SyncOutput::Send { frame, .. } in sync.poll(now_ms) {
            let Frame::Counts(counts) = frame else { continue };
            for part in counts.split(FrameKind::Counts.len_max()) {
                bytes += Frame::Counts(part).encode(VERSION).unwrap().len() as u64;
            }
        }
    }
    let stats = sync.stats();
    assert!(stats.counters <= capacity as u64 && stats.tracked <= SHARED_COUNTERS_MAX as u64, "{stats:?}");
    println!("{identifiers} identifiers, {period}: {} counters, {} bytes/s", stats.counters, bytes / 60);
    bytes / 60
}

#[test]
fn the_penalty_causes_no_more_traffic_than_refusals() {
    let with_penalty = flood(AnyPeriod::sliding(60).unwrap(), 1_200, 512);
    assert!(with_penalty <= flood(Period::Minute.into(), 1_200, 512) * 11 / 10);
}

mod large {
    use super::*;

    #[test]
    #[ignore = "suite accuracy: a large simulation"]
    fn thirty_five_regions_are_within_one_percent_without_the_penalty() {
        REGIONS.check(1, 0.01);
        Run { distribution: Distribution::Zipf, ..REGIONS }.check(1, 0.01);
    }

    #[test]
    #[ignore = "suite accuracy: a large simulation"]
    fn thirty_five_regions_are_within_one_percent_with_the_penalty() {
        let run = Run { has_penalty: true, windows: 2, ..REGIONS };
        run.check(8, 0.01);
        Run { distribution: Distribution::Zipf, ..run }.check(8, 0.01);
    }

    #[test]
    #[ignore = "suite accuracy: a large simulation"]
    fn requests_slightly_above_the_limit_use_nearly_all_of_it() {
        Run { factor: 1.2, distribution: Distribution::Zipf, ..REGIONS }.check(1, 0.03);
    }

    #[test]
    #[ignore = "suite accuracy: a large simulation"]
    fn two_million_identifiers_with_the_penalty_stay_within_the_bounds() {
        let bytes_per_s = flood(AnyPeriod::sliding(60).unwrap(), 2_000_000, CounterOptions::default().capacity);
        assert!(bytes_per_s <= 1_000_000, "the byte budget");
    }
}
