//! Strict quotas outlast crashes, removals and disks that fail.

use std::{fs, thread};

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::fleet::{Fleet, node_name};
use crate::harness::load::Load;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, released_program, settings_of};
use crate::harness::time_limits::WAIT_MAX;
use crate::rate_limits::credits::{embedded, keyed};
use crate::rate_limits::strict_automatic::{add_limit, admitted, problem, until_settled};
use crate::scenario::client::Client;

fn crash(node: &mut Node) {
    node.kill();
    node.start_ready();
}

pub(super) fn start(fleet: &mut Fleet, nodes: std::ops::Range<usize>) {
    fleet.nodes[nodes.clone()].iter_mut().for_each(Node::start);
    fleet.nodes[nodes].iter_mut().for_each(|node| _ = node.wait_ready(WAIT_MAX));
}

/// Stops a node with a signal, and removes it at the node `at`.
fn remove(fleet: &mut Fleet, node: usize, at: usize) {
    assert_eq!(fleet.nodes[node].stop(WAIT_MAX), Some(0));
    fleet.until("the node stays a member", |fleet| fleet.member_state(at, node) == "left");
    let response = fleet.admin(at, "DELETE", &format!("/cluster/nodes/{}", node_name(node)), Value::Null);
    assert_eq!(response.status, 204, "{}", response.text());
}

#[test]
fn a_crash_of_the_only_node_costs_one_lease() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let mut node = Node::started(settings_of(&database));
    add_limit(&node, &backend, "year", 1_000);
    assert_eq!(admitted(&node, "ann", 300), 300);
    crash(&mut node);
    crash(&mut node);
    // Requests that never wait for a peer wait for the disk.
    let config = json!({ "config": { "strict_wait_ms": 0, "guarantee": "strict" } });
    assert_eq!(node.admin("PATCH", "/plugins/quota", &config).unwrap().header("warning"), None);
    let rest = admitted(&node, "ann", 710);
    assert!((690..=700).contains(&rest), "{rest}");
    let usage = node.read("/usage?header=X-Who:bob");
    assert_eq!((&usage["data"][0]["remaining"], admitted(&node, "bob", 5)), (&json!(1_000), 5));
}

#[test]
fn a_copy_of_the_leases_is_not_used_and_a_disk_that_takes_none_refuses_nothing() {
    let backend = Backend::responding_ok();
    let mut node = Node::started([("database", "embedded")]);
    let path = |name: &str| node.prefix().join(name);
    let (leases, temporary, copy) = (path("leases"), path("leases.new"), path("copy"));
    fs::create_dir(&temporary).unwrap();
    add_limit(&node, &backend, "year", 30);
    assert_eq!(admitted(&node, "ann", 40), 30);
    node.wait_for("no problem is shown", WAIT_MAX, |node| problem(node, "strict_disk").is_some());

    fs::remove_dir(&temporary).unwrap();
    assert_eq!(node.stop(WAIT_MAX), Some(0));
    node.start_ready();
    assert_eq!(admitted(&node, "bob", 5), 5);
    fs::copy(&leases, &copy).unwrap();
    assert_eq!(admitted(&node, "bob", 40), 25);
    node.kill();
    fs::rename(&copy, &leases).unwrap();
    node.start_ready();
    assert_eq!(admitted(&node, "bob", 40), 0);
    node.wait_for_log("it is a copy");
}

#[test]
fn a_stop_and_a_removal_cost_nothing_and_a_crash_one_lease() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let mut fleet = Fleet::start(3, |_| settings_of(&database));
    add_limit(&fleet.nodes[0], &backend, "year", 1_000);
    until_settled(&fleet, &[0, 1, 2]);
    assert_eq!(admitted(&fleet.nodes[2], "ann", 100), 100);
    remove(&mut fleet, 2, 0);
    assert_eq!(admitted(&fleet.nodes[0], "ann", 910), 900);
    assert_eq!(fleet.nodes[0].read("/cluster/limits/fullest")["data"][0]["counted"], 1_000);

    assert_eq!(admitted(&fleet.nodes[1], "bob", 100), 100);
    crash(&mut fleet.nodes[1]);
    until_settled(&fleet, &[0, 1]);
    let rest = admitted(&fleet.nodes[1], "bob", 910);
    assert!((890..=900).contains(&rest), "{rest}");
}

