//! Upstreams under load: a target that dies, and health checks of many targets by several nodes.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::backend::BackendGroup;
use crate::harness::fleet::Fleet;
use crate::harness::process::{Node, OnDrop};
use crate::harness::time_limits::{in_time, scheduler_times};
use crate::scenario::client::Client;

/// Maximum time for each wait.
const WAIT_MAX: Duration = Duration::from_secs(60);
const WORKERS: usize = 2;
const CLIENTS: usize = 8;
/// Time between two requests of a client; together, the clients send 2,000 requests per second.
const PACE: Duration = Duration::from_millis(4);
/// Log message about a failed try.
const FAILED_TRY: &str = "request to upstream failed";

/// Sends requests at a steady rate until `is_over`. Returns the number of those without status 200.
fn send_steadily(node: &Node, sent: &AtomicUsize, is_over: &AtomicBool) -> usize {
    let (mut client, mut failed, mut due) = (Client::new(node.proxy, false), 0, Instant::now());
    while !is_over.load(Ordering::Relaxed) {
        let response = client.request("GET", "/", &[], b"", WAIT_MAX);
        failed += usize::from(!response.is_ok_and(|response| response.status == 200));
        sent.fetch_add(1, Ordering::Relaxed);
        due += PACE;
        thread::sleep(due.saturating_duration_since(Instant::now()));
    }
    failed
}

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
    let (sent, is_over) = (AtomicUsize::new(0), AtomicBool::new(false));
    let wait_for_requests = |count: usize| {
        let (before, start) = (sent.load(Ordering::Relaxed), Instant::now());
        while sent.load(Ordering::Relaxed) < before + count {
            assert!(in_time(start.elapsed(), WAIT_MAX), "too few requests");
            thread::sleep(Duration::from_millis(5));
        }
        count as f64 / start.elapsed().as_secs_f64()
    };
    let failed_tries = |node: &Node| node.log().matches(FAILED_TRY).count();
    let (failed, tries, later_tries, rate) = thread::scope(|scope| {
        let clients: Vec<_> = (0..CLIENTS).map(|_| scope.spawn(|| send_steadily(&node, &sent, &is_over))).collect();
        let (tries, later_tries, rate) = {
            let _over = OnDrop(|| is_over.store(true, Ordering::Relaxed));
            let rate = wait_for_requests(2_000);
            drop(dying);
            let start = Instant::now();
            while !node.log().contains("target is unhealthy") {
                assert!(in_time(start.elapsed(), WAIT_MAX), "the target is still healthy:\n{}", node.log());
                thread::sleep(Duration::from_millis(1));
            }
            // Tries that had begun before end within this time.
            wait_for_requests(10 * CLIENTS);
            let tries = failed_tries(&node);
            wait_for_requests(4_000);
            (tries, failed_tries(&node) - tries, rate)
        };
        let failed: usize = clients.into_iter().map(|client| client.join().unwrap()).sum();
        (failed, tries, later_tries, rate)
    });
    println!("{rate:.0} requests/s: {failed} failed; {tries} failed tries, {later_tries} after the threshold");
    assert!(failed <= WORKERS && tries <= 2 * CLIENTS && later_tries == 0, "{failed} {tries} {later_tries}");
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

/// Number of nodes and targets, and the time between two checks of a target.
struct ProbeSize {
    nodes: usize,
    targets: usize,
    interval: Duration,
    /// Number of intervals during which probes are counted.
    intervals: u32,
}

impl ProbeSize {
    /// Returns the number of probes that each target must get.
    fn probes_min(&self) -> usize {
        REGIONS * (self.intervals as usize - 1)
    }
}

/// Size for the build that belongs to the tests.
const USUAL: ProbeSize = ProbeSize { nodes: 6, targets: 30, interval: Duration::from_secs(1), intervals: 5 };
/// Size for the release program.
const FULL: ProbeSize = ProbeSize { nodes: 10, targets: 1_000, interval: Duration::from_secs(5), intervals: 6 };
const REGIONS: usize = 2;
/// Maximum number of nodes in a region that probe a target.
const PROBERS: usize = 2;
/// Maximum part of a core that the probes of a node use.
const CORE_SHARE_MAX: f64 = 0.03;

