//! Shared rate limits under faults: restarts, lost frames, partitions, slow peers, wrong clocks and changed limits.

use tidegate_limits::counter::Period;

use crate::limits::run::TrafficRun;
use crate::limits::traffic::{Distribution, Phase, flash, steady};
use crate::network::Delays;
use crate::random::Seeds;

/// A node need not send a count that is at most this fraction of (limit / number of nodes).
const WITHHELD: f64 = 0.02;

/// Returns traffic of `per_s` requests per second that ends at `end_ms`.
fn traffic_until(per_s: f64, distribution: Distribution, end_ms: u64) -> Vec<Phase> {
    let phase = |from_us, per_s| Phase { from_us, per_s, distribution: distribution.clone(), reshuffles: false };
    vec![phase(0, per_s), phase(end_ms * 1_000, 0.0)]
}

/// Checks the count of the current window on each running node. It must be at most the number of admitted requests, and
/// at least the part of them that was sent to all peers.
#[track_caller]
fn assert_equal(world: &mut TrafficRun, key: usize) {
    let window = world.window(key);
    let counter_window = (key as u16, window.number);
    let withheld = WITHHELD * world.keys[key].limit / world.cluster.processes.len() as f64;
    let most = world.oracle.admitted(counter_window);
    let least = world.oracle.minimum_count(counter_window, withheld as u64);
    for index in world.running() {
        let reported_counters = world.reported_counters(index);
        let row = reported_counters.get(&(key as u16));
        let shown = row.filter(|row| row.window_start_s == window.start_s()).map_or(0, |row| row.own + row.remote);
        assert!(
            (least..=most).contains(&shown),
            "node {index} shows a count of {shown} for key {key}, expected {least} to {most}"
        );
        if let Some(mirror) = world.oracle.mirror(world.actor(index), counter_window) {
            assert_eq!(
                row.map(|row| row.remote),
                Some(mirror),
                "node {index} differs from the merged slots that it received"
            );
        }
    }
}

#[test]
fn restarts_lose_and_duplicate_no_counts() {
    for seed in Seeds::fixed(2) {
        let mut world = TrafficRun::new(5, seed);
        let key = world.add(Period::Minute, 3_000.0, &traffic_until(200.0, Distribution::Even, 12_000));
        world.run_ms(1_000);
        // Crashes at different points between two transmissions, each followed by 100 ms without the node.
        for moment in 0..8 {
            let index = world.random.below(5);
            world.run_ms(700 + moment * 147);
            world.crash(index);
            world.run_ms(100);
            world.start(index);
        }
        world.run_ms(16_000 - world.now_us() / 1_000);
        assert_equal(&mut world, key);
    }
}

#[test]
fn a_crash_loses_at_most_a_thirtieth_of_a_limit() {
    for seed in Seeds::fixed(3) {
        let mut world = TrafficRun::with_delays(3, seed, Delays::Fixed { rtt_us: 120_000 });
        let phase = |from_ms: u64, per_s| Phase {
            from_us: from_ms * 1_000,
            per_s,
            ..steady(0.0, Distribution::Even)[0].clone()
        };
        let crash_ms = 5_000 + world.random.between(0, 1_000);
        let phases = [phase(0, 0.0), phase(crash_ms - 3_000, 120.0), phase(crash_ms, 0.0), phase(12_000, 300.0)];
        let key = world.add(Period::Minute, 600.0, &phases);

        world.run_ms(crash_ms);
        world.crash(1);
        world.run_ms(1_000);
        world.start(1);
        world.run_ms(12_000);
        let admitted = world.oracle.admitted((key as u16, world.window(key).number));
        assert!((600..=620).contains(&admitted), "{admitted}");
    }
}

