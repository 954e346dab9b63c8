//! Rate limits shared by five nodes with a round trip of 150 ms: accuracy, partitions and crashes.
//!
//! The tests print their measurements.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::cluster::is_reached_indirectly;
use crate::harness::backend::Backend;
use crate::harness::clock::{HOUR, MINUTE};
use crate::harness::fleet::{Fleet, node_name};
use crate::harness::load::Load;
use crate::harness::process::OnDrop;
use crate::harness::relay::Link;
use crate::harness::requests;
use crate::harness::signal::Signal;
use crate::harness::time_limits::WAIT_MAX;
use crate::scenario::client::Client;

const NODES: usize = 5;
const ALL: [usize; NODES] = [0, 1, 2, 3, 4];
/// Delay of each link in ms, in one direction.
const ONE_WAY_DELAY_MS: u64 = 75;
/// Counters with at most this many requests are ignored. They count the requests that [`start_limited_fleet`] sends.
const SETUP_REQUESTS_MAX: u64 = 10;
/// Encoded size in bytes of one slot, which is one node's part of a counter.
const SLOT_LEN: f64 = 12.0;

/// Number of requests by result.
#[derive(Clone, Copy, Debug, Default)]
pub struct RequestCounts {
    pub admitted: u64,
    pub refused: u64,
    /// Requests without a response, because the node was not running or was killed.
    pub lost: u64,
}

/// Starts `count` nodes that limit requests to `backend` with this configuration of the rate-limiting plugin.
pub fn start_limited_fleet(count: usize, backend: &Backend, config: Value) -> Fleet {
    let fleet = Fleet::start(count, |_| vec![("nginx_worker_processes".to_owned(), "1".to_owned())]);
    fleet.relay.set_all(Link::delayed(ONE_WAY_DELAY_MS));
    with_limit(fleet, backend, config)
}

/// Adds a route to `backend` with this configuration of the rate-limiting plugin.
pub fn with_limit(fleet: Fleet, backend: &Backend, config: Value) -> Fleet {
    fleet.create("/services", json!({ "name": "s", "url": backend.url() }));
    fleet.create("/services/s/plugins", json!({ "name": "rate-limiting", "config": config }));
    fleet.create("/services/s/routes", json!({ "paths": ["/"] }));
    for node in &fleet.nodes {
        let live = || node.get(node.proxy, "/").is_ok_and(|response| response.header("ratelimit-limit").is_some());
        fleet.until("the limit is not active", |_| live());
    }
    fleet
}

/// Returns a plugin configuration with one counter per value of the header `X-Who`. Requests without the header are
/// counted by client address.
pub fn limit_by_header(period: &str, limit: u64) -> Value {
    json!({ period: limit, "policy": "cluster", "limit_by": "header", "header_name": "X-Who" })
}

/// Sends `per_s` requests per second to each of these nodes until `end`, with this value of `X-Who`. Returns the number of
/// admitted ones.
fn admitted_of_load(fleet: &Fleet, nodes: &[usize], who: &str, per_s: u32, end: Instant) -> usize {
    // A request near the limit may wait for other nodes, so one client for each node would fall behind.
    let proxies = Vec::from_iter(nodes.iter().map(|node| fleet.nodes[*node].proxy)).repeat(per_s as usize / 20);
    let load = Load::new(proxies, per_s * nodes.len() as u32);
    let statuses = load.until(end, |client, _| client.call("GET", "/", &[("X-Who", who)], "").status);
    assert!(statuses.iter().all(|status| matches!(status, 200 | 429)), "{statuses:?}");
    let admitted = statuses.iter().filter(|status| **status == 200).count();
    println!("{admitted} of {} requests were admitted", statuses.len());
    assert!(admitted < statuses.len(), "the load has not reached the limit");
    admitted
}

