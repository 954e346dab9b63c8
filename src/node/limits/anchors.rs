//! Gives the counters the billing dates that consumers had before their present ones.
//!
//! With a store they are entities. With `database = off` they are a shared map, so that a node which starts with a changed
//! file on an empty disk continues the periods of its peers.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::{self, Write};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use futures_util::stream::BoxStream;
use tidegate_base::clock::unix_ms;
use tidegate_base::lock::Lock;
use tidegate_cluster::core::calls::Handlers;
use tidegate_cluster::core::view::Cluster;
use tidegate_entity::catalog::billing_dates::{has_anchored_plan, replaced_anchors};
use tidegate_entity::{Entity, Kind};
use tidegate_limits::counter::Counters;
use tidegate_limits::counter::consumption::anchors::{AnchorLog, AnchorSightings, BillingAnchor};
use tidegate_proto::call::{Call, topics};
use tidegate_store::ledger::Ledger;
use tokio::sync::watch;

use crate::node::maps::driver::{SharedMap, changes_of};
use crate::node::maps::file::{MapFile, StoredMap, load};
use crate::node::maps::pacer::{MapPace, Sources};

const ANCHORS: Call<(), AnchorSightings> = topics::billing_anchors();
/// Key under which a node publishes the digest of its log.
const DIGEST: &str = "billing_anchors";
const FILE_NAME: &str = "billing-anchors.json";

/// Follows the catalog, for the publisher.
pub(in crate::node) struct NodeAnchors {
    counters: Arc<Counters>,
    /// `None` on a node with a store.
    pub map: Option<Arc<AnchorMap>>,
    /// The digest of the entities that were read last.
    followed: Mutex<u128>,
}

pub(in crate::node) struct AnchorMap {
    counters: Arc<Counters>,
    cluster: Arc<dyn Cluster>,
    file: MapFile,
    log: Mutex<AnchorLog>,
    /// Of `log`; 0 until that has changed.
    digest: watch::Sender<u64>,
    published_digest: AtomicU64,
}

impl NodeAnchors {
    pub(in crate::node) fn open(
        prefix: &Path,
        counters: &Arc<Counters>,
        ledger: &Ledger,
        cluster: &Arc<dyn Cluster>,
        handlers: &mut Handlers,
    ) -> Self {
        let map = (!ledger.store().writable()).then(|| {
            let map = Arc::new(AnchorMap {
                counters: counters.clone(),
                cluster: cluster.clone(),
                file: MapFile::new(prefix, FILE_NAME),
                log: Mutex::default(),
                digest: watch::Sender::new(0),
                published_digest: AtomicU64::new(0),
            });
            load(&*map);
            handlers.on_read(ANCHORS, &map, |map, ()| map.log.locked().sightings().clone());
            map
        });
        Self { counters: counters.clone(), map, followed: Mutex::default() }
    }

    /// Reads the catalog. To be called before each snapshot is published, so that no request has a new anchor alone.
    pub(in crate::node) fn follow(&self, ledger: &Ledger) {
        if let Some(map) = &self.map {
            return map.follow(ledger);
        }

        let changed = ledger.read(|catalog| {
            let digest = catalog.digest(Kind::BILLING_ANCHORS);
            let is_changed = std::mem::replace(&mut *self.followed.locked(), digest) != digest;
            is_changed.then(|| Vec::from_iter(catalog.all(Kind::BILLING_ANCHORS).cloned()))
        });
        let parse = |record: &Arc<Entity>| {
            let rows = replaced_anchors(record).into_iter();
            (record.id(), rows.map(|(until_s, created_s, day)| (until_s, BillingAnchor { created_s, day })).collect())
        };
        if let Some(records) = changed {
            self.counters.anchors().set(records.iter().map(parse).collect());
        }
    }
}

impl AnchorMap {
    fn follow(&self, ledger: &Ledger) {
        let anchor = |it: &Arc<Entity>| (it.id(), BillingAnchor { created_s: it.created_s(), day: it.billing_day() });
        let consumers = ledger.read(|catalog| {
            has_anchored_plan(catalog).then(|| Vec::from_iter(catalog.all(Kind::CONSUMERS).map(anchor)))
        });
        if let Some(consumers) = consumers {
            self.change(|log| log.load(consumers.into_iter(), self.counters.cluster_ms(unix_ms()) / 1_000));
        }
    }

    fn change(&self, change: impl FnOnce(&mut AnchorLog)) {
        let mut log = self.log.locked();
        change(&mut log);
        self.counters.anchors().set(log.replaced());
        self.digest.send_replace(BuildHasherDefault::<DefaultHasher>::new().hash_one(log.sightings()));
    }
}

impl StoredMap for AnchorMap {
    fn file(&self) -> &MapFile {
        &self.file
    }

    fn version(&self) -> u64 {
        *self.digest.borrow()
    }

    fn decode(&self, content: &[u8]) -> bool {
        let Ok(sightings) = serde_json::from_slice(content) else { return false };
        self.change(|log| log.merge(sightings));
        true
    }

    fn encode(&self, file: &mut dyn Write) -> io::Result<()> {
        // A hanging disk must not hold the lock.
        let content = serde_json::to_vec(self.log.locked().sightings())?;
        file.write_all(&content)
    }
}

#[async_trait]
impl SharedMap for AnchorMap {
    fn pace(&self) -> MapPace {
        MapPace::DEFAULT
    }

    fn changes(&self) -> BoxStream<'_, ()> {
        changes_of(self.digest.subscribe())
    }

    fn sources(&self) -> Sources {
        let published = self.cluster.published(DIGEST);
        published.into_iter().filter_map(|(peer, digest)| Some((peer, digest.parse().ok()?))).collect()
    }

    async fn pull(&self, peer: &str) -> bool {
        if self.sources().get(peer) != Some(&self.version()) {
            let Ok(sightings) = self.cluster.call(ANCHORS, peer, &()).await else { return false };
            self.change(|log| log.merge(sightings));
        }
        true
    }

    async fn push(&self) -> bool {
        let digest = self.version();
        if self.published_digest.swap(digest, Ordering::Relaxed) != digest {
            self.cluster.publish(DIGEST, digest.to_string());
        }
        true
    }
}
