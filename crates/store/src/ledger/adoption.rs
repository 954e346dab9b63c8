//! Adopts the complete configuration of a peer. Its records are compared with this node's entities as they arrive, so
//! that only those that differ take memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use tidegate_base::pace;
use tidegate_cluster::core::replica_storage::Adoption;
use tidegate_entity::Entity;
use tidegate_proto::VersionVector;
use tidegate_proto::frame::EntityRecord;

use crate::ledger::catalog_state::{CatalogState, WriteMode};
use crate::ledger::replicate::run_sized;
use crate::ledger::{Ledger, spans};
use crate::{StoreContents, StoreError};

/// The ids of the records that are not newer than this node's, by kind. They arrive in ascending order.
type KnownIds = BTreeMap<String, Vec<[u8; 16]>>;

/// The adoption by a node with a shared database.
struct ReplacingAdoption {
    ledger: Arc<Ledger>,
    /// `None` if the catalog has reached the revision of the peer meanwhile.
    entities: Option<Vec<Arc<Entity>>>,
}

/// The adoption in multi-leader replication.
struct MergingAdoption {
    ledger: Arc<Ledger>,
    known: KnownIds,
}

impl Ledger {
    /// Applies the complete contents of a peer. With a shared database they replace the catalog's if `vector` is ahead;
    /// with multi-leader replication they are merged record by record. Returns this node's version vector afterwards.
    pub async fn adopt(&self, vector: VersionVector, records: Vec<EntityRecord>) -> Result<VersionVector, StoreError> {
        if self.state.read(CatalogState::is_single_leader) {
            self.replace_contents(vector, Vec::new(), records).await
        } else {
            self.merge_contents(vector, KnownIds::new(), records).await
        }
    }

    /// Like `adopt`, for records that arrive in parts.
    pub fn begin_adoption(self: &Arc<Self>) -> Box<dyn Adoption> {
        let ledger = self.clone();
        if self.state.read(CatalogState::is_single_leader) {
            Box::new(ReplacingAdoption { ledger, entities: Some(Vec::new()) })
        } else {
            Box::new(MergingAdoption { ledger, known: KnownIds::new() })
        }
    }

    /// The contents of the peer consist of `entities` and `records`.
    async fn replace_contents(
        &self,
        vector: VersionVector,
        mut entities: Vec<Arc<Entity>>,
        records: Vec<EntityRecord>,
    ) -> Result<VersionVector, StoreError> {
        let revision = vector.revision();
        if revision > self.revision() {
            let state = self.state.clone();
            let known = self.known.clone();
            let replace = move || {
                entities.extend(decode(records).map(|entity| known.reuse(entity)));
                state.apply_if_newer(state.prepare(StoreContents { revision, entities, ..StoreContents::default() }))
            };
            run_sized(usize::MAX, replace).await?;
        }
        Ok(self.vector())
    }

    /// The contents of the peer consist of `known` and `records`.
    async fn merge_contents(
        &self,
        vector: VersionVector,
        known: KnownIds,
        mut records: Vec<EntityRecord>,
    ) -> Result<VersionVector, StoreError> {
        let now_ms = self.peers.cluster_ms();
        let plugins = self.document_check();
        let valid = move || {
            records.retain(|record| spans::is_valid(record, plugins.as_ref()));
            records
        };
        let records = run_sized(usize::MAX, valid).await?;

        let is_known = |kind: &str, id: &[u8; 16]| known.get(kind).is_some_and(|ids| ids.binary_search(id).is_ok());
        self.merge_changes(|merge, _| Some(merge.remote_contents(&vector, &records, &is_known, now_ms))).await
    }
}

impl Adoption for ReplacingAdoption {
    fn absorb<'a>(
        &'a mut self,
        vector: &'a VersionVector,
        records: Vec<EntityRecord>,
    ) -> BoxFuture<'a, Vec<EntityRecord>> {
        Box::pin(async move {
            // A read of the database has precedence, because it has to follow this adoption anyway.
            drop(self.ledger.known.take_turn().await);
            self.entities.take_if(|_| vector.revision() <= self.ledger.revision());
            let Some(entities) = &mut self.entities else { return Vec::new() };

            // The records of a shared database have no timestamps. Any other is left to the checks of the caller.
            let (unstamped, stamped): (Vec<_>, Vec<_>) = records.into_iter().partition(|record| record.time == 0);
            let known = self.ledger.known.clone();
            let reused = move || Vec::from_iter(decode(unstamped).map(|entity| known.reuse(entity)));
            match pace::run_in_background(reused).await {
                Ok(reused) => entities.extend(reused),
                Err(_) => self.entities = None,
            }
            stamped
        })
    }

    fn finish(
        self: Box<Self>,
        vector: VersionVector,
        records: Vec<EntityRecord>,
    ) -> BoxFuture<'static, Result<VersionVector, String>> {
        let Self { ledger, entities } = *self;
        Box::pin(async move {
            let Some(entities) = entities else { return Ok(ledger.vector()) };
            ledger.replace_contents(vector, entities, records).await.map_err(|error| error.to_string())
        })
    }
}

impl Adoption for MergingAdoption {
    fn absorb<'a>(
        &'a mut self,
        _: &'a VersionVector,
        mut records: Vec<EntityRecord>,
    ) -> BoxFuture<'a, Vec<EntityRecord>> {
        self.ledger.state.read(|state| {
            let WriteMode::MultiLeader(merge) = &state.write_mode else { return };
            for record in records.extract_if(.., |record| !merge.needs(record)) {
                self.known.entry(record.kind).or_default().push(record.id);
            }
        });
        Box::pin(async { records })
    }

    fn finish(
        self: Box<Self>,
        vector: VersionVector,
        records: Vec<EntityRecord>,
    ) -> BoxFuture<'static, Result<VersionVector, String>> {
        let Self { ledger, known } = *self;
        Box::pin(async move { ledger.merge_contents(vector, known, records).await.map_err(|error| error.to_string()) })
    }
}

/// Returns the entities of the records of a shared database.
fn decode(records: Vec<EntityRecord>) -> impl Iterator<Item = Arc<Entity>> {
    records.into_iter().filter_map(|record| {
        pace::yield_point();
        spans::decode_record(0, &record)?.change.entity
    })
}