#[test]
fn many_customers_below_their_limits_cause_few_frames() {
    for (period, limit) in [(Period::Second, 200.0), (Period::Minute, 6_000.0), (Period::Month, 1e6)] {
        let mut world = TrafficRun::with_delays(12, 1, Delays::Fixed { rtt_us: 120_000 });
        for (node, rank) in (0..12).flat_map(|node| (1..=20).map(move |rank| (node, rank))) {
            world.add(period, limit, &steady(25.0 / f64::from(rank), Distribution::One(node)));
        }
        world.run_ms(4_000);
        let before = world.cluster.frames_sent;
        world.run_ms(6_000);

        let per_node_and_s = (world.cluster.frames_sent - before) / 12 / 6;
        println!("{period:?}: {per_node_and_s} frames per node and second");
        assert!(per_node_and_s <= 15, "{period:?}: {per_node_and_s} frames per node and second");
        assert!(world.oracle.totals_by_window.values().all(|totals| totals.refused == 0));
    }
}

#[test]
fn counts_are_not_carried_into_the_next_window() {
    for seed in Seeds::fixed(2) {
        let mut world = TrafficRun::with_delays(6, seed, Delays::Fixed { rtt_us: 300_000 });
        let key = world.add(Period::Second, 200.0, &steady(600.0, Distribution::Zipf));
        // Frames arrive up to 150 ms after the end of their window, so the counts are checked on both sides of the
        // change.
        for _ in 0..600 {
            world.run_ms(10);
            for index in world.running() {
                if let Some(row) = world.reported_counters(index).get(&(key as u16)) {
                    let number = row.window_start_s as u32;
                    let truth = world.oracle.admitted((key as u16, number));
                    let shown = row.own + row.remote;
                    assert!(
                        shown <= truth,
                        "node {index} shows a count of {shown} in window {number}, but {truth} requests were admitted"
                    );
                }
            }
        }
        let used = |totals: &crate::limits::oracle::WindowTotals| totals.admitted >= 150;
        let windows = world.oracle.windows(key as u16);
        assert!(
            windows[1..windows.len() - 1].iter().all(|(_, totals)| used(totals)),
            "a window started with counts of the previous one"
        );
    }
}

/// Runs six nodes, of which the last receives `speed` bytes per second (`None`: unlimited). Returns the number of bytes
/// that the others received, the number of admitted requests that were missing in the counts of two of them, summed
/// over 24 checks, and the simulation.
fn run_with_peer_speed(speed: Option<u64>, seed: u64) -> (u64, u64, TrafficRun) {
    const SLOW: usize = 5;
    let mut world = TrafficRun::new(6, seed);
    for _ in 0..12 {
        world.add(Period::Second, 100.0, &steady(60.0, Distribution::Even));
    }
    world.run_ms(3_000);
    world.network().receive_rates[SLOW] = speed;
    let before: u64 = world.network().received.iter().take(SLOW).sum();
    let mut lag = 0;
    for _ in 0..24 {
        world.run_ms(333);
        for index in (0..SLOW).take(2) {
            for (key, row) in world.reported_counters(index) {
                let admitted = world.oracle.admitted((key, row.window_start_s as u32));
                lag += admitted.saturating_sub(row.own + row.remote);
            }
        }
    }
    let others = world.network().received.iter().take(SLOW).sum::<u64>() - before;
    (others, lag, world)
}

#[test]
fn a_slow_peer_delays_no_other_peer_and_catches_up() {
    for seed in Seeds::fixed(1) {
        let (bytes, lag, _) = run_with_peer_speed(None, seed);
        let (bytes_beside, lag_beside, mut world) = run_with_peer_speed(Some(2_000), seed);
        println!(
            "other nodes received {bytes} bytes, {bytes_beside} with a slow peer; missing requests {lag} and {lag_beside}"
        );
        assert!(
            bytes_beside <= bytes + bytes / 10,
            "a slow peer increases the traffic of the others from {bytes} to {bytes_beside} bytes"
        );
        assert!(
            lag_beside <= lag + lag / 5 + 20,
            "a slow peer delays the counts of the others: {lag} and {lag_beside} missing requests"
        );
        // Once the peer is fast again, it receives the missing counts.
        world.network().receive_rates[5] = None;
        world.run_ms(2_000);
        let (mut own, mut theirs) = (0, 0);
        for (key, row) in world.reported_counters(5) {
            own += row.own + row.remote;
            theirs += world.oracle.admitted((key, row.window_start_s as u32));
        }
        assert!(own * 10 >= theirs * 7, "the slow peer does not catch up: it shows {own} of {theirs}");
    }
}

