//! Connects the strict limits of this node (`cluster::core::rights`) with the configuration, the members of the cluster
//! and the board of problems.

mod bequest;
mod config;
mod context;
mod problems;
mod stop;
mod weights;

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::node::strict::bequest::Heir;
use crate::node::strict::context::StrictContext;
use crate::settings::Settings;
use tidegate_cluster::core::view::{Cluster, QueryResponder};
use tidegate_cluster::driver::rights_handle::RightsHandle;
use tidegate_cluster::driver::strict::{StrictConfig, StrictOptions};
use tidegate_limits::counter::Counters;
use tidegate_store::ledger::Ledger;

/// The tasks for strict limits. They exist before the cluster layer, which needs `options` and `responder`.
pub(crate) struct StrictLimits {
    file: PathBuf,
    has_seeds: bool,
    ledger: Arc<Ledger>,
    counters: Arc<Counters>,
    config: watch::Sender<StrictConfig>,
    /// Set by `start`.
    context: Arc<OnceLock<Arc<StrictContext>>>,
}

impl StrictLimits {
    pub fn new(settings: &Settings, ledger: &Arc<Ledger>, counters: &Arc<Counters>) -> StrictLimits {
        StrictLimits {
            file: settings.node.prefix.join("strict.json"),
            has_seeds: !settings.cluster.seeds.is_empty(),
            ledger: ledger.clone(),
            counters: counters.clone(),
            config: watch::Sender::new(None),
            context: Arc::default(),
        }
    }

    pub fn options(&self) -> StrictOptions {
        StrictOptions { file: self.file.clone(), config: self.config.subscribe() }
    }

    /// Returns a responder that takes the bequests of peers, and passes other queries to `others`.
    pub fn responder(&self, others: Arc<dyn QueryResponder>) -> Arc<dyn QueryResponder> {
        Arc::new(Heir::new(self.context.clone(), others))
    }

    /// Starts the tasks, which run until `stop` is cancelled.
    pub fn start(&self, cluster: Arc<dyn Cluster>, rights: RightsHandle, stop: &CancellationToken) {
        let context = Arc::new(StrictContext {
            has_mesh: cluster.view().has_mesh(),
            has_seeds: self.has_seeds,
            ledger: self.ledger.clone(),
            counters: self.counters.clone(),
            cluster,
            rights,
            is_needed: watch::Sender::new(false),
            write_error: std::sync::Mutex::default(),
        });
        if !context.has_database() && context.stored_weights().automatic.is_none() {
            // The configuration is on the same disk as the rights, and shows no earlier use of strict limits.
            context.rights.change(|rights, _| rights.confirm_first_disk());
        }
        let _ = self.context.set(context.clone());
        let sender = self.config.clone();
        tokio::spawn(stop.clone().run_until_cancelled_owned(async move {
            tokio::join!(config::follow(&context, sender), weights::maintain(&context), problems::report(&context));
        }));
    }

    /// Passes the rights on to peers or to the next process. To be called when the proxy is closed, and before the node
    /// leaves the cluster. `is_for_good`: whether an operator has told the node to leave.
    pub async fn stop(&self, is_for_good: bool) {
        if let Some(context) = self.context.get() {
            stop::pass_on(context, is_for_good).await;
        }
    }
}
