//! A copy-on-write hash table in shards: a clone shares all shards, and a change copies one of them.
//!
//! A shard has some hundred entries. Rejected: a hash trie. It costs a cache miss per level. A lookup in a shard costs
//! one for the hash tags, which are mostly cached, and one for the entry.

use std::sync::Arc;

use hashbrown::HashTable;

/// Average number of entries per shard from which on the number of shards is doubled.
const SHARD_LEN_MAX: usize = 256;
/// First bit of the hash that selects the shard. Lower bits select the position in the shard, the highest ones are the
/// tag there.
const SHARD_BIT: u32 = 36;

/// Entries by hash; callers pass a function that compares entries.
#[derive(Clone, Debug)]
pub(crate) struct ShardedTable<T> {
    shards: Vec<Arc<HashTable<T>>>,
    len: usize,
}

impl<T> Default for ShardedTable<T> {
    fn default() -> Self {
        ShardedTable { shards: vec![Arc::default()], len: 0 }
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
        let shard = self.shard(hash);
        Arc::make_mut(self.shards.get_mut(shard)?).find_mut(hash, equal)
    }

    /// Inserts an entry that is not in the table yet. `hash_of` returns the hash of an entry.
    pub(crate) fn insert(&mut self, entry: T, hash_of: impl Fn(&T) -> u64) {
        if self.len >= SHARD_LEN_MAX * self.shards.len() {
            self.double_shards(&hash_of);
        }
        self.insert_into_shard(entry, &hash_of);
        self.len += 1;
    }

    pub(crate) fn remove(&mut self, hash: u64, equal: impl FnMut(&T) -> bool) {
        let shard = self.shard(hash);
        if let Some(shard) = self.shards.get_mut(shard)
            && let Ok(entry) = Arc::make_mut(shard).find_entry(hash, equal)
        {
            entry.remove();
            self.len -= 1;
        }
    }

    fn insert_into_shard(&mut self, entry: T, hash_of: &impl Fn(&T) -> u64) {
        let hash = hash_of(&entry);
        let shard = self.shard(hash);
        Arc::make_mut(&mut self.shards[shard]).insert_unique(hash, entry, hash_of);
    }

    fn double_shards(&mut self, hash_of: &impl Fn(&T) -> u64) {
        let twice = self.shards.len() * 2;
        let before = std::mem::replace(&mut self.shards, vec![Arc::default(); twice]);
        for shard in before {
            for entry in Arc::unwrap_or_clone(shard) {
                self.insert_into_shard(entry, hash_of);
            }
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
}
