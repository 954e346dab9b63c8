//! Maps keys to table entries: a hash table with linear probing that is at most half full and has one 32-bit word per
//! position.
//!
//! A word contains the entry's number and 8 bits of the key as a fingerprint, so that a lookup seldom reads a counter
//! other than its own. The index of a million counters fits the CPU caches, and a lookup costs one cache miss, for the
//! counter itself. The counters are not stored in the hash table, because they must keep their address, and a hash
//! table that grows moves its entries.
//!
//! Lookups take no lock. Changes are made under the lock of the table shard. A concurrent lookup may miss a key that
//! exists; the caller then repeats it under the lock. It never returns a wrong entry, because it compares the key in
//! the counter. When the index grows, the smaller versions are kept for lookups in progress, which takes a third more
//! memory.

use std::sync::OnceLock;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Acquire;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::Ordering::Release;

/// Maximum number of entries: an entry's number has 24 bits, and 0 marks a free word.
pub(crate) const ENTRIES_MAX: usize = (1 << 24) - 1;
const ENTRY_MASK: u32 = (1 << 24) - 1;
/// Minimum number of words in the smallest hash table (level), if the index has several. Each level has four times as
/// many words as the one before.
const WORDS_MIN: usize = 1 << 10;
/// Maximum number of levels: the successively larger hash tables through which the index grows.
const LEVELS: usize = 9;

#[derive(Debug)]
pub(crate) struct CounterIndex {
    /// The tables, smallest first; allocated when needed.
    levels: [OnceLock<Box<[AtomicU32]>>; LEVELS],
    /// Index in `levels` of the table in use.
    level: AtomicUsize,
    /// Number of words in the largest level, a power of two.
    words_max: usize,
    /// Index in `levels` of the largest table.
    last_level: usize,
}

impl CounterIndex {
    /// Creates an index for at most `entries` keys.
    pub(crate) fn new(entries: usize) -> CounterIndex {
        let words_max = (2 * entries).next_power_of_two().max(16);
        let mut last_level = 0;
        while last_level + 1 < LEVELS && words_max >> (2 * (last_level + 1)) >= WORDS_MIN {
            last_level += 1;
        }
        CounterIndex { levels: Default::default(), level: AtomicUsize::new(0), words_max, last_level }
    }

    /// Returns the entry of a key. `is_match` compares the key with that of an entry.
    #[inline]
    pub(crate) fn find(&self, key: u64, is_match: impl Fn(u32) -> bool) -> Option<u32> {
        let words = self.levels[self.level.load(Acquire) % LEVELS].get()?;
        let mask = words.len() - 1;
        let mut at = home(key) & mask;
        // At least half of the words are free, except while another thread moves an entry; the bound prevents an
        // endless loop.
        for _ in 0..=mask {
            let word = words[at].load(Acquire);
            if word == 0 {
                return None;
            }
            let entry = (word & ENTRY_MASK) - 1;
            if word >> 24 == fingerprint(key) && is_match(entry) {
                return Some(entry);
            }
            at = (at + 1) & mask;
        }
        None
    }

    /// Switches to a larger level if more than half of the words would be in use with one more key. `len` is the number
    /// of keys, `entries` returns all of them. The caller holds the shard's lock.
    pub(crate) fn reserve(&self, len: usize, entries: impl Iterator<Item = (u32, u64)>) {
        let mut level = self.level.load(Relaxed);
        let fits = |level: usize| 2 * (len + 1) <= self.words(level);
        if self.levels[level].get().is_some() && (fits(level) || level == self.last_level) {
            return;
        }
        while level < self.last_level && !fits(level) {
            level += 1;
        }
        let words = self.levels[level].get_or_init(|| (0..self.words(level)).map(|_| AtomicU32::new(0)).collect());
        for (entry, key) in entries {
            insert_into(words, key, entry);
        }
        self.level.store(level, Release);
    }

    /// Returns the number of words in a level.
    fn words(&self, level: usize) -> usize {
        self.words_max >> (2 * (self.last_level - level))
    }

