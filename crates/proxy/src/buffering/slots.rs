//! Divides the temporary file into slots of equal size, each for one piece of a body.

use std::collections::BTreeSet;
use std::ops::Range;

/// Size in bytes of a slot, and of the pieces in which bodies are held.
pub(super) const PIECE_BYTES: usize = 64 * 1024;
/// Number of released slots whose space is freed together.
const SWEPT_SLOTS: usize = 16;

/// Decides which slot a piece gets. A slot is named by its position in the file.
#[derive(Default)]
pub(super) struct SlotTable {
    /// Size of the file in bytes.
    end: u64,
    /// Size in bytes of the slots that hold a piece.
    pub used_bytes: u64,
    /// Unused slots that still occupy space.
    released: BTreeSet<u64>,
    /// Unused slots that occupy no space.
    vacant: BTreeSet<u64>,
}

impl SlotTable {
    /// Returns an unused slot. The lowest comes first, so that the pieces of a body tend to be adjacent.
    pub(super) fn take(&mut self) -> u64 {
        self.used_bytes += PIECE_BYTES as u64;
        if let Some(slot) = self.released.pop_first().or_else(|| self.vacant.pop_first()) {
            return slot;
        }
        self.end += PIECE_BYTES as u64;
        self.end - PIECE_BYTES as u64
    }

    /// Makes a slot available again. Returns whether `sweep` is due.
    pub(super) fn release(&mut self, slot: u64) -> bool {
        self.used_bytes -= PIECE_BYTES as u64;
        self.released.insert(slot);
        self.released.len() == SWEPT_SLOTS || self.used_bytes == 0
    }

    /// Returns the parts of the file whose space can be freed. That must happen before the next `take`.
    pub(super) fn sweep(&mut self) -> Vec<Range<u64>> {
        let mut parts = Vec::<Range<u64>>::new();
        for slot in std::mem::take(&mut self.released) {
            let end = slot + PIECE_BYTES as u64;
            match parts.last_mut() {
                Some(last) if last.end == slot => last.end = end,
                _ => parts.push(slot..end),
            }
            self.vacant.insert(slot);
        }
        parts
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn no_slot_is_given_twice_or_swept_while_it_is_used(
            steps in prop::collection::vec(prop::option::of(any::<prop::sample::Index>()), 0..300),
        ) {
            let mut table = SlotTable::default();
            let mut taken = Vec::new();
            let mut most = 0;
            for step in steps {
                if let Some(index) = step && !taken.is_empty() {
                    if table.release(taken.swap_remove(index.index(taken.len()))) {
                        prop_assert!(table.sweep().iter().all(|part| !taken.iter().any(|slot| part.contains(slot))));
                    }
                } else {
                    let slot = table.take();
                    prop_assert!(!taken.contains(&slot));
                    taken.push(slot);
                }
                most = most.max(table.used_bytes);
                prop_assert!(table.end == most && table.released.len() < SWEPT_SLOTS);
                prop_assert!(!taken.is_empty() || table.released.is_empty());
            }
        }
    }
}
