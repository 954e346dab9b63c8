//! A copy-on-write hash map, for the directory of a snapshot.

use std::borrow::Borrow;
use std::hash::Hash;
use std::sync::{Arc, LazyLock};

use tidegate_base::pace;
use tidegate_base::sorted_index::SortedIndex;
use tidegate_entity::stored::index::key_hash_of;

/// A map whose clones share their entries. A change copies only few of them.
#[derive(Clone)]
pub struct ShardedMap<K, V>(MapContent<K, V>);

#[derive(Clone)]
enum MapContent<K, V> {
    Own(SortedIndex<(K, V)>),
    /// The entries are made from packed rows when they are first read.
    View(Arc<LazyMap<K, V>>),
}

type LazyMap<K, V> = LazyLock<ShardedMap<K, V>, Box<dyn FnOnce() -> ShardedMap<K, V> + Send>>;

impl<K, V> Default for ShardedMap<K, V> {
    fn default() -> Self {
        Self(MapContent::Own(SortedIndex::default()))
    }
}

impl<K, V> ShardedMap<K, V> {
    /// Creates a map that calls `fill` when it is first read or changed.
    pub(super) fn view(fill: impl FnOnce() -> Self + Send + 'static) -> Self {
        Self(MapContent::View(Arc::new(LazyLock::new(Box::new(fill)))))
    }

    pub(super) fn is_view(&self) -> bool {
        matches!(self.0, MapContent::View(_))
    }

    #[inline]
    fn entries(&self) -> &SortedIndex<(K, V)> {
        let mut map = self;
        loop {
            match &map.0 {
                MapContent::Own(entries) => return entries,
                MapContent::View(filled) => map = filled,
            }
        }
    }
}

impl<K: Hash + Eq, V> ShardedMap<K, V> {
    #[inline]
    pub fn get<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.entries().with_tag(key_hash_of(key)).find(|(found, _)| found.borrow() == key).map(|(_, value)| value)
    }

    /// Returns the values in no particular order.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.entries().values().map(|(_, value)| value)
    }
}

impl<K: Hash + Eq + Clone, V: Clone> ShardedMap<K, V> {
    /// Inserts a value, and replaces the one that the key had.
    pub fn insert(&mut self, key: K, value: V) {
        let hash = key_hash_of(&key);
        self.change(|entries| {
            entries.remove(hash, |_| false, |(found, _)| *found == key);
            entries.insert(hash, (key, value), |_| false);
        });
    }

    /// Inserts entries of which no two have the same key. Into an empty map, this is several times faster than `insert`.
    pub fn insert_distinct(&mut self, entries: Vec<(K, V)>) {
        if self.entries().is_empty() {
            self.0 = MapContent::Own(entries.into_iter().map(|entry| (key_hash_of(&entry.0), entry)).collect());
            return;
        }
        for (key, value) in entries {
            pace::yield_point();
            self.insert(key, value);
        }
    }

    /// Removes the value of a key if `is_removed` returns true for it.
    pub fn remove_if<Q: Hash + Eq + ?Sized>(&mut self, key: &Q, is_removed: impl FnOnce(&V) -> bool)
    where
        K: Borrow<Q>,
    {
        if self.get(key).is_some_and(is_removed) {
            self.change(|entries| _ = entries.remove(key_hash_of(key), |_| false, |(found, _)| found.borrow() == key));
        }
    }

    /// Returns the value of a key. A view is not filled for this: it returns the result of `in_rows`.
    #[inline]
    pub(super) fn find<Q: Hash + Eq + ?Sized>(&self, key: &Q, in_rows: impl FnOnce() -> Option<V>) -> Option<V>
    where
        K: Borrow<Q>,
    {
        if self.is_view() { in_rows() } else { self.get(key).cloned() }
    }

    /// A view becomes a map with entries of its own.
    fn change(&mut self, change: impl FnOnce(&mut SortedIndex<(K, V)>)) {
        if self.is_view() {
            self.0 = MapContent::Own(self.entries().clone());
        }
        if let MapContent::Own(entries) = &mut self.0 {
            change(entries);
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
                prop_assert_eq!(map.entries().is_empty(), expected.is_empty());
                prop_assert!((0..40).all(|key| map.get(&key) == expected.get(&key)));
            }
        }
    }
}
