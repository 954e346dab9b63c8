//! The weights of strict limits with the embedded store. They stay consistent if `POST /cluster/strict` is sent to all
//! nodes at once, and if a node restarts with outdated weights on its disk.

use std::thread;

use serde_json::Value;

use crate::harness::backend::Backend;
use crate::harness::clock::HOUR;
use crate::harness::fleet::{Fleet, node_name};
use crate::harness::relay::Link;
use crate::harness::time_limits::WAIT_MAX;
use crate::rate_limits::strict_automatic::{add_limit, admitted, until_settled};
use crate::rate_limits::strict_survival::start;

const NODES: [usize; 3] = [0, 1, 2];

/// Returns three nodes that have not started. Each has all three as its seeds.
fn distant_nodes() -> Fleet {
    let settings = [("database", "embedded"), ("cluster_join_timeout", "1")];
    let mut fleet = Fleet::new(3, |_| settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into());
    let seeds = NODES.map(|node| fleet.relay.address(node).to_string()).join(",");
    for node in &mut fleet.nodes {
        node.change_setting("cluster_seeds", &seeds);
    }
    spread(&fleet);
    // All requests have to be in one month.
    fleet.clock.reserve(HOUR / 4, 24 * HOUR);
    fleet
}

/// Gives the first three nodes round trips of 90, 160 and 250 ms.
pub(super) fn spread(fleet: &Fleet) {
    fleet.relay.set_all(Link::delayed(45));
    for (one, other, one_way_ms) in [(1, 2, 80), (0, 2, 125)] {
        fleet.relay.set(one, other, Link::delayed(one_way_ms));
        fleet.relay.set(other, one, Link::delayed(one_way_ms));
    }
}

/// Runs `action` for all nodes at once.
fn at_once<T: Send>(action: impl Fn(usize) -> T + Sync) -> [T; 3] {
    let action = &action;
    thread::scope(|scope| NODES.map(|node| scope.spawn(move || action(node))).map(|thread| thread.join().unwrap()))
}

/// Sends the request to all nodes at once. Returns the status and the body of each response.
fn ask_all(fleet: &Fleet) -> [(u16, String); 3] {
    let nodes = &fleet.nodes;
    at_once(|node| {
        let response = nodes[node].admin("POST", "/cluster/strict", &Value::Null).unwrap();
        (response.status, response.text().to_string())
    })
}

/// Creates a limit of 12 a month. Returns what it admits of a burst to all nodes, and of the requests after that.
fn admitted_of_twelve(fleet: &Fleet) -> u64 {
    let backend = Backend::responding_ok();
    add_limit(&fleet.nodes[0], &backend, "month", 12);
    until_settled(fleet, &NODES);
    let nodes = &fleet.nodes;
    let burst: u64 = at_once(|node| admitted(&nodes[node], "ann", 12)).iter().sum();
    burst + admitted(&nodes[0], "ann", 12)
}

#[test]
fn nodes_that_cannot_reach_their_seeds_write_no_weights() {
    let mut fleet = distant_nodes();
    fleet.relay.partition(&[&[0], &[1], &[2]]);
    start(&mut fleet, 0..3);
    for (status, text) in ask_all(&fleet) {
        assert!(status == 409 && text.contains("has not answered, and may have weights"), "{status} {text}");
    }

    fleet.relay.heal();
    fleet.until("the nodes do not form one cluster", |fleet| fleet.is_converged(3));
    fleet.nodes[2].admin_ok("POST", "/cluster/strict", &Value::Null);
    assert_eq!(admitted_of_twelve(&fleet), 12);
}

#[test]
fn requests_to_all_nodes_at_once_have_one_writer() {
    let fleet = distant_nodes().started();
    for (status, text) in ask_all(&fleet) {
        assert!([200, 201, 202].contains(&status), "{status} {text}");
    }

    assert_eq!(admitted_of_twelve(&fleet), 12);
    let writes = NODES.map(|node| fleet.nodes[node].log().matches("wrote the weights of strict limits").count());
    assert_eq!(writes, [1, 0, 0]);
}

/// Stops the nodes one by one, and starts the first `count` again. These remove the others.
fn restart_without_the_last(count: usize, backend: &Backend) -> Fleet {
    let mut fleet = distant_nodes().started();
    fleet.relay.set_all(Link::delayed(20));
    fleet.nodes[0].admin_ok("POST", "/cluster/strict", &Value::Null);
    add_limit(&fleet.nodes[0], backend, "month", 12);
    for node in NODES {
        until_settled(&fleet, &NODES[node..]);
        assert_eq!(fleet.nodes[node].stop(WAIT_MAX), Some(0));
    }

    start(&mut fleet, 0..count);
    for node in count..NODES.len() {
        fleet.until("the node is not dead", |fleet| fleet.member_state(0, node) == "dead");
        fleet.nodes[0].admin_ok("DELETE", &format!("/cluster/nodes/{}", node_name(node)), &Value::Null);
    }
    until_settled(&fleet, &NODES[..count]);
    fleet
}

#[test]
fn a_removed_node_that_had_stopped_last_does_not_give_itself_the_whole_limit_beside_the_others() {
    let backend = Backend::responding_ok();
    let mut fleet = restart_without_the_last(2, &backend);
    let log_len = fleet.nodes[2].log().len();
    fleet.nodes[2].change_setting("cluster_join_timeout", "60");
    start(&mut fleet, 2..3);
    until_settled(&fleet, &NODES);

    let log = fleet.nodes[2].log().split_off(log_len);
    assert!(!log.contains(&format!("nodes=[{:?}]", node_name(2))), "{log}");
}

#[test]
fn a_node_that_has_removed_all_others_waits_for_no_peer() {
    let backend = Backend::responding_ok();
    let fleet = restart_without_the_last(1, &backend);
    fleet.nodes[0].run("limits reclaim");
    assert_eq!(admitted(&fleet.nodes[0], "ann", 13), 12);
}
