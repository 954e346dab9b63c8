//! The parts of a node that the Admin API reads and changes.

pub mod audit_log;
pub(super) mod node_answers;
pub mod node_queries;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use tidegate_cluster::core::view::Cluster;
use tidegate_core::plugin::tools::exchange_metrics::ExchangeMetrics;
use tidegate_core::plugin::tools::queue_totals::QueueDirectory;
use tidegate_core::plugin::tools::response_cache::ResponseCache;
use tidegate_core::traffic::Traffic;
use tidegate_entity::Kind;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_snapshot::live::LiveSnapshot;
use tidegate_store::ledger::Ledger;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::handles::node_queries::NodeQueries;

/// Shared parts of the node, which the Admin API and the status listener use.
#[derive(Clone)]
pub struct AdminHandles {
    /// The catalog of all entities, with the store behind it.
    pub ledger: Arc<Ledger>,
    /// The configuration that the proxy currently uses.
    pub live: Arc<LiveSnapshot>,
    /// Whether the ports of the proxy have been opened.
    pub is_proxy_open: Arc<AtomicBool>,
    /// Declarations of the enabled plugins.
    pub plugins: Plugins,
    /// Counts of the proxy's connections and requests.
    pub traffic: Arc<Traffic>,
    /// Metrics that the plugin `prometheus` collects.
    pub exchange_metrics: Arc<ExchangeMetrics>,
    /// The queues of plugins that deliver logs and traces.
    pub plugin_queues: Arc<QueueDirectory>,
    /// Data of this node that other nodes can ask for.
    pub queries: Arc<NodeQueries>,
    /// The members of the cluster and their state.
    pub cluster: Arc<dyn Cluster>,
    /// The responses that the plugin `proxy-cache` has stored.
    pub response_cache: Arc<ResponseCache>,
    /// Cancelled by `POST /cluster/leave`. The node then drains, leaves the cluster and exits.
    pub leave: CancellationToken,
    /// Cancelled when the node begins to stop. It then reports that it drains, which cannot be undone.
    pub draining: CancellationToken,
    pub log_level: Arc<dyn LogLevel>,
}

/// The level of the error log, which can be changed at runtime. The level names are Kong's: `debug`, `info`, `notice`,
/// `warn`, `error`, `crit`, `alert` and `emerg`.
pub trait LogLevel: Send + Sync {
    fn current(&self) -> String;
    /// Changes the level. The configured level is restored after `hold`.
    fn set(&self, level: &str, hold: Duration);
}

impl AdminHandles {
    /// Whether this node has the entity.
    pub(crate) fn has_entity(&self, kind: Kind, id: Uuid) -> bool {
        self.ledger.read(|catalog| catalog.get(kind, id).is_some())
    }
}