#[test]
fn counts_converge_despite_lost_duplicated_and_reordered_frames() {
    for seed in Seeds::fixed(1) {
        let mut world = TrafficRun::new(8, seed);
        world.keep_mirrors();
        world.network().faults.loss = 0.30;
        world.network().faults.duplication = 0.30;
        world.network().faults.reordering_us = 300_000;
        let keys: Vec<usize> = (0..4)
            .map(|number| {
                world.add(
                    Period::Minute,
                    1_000.0,
                    &traffic_until(40.0 + 20.0 * f64::from(number), Distribution::Zipf, 20_000),
                )
            })
            .collect();
        world.run_ms(26_000);
        for key in keys {
            assert_equal(&mut world, key);
        }
    }
}

#[test]
fn counts_converge_within_1_s_after_a_partition() {
    for seed in Seeds::fixed(1) {
        let mut world = TrafficRun::new(8, seed);
        let (one, other): (Vec<usize>, Vec<usize>) = (0..8).partition(|index| index % 2 == 0);
        let keys: Vec<usize> = (0..12)
            .map(|_| world.add(Period::Hour, 1_000.0, &traffic_until(4.0, Distribution::Even, 60_000)))
            .collect();
        world.run_ms(10_000);
        world.cluster.world.partition(&[&one, &other]);
        world.run_ms(60_000);
        world.network().faults.cuts.clear();
        let before = world.network().received.clone();
        let healed = ms_until_equal(&mut world, &keys, 1_000);
        world.run_ms(1_000 - healed.min(1_000));
        let most = (0..8).map(|index| world.network().received[index] - before[index]).max().unwrap_or(0);
        let state = world.oracle.state_len(world.window(0).number);
        println!(
            "8 nodes, partition of 60 s: equal after {healed} ms, at most {most} bytes received by a node, state of {state} bytes"
        );
        assert!(healed <= 1_000);
        assert!(most <= 2 * state, "{most} bytes for a state of {state}");
    }
}

/// Returns the time in ms until all nodes have the counts of all keys. Panics if this takes longer than `most_ms`.
fn ms_until_equal(world: &mut TrafficRun, keys: &[usize], most_ms: u64) -> u64 {
    for ms in (0..most_ms).step_by(10) {
        if keys.iter().all(|key| is_equal(world, *key)) {
            return ms;
        }
        world.run_ms(10);
    }
    keys.iter().for_each(|key| assert_equal(world, *key));
    most_ms
}

fn is_equal(world: &mut TrafficRun, key: usize) -> bool {
    let number = world.window(key).number;
    let withheld = WITHHELD * world.keys[key].limit / world.cluster.processes.len() as f64;
    let least = world.oracle.minimum_count((key as u16, number), withheld as u64);
    world
        .running()
        .into_iter()
        .all(|index| world.reported_counters(index).get(&(key as u16)).map_or(0, |row| row.own + row.remote) >= least)
}

