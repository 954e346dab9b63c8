//! The scenarios of `tidegate-bench-limits`, with their required accuracy.

use tidegate_limits::counter::Period;

use crate::limits::scenario::{Disturbance, RequiredAccuracy, Scenario, TrafficPattern};
use crate::limits::traffic::Distribution;
use crate::network::Delays;

/// The same long round trip between all nodes.
const FAR: Delays = Delays::Fixed { rtt_us: 150_000 };

/// Returns all scenarios. Their names are unique.
pub fn scenarios() -> Vec<Scenario> {
    [steady(), other_limits(), far(), flash(), long_windows(), loss(), disturbance(), many()].concat()
}

/// Names of the scenarios that the benchmark runs with `--quick`.
#[allow(dead_code, reason = "used by `tidegate-bench-limits`")]
pub const QUICK: &[&str] =
    &["even-10x", "zipf-10x", "zipf-1.1x", "one-node", "far-zipf-10x", "flash-even", "flash-zipf", "loss-30"];

fn overshoot(mean: f64, worst: f64) -> RequiredAccuracy {
    RequiredAccuracy { mean_overshoot: Some(mean), worst_overshoot: Some(worst), utilization: None }
}

fn utilization(minimum: f64) -> RequiredAccuracy {
    RequiredAccuracy { utilization: Some(minimum), ..RequiredAccuracy::default() }
}

fn even() -> TrafficPattern {
    TrafficPattern::Steady(Distribution::Even)
}

fn zipf() -> TrafficPattern {
    TrafficPattern::Steady(Distribution::Zipf)
}

fn steady() -> Vec<Scenario> {
    let near = overshoot(0.01, 0.06);
    let of = |name, pattern, factor, required| Scenario { factor, required, ..Scenario::regions(name, pattern) };
    vec![
        of("even-10x", even(), 10.0, near),
        of("zipf-10x", zipf(), 10.0, near),
        of("moving-10x", TrafficPattern::Moving(Distribution::Zipf), 10.0, RequiredAccuracy::default()),
        of("even-2x", even(), 2.0, near),
        of("zipf-2x", zipf(), 2.0, near),
        of("moving-2x", TrafficPattern::Moving(Distribution::Zipf), 2.0, RequiredAccuracy::default()),
        of("even-1.1x", even(), 1.1, utilization(0.97)),
        of("zipf-1.1x", zipf(), 1.1, utilization(0.97)),
        of("moving-1.1x", TrafficPattern::Moving(Distribution::Zipf), 1.1, utilization(0.97)),
        of(
            "one-node",
            TrafficPattern::Steady(Distribution::One(17)),
            10.0,
            RequiredAccuracy { mean_overshoot: Some(0.0), worst_overshoot: Some(0.0), utilization: Some(1.0) },
        ),
    ]
}

fn other_limits() -> Vec<Scenario> {
    let of = |name, limit, factor, required| Scenario { limit, factor, required, ..Scenario::regions(name, zipf()) };
    vec![
        of("limit-100-10x", 100.0, 10.0, RequiredAccuracy::default()),
        of("limit-100-1.1x", 100.0, 1.1, RequiredAccuracy::default()),
        of("limit-10000-10x", 10_000.0, 10.0, overshoot(0.01, 0.06)),
        of("limit-10000-1.1x", 10_000.0, 1.1, utilization(0.97)),
    ]
}

fn far() -> Vec<Scenario> {
    let of = |name, pattern, factor, required| Scenario {
        delays: FAR,
        factor,
        required,
        ..Scenario::regions(name, pattern)
    };
    vec![
        of("far-even-10x", even(), 10.0, overshoot(0.015, 0.08)),
        of("far-zipf-10x", zipf(), 10.0, overshoot(0.015, 0.08)),
        of("far-zipf-1.1x", zipf(), 1.1, utilization(0.97)),
    ]
}

