//! A copy-on-write hash map in shards: a clone shares all shards, and a change copies one of them.
//!
//! Each snapshot has maps of all consumers and credentials. With a plain `HashMap`, a change of one consumer would copy
//! all of them. Rejected: a hash trie. A lookup, which is part of each authenticated request, would take several steps.

use std::borrow::Borrow;
use std::hash::{BuildHasher, Hash};
use std::sync::Arc;

use foldhash::fast::RandomState;
use hashbrown::HashTable;

/// A map whose clones share their entries.
#[derive(Clone)]
pub struct ShardedMap<K, V> {
    /// The number of shards is a power of two, or 0 in an empty map.
    shards: Arc<[Arc<Shard<K, V>>]>,
    len: usize,
    hasher: RandomState,
}

type Shard<K, V> = HashTable<(K, V)>;

impl<K, V> Default for ShardedMap<K, V> {
    fn default() -> Self {
        Self { shards: Arc::default(), len: 0, hasher: RandomState::default() }
    }
}

impl<K: Hash + Eq, V> ShardedMap<K, V> {
    pub fn get<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let hash = self.hasher.hash_one(key);
        let shard = self.shards.get(shard_of(hash, self.shards.len()))?;
        shard.find(hash, |(found, _)| found.borrow() == key).map(|(_, value)| value)
    }
}

impl<K: Hash + Eq + Clone, V: Clone> ShardedMap<K, V> {
    /// Inserts a value, and replaces the one that the key had.
    pub fn insert(&mut self, key: K, value: V) {
        // A change copies the list of shards and one shard. Their lengths are about equal, so that both are short.
        if self.len >= self.shards.len().pow(2) {
            self.split_shards();
        }
        let hash = self.hasher.hash_one(&key);
        let shards = Arc::make_mut(&mut self.shards);
        let position = shard_of(hash, shards.len());
        let shard = Arc::make_mut(&mut shards[position]);
        match shard.find_mut(hash, |(found, _)| *found == key) {
            Some(entry) => entry.1 = value,
            None => {
                shard.insert_unique(hash, (key, value), |(key, _)| self.hasher.hash_one(key));
                self.len += 1;
            }
        }
    }

    /// Removes the value of a key if `is_removed` returns true for it.
    pub fn remove_if<Q: Hash + Eq + ?Sized>(&mut self, key: &Q, is_removed: impl FnOnce(&V) -> bool)
    where
        K: Borrow<Q>,
    {
        if !self.get(key).is_some_and(is_removed) {
            return;
        }
        let hash = self.hasher.hash_one(key);
        let shards = Arc::make_mut(&mut self.shards);
        let position = shard_of(hash, shards.len());
        if let Ok(entry) = Arc::make_mut(&mut shards[position]).find_entry(hash, |(found, _)| found.borrow() == key) {
            entry.remove();
            self.len -= 1;
        }
    }

    /// Doubles the number of shards.
    fn split_shards(&mut self) {
        let count = (self.shards.len() * 2).max(1);
        let hash = |(key, _): &(K, V)| self.hasher.hash_one(key);
        let mut split: Vec<Shard<K, V>> = (0..count).map(|_| HashTable::new()).collect();
        for entry in self.shards.iter().flat_map(|shard| shard.iter()) {
            let hash_of_key = hash(entry);
            split[shard_of(hash_of_key, count)].insert_unique(hash_of_key, entry.clone(), hash);
        }
        self.shards = split.into_iter().map(Arc::new).collect();
    }
}

impl<K: Hash + Eq + Clone, V: Clone> FromIterator<(K, V)> for ShardedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::default();
        entries.into_iter().for_each(|(key, value)| map.insert(key, value));
        map
    }
}

/// Returns the position of the shard for a hash. Within a shard, `HashTable` uses the lowest and the highest bits of
/// the hash, so the shard depends on others.
fn shard_of(hash: u64, count: usize) -> usize {
    (hash >> 32) as usize & count.wrapping_sub(1)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;
    use uuid::Uuid;

    use super::*;

    proptest! {
        #[test]
        fn a_map_and_its_clone_behave_like_hash_maps(
            changes in proptest::collection::vec((0..40_u8, proptest::option::of(any::<u16>())), 0..200),
            cloned_after in 0..200_usize,
        ) {
            let (mut map, mut expected) = (ShardedMap::default(), HashMap::new());
            let mut clone = None;
            for (position, (key, value)) in changes.into_iter().enumerate() {
                if position == cloned_after {
                    clone = Some((map.clone(), expected.clone()));
                }
                match value {
                    Some(value) => {
                        map.insert(key, value);
                        expected.insert(key, value);
                    }
                    None => {
                        map.remove_if(&key, |value| value % 2 == 0);
                        expected.retain(|known, value| *known != key || *value % 2 != 0);
                    }
                }
            }
            for (map, expected) in clone.into_iter().chain([(map, expected)]) {
                prop_assert_eq!(map.len, expected.len());
                prop_assert!((0..40).all(|key| map.get(&key) == expected.get(&key)));
            }
        }
    }

    #[test]
    fn entries_are_distributed_evenly_and_a_change_copies_one_shard() {
        let mut map: ShardedMap<_, _> = (0..10_000).map(|id| (Uuid::from_u128(id), id)).collect();
        assert_eq!(map.shards.len(), 128);
        let longest = map.shards.iter().map(|shard| shard.len()).max().unwrap();
        assert!(longest < 2 * 10_000 / 128, "{longest}");
        let before = map.clone();
        map.insert(Uuid::nil(), 1);
        let copied = map.shards.iter().zip(&*before.shards).filter(|(now, before)| !Arc::ptr_eq(now, before));
        assert_eq!((copied.count(), before.get(&Uuid::nil()), map.get(&Uuid::nil())), (1, Some(&0), Some(&1)));
    }
}
