//! Rate limits in a cluster in which the clock of one node is wrong.

use std::time::Duration;

use crate::harness::backend::Backend;
use crate::harness::clock::{Clock, HOUR, MINUTE};
use crate::harness::fleet::{Fleet, node_name};
use crate::rate_limits::limits_cluster::{RequestCounts, highest_usage, limit_by_header, send_request, with_limit};
use crate::scenario::client::Client;

fn admitted(fleet: &Fleet, node: usize, requests: usize) -> u64 {
    let (mut client, mut counts) = (Client::new(fleet.nodes[node].proxy, false), RequestCounts::default());
    (0..requests).for_each(|_| send_request(&mut client, "ann", &mut counts));
    counts.admitted
}

/// Sets the clock of the last node back by a minute, into the previous window.
fn a_clock_is_set_back(count: usize) {
    let (backend, mut fleet, last) = (Backend::responding_ok(), Fleet::new(count, |_| Vec::new()), count - 1);
    let offset = 2 * HOUR + Duration::from_secs(10) - Duration::from_secs(fleet.clock.now().as_secs() % 3_600);
    fleet.nodes[last].clock = Clock::default();
    fleet.nodes.iter().for_each(|node| node.clock.set_offset(offset));
    let mut fleet = with_limit(fleet.started(), &backend, limit_by_header("hour", 90));
    assert_eq!(admitted(&fleet, last, 30), 30);
    fleet.until("the counts do not arrive", |fleet| highest_usage(fleet, 0) == 30);

    fleet.nodes[last].clock.set_offset(offset - MINUTE);
    assert_eq!(admitted(&fleet, last, 90), 60);
    fleet.until_within(MINUTE / 4, "the node reports no counts", |fleet| highest_usage(fleet, 0) == 90);
    assert_eq!(admitted(&fleet, 0, 5), 0);

    let sentence = format!("({} is 60 s behind)", node_name(last));
    for (number, node) in fleet.nodes.iter().enumerate() {
        node.wait_for_log(&sentence);
        let status = node.command("cluster status --check").output().unwrap();
        assert_eq!(status.status.code(), Some(2));
        assert!(String::from_utf8_lossy(&status.stdout).contains(&sentence), "{status:?}");
        let correction_s = fleet.metric(number, "tidegate_limits_clock_offset_seconds");
        assert_eq!((correction_s / 2.0).round() * 2.0, if number == last { 60.0 } else { 0.0 });
    }

    fleet.nodes[last].kill();
    fleet.nodes[last].start();
    fleet.nodes[last].wait_ready(MINUTE);
    assert_eq!(admitted(&fleet, last, 5), 0);

    fleet.nodes[last].clock.set_offset(offset);
    let has_problem = |fleet: &Fleet, node| fleet.cluster_view(node)["problems"].to_string().contains("clock_skew");
    fleet.until("the problem remains", |fleet| !(0..count).any(|node| has_problem(fleet, node)));
    assert_eq!(admitted(&fleet, last, 5) + admitted(&fleet, 0, 5), 0);
}

#[test]
fn a_node_whose_clock_is_set_back_keeps_the_window_of_the_majority() {
    a_clock_is_set_back(3);
}

#[test]
fn of_two_nodes_the_one_whose_clock_is_set_back_follows_the_other() {
    a_clock_is_set_back(2);
}
