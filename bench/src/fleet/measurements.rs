//! The measurements, each of which prints one line.

use std::sync::Barrier;
use std::time::{Duration, Instant};

use serde_json::json;
use tidegate_bench::gateway::tidegate;
use tidegate_bench::harness::fleet::{Fleet, node_name};
use tidegate_bench::harness::gauges;
use tidegate_bench::harness::process::Node;
use tidegate_bench::scenario::client::Client;
use tidegate_bench::summary::percentile;
use tidegate_bench::{BenchResult, interrupt, random};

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

/// Starts all nodes at once, and measures the time until each of them sees all others.
pub fn form(fleet: &mut Fleet) -> BenchResult<()> {
    let start = Instant::now();
    fleet.nodes.iter_mut().for_each(Node::start);
    fleet.until_complete()?;
    println!("formed: {:.1} s, {:.1} s CPU time of all nodes", start.elapsed().as_secs_f64(), cpu_s(fleet));
    Ok(())
}

/// Measures CPU time and traffic while nothing happens.
pub fn idle(fleet: &Fleet) -> BenchResult<()> {
    interrupt::sleep(SETTLE_TIME)?;
    let start = Instant::now();
    let cpu_before_s = cpu_s(fleet);
    let (_, bytes_before) = fleet.relay.forwarded_in_total();
    interrupt::sleep(IDLE_TIME)?;

    let node_seconds = start.elapsed().as_secs_f64() * fleet.nodes.len() as f64;
    let cpu_percent = (cpu_s(fleet) - cpu_before_s) / node_seconds * 100.0;
    let (_, bytes) = fleet.relay.forwarded_in_total();
    // Each packet counts at its sender and at its receiver.
    let kb_per_s = 2.0 * (bytes - bytes_before) as f64 / node_seconds / 1e3;
    println!("idle, per node: {cpu_percent:.2} % of a core, {kb_per_s:.1} kB/s in both directions");
    Ok(())
}

/// Measures the time from the request that adds a route until the proxies of other nodes use the route.
pub fn writes(fleet: &Fleet) -> BenchResult<()> {
    let first = &fleet.nodes[0];
    first.admin_ok("POST", "/services?wait=all", &json!({"name": "fleet", "url": "http://127.0.0.1:1"}));
    let termination = json!({"name": "request-termination", "config": {"status_code": 200}});
    first.admin_ok("POST", "/services/fleet/plugins?wait=all", &termination);

    let mut nodes: Vec<&Node> = fleet.nodes.iter().collect();
    random::shuffle(&mut nodes);
    let mut times_ms = Vec::new();
    for write in 0..WRITES {
        let observed = &nodes[1..nodes.len().min(1 + OBSERVERS)];
        times_ms.extend(write_times_ms(&format!("/write-{write}/"), nodes[0], observed)?);
        nodes.rotate_left(1);
        interrupt::sleep(WRITE_PAUSE)?;
    }
    let [p50, p99, max] = [50, 99, 100].map(|percent| percentile(times_ms.iter().copied(), percent));
    println!("write to effect: p50 {p50:.0} ms, p99 {p99:.0} ms, max {max:.0} ms");
    Ok(())
}

/// Kills the last node. Measures the time until no other node sees it as alive.
pub fn kill(fleet: &mut Fleet) -> BenchResult<()> {
    drop(fleet.nodes.pop());
    let killed = node_name(fleet.nodes.len());
    let taken = fleet.until_all("have noticed the end of a node", |_, members| {
        !members.iter().any(|member| member["node_id"] == *killed && member["state"] == "alive")
    })?;
    println!("killed node: noticed by all others after {:.1} s", taken.as_secs_f64());
    Ok(())
}

/// Adds a route at `writer`. Returns the time until each observed node used it.
fn write_times_ms(path: &str, writer: &Node, observed: &[&Node]) -> BenchResult<Vec<f64>> {
    let ready = Barrier::new(observed.len() + 1);
    let observe = |node: &Node| {
        ready.wait();
        tidegate::wait_for_route(&mut Client::new(node.proxy, false), path, 200).map(|()| Instant::now())
    };
    std::thread::scope(|scope| {
        let observers: Vec<_> = observed.iter().map(|node| scope.spawn(|| observe(node))).collect();
        ready.wait();
        let start = Instant::now();
        writer.admin_ok("POST", "/services/fleet/routes", &json!({"paths": [path]}));

        let mut times_ms = Vec::new();
        for observer in observers {
            let used = observer.join().map_err(|_| "an observer panicked")??;
            times_ms.push((used - start).as_secs_f64() * 1e3);
        }
        Ok(times_ms)
    })
}

fn cpu_s(fleet: &Fleet) -> f64 {
    fleet.nodes.iter().map(|node| gauges::cpu_time(node.pid()).as_secs_f64()).sum()
}
