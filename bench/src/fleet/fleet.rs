//! All nodes of the measured cluster, and the relay between them.

use std::time::{Duration, Instant};

use tidegate_bench::BenchResult;
use tidegate_bench::gateway::tidegate;

use crate::interrupt;
use crate::node::{FleetNode, NodeView};
use crate::options::FleetOptions;
use crate::relay::{Link, Relay};

/// Pause between two rounds of queries.
const PAUSE: Duration = Duration::from_millis(50);

/// The nodes, and the simulated network between them. Node 0 is the seed of all nodes.
pub struct Fleet {
    // Dropped before the relay, so that the nodes do not notice its end.
    pub nodes: Vec<FleetNode>,
    pub relay: Relay,
    program: std::path::PathBuf,
}

impl Fleet {
    /// Prepares the nodes without starting them.
    pub fn new(options: &FleetOptions) -> BenchResult<Self> {
        if let Some(folder) = &options.logs {
            std::fs::create_dir_all(folder)?;
        }
        let nodes = (0..options.nodes).map(|number| FleetNode::new(number, options.logs.as_deref()));
        let nodes: Vec<FleetNode> = nodes.collect::<BenchResult<_>>()?;
        let relay = Relay::new(&nodes.iter().map(|node| node.cluster).collect::<Vec<_>>(), 1);
        relay.set_all(Link { delay: Duration::from_millis(options.rtt_ms) / 2, ..Link::default() });
        Ok(Self { nodes, relay, program: tidegate::program(options.tidegate.clone())? })
    }

    /// Starts all nodes at once.
    pub fn start(&mut self) -> BenchResult<()> {
        let seed = self.relay.address(0);
        for (number, node) in self.nodes.iter_mut().enumerate() {
            node.start(&self.program, self.relay.address(number), seed)?;
        }
        Ok(())
    }

    /// Returns the CPU time of all nodes in seconds.
    pub fn cpu_s(&self) -> f64 {
        self.nodes.iter().map(FleetNode::cpu_s).sum()
    }

    /// Waits until every running node is connected to all others, and all have the same configuration. Returns the
    /// time taken.
    pub fn until_complete(&self, limit: Duration) -> BenchResult<Duration> {
        let is_complete = |view: &NodeView| {
            view.alive.len() == self.nodes.len() && view.connected + 1 == self.nodes.len() && view.is_converged
        };
        self.until_all("see all nodes connected and equal", limit, is_complete)
    }

    /// Waits until the view of every running node satisfies `condition`. Returns the time taken. The error after `limit`
    /// says how many nodes did.
    pub fn until_all(
        &self,
        description: &str,
        limit: Duration,
        condition: impl Fn(&NodeView) -> bool,
    ) -> BenchResult<Duration> {
        let start = Instant::now();
        let running = || self.nodes.iter().filter(|node| node.pid().is_some()).collect::<Vec<_>>();
        let is_ready = |node: &FleetNode| node.view().is_ok_and(|view| condition(&view));
        let mut waiting = running();
        loop {
            // A round ends at the first node that is not ready, because the queries take CPU time from the nodes.
            while waiting.pop_if(|node| is_ready(node)).is_some() {}
            let taken = start.elapsed();
            if waiting.is_empty() {
                // Nodes that were ready in earlier rounds may have lost others since.
                waiting = running();
                waiting.retain(|node| !is_ready(node));
                if waiting.is_empty() {
                    return Ok(taken);
                }
            }
            if taken > limit {
                let ready = running().into_iter().filter(|node| is_ready(node)).count();
                return Err(
                    format!("after {taken:.0?}, only {ready} of {} nodes {description}", running().len()).into()
                );
            }
            interrupt::sleep(PAUSE)?;
        }
    }
}
