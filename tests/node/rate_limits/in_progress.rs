//! The plugin `concurrency-limiting`: every end of an exchange frees its slot, and a cluster shares the slots.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::backend::{Backend, read_head, response};
use crate::harness::fleet::Fleet;
use crate::harness::http2_frames::{self, END_HEADERS, END_STREAM, FrameClient, HEADERS, RST_STREAM};
use crate::harness::load::Load;
use crate::harness::process::{Node, free_address};
use crate::harness::requests;
use crate::harness::time_limits::WAIT_MAX;
use crate::scenario::client::Client;

const UPGRADE: &str = "Connection: upgrade\r\nUpgrade: websocket\r\n";

/// Starts a backend that responds to `/ok`. It leaves all other exchanges unfinished until the connection closes.
fn holding_backend() -> Backend {
    Backend::with_handler(|mut stream| {
        let mut reader = BufReader::new(stream.try_clone().unwrap());
        while let Some(head) = read_head(&mut reader) {
            let response = match head.text.split(' ').nth(1) {
                Some("/ok") => "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n".to_owned(),
                Some("/body") => "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\npart".to_owned(),
                Some("/upgrade") => format!("HTTP/1.1 101 Switching Protocols\r\n{UPGRADE}\r\n"),
                Some("/close") => return,
                _ => String::new(),
            };
            let _ = stream.write_all(response.as_bytes());
        }
    })
}

/// Sends a request and returns its connection.
fn begin(proxy: SocketAddr, path: &str, headers: &str) -> TcpStream {
    requests::begin(proxy, format!("GET {path} HTTP/1.1\r\nHost: a\r\n{headers}\r\n"))
}

fn status_of(stream: &TcpStream) -> u16 {
    let mut line = String::new();
    BufReader::new(stream.take(12)).read_line(&mut line).unwrap();
    line[9..].parse().unwrap()
}

/// Waits until the metrics show these numbers of requests in progress and of waiting ones.
fn expect(node: &mut Node, held: u64, waiting: u64) {
    let lines = [format!("tidegate_limits_in_progress {held}"), format!("tidegate_limits_queued {waiting}")];
    node.wait_for(&format!("the metrics lack {lines:?}"), WAIT_MAX, |node| {
        let page = node.metrics();
        lines.iter().all(|line| page.lines().any(|other| other == line))
    });
}

/// Adds a route to `url` with the plugin `limit`, and waits until all nodes have it.
fn add_limit(node: &Node, url: &str, config: Value) {
    node.admin_ok("POST", "/services", &json!({"name": "s", "url": url, "retries": 0}));
    let plugin = json!({"name": "concurrency-limiting", "instance_name": "limit", "config": config});
    node.admin_ok("POST", "/plugins", &plugin);
    node.admin_ok("POST", "/services/s/routes?wait=all&timeout_ms=60000", &json!({"paths": ["/"]}));
}

#[test]
fn every_end_of_an_exchange_frees_its_slot() {
    let (backend, http1, http2) = (holding_backend(), free_address(), free_address());
    let mut node =
        Node::new([("database", "embedded".to_owned()), ("proxy_listen", format!("{http1}, {http2} http2"))]);
    node.proxy = http1;
    node.start_ready();
    add_limit(&node, &backend.url(), json!({"limit": 1}));

    for (path, headers, first) in [("/head", "", None), ("/body", "", Some(200)), ("/upgrade", UPGRADE, Some(101))] {
        let client = begin(http1, path, headers);
        assert_eq!(first.map(|_| status_of(&client)), first);
        expect(&mut node, 1, 0);
        assert_eq!(node.status_of("/ok"), 429, "{path}");
        drop(client);
        expect(&mut node, 0, 0);
    }
    let mut client = FrameClient::connect(http2, &[]).unwrap();
    for (stream, path) in [(1, "/head"), (3, "/body")] {
        let request = http2_frames::request("GET", path);
        client.send(&http2_frames::frame(HEADERS, END_HEADERS | END_STREAM, stream, &request)).unwrap();
        assert!(path == "/head" || client.read_status(stream) == Some(200));
        expect(&mut node, 1, 0);
        client.send(&http2_frames::frame(RST_STREAM, 0, stream, &8_u32.to_be_bytes())).unwrap();
        expect(&mut node, 0, 0);
    }

    // The slot outlasts the instance of the plugin, and a client that leaves the queue leaves no trace.
    let first = begin(http1, "/head", "");
    expect(&mut node, 1, 0);
    let queue = json!({"config": {"queue_size": 2, "queue_timeout": 600_000}});
    node.admin_ok("PATCH", "/plugins/limit", &queue);
    let (impatient, patient) = (begin(http1, "/ok", ""), begin(http1, "/ok", ""));
    expect(&mut node, 1, 2);
    assert_eq!(node.status_of("/ok"), 429);
    drop(impatient);
    expect(&mut node, 1, 1);
    drop(first);
    assert_eq!(status_of(&patient), 200);
    expect(&mut node, 0, 0);

    assert_eq!(node.status_of("/close"), 502);
    node.admin_ok("PATCH", "/services/s", &json!({"read_timeout": 50}));
    assert_eq!(node.status_of("/head"), 504);
    node.admin_ok("POST", "/plugins", &json!({"name": "request-termination"}));
    assert_eq!(node.status_of("/ok"), 503);
    expect(&mut node, 0, 0);
}

