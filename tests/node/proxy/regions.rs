//! Upstreams with targets in several regions, and retries while targets fail.

use std::io::BufReader;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use serde_json::json;

use crate::harness::backend::{Backend, read_head};
use crate::harness::fleet::Fleet;
use crate::harness::load::Load;
use crate::harness::process::Node;
use crate::harness::tcp_relay::TcpRelay;
use crate::scenario::client::Client;

const REGIONS: usize = 3;

/// Starts one node per region and one target per region, whose health is checked every second. Returns the backends and
/// the forwarders through which the nodes reach them.
fn start_regions() -> (Fleet, Vec<Backend>, Vec<TcpRelay>) {
    let fleet = Fleet::start(REGIONS, |_| Vec::new());
    let backends: Vec<_> = (0..REGIONS).map(|_| Backend::responding_ok()).collect();
    let forwarders: Vec<_> = backends.iter().map(|backend| TcpRelay::to(backend.address.port())).collect();
    let checks = json!({
        "type": "http",
        "healthy": {"interval": 1, "successes": 1},
        "unhealthy": {"interval": 1, "http_failures": 1, "tcp_failures": 1, "timeouts": 1},
    });
    fleet
        .create("/upstreams", json!({"name": "app", "tags": ["locality:nearest"], "healthchecks": {"active": checks}}));
    for (region, forwarder) in forwarders.iter().enumerate() {
        let target = format!("127.0.0.1:{}", forwarder.port);
        fleet.create("/upstreams/app/targets", json!({"target": target, "tags": [format!("region:region-{region}")]}));
    }
    fleet.create("/services", json!({"name": "s", "host": "app"}));
    fleet.create("/services/s/routes", json!({"paths": ["/"]}));
    fleet.until("the route is not active on all nodes", |fleet| {
        fleet.nodes.iter().all(|node| node.get(node.proxy, "/").is_ok_and(|response| response.status == 200))
    });
    (fleet, backends, forwarders)
}

/// Sends requests to the node of region 0 while `steps` runs. All must succeed. Returns their number.
fn send_while(fleet: &Fleet, steps: impl FnOnce()) -> usize {
    let request = |client: &mut Client, _| assert_eq!(client.call("GET", "/", &[], "").status, 200);
    Load::new([fleet.nodes[0].proxy], 300).during(request, steps).len()
}

#[test]
fn requests_stay_in_their_region_until_its_target_fails() {
    let (fleet, backends, forwarders) = start_regions();
    let counts = || -> Vec<usize> { backends.iter().map(Backend::request_count).collect() };
    let wait = |complaint: &str, condition: &dyn Fn(&[usize], &[usize]) -> bool| {
        let before = counts();
        fleet.until(complaint, |_| condition(&before, &counts()));
    };

    // The other backends only get health checks.
    let sent = send_while(&fleet, || {
        wait("too few requests", &|before, now| now[0] - before[0] > 500);
    });
    let local = counts()[0];
    assert!(local >= sent * 99 / 100, "{local} of {sent}");

    send_while(&fleet, || {
        forwarders[0].close();
        let in_other_regions = |counts: &[usize]| counts[1] + counts[2];
        let others = move |before: &[usize], now: &[usize]| in_other_regions(now) - in_other_regions(before) > 100;
        wait("no other region takes over", &others);
        forwarders[0].open();
        wait("the region's target gets no requests again", &|before, now| now[0] - before[0] > 100);
    });
}

#[test]
fn retries_do_not_multiply_the_load_of_a_failing_service() {
    const REQUESTS: usize = 2_000;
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
        let response = client.call("GET", "/", &[], "");
        assert_eq!(response.status, 502, "{}", response.text());
    }
    let attempts = attempts.load(Ordering::SeqCst);
    println!("{REQUESTS} requests to a service that closes all connections: {attempts} attempts");
    // The node may send one retry per five requests, and 100 more in each ten seconds.
    let windows = start.elapsed().as_secs() as usize / 10 + 1;
    assert!(attempts <= REQUESTS + REQUESTS / 5 + 100 * windows, "{attempts} in {windows} windows");
}
