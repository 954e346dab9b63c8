//! Three nodes share their configuration and a limit, and report each other's state.

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::clock::{HOUR, MINUTE};
use crate::harness::fleet::{Fleet, node_name};

const NODES: usize = 3;
const ONE_WAY_DELAY_MS: u64 = 20;

#[test]
fn a_change_on_any_node_applies_on_all() {
    let backend = Backend::responding_ok();
    let fleet = Fleet::start_delayed(NODES, ONE_WAY_DELAY_MS);
    assert_eq!(statuses(&fleet), [404; NODES]);

    add_route(&fleet, &backend);
    assert_eq!(statuses(&fleet), [200; NODES]);

    fleet.nodes[2].write_everywhere("POST", "/plugins", json!({ "name": "key-auth" }));
    assert_eq!(statuses(&fleet), [401; NODES]);
    assert_eq!(backend.request_count(), NODES);
}

#[test]
fn a_limit_counts_the_requests_of_all_nodes() {
    const LIMIT: usize = 6;
    let backend = Backend::responding_ok();
    let fleet = Fleet::start_delayed(NODES, ONE_WAY_DELAY_MS);
    fleet.clock.reserve(10 * MINUTE, HOUR);
    add_route(&fleet, &backend);
    fleet.nodes[2].write_everywhere(
        "POST",
        "/plugins",
        json!({ "name": "rate-limiting", "config": { "hour": LIMIT, "policy": "cluster" } }),
    );

    for sent in 1..=LIMIT {
        assert_eq!(status(&fleet, sent % NODES), 200, "request {sent}");
        fleet.until("a node lacks a count", |fleet| (0..NODES).all(|node| count(fleet, node) == Some(sent as u64)));
    }

    assert_eq!(statuses(&fleet), [429; NODES]);
    assert_eq!(backend.request_count(), LIMIT);
}

#[test]
fn the_status_lists_the_members_and_reports_a_dead_one() {
    let mut fleet = Fleet::start_delayed(NODES, ONE_WAY_DELAY_MS);
    for node in 0..NODES {
        let view = fleet.cluster_view(node);
        let members = view["nodes"].as_array().unwrap();
        for other in 0..NODES {
            let member = members.iter().find(|member| member["node_id"] == node_name(other)).unwrap();
            assert_eq!(member["region"], format!("region-{other}"), "{view}");
        }
    }

    fleet.nodes[2].kill();
    fleet.until("the killed node is not dead", |fleet| (0..2).all(|node| fleet.member_state(node, 2) == "dead"));
    let check = fleet.nodes[0].command("cluster status --check").output().unwrap();
    assert!(!check.status.success() && String::from_utf8_lossy(&check.stdout).contains("dead"), "{check:?}");

    fleet.nodes[2].start();
    fleet.until("the node does not return", |fleet| fleet.is_converged(NODES));
}

/// Creates a service on one node, and its route on another.
fn add_route(fleet: &Fleet, backend: &Backend) {
    fleet.nodes[0].write_everywhere("POST", "/services", json!({ "name": "shop", "url": backend.url() }));
    fleet.nodes[1].write_everywhere("POST", "/services/shop/routes", json!({ "paths": ["/"] }));
}

fn statuses(fleet: &Fleet) -> [u16; NODES] {
    std::array::from_fn(|node| status(fleet, node))
}

/// Sends a request to the proxy of a node, and returns the status of the response.
fn status(fleet: &Fleet, node: usize) -> u16 {
    let node = &fleet.nodes[node];
    node.status_of("/")
}

/// Returns the requests of all nodes in the only counter, according to one node.
fn count(fleet: &Fleet, node: usize) -> Option<u64> {
    let page = fleet.admin(node, "GET", "/cluster/limits", Value::Null).json()?;
    let counter = &page["data"][0];
    Some(counter["own"].as_u64()? + counter["remote"].as_u64()?)
}
