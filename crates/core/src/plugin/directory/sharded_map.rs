//! A copy-on-write hash map, for the consumers and credentials of a snapshot.

use std::borrow::Borrow;
use std::hash::{BuildHasher, Hash};

use foldhash::fast::RandomState;

use crate::sharded_table::ShardedTable;

/// A map whose clones share their entries. A change copies only few of them.
#[derive(Clone)]
pub struct ShardedMap<K, V> {
    entries: ShardedTable<(K, V)>,
    hasher: RandomState,
}

impl<K, V> Default for ShardedMap<K, V> {
    fn default() -> Self {
        Self { entries: ShardedTable::default(), hasher: RandomState::default() }
    }
}

impl<K: Hash + Eq, V> ShardedMap<K, V> {
    pub fn get<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.entries.find(self.hasher.hash_one(key), |(found, _)| found.borrow() == key).map(|(_, value)| value)
    }

    /// Returns the values in no particular order.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.entries.iter().map(|(_, value)| value)
    }
}

impl<K: Hash + Eq + Clone, V: Clone> ShardedMap<K, V> {
    /// Inserts a value, and replaces the one that the key had.
    pub fn insert(&mut self, key: K, value: V) {
        match self.entries.find_mut(self.hasher.hash_one(&key), |(found, _)| *found == key) {
            Some(entry) => entry.1 = value,
            None => self.entries.insert((key, value), |(key, _)| self.hasher.hash_one(key)),
        }
    }

    /// Removes the value of a key if `is_removed` returns true for it.
    pub fn remove_if<Q: Hash + Eq + ?Sized>(&mut self, key: &Q, is_removed: impl FnOnce(&V) -> bool)
    where
        K: Borrow<Q>,
    {
        if self.get(key).is_some_and(is_removed) {
            self.entries.remove(self.hasher.hash_one(key), |(found, _)| found.borrow() == key);
        }
    }
}

impl<K: Hash + Eq + Clone, V: Clone> FromIterator<(K, V)> for ShardedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::default();
        entries.into_iter().for_each(|(key, value)| map.insert(key, value));
        map
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;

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
                prop_assert_eq!(map.entries.is_empty(), expected.is_empty());
                prop_assert!((0..40).all(|key| map.get(&key) == expected.get(&key)));
            }
        }
    }
}
