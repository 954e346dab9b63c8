//! The cost of keeping a million monthly counters, of which 10,000 change per second, on the disk and in PostgreSQL.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::harness::postgres::Server;
use crate::harness::process::{Node, START_LIMIT, settings_of};
use crate::rate_limits::lasting::replace;

const LIMIT: u64 = 1_000;
/// Number of requests that are sent together.
const BATCH: u64 = 100;
/// Clock ticks per second in `/proc`.
const TICKS_PER_S: f64 = 100.0;

/// Sends one request for each identifier, and returns the sum of the remaining requests in the responses.
fn request(connection: &mut BufReader<TcpStream>, identifiers: impl Iterator<Item = u64>) -> u64 {
    let requests: Vec<String> =
        identifiers.map(|identifier| format!("HEAD / HTTP/1.1\r\nHost: a\r\nX-Id: {identifier}\r\n\r\n")).collect();
    connection.get_mut().write_all(requests.concat().as_bytes()).unwrap();
    let lines = connection.lines().map(|line| line.unwrap().to_lowercase());
    let remaining = lines.filter_map(|line| line.strip_prefix("ratelimit-remaining: ")?.parse::<u64>().ok());
    remaining.take(requests.len()).sum()
}

fn connect(node: &Node) -> BufReader<TcpStream> {
    BufReader::new(TcpStream::connect(node.proxy).unwrap())
}

/// Returns the CPU time in seconds of all threads but those that serve requests.
fn background_cpu_s(node: &Node) -> f64 {
    let read = |path: std::path::PathBuf| {
        let stat = std::fs::read_to_string(path.join("stat")).unwrap_or_default();
        let (name, numbers) = stat.split_once(") ").unwrap_or_default();
        let ticks: f64 = numbers.split(' ').skip(11).take(2).map(|ticks| ticks.parse::<f64>().unwrap()).sum();
        (name.contains("(proxy-"), ticks / TICKS_PER_S)
    };
    let process = std::path::PathBuf::from(format!("/proc/{}", node.pid()));
    let threads = std::fs::read_dir(process.join("task")).unwrap().map(|thread| read(thread.unwrap().path()));
    let workers: Vec<f64> = threads.filter_map(|(is_worker, cpu_s)| is_worker.then_some(cpu_s)).collect();
    assert!(!workers.is_empty());
    read(process).1 - workers.iter().sum::<f64>()
}

mod benchmark {
    use super::*;

    #[test]
    #[ignore = "measures times and sizes for three minutes"]
    fn a_million_counters_cost_little_and_load_fast() {
        // The run is long enough for the file and the rows to be merged.
        let seconds = 120;
        let counters = 1_000_000;
        let per_s = 10_000;
        let database = Server::shared().create_database();
        let mut node = Node::started(settings_of(&database));
        let config = json!({ "month": LIMIT, "policy": "cluster", "limit_by": "header", "header_name": "x-id" });
        node.admin_ok("POST", "/routes", &json!({ "paths": ["/"] }));
        node.admin_ok("POST", "/plugins", &json!({ "name": "rate-limiting", "config": config }));
        node.admin_ok("POST", "/plugins", &json!({ "name": "request-termination", "config": { "status_code": 200 } }));
        // A connection ends after a number of requests.
        let all = |node: &Node| -> u64 {
            (0..counters / BATCH).map(|batch| request(&mut connect(node), batch * BATCH..(batch + 1) * BATCH)).sum()
        };
        assert_eq!(all(&node), counters * (LIMIT - 1));

        let (started, cpu_before_s, mut file_len) = (Instant::now(), background_cpu_s(&node), 0);
        for batch in 0..per_s * seconds / BATCH {
            let due = Duration::from_millis(batch * BATCH * 1_000 / per_s);
            std::thread::sleep(due.saturating_sub(started.elapsed()));
            request(&mut connect(&node), (batch * BATCH..(batch + 1) * BATCH).map(|number| number % counters));
            file_len = file_len.max(std::fs::metadata(node.prefix().join("counts")).unwrap().len());
        }
        let core_share = (background_cpu_s(&node) - cpu_before_s) / started.elapsed().as_secs_f64();
        let table_len: u64 = database.sql("SELECT pg_total_relation_size('counts')").trim().parse().unwrap();
        let memory_mb = node.memory_mb("VmHWM:");

        let restart = |node: &mut Node, is_new: bool| {
            node.stop(START_LIMIT);
            if is_new {
                replace(node);
            }
            node.start();
            node.wait_ready(START_LIMIT)
        };
        let (from_disk, from_database) = (restart(&mut node, false), restart(&mut node, true));
        println!(
            "{counters} counters, {per_s} changes per second: {:.1} % of a core, file {} MB, table {} MB, memory \
             {memory_mb:.0} MB; ready after {from_disk:?} with the disk, after {from_database:?} with the database \
             alone",
            100.0 * core_share,
            file_len / 1_000_000,
            table_len / 1_000_000,
        );
        assert_eq!(all(&node), counters * (LIMIT - 2) - per_s * seconds);
        assert!(core_share <= 0.05);
        assert!(2 * file_len.max(table_len) <= 300_000_000);
        assert!(from_disk.max(from_database) <= Duration::from_secs(3));
    }
}
