//! A client below its limit is not refused, however suddenly it sends and whichever node dies.

use tidegate_limits::counter::{AnyPeriod, Period};

use crate::limits::run::TrafficRun;
use crate::network::Delays;

/// Returns five connected nodes with one limit, at the start of a second.
fn five_nodes(period: impl Into<AnyPeriod>, limit: f64) -> TrafficRun {
    let mut world = TrafficRun::with_delays(5, 1, Delays::Fixed { rtt_us: 150_000 });
    world.add(period, limit, &[]);
    world.run_ms(3_000);
    world
}

fn send(world: &mut TrafficRun, node: usize, requests: u64, pause_ms: u64) {
    for _ in 0..requests {
        world.decide_request(node, 0);
        world.run_ms(pause_ms);
    }
}

/// Lets the waiting requests end. Returns the numbers of admitted and of refused requests.
fn outcome(world: &mut TrafficRun) -> (u64, u64) {
    world.run_ms(2_100);
    world.oracle.windows(0).iter().fold((0, 0), |sum, (_, totals)| (sum.0 + totals.admitted, sum.1 + totals.refused))
}

#[test]
fn bursts_are_served_at_any_time_of_a_window() {
    let periods = [AnyPeriod::from(Period::Second), AnyPeriod::fixed(5).unwrap()];
    for (period, phase_ms) in periods.into_iter().flat_map(|period| [0, 500, 850, 990].map(|ms| (period, ms))) {
        let mut world = five_nodes(period, 100.0);
        world.run_ms(1_000 + phase_ms);
        for _ in 0..5 {
            send(&mut world, 2, 95, 0);
            world.run_ms(period.length_s() * 1_000);
        }
        assert_eq!(outcome(&mut world), (475, 0), "{period} at {phase_ms} ms");
    }
}

#[test]
fn bursts_in_several_regions_are_served_up_to_the_limit() {
    let sliding = [1, 5, 60].map(|length_s| AnyPeriod::sliding(length_s).unwrap());
    for period in [Period::Second, Period::Minute, Period::Month].map(AnyPeriod::from).into_iter().chain(sliding) {
        for (bursts, gap_ms) in [([95, 0, 0], 0), ([30, 60, 5], 0), ([60, 30, 5], 150), ([50, 45, 0], 300)] {
            let mut world = five_nodes(period, 100.0);
            for (node, requests) in bursts.into_iter().enumerate() {
                send(&mut world, node, requests, 0);
                world.run_ms(gap_ms);
            }
            assert_eq!(outcome(&mut world), (95, 0), "{period}: {bursts:?} after {gap_ms} ms each");
        }
    }
}

#[test]
fn what_exceeds_the_limit_is_refused_at_once() {
    let mut world = five_nodes(Period::Second, 100.0);
    send(&mut world, 0, 1_000, 0);
    assert_eq!(world.oracle.windows(0)[0].1.refused, 900);
    assert_eq!(outcome(&mut world), (100, 900));
}

#[test]
fn the_clients_of_a_dead_node_are_served_by_another() {
    for (period, limit, requests, pause_ms) in
        [(AnyPeriod::sliding(10).unwrap(), 100.0, 250, 125), (Period::Month.into(), 300.0, 150, 20)]
    {
        let mut world = five_nodes(period, limit);
        send(&mut world, 0, requests, pause_ms);
        world.crash(0);
        send(&mut world, 1, requests, pause_ms);
        assert_eq!(outcome(&mut world), (2 * requests, 0), "{period}");
    }
}
