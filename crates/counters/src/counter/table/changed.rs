//! The entries of the table that have changed since a reader last took them, with one bit for each entry.
//!
//! A second level has one bit for each word of the first, so the reader finds the changes without reading all words.
//! Not a queue, because a queue could overflow while its reader is busy or has no bandwidth to send.

use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicU64, AtomicUsize};

/// A lock-free set of changed table entries. Any thread may insert; only one thread may call `take`.
#[derive(Debug)]
pub(crate) struct ChangedEntries {
    words: Box<[AtomicU64]>,
    /// One bit for each of `words`, which is set after that word has become non-zero.
    summary: Box<[AtomicU64]>,
    /// The index in `summary` at which the next call of `take` begins, so that no entry starves.
    next: AtomicUsize,
}

impl ChangedEntries {
    pub(crate) fn new(entries: usize) -> Self {
        let zeros = |len: usize| (0..len).map(|_| AtomicU64::new(0)).collect();
        let words = entries.div_ceil(64);
        Self { words: zeros(words), summary: zeros(words.div_ceil(64)), next: AtomicUsize::new(0) }
    }

    pub(crate) fn insert(&self, entry: usize) {
        let word = entry / 64;
        if self.words[word].fetch_or(1 << (entry % 64), SeqCst) == 0 {
            self.summary[word / 64].fetch_or(1 << (word % 64), SeqCst);
        }
    }

    pub(crate) fn contains(&self, entry: usize) -> bool {
        self.words[entry / 64].load(SeqCst) & 1 << (entry % 64) != 0
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.summary.iter().all(|word| word.load(SeqCst) == 0)
    }

    /// Removes entries from the set and passes them to `visit`, until `visit` returns `false`. The rest of the current
    /// word, up to 63 entries, is still visited after that.
    pub(crate) fn take(&self, mut visit: impl FnMut(usize) -> bool) {
        let first = self.next.load(Relaxed);
        for at in (first..self.summary.len()).chain(0..first) {
            for word_bit in set_bits(self.summary[at].load(SeqCst)) {
                self.summary[at].fetch_and(!(1 << word_bit), SeqCst);
                let word = 64 * at + word_bit;

                let mut has_room = true;
                for bit in set_bits(self.words[word].swap(0, SeqCst)) {
                    has_room &= visit(64 * word + bit);
                }
                if !has_room {
                    return self.next.store((at + 1) % self.summary.len(), Relaxed);
                }
            }
        }
    }
}

/// Returns the positions of the bits that are 1.
fn set_bits(mut word: u64) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let position = (word != 0).then(|| word.trailing_zeros() as usize)?;
        word &= word - 1;
        Some(position)
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn each_entry_is_taken_once_whatever_the_room(
            entries in prop::collection::btree_set(0..20_000_usize, 0..300), room in 1..400_usize,
        ) {
            let changed = ChangedEntries::new(20_000);
            for entry in entries.iter().chain(&entries) {
                changed.insert(*entry);
            }

            let mut taken = Vec::new();
            while !changed.is_empty() {
                let before = taken.len();
                changed.take(|entry| {
                    taken.push(entry);
                    taken.len() - before < room
                });
                prop_assert!(taken.len() - before < room + 64);
            }
            prop_assert_eq!(taken.len(), entries.len());
            prop_assert_eq!(BTreeSet::from_iter(taken), entries);
        }
    }
}
