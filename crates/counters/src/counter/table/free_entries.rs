//! Tracks which entries of a table shard are free, with one bit per entry.
//!
//! This is not a stack of free entries, because a stack cannot tell whether a given entry is free.

/// The free entries of one shard; initially all.
#[derive(Debug, Default)]
pub(crate) struct FreeEntries {
    /// One bit per entry, 1 if it is in use. Entries beyond the end are free.
    words: Vec<u64>,
    /// Index of the word at which the next search begins: that of the entry freed or found last.
    search_from: usize,
}

impl FreeEntries {
    pub(crate) fn is_free(&self, entry: u32) -> bool {
        let (word, bit) = position(entry);
        self.words.get(word).is_none_or(|word| word & bit == 0)
    }

    pub(crate) fn allocate(&mut self, entry: u32) {
        let (word, bit) = position(entry);
        if self.words.len() <= word {
            self.words.resize(word + 1, 0);
        }
        self.words[word] |= bit;
    }

    pub(crate) fn release(&mut self, entry: u32) {
        let (word, bit) = position(entry);
        if let Some(word) = self.words.get_mut(word) {
            *word &= !bit;
        }
        self.search_from = word;
    }

    /// Returns a free entry below `entries`. Reads each word at most once, and only one or two unless almost all
    /// entries are in use.
    pub(crate) fn find(&mut self, entries: u32) -> Option<u32> {
        let words = (entries as usize).div_ceil(64);
        let order = (self.search_from..words).chain(0..self.search_from.min(words));
        let free = |word: usize| {
            let taken = self.words.get(word).copied().unwrap_or(0);
            let entry = 64 * word as u32 + taken.trailing_ones();
            (taken != u64::MAX && entry < entries).then_some(entry)
        };
        let found = order.into_iter().find_map(free)?;
        self.search_from = found as usize / 64;
        Some(found)
    }
}

/// Returns the index of an entry's word, and its bit in the word.
fn position(entry: u32) -> (usize, u64) {
    (entry as usize / 64, 1 << (entry % 64))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    proptest! {
        #[test]
        fn free_entries_agree_with_a_set(
            steps in prop::collection::vec((0_u32..150, 0..3), 1..400), entries in 1_u32..150,
        ) {
            let (mut free_entries, mut taken) = (FreeEntries::default(), BTreeSet::new());
            for (entry, action) in steps {
                match action {
                    0 => {
                        free_entries.allocate(entry);
                        taken.insert(entry);
                    }
                    1 => {
                        free_entries.release(entry);
                        taken.remove(&entry);
                    }
                    _ => {
                        let found = free_entries.find(entries);
                        prop_assert!(found.is_none_or(|entry| entry < entries && !taken.contains(&entry)));
                        prop_assert_eq!(found.is_none(), (0..entries).all(|entry| taken.contains(&entry)));
                    }
                }
                prop_assert_eq!(free_entries.is_free(entry), !taken.contains(&entry));
            }
        }
    }
}
