//! What the measurements add to the fleet of the tests: priorities, and waiting with few queries.

use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::harness::fleet::Fleet;
use crate::harness::relay::Link;
use crate::{BenchResult, interrupt};

/// Maximum time until the cluster has formed, or has noticed a failure.
const COMPLETE_MAX: Duration = Duration::from_secs(300);
/// Pause between two rounds of queries.
const PAUSE: Duration = Duration::from_millis(50);
/// The kernel kills a node if this program ends without stopping it. Nodes have a lower priority than the relay, which
/// would otherwise wait for a core together with them, and delay packets far longer than the network that it simulates.
const LAUNCHER: &str = r#"exec setpriv --pdeathsig KILL -- nice -n 5 "$0" "$@""#;

impl Fleet {
    /// Prepares `count` nodes of `program` without starting them.
    pub fn for_measurements(program: &Path, count: usize, round_trip: Duration) -> Self {
        let mut fleet = Self::new(count, |_| Vec::new());
        fleet.relay.set_all(Link { delay: round_trip / 2, ..Link::default() });
        for node in &mut fleet.nodes {
            node.program = Some(program.into());
            node.limits = Some(LAUNCHER.to_owned());
            // Without the listener for TLS, whose certificate would add to the CPU time of the start.
            node.change_setting("proxy_listen", &node.proxy.to_string());
        }
        fleet
    }

    /// Waits until every node is connected to all others, and all have the same configuration. Returns the time taken.
    pub fn until_complete(&self) -> BenchResult<Duration> {
        self.until_all("see all nodes connected and equal", |view, members| {
            let is_connected = |member: &Value| member["reachable"] == "direct" || member["node_id"] == view["self"];
            let complete = members.iter().filter(|member| member["state"] == "alive" && is_connected(member));
            complete.count() == self.nodes.len() && view["converged"] == true
        })
    }

    /// Waits until each node's view of the cluster and the members in it satisfy `condition`. Returns the time taken.
    pub fn until_all(&self, description: &str, condition: impl Fn(&Value, &[Value]) -> bool) -> BenchResult<Duration> {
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
            if taken > COMPLETE_MAX {
                let ready = (0..count).filter(is_ready).count();
                return Err(format!("after {taken:.0?}, only {ready} of {count} nodes {description}").into());
            }
            interrupt::sleep(PAUSE)?;
        }
    }
}
