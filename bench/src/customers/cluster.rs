//! Starts clusters whose stores already have the customers.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};
use tidegate_bench::BenchResult;
use tidegate_bench::gateway::tidegate;
use tidegate_bench::harness::customers;
use tidegate_bench::harness::fleet::Fleet;
use tidegate_bench::harness::process::{Node, START_LIMIT};

use crate::workloads::CustomerWorkload;

const ROUND_TRIP: Duration = Duration::from_millis(120);
/// The file of the embedded store in a node's prefix.
const STORE_FILE: &str = "tidegate.redb";

/// A build of tidegate, and the initial store of its nodes.
pub struct ClusterTemplate {
    program: PathBuf,
    /// A node that never starts. Its prefix has the store.
    importer: Node,
    backend: SocketAddr,
}

impl ClusterTemplate {
    pub fn new(program: PathBuf, customers: usize, backend: SocketAddr) -> BenchResult<Self> {
        let consumers = customers::generate(customers, &[]);
        let (importer, _) = tidegate::imported(&program, &json!({"_format_version": "3.0", "consumers": consumers}))?;
        Ok(Self { program, importer, backend })
    }

    /// Returns a cluster that serves `/customers` with the plugins of a workload.
    pub fn start(&self, nodes: usize, workload: CustomerWorkload) -> BenchResult<Fleet> {
        let mut fleet = Fleet::for_measurements(&self.program, nodes, ROUND_TRIP);
        for node in &mut fleet.nodes {
            node.change_setting("database", "embedded");
            std::fs::copy(self.importer.prefix().join(STORE_FILE), node.prefix().join(STORE_FILE))?;
            node.start();
        }
        fleet.until_complete()?;
        for node in &mut fleet.nodes {
            node.wait_ready(START_LIMIT);
        }

        let first = &fleet.nodes[0];
        first.admin_ok("POST", "/services", &json!({"name": "customers", "url": format!("http://{}", self.backend)}));
        for plugin in workload.plugins() {
            first.admin_ok("POST", "/services/customers/plugins", &plugin);
        }
        first.admin_ok("POST", "/services/customers/routes?wait=all", &json!({"paths": ["/customers"]}));
        fleet.until_complete()?;

        if workload == CustomerWorkload::Strict {
            fleet.until("the nodes do not share strict limits", |fleet| {
                fleet.admin(0, "POST", "/cluster/strict", Value::Null).status < 300
            });
            fleet.until("a node has no share of strict limits", |fleet| {
                (0..nodes).all(|node| fleet.metric(node, "tidegate_limits_strict_share") > 0.0)
            });
        }
        Ok(fleet)
    }
}
