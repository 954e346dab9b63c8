//! A cluster goes from the last release to this one and back under load, and counts each request once.

use std::ffi::OsString;

use serde_json::{Value, json};

use crate::commands::hand_over::shop::restart;
use crate::harness::backend::Backend;
use crate::harness::clock::HOUR;
use crate::harness::fleet::Fleet;
use crate::harness::load::Load;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, Running, START_LIMIT, released_program, settings_of};
use crate::harness::requests::get;
use crate::harness::time_limits::until;

const NODES: usize = 3;
/// What each limit allows; more than the load.
const PLENTY: u64 = 1_000_000;

#[test]
#[ignore = "suite upgrade: needs the program of the last release"]
fn counts_and_usage_are_exact_after_an_upgrade_and_a_rollback_with_the_embedded_store() {
    go_there_and_back(Fleet::new(NODES, |_| Vec::new()));
}

#[test]
#[ignore = "suite upgrade: needs the program of the last release"]
fn counts_and_usage_are_exact_after_an_upgrade_and_a_rollback_with_postgres() {
    let database = Server::shared().create_empty_database();
    let mut fleet = Fleet::new(NODES, |_| settings_of(&database));
    fleet.nodes[0].program = Some(released_program());
    fleet.nodes[0].run("migrations bootstrap");
    go_there_and_back(fleet);
}

fn go_there_and_back(mut fleet: Fleet) {
    fleet.clock.reserve(HOUR / 4, HOUR);
    for node in &mut fleet.nodes {
        node.program = Some(released_program());
    }
    let mut fleet = fleet.started();
    let backend = Backend::responding_ok();
    publish(&fleet, &backend);
    let mut successors = Vec::new();

    // The nodes of the last release run meanwhile, and later start with the new tables.
    fleet.nodes[0].program = None;
    fleet.nodes[0].run("migrations up");
    for program in [None, Some(released_program())] {
        for node in 0..NODES {
            successors.extend(replace_under_load(&mut fleet, node, program.clone(), &backend));
            assert_counted(&fleet, backend.request_count() as u64);
        }
    }
}

fn publish(fleet: &Fleet, backend: &Backend) {
    fleet.create("/services", json!({"name": "api", "url": backend.url()}));
    fleet.create("/services/api/routes", json!({"paths": ["/"]}));
    fleet.create("/consumers", json!({"username": "ann"}));
    fleet.create("/consumers/ann/key-auth", json!({"key": "ann"}));
    for (name, config) in [
        ("key-auth", json!({})),
        ("metering", json!({})),
        ("quota", json!({"limits": [{"limit": PLENTY, "period": "month"}]})),
        ("rate-limiting", json!({"hour": PLENTY, "policy": "cluster"})),
    ] {
        fleet.create("/plugins", json!({"name": name, "config": config}));
    }
}

/// Gives a node another program. The first node has a zero-downtime restart, whose new process is returned. The others
/// stop and start, and get requests before and afterwards.
fn replace_under_load(fleet: &mut Fleet, node: usize, program: Option<OsString>, backend: &Backend) -> Option<Running> {
    let stops = node != 0;
    let serving = (0..NODES).filter(|number| !stops || *number != node);
    let proxies = Vec::from_iter(serving.map(|number| fleet.nodes[number].proxy));
    let request = |_: &mut _, number: usize| get(proxies[number % proxies.len()], "/?apikey=ann", &[]).status;
    let serve_some = |node: &Node| {
        let before = backend.request_count();
        assert_eq!(node.status_of("/?apikey=ann"), 200);
        until("the load has ended", || backend.request_count() >= before + 30);
    };

    let mut successor = None;
    let statuses = Load::new(proxies.clone(), 100).during(request, || {
        let replaced = &mut fleet.nodes[node];
        serve_some(replaced);
        replaced.program = program;
        if stops {
            assert_eq!(replaced.stop(START_LIMIT), Some(0));
            replaced.start_ready();
        } else {
            successor = Some(restart(replaced));
        }
        serve_some(replaced);
        fleet.until("the nodes do not form one cluster", |fleet| fleet.is_converged(NODES));
    });
    assert!(statuses.iter().all(|status| *status == 200), "{statuses:?}");
    successor
}

/// Waits until both limits, the report and the statement have this number on each node.
fn assert_counted(fleet: &Fleet, served: u64) {
    let expected = json!({"remaining": [PLENTY - served, PLENTY - served], "report": served, "statement": served});
    for (number, node) in fleet.nodes.iter().enumerate() {
        let mut shown = Value::Null;
        fleet.until(&format!("node {number} does not show {expected}"), |_| {
            let limits = node.read("/usage?consumer=ann");
            let found = json!({
                "remaining": Vec::from_iter(limits["data"].as_array().unwrap().iter().map(|row| &row["remaining"])),
                "report": node.read("/usage/report?from=0")["data"][0]["requests"],
                "statement": node.read("/usage/statements")["data"][0]["used"],
            });
            if found != shown {
                println!("node {number}: {found}");
            }
            shown = found;
            shown == expected
        });
    }
}
