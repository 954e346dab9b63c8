//! Measures the memory of a node after its first requests. The functions return named figures in MB.

use std::path::Path;
use std::time::Duration;

use tidegate_bench::BenchResult;
use tidegate_bench::event_loop::{self, EventLoop};
use tidegate_bench::gateway::{certificates, tidegate};
use tidegate_bench::harness::process::Node;
use tidegate_bench::load::{Load, LoadPace};
use tidegate_bench::scenario::client::Client;
use tidegate_bench::workload::{KEY, RESPONSE_LEN, Workload};

use crate::configuration::ConfigurationSize;

const WARM_UP: Duration = Duration::from_secs(1);
/// Time after which the node has returned the memory of its start to the system. The allocator keeps free memory for ten
/// seconds.
const SETTLE_TIME: Duration = Duration::from_secs(15);
const CERTIFICATES: usize = 10_000;

/// Returns the resident memory that each connection adds. Each has sent one request.
pub fn of_idle_clients(program: &Path) -> BenchResult<Vec<(&'static str, f64)>> {
    let configuration = ConfigurationSize::default().generate(event_loop::spawn_backend(RESPONSE_LEN)?, "/old");
    let mut figures = Vec::new();
    for (name, count, has_tls) in [("idle client", 10_000, false), ("idle client with TLS", 1_000, true)] {
        let mut node = tidegate::declarative(program, &configuration)?;
        if has_tls {
            tidegate::add_tls(&mut node)?;
        }
        start_warm(&mut node)?;
        let before_mb = tidegate::memory(&node)?.resident_mb;

        let address = if has_tls { node.proxytls } else { node.proxy };
        let mut clients: Vec<_> = (0..count).map(|_| Client::new(address, has_tls)).collect();
        for client in &mut clients {
            tidegate::wait_for_route(client, "/plain/x", 200)?;
        }
        figures.push((name, (tidegate::memory(&node)?.resident_mb - before_mb) / f64::from(count)));
    }
    Ok(figures)
}

/// Prints resident memory and start times. Of settled nodes it returns only the data, because the pages of the program's
/// file grow with the features and not with the configuration.
pub fn of_entities(program: &Path) -> BenchResult<Vec<(&'static str, f64)>> {
    let backend = event_loop::spawn_backend(RESPONSE_LEN)?;
    let start = |name: &str, configuration| -> BenchResult<Node> {
        let mut node = tidegate::declarative(program, &configuration)?;
        let start_s = start_warm(&mut node)?.as_secs_f64();
        println!("{name}: {:.1} MB resident, proxy open after {start_s:.2} s", tidegate::memory(&node)?.resident_mb);
        Ok(node)
    };
    let routes = |count| ConfigurationSize::routes(count).generate(backend, "/old");

    let smallest = start("two routes and a consumer", routes(0))?;
    start("10,000 routes", routes(10_000))?;
    let peak_mb = tidegate::memory(&start("100,000 routes", routes(100_000))?)?.peak_mb;

    let limited = ConfigurationSize { with_plugins: true, ..ConfigurationSize::routes(10_000) };
    let limited = start("10,000 routes with plugins", limited.generate(backend, "/old"))?;
    let mut certified = routes(0);
    certified["certificates"] = certificates::entities(CERTIFICATES)?;
    let certified = start("10,000 certificates", certified)?;

    std::thread::sleep(SETTLE_TIME);
    let certificates_mb = tidegate::memory(&certified)?.data_mb - tidegate::memory(&smallest)?.data_mb;
    Ok(vec![
        ("peak of a start with 100,000 routes", peak_mb),
        ("data of 10,000 routes with plugins", tidegate::memory(&limited)?.data_mb),
        ("data of a certificate", certificates_mb / CERTIFICATES as f64),
    ])
}

/// Starts a node and sends it requests, so that its buffers and connections exist. Returns the time of the start.
fn start_warm(node: &mut Node) -> BenchResult<Duration> {
    let start_time = tidegate::start(node)?;
    let request = format!("GET /plain/x HTTP/1.1\r\nHost: bench.test\r\napikey: {KEY}\r\n\r\n");
    let load = Load { requests: vec![request.into_bytes()], ..Load::of(Workload::Plain) };
    let result = EventLoop::open(RESPONSE_LEN)?.send(&[node.proxy.into()], &load, LoadPace::Closed, WARM_UP)?.remove(0);
    if result.failed > 0 || result.succeeded == 0 {
        return Err(format!("{} requests failed, {} succeeded", result.failed, result.succeeded).into());
    }
    Ok(start_time)
}
