//! The figures of a stage outlast regular stops, and a stage says when it lacks only the database.

use serde_json::json;

use crate::harness::backend::Backend;
use crate::harness::fleet::Fleet;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, free_address, settings_of};
use crate::rollouts::{TIMEOUT, fill, moving_orders, publish, send, show, start, try_out, until};

#[test]
fn a_node_that_stops_after_every_25_requests_aborts_a_bad_change() {
    let backend = Backend::responding_ok();
    let mut node = Node::started([("region", "fra")]);
    publish(&node, &backend);
    try_out(&node, "closed", &[moving_orders(free_address())], &[]);
    assert_eq!(send(&node, &["/orders"], 25), [502; 25]);

    assert_eq!(node.stop(TIMEOUT), Some(0));
    node.start_ready();
    until(&node, "closed", "25 of 25 requests for services 'orders' got 5xx", || {});
    assert_eq!(send(&node, &["/orders"], 5), [502; 5]);
    until(&node, "closed", "30 of 30", || {});
    assert_eq!(send(&node, &["/orders"], 20), [200; 20]);
    until(&node, "closed", "aborted", || {});
}

#[test]
fn a_stage_ends_with_the_requests_of_a_region_that_has_stopped() {
    let backend = Backend::responding_ok();
    let mut fleet = Fleet::start(2, |_| Vec::new());
    publish(&fleet.nodes[0], &backend);
    fill(&fleet.nodes[0], "next", &[("PATCH /services/shop", json!({"retries": 2}))]);
    start(&fleet.nodes[0], "next", json!([{"regions": ["region-1"], "seconds": 3}, {"regions": ["region-1"]}]));
    send(&fleet.nodes[1], &["/shop"], 200);

    assert_eq!(fleet.nodes[1].stop(TIMEOUT), Some(0));
    fleet.until("the first stage does not end", |fleet| show(&fleet.nodes[0], "next")["stage"] == 2);
    // On a slow machine, the second stage has had some of the requests.
    let shown = show(&fleet.nodes[0], "next");
    let has_passed = shown["evidence"][0]["verdict"] == "passed";
    assert!(has_passed || shown["reason"].to_string().contains("none of its nodes is running"), "{shown}");
}

#[test]
fn a_stage_that_has_passed_waits_for_the_database_and_says_so() {
    let backend = Backend::responding_ok();
    let server = Server::start();
    let node = Node::started(settings_of(&server.create_database()));
    publish(&node, &backend);
    try_out(&node, "next", &[("PATCH /services/shop", json!({"retries": 2}))], &[]);

    server.stop();
    until(&node, "next", "it has passed, but the database is unavailable", || drop(send(&node, &["/shop"], 10)));
    assert_eq!(show(&node, "next")["waiting"], true);
    server.start_again();
    until(&node, "next", "committed", || {});
}
