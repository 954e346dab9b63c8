//! The entities of one kind with their indexes.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidegate_base::pace;
use uuid::Uuid;

use crate::catalog::keys::{index_texts, parent_hash, parent_hashes, unique_hash, unique_hashes};
use crate::catalog::search::SearchIndex;
use crate::catalog::stamps::EntityStamps;
use crate::kind::Kind;
use crate::stored::Entity;
use crate::stored::index::{EntitiesByHash, EntitiesById, in_id_order};

/// The argument `key` of a method is the text of a unique key, as `index_text` returns it.
#[derive(Clone, Debug)]
pub(super) struct KindTable {
    pub(super) kind: Kind,
    pub(super) entities: EntitiesById,
    pub(super) stamps: EntityStamps,
    pub(super) by_key: EntitiesByHash,
    pub(super) by_parent: EntitiesByHash,
    pub(super) search: SearchIndex,
    /// Unique keys that several entities have. They occur if several nodes write at the same time.
    pub(super) contested: BTreeSet<String>,
    pub(super) totals: TableTotals,
}

/// Sums over all entities of a table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct TableTotals {
    pub(super) digest: u128,
    pub(super) size: usize,
    pub(super) memory_bytes: usize,
}

impl KindTable {
    /// Creates the table of `entities`. When two have the same id, the later one replaces the earlier one.
    pub(super) fn of(kind: Kind, entities: Vec<Arc<Entity>>) -> Self {
        let entities = in_id_order(entities);
        let mut totals = TableTotals::default();
        let mut search = SearchIndex::default();
        for entity in &entities {
            pace::yield_point();
            totals.add(entity);
            search.insert(entity);
        }

        let mut table = Self {
            kind,
            by_key: EntitiesByHash::of(entities.iter().map(|entity| (entity, unique_hashes(entity)))),
            by_parent: EntitiesByHash::of(entities.iter().map(|entity| (entity, parent_hashes(entity)))),
            search,
            entities: EntitiesById::of(entities.into_iter()),
            stamps: EntityStamps::default(),
            contested: BTreeSet::new(),
            totals,
        };
        let candidates = table.by_key.repeating().flat_map(|entity| index_texts(entity));
        table.contested = candidates.filter(|key| table.is_contested(key)).collect();
        table
    }

    /// Adds an entity whose id is not in the table. Returns the other entities that have one of its unique keys.
    pub(super) fn insert(&mut self, entity: Arc<Entity>) -> Vec<Uuid> {
        let hashes = unique_hashes(&entity);
        let may_have_rivals = hashes.iter().any(|hash| self.by_key.find(*hash).next().is_some());
        self.by_key.insert(&entity, hashes);
        self.by_parent.insert(&entity, parent_hashes(&entity));
        self.search.insert(&entity);
        self.totals.add(&entity);

        let rivals = if may_have_rivals { self.review_keys(&entity) } else { Vec::new() };
        self.entities.insert(entity);
        rivals
    }

    /// Removes an entity. Returns it, and the other entities that have one of its unique keys.
    pub(super) fn remove(&mut self, id: Uuid) -> Option<(Arc<Entity>, Vec<Uuid>)> {
        let entity = self.entities.remove(id)?;
        self.by_key.remove(id, unique_hashes(&entity));
        self.by_parent.remove(id, parent_hashes(&entity));
        self.search.remove(&entity);
        self.totals.subtract(&entity);
        self.stamps.remove(id);

        let rivals = if self.contested.is_empty() { Vec::new() } else { self.review_keys(&entity) };
        Some((entity, rivals))
    }

    /// Returns the entities with a unique key, in ascending order of id.
    pub(super) fn with_key<'t>(&'t self, key: &str) -> impl Iterator<Item = &'t Arc<Entity>> {
        let candidates = self.by_key.find(unique_hash(self.kind, key));
        candidates.filter(move |entity| index_texts(entity).iter().any(|own| own == key))
    }

    /// Returns the entity that owns a unique key: of those that have it, the one with the greatest (stamp, id).
    pub(super) fn owner(&self, key: &str) -> Option<&Arc<Entity>> {
        let rank = |entity: &Entity| (self.stamps.of(entity.id()), entity.id());
        self.with_key(key).max_by(|one, other| rank(one).cmp(&rank(other)))
    }

    /// Returns the entities with ids greater than `after` whose foreign key `field` refers to `parent`.
    pub(super) fn children_of<'t>(
        &'t self,
        field: &'t str,
        parent: Uuid,
        after: Option<Uuid>,
    ) -> impl Iterator<Item = &'t Arc<Entity>> {
        let candidates = self.by_parent.find_after(parent_hash(field, parent), after);
        candidates.filter(move |entity| entity.reference(field) == Some(parent))
    }

    /// Frees the table in small steps.
    pub(super) fn release(self) {
        self.by_key.release();
        self.by_parent.release();
        self.entities.release();
        self.stamps.release();
    }

    fn is_contested(&self, key: &str) -> bool {
        self.with_key(key).nth(1).is_some()
    }

    /// Updates `contested` for the keys of an entity that was added or removed. Returns the others with these keys.
    fn review_keys(&mut self, entity: &Entity) -> Vec<Uuid> {
        let mut rivals = Vec::new();
        for key in index_texts(entity) {
            rivals.extend(self.with_key(&key).map(|other| other.id()).filter(|id| *id != entity.id()));
            if self.is_contested(&key) {
                self.contested.insert(key);
            } else {
                self.contested.remove(&key);
            }
        }
        rivals
    }
}

impl TableTotals {
    fn add(&mut self, entity: &Entity) {
        self.digest = self.digest.wrapping_add(entity.digest());
        self.size += entity.size();
        self.memory_bytes += entity.memory_bytes();
    }

    fn subtract(&mut self, entity: &Entity) {
        self.digest = self.digest.wrapping_sub(entity.digest());
        self.size -= entity.size();
        self.memory_bytes -= entity.memory_bytes();
    }
}
