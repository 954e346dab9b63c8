//! A fleet with a store of consumers, whose services forward to the backend.

use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tidegate_bench::{BenchResult, cpu, interrupt};

use crate::harness::fleet::{Fleet, node_name};
use crate::harness::process::Node;
use crate::statements::StatementCounter;
use crate::store::StoreTemplate;

const ROUND_TRIP: Duration = Duration::from_millis(120);
/// Maximum time until the nodes are connected and ready.
const READY_MAX: Duration = Duration::from_secs(120);
/// Pause between two queries of a node's state.
const PAUSE: Duration = Duration::from_millis(100);

pub struct CustomerCluster {
    pub fleet: Fleet,
    /// `None` with the embedded store.
    pub statements: Option<StatementCounter>,
    backend: SocketAddr,
}

impl CustomerCluster {
    /// Prepares `count` nodes without starting them.
    pub fn new(template: &StoreTemplate, count: usize, backend: SocketAddr) -> BenchResult<Self> {
        let mut fleet = Fleet::for_measurements(&template.program, count, ROUND_TRIP);
        let statements = template.install(&mut fleet.nodes)?;
        Ok(Self { fleet, statements, backend })
    }

    /// Starts all nodes, and waits until they serve requests as one cluster.
    pub fn start(&mut self) -> BenchResult<()> {
        for node in &mut self.fleet.nodes {
            node.start();
        }
        self.until_ready()
    }

    /// Starts a node that has ended, and waits until it serves requests as a part of the cluster.
    pub fn start_again(&mut self, node: usize) -> BenchResult<()> {
        self.fleet.nodes[node].start();
        self.until_ready()
    }

    /// Adds a service with `plugins` at the path `/NAME`, and waits until all nodes use it.
    pub fn add_service(&self, name: &str, plugins: &[Value]) -> BenchResult<()> {
        let node = &self.fleet.nodes[0];
        node.admin_ok("POST", "/services", &json!({"name": name, "url": format!("http://{}", self.backend)}));
        for plugin in plugins {
            node.admin_ok("POST", &format!("/services/{name}/plugins"), plugin);
        }
        node.admin_ok("POST", &format!("/services/{name}/routes?wait=all"), &json!({"paths": [format!("/{name}")]}));
        self.until_ready()
    }

    /// Lets the nodes share strict limits, and waits until each has its share.
    pub fn share_strict_limits(&self) -> BenchResult<()> {
        // Only the embedded store needs this request. With PostgreSQL, the nodes assign their shares themselves.
        if self.statements.is_none() {
            let is_accepted = |node| self.fleet.admin(node, "POST", "/cluster/strict", Value::Null).status < 300;
            self.until("accept POST /cluster/strict", 0, is_accepted)?;
        }
        let has_share = |node| self.fleet.metric(node, "tidegate_limits_strict_share") > 0.0;
        (0..self.fleet.nodes.len()).try_for_each(|node| self.until("get a share of strict limits", node, has_share))
    }

    pub fn proxies(&self) -> Vec<SocketAddr> {
        self.fleet.nodes.iter().map(|node| node.proxy).collect()
    }

    pub fn pids(&self) -> Vec<u32> {
        self.fleet.nodes.iter().map(Node::pid).collect()
    }

    /// Returns an error with the end of its log if a node has ended.
    pub fn require_running(&self) -> BenchResult<()> {
        interrupt::check()?;
        for (number, node) in self.fleet.nodes.iter().enumerate() {
            if cpu::peak_resident_kb(node.pid()) == 0 {
                let log = node.log();
                let last_line = log.lines().last().unwrap_or_default();
                let name = node_name(number);
                return Err(format!("{name} has ended, perhaps for lack of memory; its log ends: {last_line}").into());
            }
        }
        Ok(())
    }

    fn until_ready(&self) -> BenchResult<()> {
        let is_ready = |number: usize| {
            let node = &self.fleet.nodes[number];
            let reports_ready = node.get(node.status, "/status/ready").is_ok_and(|response| response.status == 200);
            reports_ready && TcpStream::connect(node.proxy).is_ok()
        };
        (0..self.fleet.nodes.len()).try_for_each(|node| self.until("become ready", node, is_ready))?;
        self.fleet.until_complete(READY_MAX)?;
        Ok(())
    }

    /// Waits until `condition` is true of `node`. `action` completes the error message.
    fn until(&self, action: &str, node: usize, condition: impl Fn(usize) -> bool) -> BenchResult<()> {
        let start = Instant::now();
        while !condition(node) {
            self.require_running()?;
            if start.elapsed() > READY_MAX {
                return Err(format!("{} did not {action} within {READY_MAX:?}", node_name(node)).into());
            }
            interrupt::sleep(PAUSE)?;
        }
        Ok(())
    }
}
