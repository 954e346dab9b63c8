//! A copy-on-write hash table in shards: a clone shares all shards, and a change copies one of them.
//!
//! Each snapshot has tables of all routes. With a plain table, a change of one entry would
//! copy all of them. A hash trie would cost each request a cache miss per level; a lookup in a shard costs one for the
//! hash tags, which are mostly cached, and one for the entry.

use std::sync::Arc;

use hashbrown::HashTable;

/// Average number of entries per shard below which the number of shards is never doubled.
const SHARD_LEN_MIN: usize = 256;
/// First bit of the hash that selects the shard. Lower bits select the position in the shard, the highest ones are the
/// tag there.
const SHARD_BIT: u32 = 36;

/// Entries by hash; callers pass a function that compares entries.
#[derive(Clone, Debug)]
pub(crate) struct ShardedTable<T> {
    /// Their number is a power of two.
    shards: Arc<[Arc<HashTable<T>>]>,
    len: usize,
}

impl<T> Default for ShardedTable<T> {
    fn default() -> Self {
        ShardedTable { shards: Arc::new([Arc::default()]), len: 0 }
    }
}

impl<T> ShardedTable<T> {
    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn find(&self, hash: u64, equal: impl FnMut(&T) -> bool) -> Option<&T> {
        self.shards.get(self.shard(hash))?.find(hash, equal)
    }

    fn shard(&self, hash: u64) -> usize {
        (hash >> SHARD_BIT) as usize & (self.shards.len() - 1)
    }
}

impl<T: Clone> ShardedTable<T> {
    pub(crate) fn find_mut(&mut self, hash: u64, equal: impl FnMut(&T) -> bool) -> Option<&mut T> {
        self.shard_mut(hash).find_mut(hash, equal)
    }

    /// Inserts an entry that is not in the table yet. `hash_of` returns the hash of an entry.
    pub(crate) fn insert(&mut self, entry: T, hash_of: impl Fn(&T) -> u64) {
        // A change copies the list of shards and one shard. In a large table, both grow equally, so that both are short.
        if self.len >= self.shards.len() * self.shards.len().max(SHARD_LEN_MIN) {
            self.double_shards(&hash_of);
        }
        self.insert_into_shard(entry, &hash_of);
        self.len += 1;
    }

    pub(crate) fn remove(&mut self, hash: u64, equal: impl FnMut(&T) -> bool) {
        if let Ok(entry) = self.shard_mut(hash).find_entry(hash, equal) {
            entry.remove();
            self.len -= 1;
        }
    }

    /// Returns the shard of a hash, after it has copied whatever clones share of it.
    fn shard_mut(&mut self, hash: u64) -> &mut HashTable<T> {
        let shard = self.shard(hash);
        Arc::make_mut(&mut Arc::make_mut(&mut self.shards)[shard])
    }

    fn insert_into_shard(&mut self, entry: T, hash_of: &impl Fn(&T) -> u64) {
        let hash = hash_of(&entry);
        self.shard_mut(hash).insert_unique(hash, entry, hash_of);
    }

    fn double_shards(&mut self, hash_of: &impl Fn(&T) -> u64) {
        let twice = self.shards.len() * 2;
        let before = std::mem::replace(&mut self.shards, vec![Arc::default(); twice].into());
        for entry in before.iter().flat_map(|shard| shard.iter()) {
            self.insert_into_shard(entry.clone(), hash_of);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(value: &u64) -> u64 {
        value.wrapping_mul(0x9E37_79B9_7F4A_7C15)
    }

    #[test]
    fn inserted_entries_are_found_and_clones_change_independently() {
        let mut before = ShardedTable::default();
        (0..5_000).for_each(|value| before.insert(value, hash));
        let mut after = before.clone();
        (0..100).for_each(|value| after.remove(hash(&value), |other| *other == value));
        after.remove(hash(&7), |other| *other == 7);
        let has = |table: &ShardedTable<u64>, value| table.find(hash(&value), |other| *other == value).is_some();
        assert!((0..5_000).all(|value| has(&before, value)) && !has(&before, 5_000));
        assert!((0..5_000).all(|value| has(&after, value) == (value >= 100)));
        assert!(before.shards.len() > 16 && before.len == 5_000 && after.len == 4_900);
    }

    #[test]
    fn entries_are_distributed_evenly_and_a_change_copies_one_shard() {
        let mut table = ShardedTable::default();
        (0..10_000).for_each(|value| table.insert(value, hash));
        assert_eq!(table.shards.len(), 64);
        let longest = table.shards.iter().map(|shard| shard.len()).max();
        assert!(longest < Some(2 * 10_000 / 64), "{longest:?}");
        let before = table.clone();
        table.insert(10_000, hash);
        let copied = table.shards.iter().zip(&*before.shards).filter(|(now, before)| !Arc::ptr_eq(now, before));
        assert_eq!(copied.count(), 1);
    }
}
