//! Checks the required accuracy of each scenario of the table, mostly with fewer windows.

use crate::limits::scenario::{Scenario, TrafficPattern};
use crate::limits::table::{scenario, scenarios};
use crate::limits::traffic::Distribution;
use crate::random::Seeds;

fn check(name: &str, windows: u64) {
    check_scenario(&Scenario { windows, ..scenario(name) });
}

fn check_scenario(scenario: &Scenario) {
    let Scenario { name, windows, .. } = scenario;
    for seed in Seeds::fixed(1) {
        let result = scenario.run(seed);
        println!(
            "{name}: {windows} windows, overshoot {:.2} % in the mean and {:.2} % in the worst window, {:.2} % of the limit used, {:.0} bytes/s per node",
            result.mean_overshoot() * 100.0,
            result.worst_overshoot() * 100.0,
            result.mean_utilization() * 100.0,
            result.bytes_per_s,
        );
        assert!(!result.overshoot.is_empty(), "{name}: no window was measured");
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
#[ignore = "suite sim: simulates 35 nodes"]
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

#[test]
fn a_burst_in_three_regions_gets_a_limit_per_minute_once() {
    check("minute-burst-3", 3);
}

mod large {
    use super::*;

    #[test]
    #[ignore = "suite accuracy: a large simulation"]
    fn requests_far_above_the_limit_exceed_it_only_slightly() {
        for name in ["zipf-10x", "even-10x", "zipf-2x", "far-zipf-10x"] {
            check(name, 6);
        }
    }

    #[test]
    #[ignore = "suite accuracy: a large simulation"]
    fn a_limit_per_minute_is_nearly_exact() {
        check("minute-zipf-10x", 1);
        check("minute-zipf-1.1x", 1);
        check("minute-burst-35", 3);
    }

    #[test]
    #[ignore = "suite accuracy: a large simulation"]
    fn a_rolling_deploy_causes_at_most_10_percent_of_overshoot() {
        check("deploy-5x", 36);
    }

    #[test]
    #[ignore = "suite accuracy: a large simulation"]
    fn two_hundred_nodes_exceed_the_limit_only_slightly() {
        check("200-nodes-10x", 2);
    }

    #[test]
    #[ignore = "suite accuracy: a large simulation"]
    fn requests_at_one_node_are_admitted_exactly_up_to_the_limit() {
        check("one-node", 3);
    }

    #[test]
    #[ignore = "suite accuracy: a large simulation"]
    fn requests_slightly_above_the_limit_use_nearly_all_of_it() {
        for name in ["zipf-1.1x", "moving-1.1x", "far-zipf-1.1x"] {
            check(name, 4);
        }
    }

    #[test]
    #[ignore = "suite accuracy: a large simulation"]
    fn flash_crowds_exceed_the_limit_by_at_most_10_percent_on_average() {
        check("flash-even", 3);
    }

    #[test]
    #[ignore = "suite accuracy: a large simulation"]
    fn the_end_of_a_partition_gives_waiting_requests_no_room_that_the_other_side_has_used() {
        check("partition-10x", 60);
    }

    /// The bound is the overshoot of a cluster in which no request waits for reports.
    #[test]
    #[ignore = "suite accuracy: a large simulation"]
    fn waiting_requests_add_no_overshoot_to_the_windows_of_flash_crowds() {
        let crowds = Scenario { windows: 15, ..scenario("flash-zipf") };
        let result = crowds.run(1);
        assert_eq!(result.violations(&crowds.required), [""; 0]);
        let sums = result.summed_overshoot;
        assert!(sums.iter().sum::<f64>() / 15.0 <= 0.0876, "{sums:?}");
    }
}
