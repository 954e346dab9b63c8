//! CPU time per request of a node with two workers, beside nodes with one.
//!
//! Workers can only delay each other while they run at the same time, so the nodes may use two cores, and take short
//! turns instead of running at once. Two nodes with one worker each share nothing but the machine: their difference to
//! the node with two workers is the cost of shared memory.

use std::time::Duration;

use tidegate_bench::BenchResult;
use tidegate_bench::event_loop::EventLoop;
use tidegate_bench::gateway::{GatewayProgram, RunningGateway};
use tidegate_bench::load::{Load, LoadPace};
use tidegate_bench::workload::Workload;

use crate::round::{self, RoundResult};

/// The name of each row, its number of nodes, and the number of workers of each node.
pub const SETUPS: [(&str, usize, usize); 3] = [("1 worker", 1, 1), ("2 nodes", 2, 1), ("2 workers", 1, 2)];
/// Duration of a turn; short, so that all rows see the same speed of the machine.
const TURN: Duration = Duration::from_millis(100);

/// Returns the cores for the nodes on a machine with `count` cores. They share that of the load only if they must.
pub fn cores(count: usize) -> &'static str {
    if count > 2 { "0,2" } else { "0,1" }
}

/// Runs one round in which each of [`SETUPS`] gets a load for `duration`. Each worker has the same number of connections.
pub fn round(
    program: &GatewayProgram,
    cores: &str,
    workload: &Workload,
    duration: Duration,
    event_loop: &mut EventLoop,
) -> BenchResult<Vec<RoundResult>> {
    let requests = workload.requests();
    let mut setups = Vec::new();
    for (_, nodes, workers) in SETUPS {
        let count = workers.to_string();
        let settings = [("TIDEGATE_NGINX_WORKER_PROCESSES", count.as_str())];
        let nodes = (0..nodes).map(|_| program.start_on(cores, &settings, workload, event_loop));
        let nodes: Vec<RunningGateway> = nodes.collect::<BenchResult<_>>()?;
        let load =
            Load { connections: workers * workload.connections, ..workload.load(&requests, LoadPace::Closed, TURN) };
        setups.push((nodes, load, RoundResult::default()));
    }
    for (nodes, load, result) in &mut setups {
        let warm_up = Load { duration: round::warm_up_time(duration), ..*load };
        round::costs(nodes, |destinations| event_loop.send_to_all(destinations, &warm_up))?;
        result.resident_kb = nodes.iter().map(RunningGateway::resident_kb).sum();
    }
    for _ in 0..duration.as_nanos().div_ceil(TURN.as_nanos()) {
        for (nodes, load, result) in &mut setups {
            let costs = round::costs(nodes, |destinations| event_loop.send_to_all(destinations, load))?;
            result.cost = costs.into_iter().fold(result.cost, |sum, cost| sum + cost);
        }
    }
    event_loop.close_clients();
    Ok(setups.into_iter().map(|(_, _, result)| result).collect())
}
