//! Connects the strict limits of this node (`tidegate_limits::rights`) with the configuration, the members of the cluster
//! and the board of problems.

mod bequest;
mod config;
mod context;
mod problems;
mod stop;
mod weights;

use std::sync::{Arc, Mutex};

use tidegate_base::supervisor::Supervisor;
use tidegate_cluster::core::calls::Handlers;
use tidegate_cluster::core::view::Cluster;
use tidegate_cluster::driver::rights_handle::RightsHandle;
use tidegate_cluster::driver::strict::StrictConfig;
use tidegate_limits::counter::Counters;
use tidegate_proto::call::topics::STRICT_BEQUEST;
use tidegate_store::ledger::Ledger;
use tokio::sync::watch;

use crate::node::strict::bequest::Heir;
use crate::node::strict::context::StrictContext;
use crate::settings::Settings;

/// The tasks for strict limits.
pub(crate) struct StrictLimits(Arc<StrictContext>);

/// The rights of this node in the running cluster layer, and the channel by which they get their configuration.
pub(crate) struct NodeRights {
    pub handle: RightsHandle,
    pub config: watch::Sender<StrictConfig>,
}

impl StrictLimits {
    pub fn start(
        settings: &Settings,
        ledger: &Arc<Ledger>,
        counters: &Arc<Counters>,
        cluster: &Arc<dyn Cluster>,
        rights: NodeRights,
        supervisor: &Supervisor,
    ) -> Self {
        let context = Arc::new(StrictContext {
            has_mesh: cluster.view().has_mesh(),
            has_seeds: !settings.cluster.seeds.is_empty(),
            ledger: ledger.clone(),
            counters: counters.clone(),
            cluster: cluster.clone(),
            rights: rights.handle,
            is_needed: watch::Sender::new(false),
            write_error: Mutex::default(),
        });
        if !context.has_database() && context.stored_weights().automatic.is_none() {
            // The configuration is on the same disk as the rights, and shows no earlier use of strict limits.
            context.rights.change(|rights, _| rights.confirm_first_disk());
        }
        let state = (context.clone(), rights.config);
        supervisor.spawn("strict config", state, |(context, sender)| Box::pin(config::follow(context, sender)));
        supervisor.spawn("strict weights", context.clone(), |context| Box::pin(weights::maintain(context)));
        let state = (context.clone(), settings.node.prefix.clone());
        supervisor.spawn("strict problems", state, |(context, prefix)| Box::pin(problems::report(context, prefix)));
        Self(context)
    }

    pub fn add_handlers(&self, handlers: &mut Handlers) {
        let heir = Arc::new(Heir { context: self.0.clone(), incomplete: Mutex::default() });
        handlers.on(STRICT_BEQUEST, &heir, Heir::take);
    }

    /// Passes the rights on to peers or to the next process. To be called when the proxy is closed, and before the node
    /// leaves the cluster.
    pub async fn stop(&self) {
        stop::pass_on(&self.0).await;
    }
}
