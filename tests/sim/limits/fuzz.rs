//! Random frames and events from peers must neither cause a panic nor exceed the memory limits of the counters.

use std::sync::Arc;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use tidegate_limits::counter::{Consistency, CounterOptions, Counters, Limit, Period};
use tidegate_limits::sync::{CounterSync, PartitionPolicy, SyncIdentity, SyncInput, SyncOptions};
use tidegate_proto::frame::{COUNT_MAX, Counts, PERIODS, Slot, SlotGroup};

use crate::limits::run::START_MS;
use crate::random::Seeds;

const CAPACITY: usize = 256;
/// Maximum number of frames that one poll may return.
const OUTPUTS_MAX: usize = 4_096;
const LIMIT: f64 = 100.0;
const SUBJECTS: u64 = 8;

fn integer() -> impl Strategy<Value = u64> {
    prop_oneof![Just(0), Just(1), Just(u64::MAX), 0..1_000u64, any::<u64>()]
}

/// Generates keys of counters that exist on this node, and random ones.
fn key() -> impl Strategy<Value = u64> {
    let ours = (0..SUBJECTS, 0..PERIODS)
        .prop_map(|(subject, period)| Counters::key(subject, Period::ALL[usize::from(period)]));
    prop_oneof![4 => ours, 1 => integer()]
}

fn slot() -> impl Strategy<Value = Slot> {
    (key(), prop_oneof![0..200u64, 0..=COUNT_MAX], any::<u16>(), any::<bool>())
        .prop_map(|(key, count, demand, stopped)| Slot { key, count, demand, stopped })
}

/// Generates numbers of current, past, future and impossible windows.
fn window() -> impl Strategy<Value = u32> {
    let seconds = (START_MS / 1_000) as u32;
    prop_oneof![
        seconds - 3..seconds + 20,
        seconds / 60 - 3..seconds / 60 + 4,
        seconds / 3_600 - 1..seconds / 3_600 + 2,
        Just(0),
        Just(u32::MAX),
        any::<u32>(),
    ]
}

fn name() -> impl Strategy<Value = String> {
    prop_oneof!["peer-[0-4]", Just("me".to_owned()), "[a-z]{0,12}"]
}

fn counts() -> impl Strategy<Value = Counts> {
    let source = proptest::option::of((name(), integer()));
    let group = (source, any::<u8>(), window(), integer(), proptest::collection::vec(slot(), 1..12)).prop_map(
        |(source, period, window, limit, slots)| SlotGroup { source, period: period % PERIODS, window, limit, slots },
    );
    let time = prop_oneof![START_MS - 5_000..START_MS + 20_000, integer()];
    (time, any::<u8>(), proptest::collection::vec(group, 0..6)).prop_map(|(time_ms, complete_periods, groups)| Counts {
        time_ms,
        complete_periods,
        groups,
    })
}

#[derive(Clone, Debug)]
enum Step {
    Input(SyncInput),
    /// A change of the clock in ms.
    Time(i64),
    /// A request at this node: subject, and index of the limit's period in [`Period::ALL`].
    Hit(u64, u8),
    Poll,
}

fn step() -> impl Strategy<Value = Step> {
    let input = prop_oneof![
        4 => (name(), counts()).prop_map(|(peer, counts)| SyncInput::Counts { peer, counts }),
        2 => (name(), integer()).prop_map(|(peer, incarnation)| SyncInput::Connected { peer, incarnation }),
        1 => name().prop_map(|peer| SyncInput::Disconnected { peer }),
        1 => name().prop_map(|peer| SyncInput::Departed { peer }),
        // Round trips are measured locally, so their values are plausible.
        1 => (name(), 0..100_000u64).prop_map(|(peer, rtt_ms)| SyncInput::Rtt { peer, rtt_ms }),
        1 => name().prop_map(|peer| SyncInput::CountsPull { peer }),
        1 => name().prop_map(|peer| SyncInput::Congested { peer }),
        1 => Just(SyncInput::Drain),
    ];
    prop_oneof![
        6 => input.prop_map(Step::Input),
        3 => prop_oneof![0..50i64, -3_000..3_000i64, Just(86_400_000), Just(i64::from(i32::MAX))].prop_map(Step::Time),
        4 => (0..SUBJECTS, 0..PERIODS).prop_map(|(subject, period)| Step::Hit(subject, period)),
        3 => Just(Step::Poll),
    ]
}

#[test]
fn random_input_from_peers_causes_no_panic() {
    let steps = proptest::collection::vec(step(), 1..120);
    for seed in Seeds::search(0..128) {
        let rng_seed = RngSeed::Fixed(seed);
        let config = ProptestConfig { cases: 1, rng_seed, failure_persistence: None, ..ProptestConfig::default() };
        proptest!(config, |(steps in &steps)| check(steps));
    }
}

fn check(steps: Vec<Step>) {
    let counters = Arc::new(Counters::new(CounterOptions { capacity: CAPACITY, key: [7; 16] }));
    let me = SyncIdentity { node_id: "me".to_owned(), incarnation: 3 };
    let options = SyncOptions { budget_per_s: 100_000, partition: PartitionPolicy::Redistribute };
    let mut now_ms = START_MS;
    let mut sync = CounterSync::new(me, counters.clone(), options, now_ms);
    for step in steps {
        match step {
            Step::Input(input) => sync.on(input, now_ms),
            Step::Time(ms) => now_ms = now_ms.saturating_add_signed(ms),
            Step::Hit(subject, period) => {
                let limit = Limit { period: Period::ALL[usize::from(period)], limit: LIMIT };
                let verdict = counters.hit(subject, Consistency::Cluster, &[limit], now_ms);
                assert_eq!(verdict.usage.len(), 1);
            }
            Step::Poll => {
                let outputs = sync.poll(now_ms);
                assert!(outputs.len() <= OUTPUTS_MAX);
            }
        }
        assert!(sync.wake_ms() > 0);
    }
    assert!(counters.stats().counters <= CAPACITY as u64);
    assert!(sync.most_used(16, now_ms).len() <= 16);
    // The node must still count, in a window for which no peer has sent anything.
    let later_ms = now_ms.saturating_add(7_200_000);
    let limit = Limit { period: Period::Second, limit: LIMIT };
    assert!(counters.hit(99, Consistency::Cluster, &[limit], later_ms).admitted);
}
