//! The measurements, each of which prints one line.

use std::sync::Barrier;
use std::time::{Duration, Instant};

use serde_json::json;
use tidegate_bench::client;
use tidegate_bench::random;
use tidegate_bench::{BenchResult, cpu, interrupt};

use crate::cpu_limit::CpuLimit;
use crate::harness::fleet::{Fleet, node_name};
use crate::harness::process::Node;

/// Maximum time until the cluster has formed, or has recovered from a failure.
const COMPLETE_MAX: Duration = Duration::from_secs(300);
/// Time between the last event and the measurement of an idle cluster.
const SETTLE_TIME: Duration = Duration::from_secs(10);
const IDLE_TIME: Duration = Duration::from_secs(30);
/// Number of measured configuration changes.
const WRITES: usize = 100;
/// Pause after a change, in which the nodes that are not observed apply it, and its confirmations arrive.
const WRITE_PAUSE: Duration = Duration::from_millis(200);
/// Number of nodes that are observed per change. With more of them, the requests of the observers would use most of the
/// CPU time.
const OBSERVERS: usize = 4;
/// Interval at which an observer sends requests.
const OBSERVER_INTERVAL: Duration = Duration::from_millis(2);
/// Number of nodes that get a write while all links are cut.
const CUT_WRITERS: usize = 3;
/// Maximum time for a change to reach all nodes.
const WRITE_MAX: Duration = Duration::from_secs(20);

/// Starts all nodes at once, and measures the time until each of them sees all others. `cpu_share`: maximum share of a
/// core for each node meanwhile.
pub fn form(fleet: &mut Fleet, cpu_share: Option<f64>) -> BenchResult<()> {
    let start = Instant::now();
    fleet.nodes.iter_mut().for_each(Node::start);
    let limit = cpu_share.map(|share| CpuLimit::start(fleet.nodes.iter().map(Node::pid).collect(), share));
    fleet.until_complete(COMPLETE_MAX)?;
    let taken = start.elapsed();
    drop(limit);
    print("formed", &format!("{:.1} s, {:.1} s CPU time of all nodes", taken.as_secs_f64(), cpu_s(fleet)));
    Ok(())
}

/// Measures CPU time and traffic while nothing happens.
pub fn idle(fleet: &Fleet) -> BenchResult<()> {
    interrupt::sleep(SETTLE_TIME)?;
    let read =
        || (Instant::now(), cpu_s(fleet), cpu::ticks_us(std::process::id()) / 1e6, fleet.relay.forwarded_in_total());
    let (start, cpu_before, own_before, (packets_before, bytes_before)) = read();
    interrupt::sleep(IDLE_TIME)?;
    let (end, cpu_after, own_after, (packets_after, bytes_after)) = read();
    let (seconds, nodes) = ((end - start).as_secs_f64(), fleet.nodes.len() as f64);
    // Each packet counts at its sender and at its receiver.
    let per_node = |before: u64, after: u64| 2.0 * (after - before) as f64 / seconds / nodes;
    print(
        "idle, per node",
        &format!(
            "{:.2} % of a core, {:.1} kB/s and {:.0} packets/s in both directions (relay: {:.0} % of a core)",
            (cpu_after - cpu_before) / seconds / nodes * 100.0,
            per_node(bytes_before, bytes_after) / 1e3,
            per_node(packets_before, packets_after),
            (own_after - own_before) / seconds * 100.0,
        ),
    );
    Ok(())
}

/// Measures the time from the request that adds a route until the proxies of other nodes use the route.
pub fn writes(fleet: &Fleet) -> BenchResult<()> {
    let writer = &fleet.nodes[0];
    writer.admin_ok("POST", "/services?wait=all", &json!({"name": "fleet", "url": "http://127.0.0.1:1"}));
    let termination = json!({"name": "request-termination", "config": {"status_code": 200}});
    writer.admin_ok("POST", "/services/fleet/plugins?wait=all", &termination);
    write_series(fleet, "write to effect", WRITE_PAUSE)?;
    write_series(fleet, "the same without pauses", Duration::ZERO)
}

