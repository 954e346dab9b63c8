//! A cluster of several node processes, connected by a simulated network with delay, loss and cuts.

use std::time::{Duration, Instant};

use serde_json::Value;

use crate::harness::clock::Clock;
use crate::harness::process::{Node, free_addresses};
use crate::harness::relay::{Link, Relay};
use crate::harness::time_limits::{PAUSE_MAX, PAUSE_MIN, WAIT_MAX, becomes_true};
use crate::scenario::client::Response;

/// The cluster secret of the nodes. It has the form of 32 random bytes. From any other secret, each node would derive
/// its keys with a slow password hash.
pub const SECRET: &str = "6f0d5a3b91c2e87446d1f0a9b35c7e2880e4d7165fb2c39a1d68f7053ea4b9c2";

/// Nodes 0, 1, … on the addresses 127.0.1.1, 127.0.1.2, …, with all traffic between them passing through the relay.
/// Node 0 is the seed of all nodes.
pub struct Fleet {
    pub relay: Relay,
    pub nodes: Vec<Node>,
    /// The clock of all nodes.
    pub clock: Clock,
}

impl Fleet {
    /// Creates `count` nodes without starting them. `extra_settings` returns additional settings for a node number.
    pub fn new(count: usize, extra_settings: impl Fn(usize) -> Vec<(String, String)>) -> Self {
        let clock = Clock::default();
        let addresses = free_addresses(count);
        let relay = Relay::new(&addresses, 7);
        let node = |number: usize| {
            let mut settings = vec![
                ("node_id".to_owned(), node_name(number)),
                ("region".to_owned(), format!("region-{number}")),
                ("nginx_worker_processes".to_owned(), "1".to_owned()),
                ("cluster_listen".to_owned(), addresses[number].to_string()),
                ("cluster_advertise".to_owned(), relay.address(number).to_string()),
                ("cluster_seeds".to_owned(), relay.address(0).to_string()),
                ("cluster_secret".to_owned(), SECRET.to_owned()),
            ];
            settings.extend(extra_settings(number));
            let mut node = Node::new(settings);
            node.clock = clock.clone();
            node
        };
        let nodes = (0..count).map(node).collect();
        Self { relay, nodes, clock }
    }

    /// Creates and starts `count` nodes, and waits until they have formed one cluster with the same revision.
    pub fn start(count: usize, extra_settings: impl Fn(usize) -> Vec<(String, String)>) -> Self {
        Self::new(count, extra_settings).started()
    }

    /// Like [`Fleet::start`], with a delay of `one_way_ms` on all links. It is set before the start, because QUIC's
    /// estimate of the round trip follows a change only after many packets.
    pub fn start_delayed(count: usize, one_way_ms: u64) -> Self {
        let fleet = Self::new(count, |_| Vec::new());
        fleet.relay.set_all(Link::delayed(one_way_ms));
        fleet.started()
    }

    /// Starts all nodes, and waits until they have formed one cluster.
    pub fn started(mut self) -> Self {
        self.nodes.iter_mut().for_each(Node::start);
        self.until("the nodes do not form one cluster", |fleet| fleet.is_converged(fleet.nodes.len()));
        self.nodes.iter_mut().for_each(|node| _ = node.wait_ready(WAIT_MAX));
        self
    }

    /// Returns the response to `GET /cluster` on a node's status listener, or null if the node does not respond.
    pub fn cluster_view(&self, node: usize) -> Value {
        let node = &self.nodes[node];
        node.get(node.status, "/cluster").ok().and_then(|response| response.json()).unwrap_or_default()
    }

    /// Returns the state of `other` according to `node`, or an empty string if `node` does not list it.
    pub fn member_state(&self, node: usize, other: usize) -> String {
        let view = self.cluster_view(node);
        let nodes = view["nodes"].as_array().map(Vec::as_slice).unwrap_or_default();
        let seen = nodes.iter().find(|member| member["node_id"] == node_name(other).as_str());
        seen.and_then(|member| member["state"].as_str()).unwrap_or_default().to_owned()
    }

    /// Whether each of the first `count` nodes reports exactly `count` alive members and the same revision.
    pub fn is_converged(&self, count: usize) -> bool {
        let views: Vec<Value> = (0..count).map(|node| self.cluster_view(node)).collect();
        let sees_all = |view: &Value| {
            let nodes = view["nodes"].as_array().map(Vec::as_slice).unwrap_or_default();
            let alive = nodes.iter().filter(|member| member["state"] == "alive").count();
            view["converged"] == true && nodes.len() == count && alive == count
        };
        views.iter().all(|view| sees_all(view) && view["revision"] == views[0]["revision"])
    }

    /// Sends a request to the Admin API of a node. A `null` body means no body.
    pub fn admin(&self, node: usize, method: &str, target: &str, body: Value) -> Response {
        let response = self.nodes[node].admin(method, target, &body);
        response.unwrap_or_else(|error| panic!("{}: {}", node_name(node), error.text))
    }

    /// Creates an entity on node 0, and returns it when it is in effect on all nodes.
    pub fn create(&self, path: &str, entity: Value) -> Value {
        self.nodes[0].write_everywhere("POST", path, entity)
    }

    /// Returns [`Node::metric`], or 0 if the node has no such sample.
    pub fn metric(&self, node: usize, sample: &str) -> f64 {
        self.nodes[node].metric(sample).unwrap_or_default()
    }

    /// Waits until `condition` is true and returns the time taken. Panics with `complaint` after [`WAIT_MAX`].
    pub fn until(&self, complaint: &str, condition: impl FnMut(&Self) -> bool) -> Duration {
        self.wait(WAIT_MAX, PAUSE_MAX, complaint, condition)
    }

    /// Like [`Fleet::until`], but with a time limit of its own, and with checks in close succession. For a wait that is
    /// measured, or whose condition must see a short state.
    pub fn until_within(&self, limit: Duration, complaint: &str, condition: impl FnMut(&Self) -> bool) -> Duration {
        self.wait(limit, PAUSE_MIN, complaint, condition)
    }

    fn wait(
        &self,
        limit: Duration,
        pause_max: Duration,
        complaint: &str,
        mut condition: impl FnMut(&Self) -> bool,
    ) -> Duration {
        let start = Instant::now();
        assert!(becomes_true(limit, pause_max, || condition(self)), "{complaint}\n{}", self.diagnostics());
        start.elapsed()
    }

    /// Returns the cluster view and the last log lines of each node, for failure messages.
    fn diagnostics(&self) -> String {
        let one = |(number, node): (usize, &Node)| {
            let log = node.log();
            let lines: Vec<&str> = log.lines().collect();
            let tail = lines[lines.len().saturating_sub(12)..].join("\n");
            format!("{}: {}\n{tail}\n", node_name(number), self.cluster_view(number))
        };
        self.nodes.iter().enumerate().map(one).collect()
    }
}

pub fn node_name(node: usize) -> String {
    format!("node-{node}")
}
