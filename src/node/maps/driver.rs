//! The loop of a map: it gives events to the pacer, and runs the jobs that the pacer starts.

use std::sync::Arc;

use async_trait::async_trait;
use futures_util::StreamExt;
use futures_util::future::OptionFuture;
use futures_util::stream::{self, BoxStream, FuturesUnordered};
use tidegate_base::clock::until_next;
use tidegate_cluster::core::view::{Cluster, Member};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::node::maps::file::{StoredMap, save};
use crate::node::maps::pacer::{MapJob, MapPace, MapPacer, Sources};

/// Where a map is kept on this node.
pub(in crate::node) trait MapStorage {
    fn name(&self) -> &'static str;

    /// Returns `None` for a map that is only in memory.
    fn stored(self: Arc<Self>) -> Option<Arc<dyn StoredMap>>;
}

impl<Map: StoredMap + 'static> MapStorage for Map {
    fn name(&self) -> &'static str {
        self.file().name
    }

    fn stored(self: Arc<Self>) -> Option<Arc<dyn StoredMap>> {
        Some(self)
    }
}

/// The calls of a map. A push or a pull that returns false is repeated.
#[async_trait]
pub(in crate::node) trait SharedMap: MapStorage + Send + Sync {
    fn pace(&self) -> MapPace;

    /// Yields when there may be something to save or to push.
    fn changes(&self) -> BoxStream<'_, ()>;

    /// Until this is true, the map is only saved, and has no timer.
    fn is_active(&self) -> bool {
        true
    }

    /// Returns the peers that may have entries which this node lacks.
    fn sources(&self) -> Sources;

    /// Fetches and merges the entries of a source.
    async fn pull(&self, peer: &str) -> bool;

    /// Sends or announces this node's changes to its peers.
    async fn push(&self) -> bool {
        true
    }

    /// Drops old entries, or fetches those that lost calls had. Runs at each tick, with each source in turn.
    async fn repair(&self, _peer: Option<&str>) {}

    /// Sends what the peers lack before the node leaves the cluster.
    async fn hand_over(&self) {}
}

/// Returns the peers that calls reach, each with the number of its process.
pub(in crate::node) fn connected_peers(cluster: &dyn Cluster) -> Sources {
    let connected = cluster.view().nodes.into_iter().skip(1).filter(Member::is_callable);
    connected.map(|peer| (peer.node_id, peer.incarnation)).collect()
}

pub(in crate::node) fn changes_of<T: Send + Sync + 'static>(receiver: watch::Receiver<T>) -> BoxStream<'static, ()> {
    stream::unfold(receiver, |mut receiver| async { Some((receiver.changed().await.ok()?, receiver)) }).fuse().boxed()
}

/// Keeps a map on the disk and at the peers until the node stops, and then saves it.
pub(super) async fn run(map: &Arc<dyn SharedMap>, cluster: &dyn Cluster, stop: &CancellationToken) {
    stop.run_until_cancelled(run_jobs(map, cluster)).await;
    if let Some(stored) = map.clone().stored()
        && let Err(error) = save(stored).await
    {
        tracing::warn!(file = map.name(), %error, "cannot save the last changes before the stop");
    }
}

async fn run_jobs(map: &Arc<dyn SharedMap>, cluster: &dyn Cluster) {
    let mut changes = map.changes();
    let mut members = cluster.member_changes();
    let mut running = FuturesUnordered::new();
    let mut tick_at = None;
    let mut pacer = MapPacer::default();
    pacer.need(MapJob::Save);

    loop {
        let pace = map.pace();
        if tick_at.is_none() && map.is_active() {
            tick_at = Some(Instant::now() + pace.tick);
            pacer.need(MapJob::Push);
            pacer.set_sources(map.sources());
        }

        while let Some(job) = pacer.start_job(&pace, Instant::now()) {
            let repair_peer = if job == MapJob::Repair { pacer.next_repair_peer() } else { None };
            running.push(run_job(map, job, repair_peer));
        }

        tokio::select! {
            Some(()) = changes.next(), if !pacer.is_coalescing() => {
                pacer.need(MapJob::Save);
                if tick_at.is_some() {
                    pacer.need(MapJob::Push);
                }
            }
            () = members.next(), if tick_at.is_some() => {
                pacer.need(MapJob::Push);
                pacer.set_sources(map.sources());
            }
            Some(()) = OptionFuture::from(tick_at.map(sleep_until)) => {
                tick_at = Some(Instant::now() + until_next(pace.tick));
                pacer.need(MapJob::Repair);
                pacer.set_sources(map.sources());
            }
            Some((job, is_done)) = running.next() => {
                pacer.end_job(&job, is_done, &pace, Instant::now());
                if matches!(job, MapJob::Pull(_)) {
                    pacer.set_sources(map.sources());
                }
            }
            Some(()) = OptionFuture::from(pacer.wake_at(&pace).map(sleep_until)) => {}
        }
    }
}

/// Returns the job, and whether it is done.
async fn run_job(map: &Arc<dyn SharedMap>, job: MapJob, repair_peer: Option<String>) -> (MapJob, bool) {
    let is_done = match &job {
        MapJob::Save => match map.clone().stored() {
            Some(stored) => save(stored).await.is_ok(),
            None => true,
        },
        MapJob::Push => map.push().await,
        MapJob::Pull(peer) => map.pull(peer).await,
        MapJob::Repair => {
            map.repair(repair_peer.as_deref()).await;
            true
        }
    };
    (job, is_done)
}
