//! Publishes the problems and broken links of this node and the digest of its configuration, so that any peer can answer
//! for it.

use std::sync::Arc;
use std::time::Duration;

use tidegate_admin::node_status;
use tidegate_base::clock::{self, unix_ms};
use tidegate_base::problem_codes::CONFIGURATIONS_DIFFER;
use tidegate_base::supervisor::Supervisor;
use tidegate_cluster::core::configuration_groups::{self, DeploymentWatch};
use tidegate_cluster::core::peer_links;
use tidegate_cluster::core::peer_problems::{self, ProblemPublisher};
use tidegate_cluster::core::view::Cluster;
use tidegate_store::ledger::Ledger;

/// Time between two updates. It also bounds the gossip about a problem that comes and goes.
const INTERVAL: Duration = Duration::from_secs(1);

struct StatusGossip {
    ledger: Arc<Ledger>,
    cluster: Arc<dyn Cluster>,
    publisher: ProblemPublisher,
    deployment: DeploymentWatch,
}

/// Starts the task, unless the node has no mesh.
pub fn start(ledger: &Arc<Ledger>, cluster: &Arc<dyn Cluster>, supervisor: &Supervisor) {
    let view = cluster.view();
    let Some(me) = view.nodes.first().filter(|_| view.has_mesh()) else { return };
    let task = StatusGossip {
        ledger: ledger.clone(),
        cluster: cluster.clone(),
        publisher: ProblemPublisher::new(me.incarnation),
        deployment: DeploymentWatch::default(),
    };
    supervisor.spawn("status gossip", task, |task| Box::pin(task.run()));
}

impl StatusGossip {
    async fn run(&mut self) {
        loop {
            self.update(unix_ms());
            tokio::time::sleep(clock::until_next(INTERVAL)).await;
        }
    }

    fn update(&mut self, now_ms: u64) {
        let attendance = self.cluster.attendance();
        self.cluster.publish(peer_links::KEY, peer_links::published_form(&attendance));
        if let Some(digest) = self.ledger.store().source_digest() {
            self.cluster.publish(configuration_groups::KEY, digest.to_string());
        }
        if let Some(groups) = node_status::configuration_groups(&self.ledger, &*self.cluster, &attendance.view) {
            self.ledger.problems().update(CONFIGURATIONS_DIFFER, self.deployment.update(&groups, now_ms));
        }

        if let Some(value) = self.publisher.update(node_status::problems(&self.ledger, &attendance), now_ms) {
            self.cluster.publish(peer_problems::KEY, value);
        }
    }
}
