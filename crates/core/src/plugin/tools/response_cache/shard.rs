//! The entries under one lock, bounded by their total size.
//!
//! A full shard evicts by the second-chance algorithm: the oldest entry is evicted, unless it was used since it was
//! inserted or last spared; then it is spared once and moves to the end. Eviction is not by least recent use, because
//! each hit would then move an entry in a list under the lock.

use std::collections::VecDeque;
use std::sync::Arc;

use foldhash::fast::RandomState;
use hashbrown::HashMap;

use crate::plugin::tools::response_cache::entry::CacheEntry;
use crate::plugin::tools::response_cache::key::CacheKey;

#[derive(Default)]
pub(super) struct CacheShard {
    slots: HashMap<CacheKey, EntrySlot, RandomState>,
    /// The keys in the order in which eviction looks at them, each with the number of its slot. Eviction skips a key
    /// whose entry was removed or replaced: the number is then not that of the current slot.
    pub(super) order: VecDeque<(CacheKey, u64)>,
    /// Total size of the entries in bytes.
    pub(super) bytes: usize,
    /// Number of insertions so far, which is the number of the newest slot.
    inserted: u64,
    /// Number of entries that were removed for others.
    pub(super) evicted: u64,
}

struct EntrySlot {
    entry: Arc<CacheEntry>,
    /// Identifies the slot in `CacheShard::order`.
    number: u64,
    /// Whether the entry was used since it was inserted or last spared from eviction.
    was_used: bool,
}

impl CacheShard {
    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    /// Returns an entry without counting that as a use.
    pub(super) fn peek(&self, key: CacheKey) -> Option<&Arc<CacheEntry>> {
        self.slots.get(&key).map(|slot| &slot.entry)
    }

    /// Returns an entry that `is_valid` accepts, and removes one that it does not.
    pub(super) fn find(&mut self, key: CacheKey, is_valid: impl Fn(&CacheEntry) -> bool) -> Option<Arc<CacheEntry>> {
        let slot = self.slots.get_mut(&key)?;
        if is_valid(&slot.entry) {
            slot.was_used = true;
            return Some(Arc::clone(&slot.entry));
        }
        self.remove(key);
        None
    }

    /// Replaces the entry with this key, and evicts others until all fit into `bytes_max`.
    pub(super) fn insert(&mut self, key: CacheKey, entry: CacheEntry, bytes_max: usize) {
        let bytes = entry.bytes();
        self.remove(key);
        self.shrink_to(bytes_max.saturating_sub(bytes));

        self.inserted += 1;
        self.bytes += bytes;
        self.order.push_back((key, self.inserted));
        self.slots.insert(key, EntrySlot { entry: Arc::new(entry), number: self.inserted, was_used: false });
        if self.order.len() > 2 * self.slots.len() + 64 {
            let slots = &self.slots;
            self.order.retain(|(key, number)| slots.get(key).is_some_and(|slot| slot.number == *number));
        }
    }

    pub(super) fn shrink_to(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max && self.evict() {}
    }

    pub(super) fn remove(&mut self, key: CacheKey) -> Option<Arc<CacheEntry>> {
        let removed = self.slots.remove(&key)?.entry;
        self.bytes -= removed.bytes();
        Some(removed)
    }

    pub(super) fn remove_all(&mut self, is_selected: impl Fn(&CacheEntry) -> bool) {
        for (_, slot) in self.slots.extract_if(|_, slot| is_selected(&slot.entry)) {
            self.bytes -= slot.entry.bytes();
        }
        if self.slots.is_empty() {
            self.slots = HashMap::default();
            self.order = VecDeque::new();
        }
    }

    /// Removes the oldest entry, or spares it if it was used. Returns false if the shard is empty.
    fn evict(&mut self) -> bool {
        let Some((key, number)) = self.order.pop_front() else { return false };
        match self.slots.get_mut(&key).filter(|slot| slot.number == number) {
            Some(slot) if slot.was_used => {
                slot.was_used = false;
                self.order.push_back((key, number));
            }
            Some(_) => {
                self.remove(key);
                self.evicted += 1;
            }
            None => {}
        }
        true
    }
}