/// Returns the CPU time that each node uses per second of the given time.
fn cpu_shares(fleet: &Fleet, time: Duration) -> Vec<f64> {
    let spent = || fleet.nodes.iter().map(|node| scheduler_times(node.pid()).0.as_secs_f64()).collect::<Vec<_>>();
    let (before, start) = (spent(), Instant::now());
    thread::sleep(time);
    let seconds = start.elapsed().as_secs_f64();
    spent().iter().zip(before).map(|(now, before)| (now - before) / seconds).collect()
}

#[test]
fn two_nodes_of_each_region_check_a_target() {
    probe_targets(&USUAL);
}

/// Checks that all targets are probed repeatedly, and none too often. Returns the fewest probes of a target in the
/// counted intervals, and the largest part of a core that the probes of a node used.
fn probe_targets(size: &ProbeSize) -> (usize, f64) {
    let region = |node: usize| vec![("region".to_owned(), format!("region-{}", node % REGIONS))];
    let (fleet, backends) = (Fleet::start(size.nodes, region), BackendGroup::start(size.targets, b"ok"));
    let write = |method: &str, path: &str, document: Value| {
        let response = fleet.admin(0, method, &format!("{path}?wait=all&timeout_ms=20000"), document);
        assert!((200..300).contains(&response.status), "{path}: {}", response.text());
    };
    write("POST", "/upstreams", json!({"name": "app", "tags": ["probes:shared"]}));
    let add = |address| json!({"method": "POST", "path": "/upstreams/app/targets", "body": {"target": address}});
    write("POST", "/batch", backends.addresses.iter().map(|address| add(address.to_string())).collect());
    let window = size.interval * size.intervals;
    let idle = cpu_shares(&fleet, window);

    let every = |count: &str| json!({"interval": size.interval.as_secs(), count: 1});
    let checks = json!({"active": {"healthy": every("successes"), "unhealthy": every("tcp_failures")}});
    write("PATCH", "/upstreams/app", json!({"healthchecks": checks}));
    fleet.until("some targets are not checked", |_| backends.request_counts().iter().all(|count| *count > 0));
    let (before, start) = (backends.request_counts(), Instant::now());
    let busy = cpu_shares(&fleet, window);
    let counts: Vec<usize> = backends.request_counts().iter().zip(&before).map(|(now, before)| now - before).collect();
    let intervals = start.elapsed().as_secs_f64() / size.interval.as_secs_f64();

    let (fewest, most) = (counts.iter().min().unwrap(), counts.iter().max().unwrap());
    let share = busy.iter().zip(&idle).map(|(busy, idle)| busy - idle).fold(0.0, f64::max);
    println!(
        "{} targets, {} nodes in {REGIONS} regions: {fewest} to {most} checks of a target in {intervals:.1} intervals, at \
         most {:.2} % of a core per node",
        size.targets,
        size.nodes,
        100.0 * share
    );
    // The measured time can begin and end with a check.
    assert!(*most as f64 <= (PROBERS * REGIONS) as f64 * (intervals + 1.0), "{counts:?}");
    fleet.until("some targets are no longer checked", |_| {
        backends.request_counts().iter().zip(&before).all(|(now, before)| now - before >= size.probes_min())
    });
    (*fewest, share)
}

mod benchmark {
    use super::*;

    #[test]
    #[ignore = "measures the CPU time of the release program"]
    fn checks_of_1_000_targets_keep_their_pace_with_3_percent_of_a_core() {
        let (fewest, share) = probe_targets(&FULL);
        assert!(fewest >= FULL.probes_min(), "{fewest} checks");
        assert!(share <= CORE_SHARE_MAX, "{share} of a core");
    }
}
