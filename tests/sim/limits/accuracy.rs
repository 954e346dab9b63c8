//! Checks the accuracy of rate limits in selected scenarios of the table, with fewer windows: `cargo test --release
//! --test sim limits_accuracy -- --include-ignored`.

use crate::limits::scenario::{Scenario, TrafficPattern};
use crate::limits::table::scenarios;
use crate::limits::traffic::Distribution;
use crate::random::Seeds;

fn scenario(name: &str) -> Scenario {
    scenarios().into_iter().find(|scenario| scenario.name == name).expect("a scenario of the table")
}

fn check(name: &str, windows: u64) {
    check_scenario(&Scenario { windows, ..scenario(name) });
}

fn check_scenario(scenario: &Scenario) {
    let Scenario { name, windows, .. } = scenario;
    for seed in Seeds::fixed(1) {
        let result = scenario.run(seed);
        println!(
            "{name}: {windows} windows, overshoot {:.2} % in the mean and {:.2} % in the worst window, {:.2} % of the limit used, {:.0} bytes/s per node, in {:.1} s",
            result.mean_overshoot() * 100.0,
            result.worst_overshoot() * 100.0,
            result.mean_utilization() * 100.0,
            result.bytes_per_s,
            result.real_s,
        );
        let broken = result.violations(&scenario.required);
        assert!(broken.is_empty(), "{name}: {}", broken.join("; "));
    }
}

#[test]
fn names_of_scenarios_are_unique() {
    let mut names: Vec<_> = scenarios().iter().map(|scenario| scenario.name).collect();
    let count = names.len();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), count);
}

#[test]
#[ignore = "simulates 35 nodes"]
fn clocks_that_are_wrong_by_2_s_cause_at_most_10_percent_of_overshoot() {
    check("skew-2s-10x", 4);
}

#[test]
fn five_nodes_exceed_the_limit_only_slightly() {
    check_scenario(&Scenario { nodes: 5, windows: 6, ..scenario("zipf-10x") });
}

#[test]
fn one_of_five_nodes_admits_exactly_the_limit() {
    let pattern = TrafficPattern::Steady(Distribution::One(2));
    check_scenario(&Scenario { nodes: 5, windows: 3, pattern, ..scenario("one-node") });
}

mod large {
    use super::*;

    #[test]
    #[ignore = "a large simulation"]
    fn requests_of_ten_times_the_limit_exceed_it_only_slightly() {
        check("zipf-10x", 6);
    }

    #[test]
    #[ignore = "a large simulation"]
    fn requests_at_one_node_are_admitted_exactly_up_to_the_limit() {
        check("one-node", 3);
    }

    #[test]
    #[ignore = "a large simulation"]
    fn requests_slightly_above_the_limit_use_nearly_all_of_it() {
        check("zipf-1.1x", 4);
    }

    #[test]
    #[ignore = "a large simulation"]
    fn flash_crowds_exceed_the_limit_by_at_most_10_percent_on_average() {
        check("flash-even", 3);
    }

    #[test]
    #[ignore = "a large simulation"]
    fn the_end_of_a_partition_gives_waiting_requests_no_room_that_the_other_side_has_used() {
        let result = scenario("partition-10x").run(1);
        let [mean, worst] = [result.mean_overshoot(), result.worst_overshoot()];
        println!("overshoot {mean:.4} in the mean and {worst:.4} at worst, {:.4} used", result.mean_utilization());
        assert!(worst <= 0.268, "{:?}", result.overshoot);
    }

    /// The bound is the overshoot of a cluster in which no request waits for reports.
    #[test]
    #[ignore = "a large simulation"]
    fn waiting_requests_add_no_overshoot_to_the_windows_of_flash_crowds() {
        let sums = Scenario { windows: 15, ..scenario("flash-zipf") }.run(1).summed_overshoot;
        assert!(sums.iter().sum::<f64>() / 15.0 <= 0.0876, "{sums:?}");
    }
}