/// Returns scenarios with 30 flash crowds each. Only the mean is limited, because nodes cannot react to a flash crowd
/// elsewhere before one propagation delay has passed.
fn flash() -> Vec<Scenario> {
    let of = |name, distribution, delays, required| Scenario {
        delays,
        required,
        ..Scenario::regions(name, TrafficPattern::Flash(distribution))
    };
    let near = Delays::Regions { stretch: 1 };
    let mean_overshoot = |mean| RequiredAccuracy { mean_overshoot: Some(mean), ..RequiredAccuracy::default() };
    vec![
        of("flash-even", Distribution::Even, near, mean_overshoot(0.10)),
        of("flash-zipf", Distribution::Zipf, near, mean_overshoot(0.30)),
        of("far-flash-even", Distribution::Even, FAR, RequiredAccuracy::default()),
        of("far-flash-zipf", Distribution::Zipf, FAR, RequiredAccuracy::default()),
        Scenario { factor: 1.1, ..of("flash-one-1.1x", Distribution::One(17), near, RequiredAccuracy::default()) },
    ]
}

/// Returns scenarios with windows of one minute. Those named `as-10s` show the accuracy with windows of 10 s, which
/// Kong does not have: the accuracy depends on the ratio of network delay to window length, so their delays are six
/// times as long.
fn long_windows() -> Vec<Scenario> {
    let near = Delays::Regions { stretch: 1 };
    let of = |name, pattern, delays, limit, factor, required| Scenario {
        period: Period::Minute,
        windows: 5,
        delays,
        limit,
        factor,
        required,
        ..Scenario::regions(name, pattern)
    };
    let worst_overshoot = |worst| RequiredAccuracy { worst_overshoot: Some(worst), ..RequiredAccuracy::default() };
    let six_times = Delays::Regions { stretch: 6 };
    vec![
        of("minute-even-10x", even(), near, 1_000.0, 10.0, worst_overshoot(0.002)),
        of("minute-zipf-10x", zipf(), near, 1_000.0, 10.0, worst_overshoot(0.002)),
        of("minute-10000-zipf-10x", zipf(), near, 10_000.0, 10.0, worst_overshoot(0.002)),
        of("minute-zipf-1.1x", zipf(), near, 1_000.0, 1.1, utilization(0.97)),
        of(
            "minute-moving-10x",
            TrafficPattern::Moving(Distribution::Zipf),
            near,
            1_000.0,
            10.0,
            worst_overshoot(0.002),
        ),
        of(
            "minute-flash-zipf",
            TrafficPattern::Flash(Distribution::Zipf),
            near,
            1_000.0,
            10.0,
            RequiredAccuracy::default(),
        ),
        of("as-10s-even-10x", even(), six_times, 1_000.0, 10.0, worst_overshoot(0.005)),
        of("as-10s-zipf-10x", zipf(), six_times, 1_000.0, 10.0, worst_overshoot(0.005)),
    ]
}

fn loss() -> Vec<Scenario> {
    let of = |name, loss| Scenario { loss, ..Scenario::regions(name, zipf()) };
    vec![of("loss-0", 0.0), of("loss-5", 0.05), of("loss-30", 0.30)]
}

fn disturbance() -> Vec<Scenario> {
    let of = |name, factor, disturbance| Scenario { factor, disturbance, ..Scenario::regions(name, zipf()) };
    vec![
        of("restarts-10x", 10.0, Disturbance::Restarts),
        Scenario { windows: 36, required: overshoot(0.03, 0.10), ..of("deploy-5x", 5.0, Disturbance::Deploy) },
        Scenario { windows: 60, ..of("partition-10x", 10.0, Disturbance::Partition) },
        of("skew-200ms-10x", 10.0, Disturbance::Skew(200)),
        Scenario { required: overshoot(0.02, 0.10), ..of("skew-2s-10x", 10.0, Disturbance::Skew(2_000)) },
        of("slow-peer-10x", 10.0, Disturbance::Slow),
    ]
}

fn many() -> Vec<Scenario> {
    let of = |name, nodes, windows| Scenario { nodes, windows, limit: 10_000.0, ..Scenario::regions(name, zipf()) };
    let required = RequiredAccuracy { mean_overshoot: Some(0.02), ..RequiredAccuracy::default() };
    vec![Scenario { required, ..of("200-nodes-10x", 200, 10) }, of("1000-nodes-10x", 1_000, 3)]
}