pub fn send_request(client: &mut Client, header_value: &str, counts: &mut RequestCounts) {
    let headers = [("X-Who".to_owned(), header_value.to_owned())];
    match client.request("GET", "/", &headers, b"", WAIT_MAX).map(|response| response.status) {
        Ok(200) => counts.admitted += 1,
        Ok(429) => counts.refused += 1,
        Ok(other) => panic!("status {other}"),
        Err(_) => counts.lost += 1,
    }
}

pub fn sum(results: &[RequestCounts]) -> RequestCounts {
    results.iter().fold(RequestCounts::default(), |sum, one| RequestCounts {
        admitted: sum.admitted + one.admitted,
        refused: sum.refused + one.refused,
        lost: sum.lost + one.lost,
    })
}

/// Returns how many requests each counter has according to a node, by key. Omits counters with at most
/// [`SETUP_REQUESTS_MAX`].
fn usage(fleet: &Fleet, node: usize) -> BTreeMap<String, u64> {
    let page = fleet.admin(node, "GET", "/cluster/limits?size=1000", Value::Null).json().unwrap();
    let row = |row: &Value| {
        (row["key"].as_str().unwrap().to_owned(), row["own"].as_u64().unwrap() + row["remote"].as_u64().unwrap())
    };
    page["data"].as_array().unwrap().iter().map(row).filter(|(_, used)| *used > SETUP_REQUESTS_MAX).collect()
}

/// Returns the number of requests of a node's fullest counter.
pub fn highest_usage(fleet: &Fleet, node: usize) -> u64 {
    usage(fleet, node).into_values().max().unwrap_or_default()
}

/// Returns how many bytes all nodes have sent so far in frames with rate-limit counts.
fn counts_bytes_sent(fleet: &Fleet) -> f64 {
    let sample = "tidegate_cluster_frame_bytes_total{kind=\"counts\",direction=\"sent\"}";
    (0..fleet.nodes.len()).map(|node| fleet.metric(node, sample)).sum()
}

#[test]
fn five_nodes_admit_600_per_minute_of_ten_times_as_many_requests() {
    let backend = Backend::responding_ok();
    let fleet = start_limited_fleet(NODES, &backend, limit_by_header("minute", 600));
    // Requests from the setup must not count in the window under test.
    let start = fleet.clock.next_window(MINUTE);
    let admitted = admitted_of_load(&fleet, &ALL, "all", 20, start + Duration::from_secs(25));
    assert!((594..=606).contains(&admitted), "{admitted}");
}

/// Starts three nodes with a round trip of 100 ms and a limit per hour, in a window that lasts for another minute.
fn start_hourly_fleet(backend: &Backend, limit: u64) -> Fleet {
    let fleet = with_limit(Fleet::start_delayed(3, 50), backend, limit_by_header("hour", limit));
    fleet.clock.reserve(MINUTE, HOUR);
    fleet
}

#[test]
fn a_node_that_stops_reports_every_admitted_request() {
    let backend = Backend::responding_ok();
    let mut fleet = start_hourly_fleet(&backend, 1_000_000);
    let (mut client, mut counts) = (Client::new(fleet.nodes[2].proxy, false), RequestCounts::default());
    (0..50).for_each(|_| send_request(&mut client, "all", &mut counts));
    assert_eq!(fleet.admin(2, "POST", "/cluster/leave", json!({ "node_id": node_name(2) })).status, 202);
    while counts.lost == 0 {
        send_request(&mut client, "all", &mut counts);
    }
    assert_eq!(fleet.nodes[2].wait_for_exit(WAIT_MAX), Some(0));
    fleet.until("requests are missing", |fleet| (0..2).all(|node| highest_usage(fleet, node) == counts.admitted));
    println!("both peers of a stopped node count all its {} requests", counts.admitted);
}

