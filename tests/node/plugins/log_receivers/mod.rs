//! Tests `http-log` with log servers that fail in different ways. All requests must succeed, the node's memory must stay
//! bounded, and each log entry must be delivered or counted as dropped.

mod configs;
pub mod recorder;

use std::io::{BufReader, Write};
use std::net::TcpStream;
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use serde_json::json;

use crate::harness::backend::{Backend, read_head};
use crate::harness::process::{Node, free_address, other_program};
use crate::harness::time_limits::in_time;
use crate::scenario::client::Client;

const CLIENTS: usize = 4;
/// Maximum time for a response, and for the counters of log entries to be complete.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// Maximum size in bytes of the entries that wait in the queue.
const QUEUE_BYTES: usize = 4 << 20;
/// Memory in MB that the node may need in addition to the queue.
const MEMORY_MB: f64 = 20.0;

/// Sends requests at a constant rate. Returns their latencies in ascending order.
fn send(node: &Node, path: &str, requests: usize, per_second: usize) -> Vec<Duration> {
    let start = Instant::now();
    let pause = Duration::from_secs(1) / per_second as u32;
    let run = |client: usize| {
        let mut proxy = Client::new(node.proxy, false);
        let mut latencies = Vec::new();
        for number in (client..requests).step_by(CLIENTS) {
            let due = start + pause * number as u32;
            sleep(due.saturating_duration_since(Instant::now()));
            let response = proxy.request("GET", path, &[], b"", WAIT_MAX).unwrap();
            assert_eq!(response.status, 200);
            latencies.push(due.elapsed());
        }
        latencies
    };
    let mut latencies: Vec<_> = thread::scope(|scope| {
        let threads: Vec<_> = (0..CLIENTS).map(|client| scope.spawn(move || run(client))).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    latencies.sort();
    latencies
}

#[test]
#[ignore = "sends steady traffic for each of four receivers"]
fn failing_receivers_cost_bounded_memory_and_no_request() {
    // A release build can take the load for which the memory is specified.
    let (requests, per_second) = if other_program().is_some() { (300_000, 5_000) } else { (2_000, 500) };
    let respond_500 = |mut stream: TcpStream| {
        if read_head(&mut BufReader::new(stream.try_clone().unwrap())).is_some() {
            let _ = stream.write_all(b"HTTP/1.1 500 -\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
        }
    };
    let receivers = [
        ("responds with 500", Backend::with_handler(respond_500).url()),
        ("refuses connections", format!("http://{}", free_address())),
        ("closes connections", Backend::with_handler(drop).url()),
        ("does not respond", Backend::with_handler(|_stream| thread::park()).url()),
    ];
    let backend = Backend::responding_ok();
    for (behaviour, url) in receivers {
        let config = json!({
            "http_endpoint": url, "timeout": 500,
            "queue": { "max_batch_size": 1_000, "max_bytes": QUEUE_BYTES, "max_retry_time": 1 },
        });
        let configuration = json!({
            "_format_version": "3.0",
            "services": [{ "name": "s", "url": backend.url(), "routes": [
                { "name": "plain", "paths": ["/plain"] },
                { "name": "logged", "paths": ["/logged"], "plugins": [{ "name": "http-log", "config": config }] },
            ] }],
        });
        let mut node = Node::new([("database", "off"), ("declarative_config_string", &configuration.to_string())]);
        // Makes the allocator return freed memory at once. In the short debug run, that memory would look like growth.
        node.limits = other_program().is_none().then(|| "export MALLOC_CONF=dirty_decay_ms:0".to_owned());
        node.start();
        node.wait_ready(WAIT_MAX);
        send(&node, "/plain", 100, per_second);
        let plain = send(&node, "/plain", requests / 10, per_second);
        // The kernel maps and reclaims the code of a debug build as it likes, and its own peak includes that code.
        let [now, peak] = if other_program().is_some() { ["VmRSS:", "VmHWM:"] } else { ["RssAnon:"; 2] };
        let (before, mut greatest) = (node.memory_mb(now), 0.0);
        let logged = thread::scope(|scope| {
            let sender = scope.spawn(|| send(&node, "/logged", requests, per_second));
            while !sender.is_finished() {
                sleep(Duration::from_millis(5));
                greatest = node.memory_mb(peak).max(greatest);
            }
            sender.join().unwrap()
        });
        let grown = greatest - before;
        let p99 = |latencies: &[Duration]| latencies[latencies.len() * 99 / 100];
        println!("{behaviour}: {grown:.1} MB more, p99 {:?}, without log {:?}", p99(&logged), p99(&plain));
        assert!(grown <= QUEUE_BYTES as f64 / 1e6 + MEMORY_MB, "{behaviour}: {grown} MB more");

        let start = Instant::now();
        let mut counts = [0; 2];
        while counts != [0, requests] {
            assert!(in_time(start.elapsed(), WAIT_MAX), "{behaviour}: (delivered, dropped) = {counts:?} of {requests}");
            let page = node.get(node.status, "/metrics").unwrap().text();
            counts = ["delivered", "dropped"].map(|result| {
                let sample = format!("tidegate_plugin_entries_total{{plugin=\"http-log\",result=\"{result}\"}} ");
                page.lines().find_map(|line| line.strip_prefix(&sample)?.parse().ok()).unwrap_or_default()
            });
        }
    }
}
