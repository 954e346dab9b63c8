//! Upstreams under load: a target that dies, and health checks of many targets by several nodes.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::harness::backend::BackendGroup;
use crate::harness::fleet::Fleet;
use crate::harness::load::Load;
use crate::harness::process::Node;
use crate::harness::time_limits::{WAIT_MAX, until};
use crate::scenario::client::Client;

const WORKERS: usize = 2;
const CLIENTS: usize = 8;
/// Log message about a failed try.
const FAILED_TRY: &str = "request to upstream failed";

#[test]
fn no_request_fails_when_a_target_dies_and_it_is_not_tried_again_after_the_threshold() {
    let (dying, others) = (BackendGroup::start(1, b"ok"), BackendGroup::start(2, b"ok"));
    let workers = WORKERS.to_string();
    let mut node = Node::started([("nginx_worker_processes", workers.as_str())]);
    let checks = json!({"passive": {"unhealthy": {"tcp_failures": 2}}});
    node.admin_ok("POST", "/upstreams", &json!({"name": "app", "healthchecks": checks}));
    for address in dying.addresses.iter().chain(&others.addresses) {
        node.admin_ok("POST", "/upstreams/app/targets", &json!({"target": address.to_string()}));
    }
    node.admin_ok("POST", "/services", &json!({"name": "s", "host": "app"}));
    node.admin_ok("POST", "/services/s/routes", &json!({"paths": ["/"]}));
    let sent = AtomicUsize::new(0);
    let fails = |client: &mut Client, _| {
        let response = client.request("GET", "/", &[], b"", WAIT_MAX);
        sent.fetch_add(1, Ordering::Relaxed);
        !response.is_ok_and(|response| response.status == 200)
    };
    let wait_for_requests = |count: usize| {
        let before = sent.load(Ordering::Relaxed);
        until("too few requests", || sent.load(Ordering::Relaxed) >= before + count);
    };
    let failed_tries = || node.log().matches(FAILED_TRY).count();
    let results = Load::new([node.proxy; CLIENTS], 2_000).during(fails, || {
        wait_for_requests(500);
        drop(dying);
        node.wait_for_log("target is unhealthy");
        // Tries that had begun before end within this time.
        wait_for_requests(10 * CLIENTS);
        let tries = failed_tries();
        assert!(tries <= 2 * CLIENTS, "{tries}");
        wait_for_requests(4_000);
        assert_eq!(failed_tries(), tries);
    });
    let failed = results.iter().filter(|has_failed| **has_failed).count();
    assert!(failed <= WORKERS, "{failed}");
    node.stop(WAIT_MAX);
}

#[test]
fn a_target_recovers_if_only_unhealthy_targets_are_probed() {
    let backend = BackendGroup::start(1, b"ok");
    let mut node = Node::started([("nginx_worker_processes", "1")]);
    // The passive check counts the backend's status as a failure, and the active check as a success.
    let checks = json!({
        "passive": {"healthy": {"http_statuses": [204]}, "unhealthy": {"http_statuses": [200], "http_failures": 1}},
        "active": {"healthy": {"successes": 1}, "unhealthy": {"interval": 1}},
    });
    node.admin_ok("POST", "/upstreams", &json!({"name": "app", "healthchecks": checks}));
    node.admin_ok("POST", "/upstreams/app/targets", &json!({"target": backend.addresses[0].to_string()}));
    node.admin_ok("POST", "/services", &json!({"name": "s", "host": "app"}));
    node.admin_ok("POST", "/services/s/routes", &json!({"paths": ["/"]}));
    for (status, complaint) in [(503, "the target stays healthy"), (200, "the target stays unhealthy")] {
        node.wait_for(complaint, WAIT_MAX, |node| node.get(node.proxy, "/").is_ok_and(|reply| reply.status == status));
    }
}

const REGIONS: usize = 2;
/// Maximum number of nodes in a region that probe a target.
const PROBERS: usize = 2;

#[test]
fn two_nodes_of_each_region_check_a_target() {
    let region = |node: usize| vec![("region".to_owned(), format!("region-{}", node % REGIONS))];
    let (fleet, backends) = (Fleet::start(6, region), BackendGroup::start(30, b"ok"));
    fleet.create("/upstreams", json!({"name": "app", "tags": ["probes:shared"]}));
    let add = |address| json!({"method": "POST", "path": "/upstreams/app/targets", "body": {"target": address}});
    fleet.create("/batch", backends.addresses.iter().map(|address| add(address.to_string())).collect());

    let every = |count: &str| json!({"interval": 1, count: 1});
    let checks = json!({"active": {"healthy": every("successes"), "unhealthy": every("tcp_failures")}});
    fleet.nodes[0].write_everywhere("PATCH", "/upstreams/app", json!({"healthchecks": checks}));
    fleet.until("some targets are not checked", |_| backends.request_counts().iter().all(|count| *count > 0));
    let (before, start) = (backends.request_counts(), Instant::now());
    thread::sleep(Duration::from_secs(5));
    let counts: Vec<usize> = backends.request_counts().iter().zip(&before).map(|(now, before)| now - before).collect();
    let intervals = start.elapsed().as_secs_f64();
    let most = counts.iter().max().unwrap();
    // The measured time can begin and end with a check.
    assert!(*most as f64 <= (PROBERS * REGIONS) as f64 * (intervals + 1.0), "{counts:?}");
    fleet.until("some targets are no longer checked", |_| {
        backends.request_counts().iter().zip(&before).all(|(now, before)| now - before >= 4 * REGIONS)
    });
}