#[test]
fn the_remaining_requests_are_right_on_other_nodes() {
    let backend = Backend::responding_ok();
    let fleet = start_hourly_fleet(&backend, 100);
    let (mut client, mut counts) = (Client::new(fleet.nodes[0].proxy, false), RequestCounts::default());
    for requests in [SETUP_REQUESTS_MAX + 1, 3, 3, 3] {
        (0..requests).for_each(|_| send_request(&mut client, "all", &mut counts));
        fleet.until("counts do not arrive", |fleet| highest_usage(fleet, 1) == counts.admitted);
    }
    let response = requests::get(fleet.nodes[1].proxy, "/", &[("X-Who", "all")]);
    assert_eq!(response.header("ratelimit-remaining"), Some(&*(99 - counts.admitted).to_string()));
}

#[test]
fn counts_converge_after_a_partition() {
    const NAMES: u64 = 100;
    const PER_NAME: u64 = 8;
    let backend = Backend::responding_ok();
    let fleet = start_limited_fleet(NODES, &backend, limit_by_header("day", 200));
    fleet.relay.partition(&[&[0, 1], &[2, 3, 4]]);
    // Each node receives requests for each name, for some names more than for others.
    let round = |per_name: u64| {
        thread::scope(|scope| {
            for node in &fleet.nodes {
                scope.spawn(move || {
                    let (mut client, mut counts) = (Client::new(node.proxy, false), RequestCounts::default());
                    for name in 0..NAMES {
                        (0..per_name + name % 3)
                            .for_each(|_| send_request(&mut client, &format!("n{name}"), &mut counts));
                    }
                    assert_eq!((counts.refused, counts.lost), (0, 0));
                });
            }
        });
    };
    round(PER_NAME);
    let each: u64 = (0..NAMES).map(|name| PER_NAME + name % 3).sum();
    let agree = |fleet: &Fleet, nodes: std::ops::Range<usize>| {
        let expected = nodes.len() as u64 * each;
        let mut views = nodes.map(|node| usage(fleet, node));
        let first = views.next().unwrap_or_default();
        first.values().sum::<u64>() == expected && views.all(|view| view == first)
    };
    fleet.until("the nodes on one side have different counts", |fleet| agree(fleet, 0..2) && agree(fleet, 2..NODES));
    thread::sleep(Duration::from_secs(9));
    let before = counts_bytes_sent(&fleet);
    fleet.relay.heal();
    fleet.until("the counts of the two sides do not converge", |fleet| agree(fleet, 0..NODES));
    let sent = counts_bytes_sent(&fleet) - before;
    // The partition cuts six pairs of nodes, and each node of a pair lacks the slots of the other.
    let state = 6.0 * 2.0 * NAMES as f64 * SLOT_LEN;
    assert!(sent <= 2.0 * state, "{sent} bytes for a state of {state}");
}

#[test]
fn a_crash_within_a_window_counts_no_request_twice() {
    let backend = Backend::responding_ok();
    let mut fleet = start_limited_fleet(3, &backend, limit_by_header("day", 3_000));
    let before = (highest_usage(&fleet, 0), fleet.nodes[2].proxy);
    let mut counts = RequestCounts::default();
    let mut client = Client::new(fleet.nodes[2].proxy, false);
    (0..500).for_each(|_| send_request(&mut client, "all", &mut counts));
    fleet.until("the other nodes do not receive the counts", |fleet| {
        highest_usage(fleet, 0) >= before.0 + 400 && highest_usage(fleet, 1) >= before.0 + 400
    });
    // The node is killed while it serves requests.
    let (over, request_count) = (AtomicBool::new(false), AtomicU64::new(0));
    let (counted_before_kill, during) = thread::scope(|scope| {
        let _over = OnDrop(|| over.store(true, Ordering::Relaxed));
        let counting = scope.spawn(|| {
            let (mut client, mut counts) = (Client::new(before.1, false), RequestCounts::default());
            while !over.load(Ordering::Relaxed) && counts.lost == 0 {
                send_request(&mut client, "all", &mut counts);
                request_count.fetch_add(1, Ordering::Relaxed);
                thread::sleep(Duration::from_millis(1));
            }
            counts
        });
        while request_count.load(Ordering::Relaxed) < 200 && !counting.is_finished() {
            thread::sleep(Duration::from_millis(1));
        }
        let counted_before_kill = highest_usage(&fleet, 0);
        fleet.nodes[2].signal(Signal::KILL);
        (counted_before_kill, counting.join().unwrap())
    });
    fleet.nodes[2].kill();
    fleet.nodes[2].start_ready();
    let mut after = RequestCounts::default();
    (0..200).for_each(|_| send_request(&mut client, "all", &mut after));
    // The restarted node receives its earlier counts from its peers, and reports its new ones to them.
    let least = counted_before_kill + after.admitted;
    fleet.until("the nodes do not have equal counts", |fleet| {
        let views: Vec<_> = (0..3).map(|node| highest_usage(fleet, node)).collect();
        views[0] >= least && views.iter().all(|view| *view == views[0])
    });
    let admitted = before.0 + counts.admitted + during.admitted + after.admitted;
    let found = highest_usage(&fleet, 0);
    println!("crash: {admitted} admitted, {found} counted; peers had {counted_before_kill} at the time of the kill");
    // A request that was counted may have lost its response in the crash.
    assert!(found <= admitted + during.lost, "{found} counted, but {admitted} admitted");
}

