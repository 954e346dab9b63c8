//! The `configuration_hash` of `GET /status`, on a node without a database. It is equal on nodes that have loaded the same
//! document.

use std::sync::{Arc, Mutex};

use aws_lc_rs::digest::{SHA256, digest};
use tidegate_base::lock::Lock;
use tidegate_base::pace;
use tidegate_entity::Entity;
use tidegate_proto::Revision;

use crate::background::VIEWS;
use crate::handles::AdminHandles;

/// Caches the hash of a configuration whose document is unknown, because an earlier release has saved it.
#[derive(Clone, Default)]
pub(crate) struct ConfigurationHash(Arc<Mutex<Option<(Revision, u128)>>>);

impl ConfigurationHash {
    /// Returns 32 hexadecimal digits, all zeros if there are no entities.
    pub(crate) async fn show(&self, handles: &AdminHandles) -> String {
        match handles.ledger.store().source_digest() {
            Some(digest) => digest.to_string(),
            None => format!("{:032x}", self.of_entities(handles).await),
        }
    }

    /// Only the first call for a revision reads the entities, in the background.
    async fn of_entities(&self, handles: &AdminHandles) -> u128 {
        if let Some(hash) = self.cached(handles) {
            return hash;
        }
        let this = self.clone();
        let handles = handles.clone();
        VIEWS.run(move || this.cached(&handles).unwrap_or_else(|| this.compute(&handles))).await.unwrap_or_default()
    }

    fn cached(&self, handles: &AdminHandles) -> Option<u128> {
        let (revision, hash) = (*self.0.locked())?;
        (revision == handles.ledger.read(|catalog| catalog.revision())).then_some(hash)
    }

    fn compute(&self, handles: &AdminHandles) -> u128 {
        let (entities, revision) = handles.ledger.entities();
        let entities = entities.iter().inspect(|_| pace::yield_point()).filter(|entity| !entity.kind().is_history());
        let hash = entities.map(|entity| hash_of(entity)).fold(0, u128::wrapping_add);
        *self.0.locked() = Some((revision, hash));
        hash
    }
}

fn hash_of(entity: &Entity) -> u128 {
    let hash = digest(&SHA256, entity.text().as_bytes());
    hash.as_ref().first_chunk().copied().map_or(0, u128::from_be_bytes)
}
