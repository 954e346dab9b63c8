//! The released ways to start a cluster. `tidegate-cluster` has them only with its feature `snapshot`, which would tie
//! the wings together in each build of the program.

use std::io;
use std::sync::Arc;

use tidegate_base::supervisor::Supervisor;
use tidegate_cluster::core::replica_storage::ReplicaStorage;
use tidegate_cluster::core::view::Cluster;
use tidegate_cluster::driver::escrow_handle::EscrowHandle;
use tidegate_cluster::driver::{DriverOptions, spawn};
use tidegate_proto::frame::Span;
use tidegate_snapshot::live::LiveSnapshot;
use tokio::sync::broadcast;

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
