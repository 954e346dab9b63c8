//! Keeps small maps on the disk and at the peers: sessions, the uses of API keys, credits, and the values of `acme`.
//!
//! Every node has all entries of a map, and copies merge in any order. A map brings its bytes (`file`), its calls
//! (`driver`) and its rule of merging. The `pacer` decides when to save, push and pull, and the `driver` runs these jobs.

pub(super) mod driver;
pub(super) mod file;
pub(super) mod pacer;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, select_all};
use tidegate_base::problem_codes;
use tidegate_base::problems::ProblemBoard;
use tidegate_base::supervisor::Supervisor;
use tidegate_cluster::core::view::Cluster;
use tokio::time::sleep;

use crate::node::maps::driver::SharedMap;

/// Interval at which the node checks whether the operator has deleted the copy of a damaged file.
const COPY_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The maps of a node; at least one.
#[derive(Clone)]
pub(super) struct SharedMaps(pub Vec<Arc<dyn SharedMap>>);

impl SharedMaps {
    pub(super) fn start(&self, cluster: &Arc<dyn Cluster>, problems: &Arc<ProblemBoard>, supervisor: &Supervisor) {
        for map in &self.0 {
            let state = (map.clone(), cluster.clone(), supervisor.stopping());
            supervisor.spawn_graceful(map.file().name, state, |(map, cluster, stop)| {
                Box::pin(driver::run(map, &**cluster, stop))
            });
        }

        let state = (self.clone(), problems.clone());
        supervisor.spawn("damaged files", state, |(maps, problems)| Box::pin(maps.report_damage(problems)));
    }

    /// Gives the peers of a stopping node what they lack.
    pub(super) async fn hand_over(&self) {
        join_all(self.0.iter().map(|map| map.hand_over())).await;
    }

    async fn report_damage(&self, problems: &ProblemBoard) {
        loop {
            let copies = join_all(self.0.iter().map(|map| map.file().damaged_copy())).await;
            let copies = Vec::from_iter(copies.into_iter().flatten()).join(", ");

            if copies.is_empty() {
                problems.clear(problem_codes::DAMAGED_FILE);
                select_all(self.0.iter().map(|map| Box::pin(map.file().copied.notified()))).await;
            } else {
                let sentence = format!(
                    "this node has replaced a damaged file, and may lack entries that no peer had: check and delete \
                     {copies} in its prefix"
                );
                problems.set(problem_codes::DAMAGED_FILE, sentence);
                sleep(COPY_CHECK_INTERVAL).await;
            }
        }
    }
}
