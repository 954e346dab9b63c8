//! Upstreams with targets in several regions, and retries while targets fail.

use std::io::BufReader;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::harness::backend::{Backend, read_head};
use crate::harness::fleet::{Fleet, PortForwarder};
use crate::harness::process::{Node, OnDrop};
use crate::scenario::client::Client;

/// Maximum time for each wait.
const WAIT_MAX: Duration = Duration::from_secs(60);
const REGIONS: usize = 3;

/// Starts one node per region and one target per region, whose health is checked every second. Returns the backends and
/// the forwarders through which the nodes reach them.
fn start_regions() -> (Fleet, Vec<Backend>, Vec<PortForwarder>) {
    let fleet = Fleet::start(REGIONS, |_| Vec::new());
    let backends: Vec<_> = (0..REGIONS).map(|_| Backend::responding_ok()).collect();
    let forwarders: Vec<_> = backends.iter().map(|backend| PortForwarder::to(backend.address.port())).collect();
    let add = |path: &str, document| {
        let response = fleet.admin(0, "POST", &format!("{path}?wait=all&timeout_ms=20000"), document);
        assert_eq!(response.status, 201, "{path}: {}", response.text());
    };
    let checks = json!({
        "type": "http",
        "healthy": {"interval": 1, "successes": 1},
        "unhealthy": {"interval": 1, "http_failures": 1, "tcp_failures": 1, "timeouts": 1},
    });
    add("/upstreams", json!({"name": "app", "tags": ["locality:nearest"], "healthchecks": {"active": checks}}));
    for (region, forwarder) in forwarders.iter().enumerate() {
        let target = format!("127.0.0.1:{}", forwarder.port);
        add("/upstreams/app/targets", json!({"target": target, "tags": [format!("region:region-{region}")]}));
    }
    add("/services", json!({"name": "s", "host": "app"}));
    add("/services/s/routes", json!({"paths": ["/"]}));
    fleet.until_within(WAIT_MAX, "the route is not active on all nodes", |fleet| {
        fleet.nodes.iter().all(|node| node.get(node.proxy, "/").is_ok_and(|response| response.status == 200))
    });
    (fleet, backends, forwarders)
}

/// Sends requests to the node of region 0, one after the other, while `during` runs. Returns the number of requests and
/// of those without status 200.
fn send_while(fleet: &Fleet, during: impl FnOnce()) -> (usize, usize) {
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let load = scope.spawn(|| {
            let (mut client, mut counts) = (Client::new(fleet.nodes[0].proxy, false), (0, 0));
            while !is_over.load(Ordering::Relaxed) {
                let succeeded =
                    client.request("GET", "/", &[], b"", WAIT_MAX).is_ok_and(|response| response.status == 200);
                counts = (counts.0 + 1, counts.1 + usize::from(!succeeded));
                thread::sleep(Duration::from_millis(2));
            }
            counts
        });
        {
            let _over = OnDrop(|| is_over.store(true, Ordering::Relaxed));
            during();
        }
        load.join().unwrap()
    })
}

#[test]
fn requests_stay_in_their_region_until_its_target_fails() {
    fail_over_and_return();
}

/// Stops and restores the target of a region under traffic. Returns the time until it serves the requests again.
fn fail_over_and_return() -> Duration {
    let (fleet, backends, forwarders) = start_regions();
    let counts = || -> Vec<usize> { backends.iter().map(Backend::request_count).collect() };
    let wait = |complaint: &str, condition: &dyn Fn(&[usize], &[usize]) -> bool| {
        let (start, before) = (Instant::now(), counts());
        fleet.until_within(WAIT_MAX, complaint, |_| condition(&before, &counts()));
        start.elapsed()
    };

    // The other backends only get health checks.
    let (sent, failed) = send_while(&fleet, || {
        wait("too few requests", &|before, now| now[0] - before[0] > 500);
    });
    let local = counts()[0];
    assert_eq!(failed, 0);
    println!("{sent} requests in region 0, {local} at its target");
    assert!(local >= sent * 99 / 100, "{local} of {sent}");

    let (mut took_over, mut returned) = (Duration::ZERO, Duration::ZERO);
    let (sent, failed) = send_while(&fleet, || {
        forwarders[0].close();
        let in_other_regions = |counts: &[usize]| counts[1] + counts[2];
        let others = move |before: &[usize], now: &[usize]| in_other_regions(now) - in_other_regions(before) > 100;
        took_over = wait("no other region takes over", &others);
        forwarders[0].open();
        returned = wait("the region's target gets no requests again", &|before, now| now[0] - before[0] > 100);
    });
    println!("{sent} requests, {failed} failed; another region took over after {took_over:?}, returned {returned:?}");
    assert_eq!(failed, 0, "of {sent} requests");
    returned
}

#[test]
fn retries_do_not_multiply_the_load_of_a_failing_service() {
    const REQUESTS: usize = 5_000;
    let attempts = Arc::new(AtomicUsize::new(0));
    let counter = attempts.clone();
    // Reads each request and closes the connection without a response.
    let backend = Backend::with_handler(move |stream| {
        if read_head(&mut BufReader::new(stream)).is_some() {
            counter.fetch_add(1, Ordering::SeqCst);
        }
    });
    let node = Node::started([("nginx_worker_processes", "1")]);
    node.admin_ok("POST", "/services", &json!({"name": "s", "url": backend.url()}));
    node.admin_ok("POST", "/services/s/routes?wait=all", &json!({"paths": ["/"]}));
    let (mut client, start) = (Client::new(node.proxy, false), Instant::now());
    for _ in 0..REQUESTS {
        let response = client.request("GET", "/", &[], b"", WAIT_MAX).unwrap_or_else(|error| panic!("{}", error.text));
        assert_eq!(response.status, 502, "{}", response.text());
    }
    let attempts = attempts.load(Ordering::SeqCst);
    println!("{REQUESTS} requests to a service that closes all connections: {attempts} attempts");
    // The node may send one retry per five requests, and 100 more in each ten seconds.
    let windows = start.elapsed().as_secs() as usize / 10 + 1;
    assert!(attempts <= REQUESTS + REQUESTS / 5 + 100 * windows, "{attempts} in {windows} windows");
}

mod benchmark {
    use super::*;

    #[test]
    #[ignore = "measures a duration of the release program"]
    fn requests_return_to_their_region_within_30_s() {
        let took = fail_over_and_return();
        assert!(took <= Duration::from_secs(30), "{took:?}");
    }
}