mod accuracy {
    use super::*;

    #[test]
    #[ignore = "suite accuracy: sends 100 requests per second"]
    fn a_limit_holds_between_two_nodes_without_a_connection() {
        let backend = Backend::responding_ok();
        let fleet = start_limited_fleet(NODES, &backend, limit_by_header("minute", 600));
        fleet.relay.cut(0, 2);
        let are_indirect = |fleet: &Fleet| is_reached_indirectly(fleet, 0, 2) && is_reached_indirectly(fleet, 2, 0);
        fleet.until("the cut is not detected", are_indirect);
        let end = fleet.clock.next_window(MINUTE) + Duration::from_secs(25);
        let admitted = thread::scope(|scope| {
            let load = scope.spawn(|| admitted_of_load(&fleet, &[0, 2], "all", 50, end));
            while !load.is_finished() {
                assert!(are_indirect(&fleet), "{}\n{}", fleet.cluster_view(0), fleet.cluster_view(2));
                thread::sleep(Duration::from_millis(100));
            }
            load.join().unwrap()
        });
        assert!((594..=606).contains(&admitted), "{admitted}");
    }

    #[test]
    #[ignore = "suite accuracy: sends 600 requests per second"]
    fn a_rush_on_three_nodes_hardly_exceeds_an_unused_limit() {
        let backend = Backend::responding_ok();
        let fleet = start_hourly_fleet(&backend, 100);
        let rush = |run: usize| {
            let end = fleet.clock.next_window(Duration::from_secs(2)) + Duration::from_millis(502);
            admitted_of_load(&fleet, &[0, 1, 2], &format!("rush-{run}"), 200, end)
        };
        let admitted: Vec<usize> = (0..10).map(rush).collect();
        assert!((970..=1_040).contains(&admitted.iter().sum::<usize>()) && admitted.iter().all(|count| *count <= 108));
    }

    #[test]
    #[ignore = "suite accuracy: sends 2,000 requests per second"]
    fn five_nodes_admit_200_per_second_of_ten_times_as_many_requests() {
        let backend = Backend::responding_ok();
        let fleet = start_limited_fleet(NODES, &backend, limit_by_header("second", 200));
        // Forecasts need one or two windows of history.
        admitted_of_load(&fleet, &ALL, "all", 400, Instant::now() + Duration::from_secs(3));
        let (start, windows) = (fleet.clock.next_window(Duration::from_secs(1)), 15);
        let admitted = admitted_of_load(&fleet, &ALL, "all", 400, start + Duration::from_secs(windows));
        let mean = admitted as f64 / windows as f64;
        assert!((180.0..=220.0).contains(&mean), "{admitted}");
    }
}
