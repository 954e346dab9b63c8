//! Keeps small maps on the disk and at the peers: sessions, the uses of API keys, credits, purges, and the values of `acme`.
//!
//! Every node has all entries of a map, and copies merge in any order. A map brings its bytes (`file`), its calls
//! (`driver`) and its rule of merging. The `pacer` decides when to save, push and pull, and the `driver` runs these jobs.

pub(super) mod driver;
pub(super) mod file;
pub(super) mod pacer;

use std::sync::Arc;

use futures_util::future::join_all;
use tidegate_base::supervisor::Supervisor;
use tidegate_cluster::core::view::Cluster;

use crate::node::maps::driver::SharedMap;

/// The maps of a node.
pub(super) struct SharedMaps(pub Vec<Arc<dyn SharedMap>>);

impl SharedMaps {
    pub(super) fn start(&self, cluster: &Arc<dyn Cluster>, supervisor: &Supervisor) {
        for map in &self.0 {
            let state = (map.clone(), cluster.clone(), supervisor.stopping());
            supervisor
                .spawn_graceful(map.name(), state, |(map, cluster, stop)| Box::pin(driver::run(map, &**cluster, stop)));
        }
    }

    /// Gives the peers of a stopping node what they lack.
    pub(super) async fn hand_over(&self) {
        join_all(self.0.iter().map(|map| map.hand_over())).await;
    }
}
