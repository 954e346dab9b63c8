//! Which customer sends a request to which node, and when. A seed determines all three.

use std::time::Duration;

use tidegate_base::random::Random;
use tidegate_bench::harness::customers;
use tidegate_bench::load::{Arrival, Load};
use tidegate_bench::workload::RESPONSE_LEN;

/// They are divided equally among the regions. Each node is a region.
pub const CUSTOMERS: usize = 20_000;
/// Requests per second to a cluster.
const RATE: usize = 2400;
/// Maximum requests per second and node. The busiest customer of a region then sends 85, and stays below its limits.
const NODE_RATE_MAX: usize = 800;
/// Maximum number of running requests. A load reaches it only if nodes stall, and then falls behind its schedule.
const RUNNING_MAX: usize = 1024;

/// Returns a load with the request of each customer.
pub fn load() -> Load {
    let request = |key| format!("GET /customers HTTP/1.1\r\nHost: bench.test\r\napikey: {key}\r\n\r\n").into_bytes();
    let requests = (0..CUSTOMERS).map(customers::key).map(request).collect();
    Load { requests, response_len: RESPONSE_LEN, connections: RUNNING_MAX, connection_per_request: false }
}

/// Returns the requests to two clusters of `nodes` nodes each, ordered by time.
///
/// The times are independent and uniform, which is a Poisson process with a fixed number of arrivals. Each cluster
/// has times of its own, so that none always runs with the caches that the other one has warmed.
pub fn arrivals(nodes: usize, seconds: u64, seed: u64) -> Vec<Arrival> {
    // By Zipf's law, the nth customer of a region has the weight 1/n.
    let mut cumulative_weights = Vec::new();
    let mut total = 0.0;
    for rank in 1..=CUSTOMERS / nodes {
        total += 1.0 / rank as f64;
        cumulative_weights.push(total);
    }

    let mut random = Random(seed);
    let mut arrivals = Vec::new();
    for first_node in [0, nodes] {
        for _ in 0..RATE.min(NODE_RATE_MAX * nodes) as u64 * seconds {
            let due = Duration::from_secs_f64(seconds as f64 * random.unit());
            let region = random.below(nodes);
            let point = total * random.unit();
            let rank = cumulative_weights.partition_point(|sum| *sum < point);
            arrivals.push(Arrival { due, destination: first_node + region, request: rank * nodes + region });
        }
    }
    arrivals.sort_unstable_by_key(|arrival| arrival.due);
    arrivals
}
