//! A map that is bounded by the total size of its entries, and knows which entry was used least recently.

use lru::LruCache;
use tidegate_base::memory::MemoryShare;

/// Memory in bytes that an entry needs beside its key and its value: list node, hash table slot and allocator overhead.
const ENTRY_BYTES: usize = 176;

/// A value that owns memory on the heap.
pub trait HeapSize {
    fn heap_bytes(&self) -> usize;
}

pub struct BoundedMap<V> {
    entries: LruCache<Box<[u8]>, V>,
    bytes: usize,
    bytes_max: usize,
    share: Option<MemoryShare>,
}

/// The entry does not fit.
#[derive(Debug, PartialEq, Eq)]
pub struct NoRoom;

impl<V: HeapSize> BoundedMap<V> {
    pub fn new(bytes_max: usize) -> Self {
        Self::within(bytes_max, None)
    }

    /// Creates a map that is also bounded by a share of the memory. When the share shrinks, the next insertion evicts.
    pub fn within(bytes_max: usize, share: Option<MemoryShare>) -> Self {
        Self { entries: LruCache::unbounded(), bytes: 0, bytes_max, share }
    }

    pub fn bytes_max(&self) -> usize {
        self.share.map_or(self.bytes_max, |share| self.bytes_max.min(share.current_bytes()))
    }

    pub fn free_bytes(&self) -> usize {
        self.bytes_max().saturating_sub(self.bytes)
    }

    /// Returns a value and makes it the most recently used one.
    pub fn get(&mut self, key: &[u8]) -> Option<&V> {
        self.entries.get(key)
    }

    pub fn peek(&self, key: &[u8]) -> Option<&V> {
        self.entries.peek(key)
    }

    /// Changes a value and makes it the most recently used one. The caller checks that a larger value fits.
    pub fn change<R>(&mut self, key: &[u8], change: impl FnOnce(&mut V) -> R) -> Option<R> {
        let value = self.entries.get_mut(key)?;
        self.bytes -= value.heap_bytes();
        let result = change(value);
        self.bytes += value.heap_bytes();
        Some(result)
    }

    /// Replaces the value of a key. To make room, evicts the least recently used entries while `may_evict` returns true
    /// for them. The previous value is removed even if the new one does not fit.
    pub fn insert(&mut self, key: &[u8], value: V, mut may_evict: impl FnMut(&V) -> bool) -> Result<(), NoRoom> {
        self.remove(key);
        let bytes = size(key, &value);
        if bytes > self.bytes_max() {
            return Err(NoRoom);
        }
        while bytes > self.free_bytes() {
            if !self.evict_if(&mut may_evict) {
                return Err(NoRoom);
            }
        }
        self.bytes += bytes;
        self.entries.put(key.into(), value);
        Ok(())
    }

    /// Like `insert`, for a cache: any entry may be evicted, and a value larger than the whole map is not kept.
    pub fn put(&mut self, key: &[u8], value: V) {
        let _ = self.insert(key, value, |_| true);
    }

    /// Removes the least recently used entry if `is_evicted` returns true for it. Returns whether it did.
    pub fn evict_if(&mut self, is_evicted: impl FnOnce(&V) -> bool) -> bool {
        let is_evicted = self.entries.peek_lru().is_some_and(|(_, value)| is_evicted(value));
        if is_evicted && let Some((key, value)) = self.entries.pop_lru() {
            self.bytes -= size(&key, &value);
        }
        is_evicted
    }

    pub fn remove(&mut self, key: &[u8]) {
        if let Some(value) = self.entries.pop(key) {
            self.bytes -= size(key, &value);
        }
    }

    /// Moves all entries into a new map, which can be dropped outside of a lock.
    pub fn take(&mut self) -> Self {
        std::mem::replace(self, Self::within(self.bytes_max, self.share))
    }

    /// Returns the entries, the least recently used one first.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &V)> {
        self.entries.iter().rev().map(|(key, value)| (&**key, value))
    }

    /// Returns all values. The caller must not change their sizes.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.entries.iter_mut().map(|(_, value)| value)
    }
}

fn size(key: &[u8], value: &impl HeapSize) -> usize {
    ENTRY_BYTES + key.len() + value.heap_bytes()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    impl HeapSize for usize {
        fn heap_bytes(&self) -> usize {
            *self
        }
    }

    #[test]
    fn the_least_recently_used_entry_is_evicted() {
        let mut map = BoundedMap::new(2 * (ENTRY_BYTES + 11));
        for key in [b"a", b"b"] {
            assert_eq!(map.insert(key, 10_usize, |_| true), Ok(()));
        }
        map.get(b"a");
        assert_eq!(map.insert(b"c", 10, |_| false), Err(NoRoom));
        assert_eq!(map.insert(b"c", 1_000, |_| true), Err(NoRoom));
        assert_eq!(map.insert(b"c", 10, |_| true), Ok(()));
        assert_eq!(map.iter().map(|(key, _)| key).collect::<Vec<_>>(), [b"a", b"c"]);
    }

    #[test]
    fn the_size_is_limited_and_entries_in_use_survive() {
        let mut map = BoundedMap::new(100 * (ENTRY_BYTES + 12));
        for number in 0..10_000_u16 {
            map.put(&number.to_be_bytes(), 10_usize);
            assert_eq!(map.get(&[0, 0]), Some(&10), "{number}");
        }
        assert_eq!(map.iter().count(), 100);
        assert_eq!(map.peek(&[0, 1]), None);
        assert_eq!(map.peek(&9_999_u16.to_be_bytes()), Some(&10));
    }

    proptest! {
        #[test]
        fn the_size_is_that_of_the_entries_and_within_the_bound(steps: Vec<(u8, u8, bool)>) {
            let mut map = BoundedMap::new(1_000);
            for (key, bytes, may_evict) in steps {
                let key = [key % 8];
                match bytes % 4 {
                    0 => map.remove(&key),
                    1 => _ = map.change(&key, |value: &mut usize| *value /= 2),
                    _ => _ = map.insert(&key, usize::from(bytes), |_| may_evict),
                }
                prop_assert_eq!(map.bytes, map.iter().map(|(key, value)| size(key, value)).sum::<usize>());
                prop_assert!(map.bytes <= 1_000);
            }
        }
    }
}
