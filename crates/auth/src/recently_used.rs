//! A map of bounded size that keeps the entries in use.

use std::hash::Hash;
use std::mem;

use foldhash::fast::RandomState;
use hashbrown::HashMap;

/// Entries in two generations. New entries go to the current generation. When it is full, the previous generation is
/// dropped and the current one takes its place. A lookup moves an entry from the previous to the current generation.
pub(crate) struct RecentlyUsed<K, V> {
    /// Values with their weights.
    current: HashMap<K, (V, usize), RandomState>,
    previous: HashMap<K, (V, usize), RandomState>,
    /// Sum of the weights that were added to the current generation.
    weight: usize,
    weight_max: usize,
}

impl<K: Hash + Eq + Copy, V: Clone> RecentlyUsed<K, V> {
    /// `weight_max` is the capacity of each of the two generations, in the unit of the weights.
    pub(crate) fn new(weight_max: usize) -> Self {
        Self { current: HashMap::default(), previous: HashMap::default(), weight: 0, weight_max }
    }

    pub(crate) fn find(&mut self, key: K) -> Option<V> {
        if let Some((value, _)) = self.current.get(&key) {
            return Some(value.clone());
        }
        let (value, weight) = self.previous.remove(&key)?;
        self.insert(key, value.clone(), weight);
        Some(value)
    }

    pub(crate) fn insert(&mut self, key: K, value: V, weight: usize) {
        if self.weight + weight > self.weight_max {
            (self.previous, self.weight) = (mem::take(&mut self.current), 0);
        }
        self.weight += weight;
        self.current.insert(key, (value, weight));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_is_limited_and_entries_in_use_survive() {
        let mut map = RecentlyUsed::new(1_000);
        for number in 0..10_000 {
            map.insert(number, number, 10);
            assert_eq!(map.find(0), Some(0), "{number}");
        }
        assert!(map.current.len() + map.previous.len() <= 200);
        assert_eq!((map.find(1), map.find(9_999)), (None, Some(9_999)));
    }
}