#[test]
fn windows_are_correct_despite_wrong_and_stepping_clocks() {
    for seed in Seeds::fixed(2) {
        let mut world = TrafficRun::new(6, seed);
        for (index, skew_ms) in [-2_000, -700, 0, 40, 900, 2_000].into_iter().enumerate() {
            world.set_clock(index, skew_ms);
        }
        let key = world.add(Period::Minute, 180.0, &steady(6.0, Distribution::Even));
        world.run_ms(90_000);
        world.set_clock(2, 3_000);
        world.run_ms(45_000);
        world.set_clock(2, -3_000);
        world.set_clock(4, -1_000);
        world.run_ms(105_000);
        let windows = world.oracle.windows(key as u16);
        // Four minutes have passed. The clocks are wrong by seconds, so the previous and the next window may also have
        // requests.
        let first = world.first_window(Period::Minute);
        let known = first - 1..=first + 4;
        assert!(
            windows.iter().all(|(number, _)| known.contains(number)),
            "requests in an impossible window: {windows:?}"
        );
        let whole: Vec<_> = windows.iter().filter(|(number, _)| (first..first + 4).contains(number)).collect();
        assert_eq!(whole.len(), 4, "a window has no requests: {windows:?}");
        for (number, totals) in whole {
            let used = totals.admitted as f64 / 180.0;
            // Requests within the clock error count in the neighbouring window: at most 3 s of 6 requests per second, a
            // tenth of the limit.
            assert!((0.9..=1.10).contains(&used), "window {number}: {used} of the limit");
        }
        assert!(
            world.oracle.wrong_window_decisions * 20 <= world.oracle.decisions,
            "{} requests counted in a wrong window",
            world.oracle.wrong_window_decisions
        );
    }
}

#[test]
fn a_joining_node_receives_at_most_twice_the_state() {
    for seed in Seeds::fixed(1) {
        const COUNT: usize = 35;
        let mut world = TrafficRun::new(COUNT, seed);
        world.crash(COUNT - 1);
        let keys: Vec<usize> = (0..10)
            .map(|_| world.add(Period::Hour, 1_000.0, &traffic_until(60.0, Distribution::Even, 3_000)))
            .collect();
        world.run_ms(9_000);
        let before = world.network().received[COUNT - 1];
        world.start(COUNT - 1);
        let joined = ms_until_equal(&mut world, &keys, 2_000);
        world.run_ms(3_000 - joined);
        let got = world.network().received[COUNT - 1] - before;
        let state = world.oracle.state_len(world.window(0).number);
        println!("35 nodes, one joins: equal after {joined} ms, {got} bytes received, state of {state} bytes");
        assert!(got <= 2 * state, "{got} bytes for a state of {state}");
    }
}

#[test]
fn a_limit_that_changes_within_a_window_is_enforced() {
    for seed in Seeds::fixed(1) {
        let mut world = TrafficRun::new(5, seed);
        let key = world.add(Period::Minute, 600.0, &steady(30.0, Distribution::Zipf));
        world.run_ms(10_000);
        let counter_window = (key as u16, world.window(key).number);
        let change = |world: &mut TrafficRun, limit: f64| {
            // Nodes receive the new limit at different times, and exchange counts in the meantime.
            for index in 0..5 {
                world.keys[key].limit_at.insert((index * 3) % 5, limit);
                let pause_ms = world.random.between(0, 150);
                world.run_ms(pause_ms);
            }
        };
        change(&mut world, 200.0);
        world.run_ms(1_000);
        let lowered = world.oracle.admitted(counter_window);
        world.run_ms(10_000);
        let after = world.oracle.admitted(counter_window);
        assert!(after <= lowered.max(206), "admitted {lowered}, then {after}, with a limit of 200");
        change(&mut world, 500.0);
        world.run_ms(20_000);
        let raised = world.oracle.admitted(counter_window);
        assert!((470..=515).contains(&raised), "{raised} admitted with a limit raised to 500");
        // A limit that is deleted and created again uses the same counter.
        change(&mut world, 500.0);
        assert!(world.oracle.admitted(counter_window) <= 515);
    }
}

#[test]
fn traffic_near_the_limit_is_admitted_accurately() {
    for factor in [1.0, 1.1] {
        for seed in Seeds::fixed(1) {
            let mut world = TrafficRun::new(8, seed);
            world.network().faults.loss = 0.01;
            let key = world.add(Period::Second, 1_000.0, &steady(factor * 1_000.0, Distribution::Zipf));
            world.run_ms(10_010);
            let windows = world.oracle.windows(key as u16);
            let measured = &windows[4..windows.len() - 1];
            let count = measured.len() as f64;
            let used = measured
                .iter()
                .map(|(_, totals)| totals.admitted as f64 / totals.offered.min(1_000) as f64)
                .sum::<f64>();
            let most = measured.iter().map(|(_, totals)| totals.admitted).max().unwrap_or(0);
            println!("{factor} of the limit: used {:.2} %, at most {most}", 100.0 * used / count);
            assert!(used / count >= 0.97, "used {:.2} %", 100.0 * used / count);
            assert!(most <= 1_060, "{most} admitted of 1,000");
        }
    }
}