    /// Adds a key. The caller holds the shard's lock and has called `reserve`.
    pub(crate) fn insert(&self, key: u64, entry: u32) {
        if let Some(words) = self.levels[self.level.load(Relaxed)].get() {
            insert_into(words, key, entry);
        }
    }

    /// Removes a key and moves later words of the probe sequence into the gap, so that lookups do not end there.
    /// `key_of` returns the key of an entry. The caller holds the shard's lock.
    pub(crate) fn remove(&self, key: u64, entry: u32, key_of: impl Fn(u32) -> u64) {
        let Some(words) = self.levels[self.level.load(Relaxed)].get() else { return };
        let mask = words.len() - 1;
        let mut gap = home(key) & mask;
        while words[gap].load(Relaxed) & ENTRY_MASK != entry + 1 {
            if words[gap].load(Relaxed) == 0 {
                return;
            }
            gap = (gap + 1) & mask;
        }
        let mut at = (gap + 1) & mask;
        loop {
            let word = words[at].load(Relaxed);
            if word == 0 {
                break;
            }
            let home = home(key_of((word & ENTRY_MASK) - 1)) & mask;
            // The word may move into the gap unless its home position is after the gap.
            if at.wrapping_sub(home) & mask >= at.wrapping_sub(gap) & mask {
                words[gap].store(word, Release);
                gap = at;
            }
            at = (at + 1) & mask;
        }
        words[gap].store(0, Release);
    }
}

fn insert_into(words: &[AtomicU32], key: u64, entry: u32) {
    let mask = words.len() - 1;
    let mut at = home(key) & mask;
    while words[at].load(Relaxed) != 0 {
        at = (at + 1) & mask;
    }
    words[at].store(fingerprint(key) << 24 | (entry + 1), Release);
}

/// Returns the position at which the search for a key begins, before it is reduced to the table's size. It depends on
/// the low 32 bits of the key; the high bits select the shard.
fn home(key: u64) -> usize {
    key as usize & 0xffff_ffff
}

/// Returns the 8 bits of the key that are stored in its word.
fn fingerprint(key: u64) -> u32 {
    u32::from((key >> 40) as u8)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::HashMap;

    proptest! {
        /// Five home positions for 40 keys, so that probe sequences collide, wrap around the end and are moved by
        /// removals.
        #[test]
        fn the_index_agrees_with_a_hash_map(steps in prop::collection::vec((any::<bool>(), 0..40_u64), 1..400)) {
            let index = CounterIndex::new(20);
            let (mut map, mut keys) = (HashMap::new(), [0_u64; 20]);
            for (add, number) in steps {
                let key = number % 5 + 28 + (number << 40);
                if add && map.len() < 20 && !map.contains_key(&key) {
                    let entry = keys.iter().position(|key| *key == 0).map_or(0, |entry| entry as u32);
                    index.reserve(map.len(), std::iter::empty());
                    keys[entry as usize] = key;
                    index.insert(key, entry);
                    map.insert(key, entry);
                } else if let Some(entry) = map.remove(&key) {
                    index.remove(key, entry, |entry| keys[entry as usize]);
                    keys[entry as usize] = 0;
                }
                for number in 0..40 {
                    let key = number % 5 + 28 + (number << 40);
                    let found = index.find(key, |entry| keys[entry as usize] == key);
                    prop_assert_eq!(found, map.get(&key).copied());
                }
            }
        }
    }

    #[test]
    fn growing_keeps_all_keys() {
        let index = CounterIndex::new(100_000);
        let key = |entry: u32| (u64::from(entry) + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        for entry in 0..100_000 {
            index.reserve(entry as usize, (0..entry).map(|entry| (entry, key(entry))));
            index.insert(key(entry), entry);
        }
        for entry in 0..100_000 {
            assert_eq!(index.find(key(entry), |other| other == entry), Some(entry));
        }
        let words: usize = index.levels.iter().filter_map(OnceLock::get).map(|words| words.len()).sum();
        assert_eq!(words, (1 << 18) + (1 << 16) + (1 << 14) + (1 << 12) + (1 << 10));
    }
}
