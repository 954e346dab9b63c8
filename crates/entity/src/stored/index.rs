//! Indexes of entities. An entry takes 12 bytes: a pointer to the entity, and 32 bits of its key. The key itself is read
//! from the entity, so no index has a copy of it.

use std::hash::{BuildHasher, Hash};
use std::sync::{Arc, LazyLock};

use foldhash::fast::RandomState;
use smallvec::SmallVec;
use tidegate_base::order::Order;
use tidegate_base::pace;
use tidegate_base::sorted_index::SortedIndex;
use uuid::Uuid;

use crate::stored::Entity;

/// Seeded at random, so that nobody can choose keys that have the same hash.
static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::default);

/// The hashes of the keys by which an index finds one entity.
pub type KeyHashes = SmallVec<[u32; 4]>;

/// Entities in ascending order of id. Clones share the entries.
#[derive(Clone, Debug, Default)]
pub struct EntitiesById(SortedIndex<Arc<Entity>>);

/// Entities by the hashes of their keys. Other keys can have the same hash, so callers compare the key of each entity
/// that they find. Clones share the entries.
#[derive(Clone, Debug, Default)]
pub struct EntitiesByHash(SortedIndex<Arc<Entity>>);

/// Returns the hash of a key, for `EntitiesByHash`.
#[inline]
pub fn key_hash_of(key: impl Hash) -> u32 {
    (HASHER.hash_one(key) >> 32) as u32
}

impl EntitiesById {
    /// Creates the index from entities that `in_id_order` has returned.
    pub fn of(entities: impl Iterator<Item = Arc<Entity>>) -> Self {
        Self(entities.map(|entity| (id_tag(entity.id), entity)).collect())
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    #[inline]
    pub fn get(&self, id: Uuid) -> Option<&Arc<Entity>> {
        let (_, found) = self.0.starting_at(id_tag(id), |other| other.id < id).next()?;
        (found.id == id).then_some(found)
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Arc<Entity>> {
        self.0.values()
    }

    /// Returns the entities with ids greater than `after`; with `None`, all.
    pub(crate) fn after(&self, after: Option<Uuid>) -> impl Iterator<Item = &Arc<Entity>> {
        let entries = self.0.starting_at(after.map_or(0, id_tag), move |other| Some(other.id) <= after);
        entries.map(|(_, entity)| entity)
    }

    /// Adds an entity whose id is not in the index.
    pub fn insert(&mut self, entity: Arc<Entity>) {
        let id = entity.id;
        self.0.insert(id_tag(id), entity, |other| other.id < id);
    }

    pub fn remove(&mut self, id: Uuid) -> Option<Arc<Entity>> {
        self.get(id)?;
        self.0.remove(id_tag(id), |other| other.id < id, |other| other.id == id)
    }

    pub(crate) fn release(self) {
        self.0.release();
    }
}

impl EntitiesByHash {
    /// Creates the index from entities that `in_id_order` has returned, each with its hashes.
    pub fn of<'e>(entities: impl Iterator<Item = (&'e Arc<Entity>, KeyHashes)>) -> Self {
        let entries = entities.flat_map(|(entity, hashes)| {
            pace::yield_point();
            distinct(hashes).map(|hash| (hash, Arc::clone(entity)))
        });
        Self(entries.collect())
    }

    /// Returns the entities with a hash, in ascending order of id.
    #[inline]
    pub fn find(&self, hash: u32) -> impl Iterator<Item = &Arc<Entity>> {
        self.0.with_tag(hash)
    }

    /// As `find`, for the ids greater than `after`.
    pub(crate) fn find_after(&self, hash: u32, after: Option<Uuid>) -> impl Iterator<Item = &Arc<Entity>> {
        let entries = self.0.starting_at(hash, move |other| Some(other.id) <= after);
        entries.map_while(move |(other, entity)| (other == hash).then_some(entity))
    }

    /// Returns each entity that has a hash of an entity with a smaller id.
    pub(crate) fn repeating(&self) -> impl Iterator<Item = &Arc<Entity>> {
        let mut previous = None;
        let entries = self.0.starting_at(0, |_| false);
        entries.filter(move |(hash, _)| previous.replace(*hash) == Some(*hash)).map(|(_, entity)| entity)
    }

    pub fn insert(&mut self, entity: &Arc<Entity>, hashes: KeyHashes) {
        for hash in distinct(hashes) {
            self.0.insert(hash, Arc::clone(entity), |other| other.id < entity.id);
        }
    }

    /// Removes an entity that was added with these hashes.
    pub fn remove(&mut self, id: Uuid, hashes: KeyHashes) {
        for hash in distinct(hashes) {
            self.0.remove(hash, |other| other.id < id, |other| other.id == id);
        }
    }

    #[cfg(test)]
    pub(crate) fn entries(&self) -> Vec<(u32, &Entity)> {
        self.0.starting_at(0, |_| false).map(|(hash, entity)| (hash, &**entity)).collect()
    }

    pub(crate) fn release(self) {
        self.0.release();
    }
}

/// Returns entities of one kind in ascending order of id. Of several with the same id, only the last remains.
pub fn in_id_order(entities: Vec<Arc<Entity>>) -> Vec<Arc<Entity>> {
    // Catalogs and local snapshots list them in this order.
    let ascends = |one: &&Arc<Entity>, other: &&Arc<Entity>| {
        pace::yield_point();
        one.id < other.id
    };
    if entities.iter().is_sorted_by(ascends) {
        return entities;
    }

    let mut sorted: Vec<Arc<Entity>> = Vec::with_capacity(entities.len());
    for entity in sorted_by_id(entities.into_iter(), |entity| entity.id) {
        sorted.pop_if(|last| last.id == entity.id);
        sorted.push(entity);
    }
    sorted
}

/// Returns the items by ascending id, and those with the same id in their order.
pub(crate) fn sorted_by_id<T>(items: impl Iterator<Item = T>, id: impl Fn(&T) -> Uuid) -> impl Iterator<Item = T> {
    // A bucket for each first byte, because sorting all items in one step would delay requests.
    let mut buckets: Vec<Vec<(Uuid, T)>> = std::iter::repeat_with(Vec::new).take(256).collect();
    for item in items {
        pace::yield_point();
        let id = id(&item);
        buckets[usize::from(id.as_bytes()[0])].push((id, item));
    }
    buckets.into_iter().flat_map(|mut bucket| {
        bucket.order_by_key(|(id, _)| *id);
        bucket.into_iter().map(|(_, item)| item)
    })
}

/// Returns the beginning of an id, which sorts as the id does.
#[inline]
pub(crate) fn id_tag(id: Uuid) -> u32 {
    id.as_fields().0
}

fn distinct(mut hashes: KeyHashes) -> impl Iterator<Item = u32> {
    hashes.sort_unstable();
    hashes.dedup();
    hashes.into_iter()
}