#[test]
fn a_new_customer_has_the_whole_quota_after_two_replacements_and_two_crashes() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let mut fleet = Fleet::new(5, |_| settings_of(&database));
    start(&mut fleet, 0..3);
    fleet.until("the nodes do not form one cluster", |fleet| fleet.is_converged(3));
    add_limit(&fleet.nodes[0], &backend, "year", 400);
    until_settled(&fleet, &[0, 1, 2]);
    assert_eq!(admitted(&fleet.nodes[0], "ann", 10), 10);
    // The first node is the seed of the new ones.
    for node in 1..3 {
        remove(&mut fleet, node, 0);
        start(&mut fleet, node + 2..node + 3);
        until_settled(&fleet, &[0, node + 1, node + 2]);
    }
    for node in [3, 0] {
        crash(&mut fleet.nodes[node]);
        until_settled(&fleet, &[0, 3, 4]);
    }
    assert_eq!(admitted(&fleet.nodes[4], "bob", 410), 400);
    let rest = admitted(&fleet.nodes[3], "ann", 400);
    assert!((386..=390).contains(&rest), "{rest}");
}

fn remaining(node: &Node) -> Value {
    node.read("/usage?header=X-Who:ann")["data"][0]["remaining"].clone()
}

#[test]
fn a_credit_returns_the_rights_of_a_lost_disk_and_outlasts_a_crash() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let mut first = Node::started(settings_of(&database));
    add_limit(&first, &backend, "year", 30);
    assert_eq!(admitted(&first, "ann", 10), 10);
    first.kill();
    let mut second = Node::started(settings_of(&database));
    second.wait_for_log("run 'tidegate limits reclaim'");
    for _ in 0..2 {
        let (status, answer) = keyed(&second, "/usage/credit", "lost-disk", "header=X-Who:ann&amount=20");
        assert_eq!((status, &answer["data"][0]["remaining"]), (200, &json!(20)), "{answer}");
    }
    crash(&mut second);
    assert_eq!((remaining(&second), admitted(&second, "ann", 30), admitted(&second, "bob", 1)), (json!(20), 20, 0));
}

#[test]
fn a_credit_that_several_nodes_receive_adds_its_rights_once() {
    let backend = Backend::responding_ok();
    let fleet = Fleet::start(2, |_| embedded());
    add_limit(&fleet.nodes[0], &backend, "year", 30);
    fleet.admin(0, "POST", "/cluster/strict", Value::Null);
    until_settled(&fleet, &[0, 1]);
    assert_eq!(admitted(&fleet.nodes[0], "ann", 40), 30);
    let give = |node: usize| keyed(&fleet.nodes[node], "/usage/credit", "order", "header=X-Who:ann&amount=50").0;
    let statuses =
        thread::scope(|scope| [1; 3].map(|node| scope.spawn(move || give(node))).map(|it| it.join().unwrap()));
    assert_eq!((statuses, give(0)), ([200; 3], 200));
    let rights = |node: usize| {
        let counters = fleet.nodes[node].read("/cluster/limits");
        let strict = counters["data"].as_array().unwrap().iter().filter(|row| row["strict"] == true);
        strict.map(|row| row["remaining"].as_u64().unwrap()).sum::<u64>()
    };
    fleet.until("the nodes do not have the rights of one credit", |_| rights(0) + rights(1) == 50);
    assert_eq!((admitted(&fleet.nodes[1], "ann", 60), rights(0) + rights(1)), (50, 0));
}

mod upgrade {
    use super::*;

    #[test]
    #[ignore = "suite upgrade: needs the program of the last release"]
    fn nodes_of_the_previous_release_pass_a_strict_quota_on_under_load() {
        let released = released_program();
        let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
        let mut fleet = Fleet::new(3, |_| settings_of(&database));
        fleet.nodes.iter_mut().for_each(|node| node.program = Some(released.clone()));
        start(&mut fleet, 0..3);
        fleet.until("the nodes do not form one cluster", |fleet| fleet.is_converged(3));
        add_limit(&fleet.nodes[0], &backend, "year", 1_000);
        until_settled(&fleet, &[0, 1, 2]);
        let mut served = 0;
        for upgraded in 0..3 {
            let others = [1, 2].map(|step| fleet.nodes[(upgraded + step) % 3].proxy);
            // A part of the quota must remain for the end.
            let request = |client: &mut Client, number: usize| {
                (number < 300).then(|| client.call("GET", "/", &[("X-Who", "ann")], "").status)
            };
            let statuses = Load::new(others, 100).during(request, || {
                assert_eq!(fleet.nodes[upgraded].stop(WAIT_MAX), Some(0));
                fleet.nodes[upgraded].program = None;
                start(&mut fleet, upgraded..upgraded + 1);
                until_settled(&fleet, &[0, 1, 2]);
            });
            for status in statuses.into_iter().flatten() {
                assert!(matches!(status, 200 | 429), "{status}");
                served += u64::from(status == 200);
            }
        }
        assert!(served > 0);
        assert_eq!(fleet.nodes.iter().map(|node| admitted(node, "ann", 1_000)).sum::<u64>(), 1_000 - served);
        assert_eq!(admitted(&fleet.nodes[0], "bob", 1_010), 1_000);
    }
}
