//! The parts of a node on which signals and commands act.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tidegate_admin::config_file::ConfigFileLoader;
use tidegate_admin::readiness::Readiness;
use tidegate_cluster::core::view::Cluster;
use tidegate_store::ledger::Ledger;
use tokio_util::sync::CancellationToken;

use crate::node::listener_resources::ListenerResources;
use crate::node::telemetry::Telemetry;

#[derive(Clone)]
pub(in crate::node) struct ReloadTargets {
    pub telemetry: Telemetry,
    pub listeners: ListenerResources,
    pub loader: ConfigFileLoader,
    pub readiness: Arc<Readiness>,
    pub cluster: Arc<dyn Cluster>,
    pub ledger: Arc<Ledger>,
    pub is_proxy_open: Arc<AtomicBool>,
    /// Cancelled when the node begins to stop.
    pub draining: CancellationToken,
}

impl ReloadTargets {
    pub fn reopen_logs(&self) {
        self.telemetry.reopen();
        self.listeners.reopen_logs();
        tracing::info!("the log files were opened again");
    }

    pub fn drain(&self) {
        tracing::info!("draining: requested by the command drain");
        self.readiness.is_drain_requested.store(true, Ordering::Relaxed);
        self.cluster.set_drain_requested(true);
    }
}
