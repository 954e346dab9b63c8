//! Shows whether the memory of the nodes levels off while routes and consumers are created, used and deleted.

use std::time::{Duration, Instant};

use serde_json::json;
use tidegate_bench::{BenchResult, client, cpu, interrupt};

use crate::harness::fleet::Fleet;
use crate::harness::process::Node;

/// Interval between two cycles of five writes, which makes 50 writes per second.
const CYCLE: Duration = Duration::from_millis(100);
/// Number of cycles after which a route and a consumer are deleted. They get a request after half as many.
const LIFETIME: usize = 30;
/// Number of lines with the memory.
const REPORTS: u32 = 12;

/// Writes to the nodes in turn for `duration`, and prints their resident memory at intervals.
pub fn measure(fleet: &Fleet, duration: Duration) -> BenchResult<()> {
    let first = &fleet.nodes[0];
    first.admin_ok("POST", "/services", &json!({"name": "churn", "url": "http://127.0.0.1:1"}));
    let metrics = json!({"per_consumer": true, "status_code_metrics": true, "latency_metrics": true});
    for (name, config) in [
        ("key-auth", json!({})),
        ("rate-limiting", json!({"minute": 1_000, "policy": "cluster"})),
        ("prometheus", metrics),
        ("request-termination", json!({"status_code": 200})),
    ] {
        first.admin_ok("POST", "/services/churn/plugins?wait=all", &json!({"name": name, "config": config}));
    }
    let (start, mut number, mut refused) = (Instant::now(), 0, 0);
    for report in 1..=REPORTS {
        while start.elapsed() < duration * report / REPORTS {
            refused += usize::from(!cycle(fleet, number)?);
            number += 1;
            interrupt::sleep((CYCLE * u32::try_from(number)?).saturating_sub(start.elapsed()))?;
        }
        let most_mb = |kb: fn(u32) -> u64| fleet.nodes.iter().map(Node::pid).map(kb).max().unwrap_or(0) as f64 / 1024.0;
        let label = format!("churn, after {} s", start.elapsed().as_secs());
        let memory = format!("{:.1} MB resident, {:.1} MB of data", most_mb(cpu::resident_kb), most_mb(cpu::data_kb));
        println!("{label:<24} {memory} in the largest node; {number} routes so far, {refused} requests refused");
    }
    Ok(())
}

/// Creates a route and a consumer with a key, uses earlier ones, and deletes still earlier ones. Returns whether the
/// request was admitted.
fn cycle(fleet: &Fleet, number: usize) -> BenchResult<bool> {
    let node_of = |number: usize| &fleet.nodes[number % fleet.nodes.len()];
    let (node, name) = (node_of(number), format!("churn-{number}"));
    node.admin_ok("POST", "/services/churn/routes", &json!({"name": name, "paths": [format!("/{name}/")]}));
    node.admin_ok("POST", "/consumers", &json!({"username": name}));
    node.admin_ok("POST", &format!("/consumers/{name}/key-auth"), &json!({"key": name}));
    if let Some(old) = number.checked_sub(LIFETIME) {
        node_of(old).admin_ok("DELETE", &format!("/routes/churn-{old}"), &json!({}));
        node_of(old).admin_ok("DELETE", &format!("/consumers/churn-{old}"), &json!({}));
    }
    let Some(used) = number.checked_sub(LIFETIME / 2) else { return Ok(true) };
    let path = format!("/churn-{used}/?apikey=churn-{used}");
    Ok(client::send_request(&mut client::connect(node_of(used + 1).proxy)?, "GET", &path, b"")?.status == 200)
}
