//! What the measurements add to the fleet of the tests: priorities, logs, CPU time, and waiting with few queries.

use std::time::{Duration, Instant};

use serde_json::Value;
use tidegate_bench::gateway::tidegate;
use tidegate_bench::{BenchResult, cpu};

use crate::harness::fleet::{Fleet, node_name};
use crate::harness::process::Node;
use crate::harness::relay::Link;
use crate::interrupt;
use crate::options::FleetOptions;

/// Pause between two rounds of queries.
const PAUSE: Duration = Duration::from_millis(50);
/// The kernel kills a node if this program ends without stopping it. Nodes have a lower priority than the relay, which
/// would otherwise wait for a core together with them, and delay packets far longer than the network that it simulates.
const LAUNCHER: &str = r#"exec setpriv --pdeathsig KILL -- nice -n 5 "$0" "$@""#;

impl Fleet {
    /// Prepares the nodes without starting them.
    pub fn for_measurements(options: &FleetOptions) -> BenchResult<Self> {
        let program = tidegate::program(options.tidegate.clone())?;
        let mut fleet = Self::new(options.nodes, |_| Vec::new());
        fleet.relay.set_all(Link { delay: Duration::from_millis(options.rtt_ms) / 2, ..Link::default() });
        for (number, node) in fleet.nodes.iter_mut().enumerate() {
            (node.program, node.limits) = (Some(program.clone().into()), Some(LAUNCHER.to_owned()));
            // Without the listener for TLS, whose certificate would add to the CPU time of the start.
            node.change_setting("proxy_listen", &node.proxy.to_string());
            if let Some(tombstones) = options.tombstones {
                node.change_setting("tombstones_max", &tombstones.to_string());
            }
            if let Some(folder) = &options.logs {
                std::fs::create_dir_all(folder)?;
                let log = folder.canonicalize()?.join(format!("{}.log", node_name(number)));
                std::fs::write(&log, "")?;
                std::os::unix::fs::symlink(log, node.log_path())?;
            }
        }
        Ok(fleet)
    }

    /// Returns the CPU time of all nodes in seconds.
    pub fn cpu_s(&self) -> f64 {
        self.nodes.iter().map(Node::pid).map(cpu::spent_us).sum::<f64>() / 1e6
    }

    /// Waits until every node is connected to all others, and all have the same configuration. Returns the time taken.
    pub fn until_complete(&self, limit: Duration) -> BenchResult<Duration> {
        self.until_all("see all nodes connected and equal", limit, |view, members| {
            let is_connected = |member: &Value| member["reachable"] == "direct" || member["node_id"] == view["self"];
            let complete = members.iter().filter(|member| member["state"] == "alive" && is_connected(member));
            complete.count() == self.nodes.len() && view["converged"] == true
        })
    }

    /// Waits until each node's view of the cluster and the members in it satisfy `condition`. Returns the time taken.
    /// The error after `limit` says how many nodes did.
    pub fn until_all(
        &self,
        description: &str,
        limit: Duration,
        condition: impl Fn(&Value, &[Value]) -> bool,
    ) -> BenchResult<Duration> {
        let (start, count) = (Instant::now(), self.nodes.len());
        let is_ready = |node: &usize| {
            let view = self.cluster_view(*node);
            view["nodes"].as_array().is_some_and(|members| condition(&view, members))
        };
        let mut waiting = Vec::from_iter(0..count);
        loop {
            // A round ends at the first node that is not ready, because the queries take CPU time from the nodes.
            while waiting.pop_if(|node| is_ready(node)).is_some() {}
            let taken = start.elapsed();
            if waiting.is_empty() {
                // Nodes that were ready in earlier rounds may have lost others since.
                waiting = (0..count).filter(|node| !is_ready(node)).collect();
                if waiting.is_empty() {
                    return Ok(taken);
                }
            }
            if taken > limit {
                let ready = (0..count).filter(is_ready).count();
                return Err(format!("after {taken:.0?}, only {ready} of {count} nodes {description}").into());
            }
            interrupt::sleep(PAUSE)?;
        }
    }
}
