//! With the embedded store, a regular stop costs no permit while peers stop too, reload, drain, join or are dead.

use std::ops::Range;
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::clock::{HOUR, MINUTE};
use crate::harness::fleet::{Fleet, node_name};
use crate::harness::relay::Link;
use crate::harness::signal::Signal;
use crate::harness::time_limits::WAIT_MAX;
use crate::rate_limits::credits::embedded;
use crate::rate_limits::strict_automatic::{add_limit, admitted, problem, until_settled};
use crate::rate_limits::strict_survival::start;

/// Starts the first `running` of `count` nodes, 100 ms apart, with a strict limit of 60 in each `period`.
fn limited(running: usize, count: usize, backend: &Backend, period: &str) -> Fleet {
    let mut fleet = Fleet::new(count, |_| embedded());
    fleet.relay.set_all(Link::delayed(50));
    // All requests have to be in one month.
    fleet.clock.reserve(HOUR / 2, 24 * HOUR);
    start(&mut fleet, 0..running);
    fleet.until("the nodes do not form one cluster", |fleet| fleet.is_converged(running));
    fleet.nodes[0].admin_ok("POST", "/cluster/strict", &Value::Null);
    add_limit(&fleet.nodes[0], backend, period, 60);
    until_settled(&fleet, &Vec::from_iter(0..running));
    fleet
}

fn stop_together(fleet: &mut Fleet, nodes: Range<usize>) {
    fleet.nodes[nodes.clone()].iter().for_each(|node| node.signal(Signal::TERM));
    for node in &mut fleet.nodes[nodes] {
        assert_eq!(node.wait_for_exit(WAIT_MAX), Some(0));
    }
}

#[test]
fn nodes_that_stop_together_leave_their_permits_and_their_shares_to_the_others() {
    let backend = Backend::responding_ok();
    let mut fleet = limited(5, 5, &backend, "month");
    assert_eq!(admitted(&fleet.nodes[4], "ann", 10), 10);
    stop_together(&mut fleet, 2..5);

    let staying = format!("nodes={:?}", [node_name(0), node_name(1)]);
    fleet.until("the stopped nodes stay listed", |fleet| fleet.nodes.iter().any(|node| node.log().contains(&staying)));
    until_settled(&fleet, &[0, 1]);
    assert_eq!(admitted(&fleet.nodes[0], "ann", 60), 50);
}

#[test]
fn no_permit_is_lost_on_its_way_to_a_node_that_stops_a_moment_later() {
    let backend = Backend::responding_ok();
    let mut fleet = limited(4, 4, &backend, "month");
    for (client, gap_ms) in [("ann", 150), ("bob", 300), ("eve", 450)] {
        fleet.nodes[2..].iter().for_each(|node| node.signal(Signal::TERM));
        // The gap is the input. No permit may be lost with any other.
        std::thread::sleep(Duration::from_millis(gap_ms));
        stop_together(&mut fleet, 0..2);
        for node in &mut fleet.nodes[2..] {
            assert_eq!(node.wait_for_exit(WAIT_MAX), Some(0));
        }

        start(&mut fleet, 0..4);
        until_settled(&fleet, &[0, 1, 2, 3]);
        assert_eq!(admitted(&fleet.nodes[0], client, 61), 60, "after a gap of {gap_ms} ms");
    }
}

#[test]
fn a_node_that_stops_while_its_only_peer_reloads_leaves_the_permits_to_the_new_process() {
    let backend = Backend::responding_ok();
    let mut fleet = limited(2, 2, &backend, "month");
    // The new process needs several round trips to connect.
    fleet.relay.set_all(Link::delayed(150));
    for (earlier_reloads, client) in ["ann", "bob"].into_iter().enumerate() {
        fleet.nodes[0].change_setting("real_ip_header", &format!("X-{client}"));
        fleet.nodes[1].signal(Signal::TERM);
        // The gap is the input. No permit may be lost with any other.
        std::thread::sleep(Duration::from_millis(600 * earlier_reloads as u64));
        fleet.nodes[0].run("reload");
        assert_eq!(fleet.nodes[1].wait_for_exit(WAIT_MAX), Some(0));
        assert_eq!(admitted(&fleet.nodes[0], client, 61), 60, "{client}: {}", fleet.nodes[1].log());

        start(&mut fleet, 1..2);
        fleet.until("the node gets no share", |fleet| {
            fleet.nodes[1].log().matches("received a share of strict limits").count() > earlier_reloads
        });
    }
}

#[test]
fn a_node_that_stops_beside_a_dead_one_leaves_its_share_of_later_windows() {
    let backend = Backend::responding_ok();
    let mut fleet = limited(3, 3, &backend, "hour");
    fleet.nodes[2].kill();
    fleet.until("the node is not dead", |fleet| (0..2).all(|node| fleet.member_state(node, 2) == "dead"));
    stop_together(&mut fleet, 1..2);

    // The second hour begins after the stopped node's term has ended.
    fleet.clock.next_window(HOUR);
    fleet.clock.next_window(HOUR);
    fleet.clock.next_window(MINUTE);
    let shortage = "admit only 66 % of their requests until the node node-2 has returned";
    fleet.until("the node lacks a share", |fleet| {
        problem(&fleet.nodes[0], "strict_rights_missing").is_some_and(|text| text.contains(shortage))
    });
    // The three shares have 21, 20 and 19 of the permits.
    assert_eq!(admitted(&fleet.nodes[0], "ann", 60), 41);
}

#[test]
fn a_draining_peer_takes_the_permits_if_there_is_no_other() {
    for has_signal in [false, true] {
        let backend = Backend::responding_ok();
        let mut fleet = limited(2, 2, &backend, "month");
        if has_signal {
            fleet.nodes[0].restart_with("drain_delay", "600");
            until_settled(&fleet, &[0, 1]);
            fleet.nodes[0].signal(Signal::TERM);
        } else {
            fleet.nodes[0].run("drain");
        }
        fleet.until("the drain is not reported", |fleet| {
            fleet.cluster_view(1)["nodes"].as_array().unwrap().iter().any(|node| node["draining"] == true)
        });
        stop_together(&mut fleet, 1..2);

        assert_eq!(admitted(&fleet.nodes[0], "ann", 70), 60, "{has_signal}");
    }
}

#[test]
fn the_last_node_waits_for_one_that_is_just_connecting() {
    for has_strict_limit in [false, true] {
        let backend = Backend::responding_ok();
        let mut fleet = Fleet::new(2, |_| embedded());
        fleet.relay.set_all(Link::delayed(100));
        fleet.clock.reserve(HOUR / 2, 24 * HOUR);
        start(&mut fleet, 0..1);
        fleet.create("/consumers", json!({ "username": "ann" }));
        if has_strict_limit {
            fleet.nodes[0].admin_ok("POST", "/cluster/strict", &Value::Null);
            add_limit(&fleet.nodes[0], &backend, "month", 60);
            until_settled(&fleet, &[0]);
            assert_eq!(admitted(&fleet.nodes[0], "ann", 10), 10);
        }

        fleet.nodes[1].start();
        // The first two datagrams to the new node are QUIC Retry packets, which precede the handshake.
        fleet.until("no handshake begins", |fleet| fleet.relay.forwarded(0, 1) > 2);
        stop_together(&mut fleet, 0..1);

        fleet.nodes[1].wait_ready(WAIT_MAX);
        assert_eq!(fleet.nodes[1].read("/consumers/ann")["username"], "ann");
        if has_strict_limit {
            assert_eq!(admitted(&fleet.nodes[1], "ann", 60), 50);
        }
    }
}