/// Adds `WRITES` routes at random nodes, with `pause` after each, and prints the times until they were in use.
fn write_series(fleet: &Fleet, label: &str, pause: Duration) -> BenchResult<()> {
    let mut times = Vec::new();
    for write in 0..WRITES {
        let mut order = random::order(fleet.nodes.len());
        let shift = write % order.len();
        order.rotate_left(shift);
        times.extend(write_time(fleet, &format!("/write-{}-{write}/", pause.as_millis()), order[0], &order[1..])?);
        interrupt::sleep(pause)?;
    }
    times.sort();
    let ms = |share: f64| times[((times.len() - 1) as f64 * share).round() as usize].as_secs_f64() * 1e3;
    print(label, &format!("p50 {:.0} ms, p99 {:.0} ms, max {:.0} ms", ms(0.5), ms(0.99), ms(1.0)));
    Ok(())
}

/// Adds a route at the node `writer`. Returns the times until the first nodes of `others` used it.
fn write_time(fleet: &Fleet, path: &str, writer: usize, others: &[usize]) -> BenchResult<Vec<Duration>> {
    let observers = &others[..others.len().min(OBSERVERS)];
    let ready = Barrier::new(observers.len() + 1);
    std::thread::scope(|scope| {
        let observe = |node: &usize| {
            let (node, ready) = (&fleet.nodes[*node], &ready);
            scope.spawn(move || observe(node, path, ready).map_err(|error| error.to_string()))
        };
        let observers: Vec<_> = observers.iter().map(observe).collect();
        ready.wait();
        let start = Instant::now();
        fleet.nodes[writer].admin_ok("POST", "/services/fleet/routes", &json!({"paths": [path]}));
        let mut times = Vec::new();
        for observer in observers {
            let used = observer.join().map_err(|_| "an observer panicked")??;
            times.push(used - start);
        }
        Ok(times)
    })
}

/// Sends requests to the proxy of a node until it uses the route. Returns the time of the first such response.
fn observe(node: &Node, path: &str, ready: &Barrier) -> BenchResult<Instant> {
    let connected = client::connect(node.proxy);
    ready.wait();
    let (start, mut stream) = (Instant::now(), connected?);
    while start.elapsed() < WRITE_MAX {
        if client::send_request(&mut stream, "GET", path, b"")?.status == 200 {
            return Ok(Instant::now());
        }
        std::thread::sleep(OBSERVER_INTERVAL);
    }
    Err(format!("the proxy at {} does not use the route {path}", node.proxy).into())
}

/// Cuts all links for a while, and writes on some nodes meanwhile. Measures the time from the end of the cut until
/// all nodes are connected again and have the same configuration.
pub fn cut(fleet: &Fleet, duration: Duration) -> BenchResult<()> {
    (0..fleet.nodes.len()).for_each(|from| (0..fleet.nodes.len()).for_each(|to| fleet.relay.cut_one_way(from, to)));
    for (number, node) in fleet.nodes.iter().enumerate().take(CUT_WRITERS) {
        node.admin_ok("POST", "/consumers", &json!({"username": node_name(number)}));
    }
    interrupt::sleep(duration)?;
    let cpu_before = cpu_s(fleet);
    fleet.relay.heal();
    let taken = fleet.until_complete(COMPLETE_MAX)?;
    print(
        &format!("all links cut for {} s", duration.as_secs()),
        &format!(
            "recovered {:.1} s after the end, {:.1} s CPU time of all nodes",
            taken.as_secs_f64(),
            cpu_s(fleet) - cpu_before
        ),
    );
    Ok(())
}

/// Kills the last node. Measures the time until no other node sees it as alive.
pub fn kill(fleet: &mut Fleet) -> BenchResult<()> {
    drop(fleet.nodes.pop());
    let killed = node_name(fleet.nodes.len());
    let taken = fleet.until_all("have noticed the end of a node", COMPLETE_MAX, |_, members| {
        !members.iter().any(|member| member["node_id"] == *killed && member["state"] == "alive")
    })?;
    print("killed node", &format!("noticed by all others after {:.1} s", taken.as_secs_f64()));
    Ok(())
}

/// Returns the CPU time of all nodes in seconds.
fn cpu_s(fleet: &Fleet) -> f64 {
    fleet.nodes.iter().map(Node::pid).map(cpu::spent_us).sum::<f64>() / 1e6
}

fn print(label: &str, result: &str) {
    println!("{label:<24} {result}");
}
