//! Publishes the problems and broken links of this node, its routing settings and the digest of its configuration, so that
//! any peer can answer for it. Also logs the death of a peer.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tidegate_admin::node_status;
use tidegate_base::clock::{self, unix_ms};
use tidegate_base::problem_codes::{CONFIGURATIONS_DIFFER, SETTINGS_DIFFER};
use tidegate_base::supervisor::Supervisor;
use tidegate_cluster::core::configuration_groups::{self, DeploymentWatch};
use tidegate_cluster::core::peer_links;
use tidegate_cluster::core::peer_problems::{self, ProblemPublisher};
use tidegate_cluster::core::routing_settings::{self, RoutingSettings};
use tidegate_cluster::core::view::{Cluster, ClusterView, MemberState};
use tidegate_core::plugin::tools::lua_policy::UntrustedLua;
use tidegate_core::router::flavor::{RouteOrder, RouterFlavor};
use tidegate_store::ledger::Ledger;

use crate::settings::general::NodeSettings;

/// Time between two updates. It also bounds the gossip about a problem that comes and goes.
const INTERVAL: Duration = Duration::from_secs(1);

struct StatusGossip {
    ledger: Arc<Ledger>,
    cluster: Arc<dyn Cluster>,
    publisher: ProblemPublisher,
    deployment: DeploymentWatch,
    settings: RoutingSettings,
    /// The ids of the dead peers at the last update.
    dead: BTreeSet<String>,
}

/// Starts the task, unless the node has no mesh.
pub fn start(settings: &NodeSettings, ledger: &Arc<Ledger>, cluster: &Arc<dyn Cluster>, supervisor: &Supervisor) {
    let view = cluster.view();
    let Some(me) = view.nodes.first().filter(|_| view.has_mesh()) else { return };
    let task = StatusGossip {
        ledger: ledger.clone(),
        cluster: cluster.clone(),
        publisher: ProblemPublisher::new(me.incarnation),
        deployment: DeploymentWatch::default(),
        settings: routing_settings_of(settings),
        dead: BTreeSet::new(),
    };
    cluster.publish(routing_settings::KEY, task.settings.published_form());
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
        let difference = self.settings.difference(&attendance.view, self.cluster.published(routing_settings::KEY));
        self.ledger.problems().update(SETTINGS_DIFFER, difference);
        self.log_deaths(&attendance.view);

        if let Some(value) = self.publisher.update(node_status::problems(&self.ledger, &attendance), now_ms) {
            self.cluster.publish(peer_problems::KEY, value);
        }
    }

    fn log_deaths(&mut self, view: &ClusterView) {
        let dead = view.nodes.iter().filter(|node| node.state == MemberState::Dead);
        let dead = BTreeSet::from_iter(dead.map(|node| node.node_id.clone()));
        for peer in dead.difference(&self.dead) {
            tracing::warn!(peer, "peer is dead: it has not left the cluster, and no member reaches it");
        }
        self.dead = dead;
    }
}

/// Settings that describe a node's own network, such as `trusted_ips` and `port_maps`, are left out, because regions may
/// need different values.
fn routing_settings_of(settings: &NodeSettings) -> RoutingSettings {
    let flavor = match (settings.route_order, settings.router_flavor) {
        (RouteOrder::Traditional, _) => "traditional",
        (RouteOrder::ByPriority, RouterFlavor::TraditionalCompatible) => "traditional_compatible",
        (RouteOrder::ByPriority, RouterFlavor::Expressions) => "expressions",
    };
    let lua = match settings.lua.access {
        UntrustedLua::Off => "off",
        UntrustedLua::Sandbox => "sandbox",
        UntrustedLua::On => "on",
    };
    RoutingSettings(vec![("router_flavor", flavor), ("untrusted_lua", lua)])
}
