//! The scenarios of shared limits under overload, with their required accuracy.

use tidegate_limits::counter::Period;

use crate::limits::scenario::TrafficPattern::{Burst, Flash, Moving, Steady};
use crate::limits::scenario::{Disturbance, RequiredAccuracy, Scenario};
use crate::limits::traffic::Distribution::{Even, One, Zipf};
use crate::network::Delays;

/// The same long round trip between all nodes.
const FAR: Delays = Delays::Fixed { rtt_us: 150_000 };

/// Of a scenario that is only printed.
const ANY: RequiredAccuracy = RequiredAccuracy { mean_overshoot: None, worst_overshoot: None, utilization: None };
const NEAR: RequiredAccuracy = overshoot(0.01, 0.06);
const EXACT: RequiredAccuracy = RequiredAccuracy { utilization: Some(1.0), ..overshoot(0.0, 0.0) };
const USED_UP: RequiredAccuracy = RequiredAccuracy { utilization: Some(0.97), ..ANY };

/// Returns all scenarios. Their names are unique.
pub fn scenarios() -> Vec<Scenario> {
    let of = |name, pattern, required| Scenario { required, ..Scenario::regions(name, pattern) };
    let zipf = |name, required| of(name, Steady(Zipf), required);
    let burst = |name, required| Scenario { period: Period::Minute, windows: 15, ..of(name, Burst(Zipf), required) };
    vec![
        of("even-10x", Steady(Even), NEAR),
        zipf("zipf-10x", NEAR),
        Scenario { factor: 2.0, ..zipf("zipf-2x", NEAR) },
        Scenario { factor: 1.1, ..zipf("zipf-1.1x", USED_UP) },
        Scenario { factor: 1.1, ..of("moving-1.1x", Moving(Zipf), USED_UP) },
        of("one-node", Steady(One(17)), EXACT),
        Scenario { delays: FAR, ..zipf("far-zipf-10x", overshoot(0.015, 0.08)) },
        Scenario { delays: FAR, factor: 1.1, ..zipf("far-zipf-1.1x", USED_UP) },
        // Only the mean is limited, because nodes cannot react to a flash crowd elsewhere before one propagation delay.
        of("flash-even", Flash(Even), mean(0.10)),
        of("flash-zipf", Flash(Zipf), mean(0.30)),
        Scenario { delays: FAR, ..of("far-flash-zipf", Flash(Zipf), ANY) },
        Scenario { period: Period::Minute, windows: 5, ..zipf("minute-zipf-10x", worst(0.002)) },
        Scenario { period: Period::Minute, windows: 5, factor: 1.1, ..zipf("minute-zipf-1.1x", USED_UP) },
        Scenario {
            nodes: 3,
            delays: FAR,
            ..burst("minute-burst-3", RequiredAccuracy { utilization: Some(1.0), ..worst(0.002) })
        },
        // Each region may admit a quarter of the limit.
        burst("minute-burst-35", RequiredAccuracy { utilization: Some(1.0), ..worst(35.0 / 4.0 - 1.0) }),
        Scenario { disturbance: Disturbance::Restarts, ..zipf("restarts-10x", ANY) },
        Scenario {
            disturbance: Disturbance::Deploy,
            windows: 36,
            factor: 5.0,
            ..zipf("deploy-5x", overshoot(0.03, 0.10))
        },
        Scenario { disturbance: Disturbance::Partition, windows: 60, ..zipf("partition-10x", worst(0.268)) },
        Scenario { disturbance: Disturbance::Skew(2_000), ..zipf("skew-2s-10x", overshoot(0.02, 0.10)) },
        Scenario { nodes: 200, windows: 10, limit: 10_000.0, ..zipf("200-nodes-10x", mean(0.02)) },
    ]
}

pub fn scenario(name: &str) -> Scenario {
    scenarios().into_iter().find(|scenario| scenario.name == name).expect("a scenario of the table")
}

const fn overshoot(mean: f64, worst: f64) -> RequiredAccuracy {
    RequiredAccuracy { mean_overshoot: Some(mean), worst_overshoot: Some(worst), ..ANY }
}

fn mean(overshoot: f64) -> RequiredAccuracy {
    RequiredAccuracy { mean_overshoot: Some(overshoot), ..ANY }
}

fn worst(overshoot: f64) -> RequiredAccuracy {
    RequiredAccuracy { worst_overshoot: Some(overshoot), ..ANY }
}
