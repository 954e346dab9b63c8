//! The entities that a node has in memory, for the readers of a complete configuration.
//!
//! After a restore or an import, nearly all rows equal these entities. A reader replaces each such row by the entity in
//! memory as soon as it has decoded it. So its result takes 8 bytes for an unchanged row, and is no second copy.

use std::sync::Arc;

use tidegate_entity::{Entity, Kind};
use tokio::sync::{Mutex, MutexGuard};
use uuid::Uuid;

type EntityLookup = dyn Fn(Kind, Uuid) -> Option<Arc<Entity>> + Send + Sync;

/// Finds the entities of a catalog. The default has none.
#[derive(Clone, Default)]
pub struct KnownEntities {
    lookup: Option<Arc<EntityLookup>>,
    turn: Arc<Mutex<()>>,
}

impl KnownEntities {
    pub(crate) fn new(lookup: impl Fn(Kind, Uuid) -> Option<Arc<Entity>> + Send + Sync + 'static) -> Self {
        Self { lookup: Some(Arc::new(lookup)), turn: Arc::default() }
    }

    /// Returns the entity in memory if it has the same document, else `entity`.
    pub(crate) fn reuse(&self, entity: Arc<Entity>) -> Arc<Entity> {
        let known = self.lookup.as_ref().and_then(|lookup| lookup(entity.kind(), entity.id()));
        known.filter(|known| has_same_document(Some(known), Some(&entity))).unwrap_or(entity)
    }

    /// Waits until no other reader has the turn. Two readers at once would each hold a copy of all new rows.
    pub(crate) async fn take_turn(&self) -> MutexGuard<'_, ()> {
        self.turn.lock().await
    }
}

/// Whether both entities are missing, or equal but for the order of members, which PostgreSQL does not keep.
pub(crate) fn has_same_document(one: Option<&Arc<Entity>>, other: Option<&Arc<Entity>>) -> bool {
    one == other || one.zip(other).is_some_and(|(one, other)| one.doc() == other.doc())
}
