//! Sends the writes that outdate stored responses to the peers, and fetches the purges that this node has missed.
//!
//! The map has no file, because a new process has no stored responses.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt};
use tidegate_base::clock::unix_s;
use tidegate_base::lock::Lock;
use tidegate_base::supervisor::Supervisor;
use tidegate_cluster::core::calls::Handlers;
use tidegate_cluster::core::view::Cluster;
use tidegate_core::plugin::tools::response_cache::ResponseCache;
use tidegate_proto::call::CallError;
use tidegate_proto::call::topics::{MISSED_PURGES, PURGE};
use tidegate_snapshot::live::LiveSnapshot;

use crate::node::maps::driver::{MapStorage, SharedMap, changes_of, connected_peers};
use crate::node::maps::file::StoredMap;
use crate::node::maps::pacer::{MapPace, Sources};
use crate::node::tasks::lost_purges::PeerContacts;

/// Writes are collected for this time after a batch. The first one after a pause is sent at once.
const BATCH_PAUSE: Duration = Duration::from_millis(100);
/// Interval at which a node with stored responses asks one peer for the purges whose calls were lost.
const REPAIR_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of concurrent pulls. After a partition, each peer may have purges of its own.
const PULLS_MAX: usize = 4;

pub(in crate::node) struct PurgeMap {
    cache: Arc<ResponseCache>,
    live: Arc<LiveSnapshot>,
    cluster: Arc<dyn Cluster>,
    supervisor: Supervisor,
    contacts: Mutex<PeerContacts>,
}

impl PurgeMap {
    /// Returns `None` for a node that cannot have peers.
    pub(in crate::node) fn open(
        cache: &Arc<ResponseCache>,
        live: &Arc<LiveSnapshot>,
        cluster: &Arc<dyn Cluster>,
        handlers: &mut Handlers,
        supervisor: &Supervisor,
    ) -> Option<Arc<dyn SharedMap>> {
        if !cluster.view().has_mesh() {
            return None;
        }
        handlers.on_read(PURGE, cache, |cache, record| cache.receive(&record));
        handlers.on_read(MISSED_PURGES, cache, |cache, progress| cache.missed_by(&progress, now_s()));
        Some(Arc::new(Self {
            cache: cache.clone(),
            live: live.clone(),
            cluster: cluster.clone(),
            supervisor: supervisor.clone(),
            contacts: Mutex::default(),
        }))
    }
}

impl MapStorage for PurgeMap {
    fn name(&self) -> &'static str {
        "purges of peers"
    }

    fn stored(self: Arc<Self>) -> Option<Arc<dyn StoredMap>> {
        None
    }
}

#[async_trait]
impl SharedMap for PurgeMap {
    fn pace(&self) -> MapPace {
        MapPace { call_pause: BATCH_PAUSE, tick: REPAIR_INTERVAL, pulls_max: PULLS_MAX, ..MapPace::DEFAULT }
    }

    fn changes(&self) -> BoxStream<'_, ()> {
        stream::select(changes_of(self.cache.writes()), changes_of(self.live.publications())).boxed()
    }

    fn is_active(&self) -> bool {
        self.live.load().is_some_and(|snapshot| snapshot.has_cache)
    }

    fn sources(&self) -> Sources {
        connected_peers(&*self.cluster)
    }

    async fn pull(&self, peer: &str) -> bool {
        match self.cluster.call(MISSED_PURGES, peer, &self.cache.progress(now_s())).await {
            Ok(records) => {
                for record in &records {
                    self.cache.receive(record);
                }
                true
            }
            Err(error) => error == CallError::Unknown,
        }
    }

    /// Does not wait for the answers, so that a far or silent peer delays no batch.
    async fn push(&self) -> bool {
        if let Some(record) = self.cache.take_writes(now_s()) {
            self.supervisor.spawn_once("batch of writes", self.cluster.call_all(PURGE, &record).map(drop).boxed());
        }
        true
    }

    async fn repair(&self, peer: Option<&str>) {
        if self.contacts.locked().observe(self.cluster.view().keeper_peers()) {
            tracing::info!(
                "emptying the response cache: a peer has ended out of contact, so its last purges may be lost"
            );
            self.cache.clear();
        }
        if let Some(peer) = peer.filter(|_| self.cache.occupancy().entries > 0) {
            self.pull(peer).await;
        }
    }

    async fn hand_over(&self) {
        if let Some(record) = self.cache.take_writes(now_s()) {
            self.cluster.call_all(PURGE, &record).await;
        }
    }
}

fn now_s() -> u64 {
    unix_s().unsigned_abs()
}