/// Runs to the start of the next window of a key.
fn run_to_next_window(world: &mut TrafficRun, key: usize) {
    let end_ms = world.window(key).end_s() * 1_000;
    world.run_ms(end_ms - world.unix_us() / 1_000);
}

#[test]
fn a_limit_holds_between_two_nodes_without_a_connection() {
    for seed in Seeds::fixed(3) {
        let mut world = TrafficRun::new(5, seed);
        let key = world.add(Period::Minute, 600.0, &[]);
        world.run_ms(2_000);
        world.network().faults.cuts.insert((0, 1));
        world.run_ms(10_000);
        run_to_next_window(&mut world, key);
        let window = (key as u16, world.window(key).number);
        for _ in 0..2_500 {
            world.decide_request(0, key);
            world.decide_request(1, key);
            world.run_ms(20);
        }
        let admitted = world.oracle.admitted(window);
        assert!((594..=606).contains(&admitted), "{admitted} admitted with a limit of 600");
    }
}

#[test]
fn a_rush_on_several_nodes_hardly_exceeds_a_limit_that_nobody_has_used() {
    let admitted: Vec<u64> = (0..10)
        .map(|seed| {
            let mut world = TrafficRun::with_delays(3, seed, Delays::Fixed { rtt_us: 100_000 });
            let rush = flash(0.0, 600.0, &Distribution::Even, 3_000_000, 3_500_000);
            let key = world.add(Period::Hour, 100.0, &rush);
            world.run_ms(10_000);
            world.oracle.admitted((key as u16, world.window(key).number))
        })
        .collect();
    let (mean, worst) = (admitted.iter().sum::<u64>() as f64 / 10.0, admitted.iter().max());
    println!("about 300 requests within 0.5 s at three nodes, limit 100: admitted {admitted:?}, {mean} in the mean");
    assert!((97.0..=104.0).contains(&mean) && worst <= Some(&108), "{admitted:?}");
}

#[test]
fn a_node_that_leaves_reports_all_its_counts() {
    for seed in Seeds::fixed(5) {
        let mut world = TrafficRun::new(5, seed);
        let keys: Vec<usize> = (0..20).map(|_| world.add(Period::Minute, 3_000.0, &[])).collect();
        world.run_ms(2_000);
        for _ in 0..200 {
            let key = keys[world.random.below(keys.len())];
            world.decide_request(2, key);
            let pause_ms = world.random.between(0, 30);
            world.run_ms(pause_ms);
        }
        world.cluster.begin_stop(2);
        world.run_ms(500);
        for key in keys {
            let admitted = world.oracle.admitted((key as u16, world.window(key).number));
            for index in world.running() {
                let shown = world.reported_counters(index).get(&(key as u16)).map_or(0, |row| row.own + row.remote);
                assert_eq!(shown, admitted, "node {index}, key {key}");
            }
        }
    }
}

#[test]
fn other_nodes_know_a_considerable_part_of_a_limit_after_1_s() {
    let mut world = TrafficRun::new(5, 1);
    let keys = [Period::Minute, Period::Hour, Period::Day].map(|period| (period, world.add(period, 100.0, &[])));
    world.run_ms(2_000);
    for _ in 0..12 {
        keys.iter().for_each(|(_, key)| _ = world.decide_request(0, *key));
        world.run_ms(1_000 + 150);
        for (period, key) in keys {
            let admitted = world.oracle.admitted((key as u16, world.window(key).number));
            for index in 1..5 {
                let shown = world.reported_counters(index).get(&(key as u16)).map_or(0, |row| row.remote);
                assert!(shown + 2 >= admitted, "{period:?}: node {index} shows {shown} of {admitted}");
            }
        }
    }
}