#[test]
fn the_slots_of_a_cluster_are_shared_and_return_when_a_node_is_killed() {
    let (backend, mut fleet) = (holding_backend(), Fleet::start_delayed(2, 60));
    add_limit(&fleet.nodes[0], &backend.url(), json!({"limit": 2, "limit_by": "service", "policy": "cluster"}));
    let until = |fleet: &Fleet, expected: (u16, &str)| {
        fleet.until(&format!("no response with {expected:?}"), |fleet| {
            let response = fleet.nodes[0].get(fleet.nodes[0].proxy, "/ok").unwrap();
            (response.status, response.header("x-concurrency-remaining").unwrap()) == expected
        })
    };
    let proxy = fleet.nodes[1].proxy;
    let (first, second) = (begin(proxy, "/head", ""), begin(proxy, "/head", ""));
    expect(&mut fleet.nodes[1], 2, 0);
    until(&fleet, (429, "0"));
    drop(first);
    until(&fleet, (200, "0"));
    fleet.nodes[1].kill();
    until(&fleet, (200, "1"));
    drop(second);
}

mod accuracy {
    use super::*;

    #[test]
    #[ignore = "suite accuracy: sends 1,000 requests per second"]
    fn five_nodes_with_ten_times_the_load_keep_100_requests_in_progress() {
        const PHASE: Duration = Duration::from_secs(6);
        let running = Arc::new(AtomicU64::new(0));
        let counted = running.clone();
        let backend = Backend::answering(move |_| {
            counted.fetch_add(1, Ordering::SeqCst);
            // From 0.5 to 1.5 s.
            thread::sleep(Duration::from_millis(500 + (uuid::Uuid::new_v4().as_u128() % 1_000) as u64));
            counted.fetch_sub(1, Ordering::SeqCst);
            response(200, "", "")
        });
        let mut fleet = Fleet::start_delayed(5, 75);
        add_limit(&fleet.nodes[0], &backend.url(), json!({"limit": 100, "limit_by": "service", "policy": "cluster"}));
        let mean_in_progress = |duration: Duration| {
            let start = Instant::now();
            let mut samples = Vec::new();
            while start.elapsed() < duration {
                samples.push(running.load(Ordering::SeqCst));
                thread::sleep(Duration::from_millis(5));
            }
            samples.iter().sum::<u64>() as f64 / samples.len() as f64
        };

        // A client's next turn comes after the slowest response.
        let load = Load::new(fleet.nodes.iter().map(|node| node.proxy).cycle().take(1_600), 1_000);
        let request = |client: &mut Client, _| drop(client.request("HEAD", "/", &[], b"", WAIT_MAX));
        load.during(request, || {
            thread::sleep(PHASE / 2);
            let before = mean_in_progress(PHASE);
            fleet.nodes[4].kill();
            // The backend still counts the requests of that node.
            thread::sleep(Duration::from_millis(1_500));
            fleet.until("the slots do not return", |_| mean_in_progress(Duration::from_millis(250)) >= 95.0);
            let after = mean_in_progress(PHASE / 2);
            println!("limit 100: {before:.1} in progress, and {after:.1} after the kill of a node");
            assert!([before, after].iter().all(|mean| (95.0..=105.0).contains(mean)));
        });
    }
}
