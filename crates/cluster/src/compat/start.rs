//! The released ways to start a cluster, whose signatures name the snapshot.

use std::io;
use std::sync::Arc;

use tidegate_base::supervisor::Supervisor;
use tidegate_proto::frame::Span;
use tidegate_snapshot::live::LiveSnapshot;
use tokio::sync::broadcast;

use crate::core::replica_storage::ReplicaStorage;
use crate::core::view::Cluster;
use crate::driver::escrow_handle::EscrowHandle;
use crate::driver::{DriverOptions, spawn};

pub type ClusterOptions = DriverOptions<LiveSnapshot>;

/// Like `spawn`, with a supervisor of its own.
pub async fn start(
    options: ClusterOptions,
    storage: Arc<dyn ReplicaStorage>,
    spans: broadcast::Receiver<Arc<Span>>,
) -> io::Result<Arc<dyn Cluster>> {
    let supervisor = Supervisor::new(storage.problems());
    spawn(options, storage, spans, &supervisor).map(|(cluster, _)| cluster)
}

/// See `spawn`.
pub fn start_with_rights(
    options: ClusterOptions,
    storage: Arc<dyn ReplicaStorage>,
    spans: broadcast::Receiver<Arc<Span>>,
    supervisor: &Supervisor,
) -> io::Result<(Arc<dyn Cluster>, EscrowHandle)> {
    spawn(options, storage, spans, supervisor)
}
