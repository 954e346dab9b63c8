//! An ordered set whose clones share their entries, so that a view of the catalog copies no index.

use tidegate_base::sorted_index::SortedIndex;

/// All entries have the same tag, so only their values order them.
const TAG: u32 = 0;

#[derive(Clone, Debug)]
pub(super) struct SharedSet<T>(SortedIndex<T>);

impl<T> Default for SharedSet<T> {
    fn default() -> Self {
        Self(SortedIndex::default())
    }
}

impl<T: Clone + Ord> SharedSet<T> {
    pub(super) fn insert(&mut self, value: &T) {
        if self.after(|other| other < value).next() != Some(value) {
            self.0.insert(TAG, value.clone(), |other| other < value);
        }
    }

    pub(super) fn remove(&mut self, value: &T) {
        if self.after(|other| other < value).next() == Some(value) {
            self.0.remove(TAG, |other| other < value, |other| other == value);
        }
    }

    /// Returns the values in ascending order, without the first ones, for which `is_skipped` holds.
    pub(super) fn after(&self, is_skipped: impl Fn(&T) -> bool) -> impl Iterator<Item = &T> {
        self.0.starting_at(TAG, is_skipped).map(|(_, value)| value)
    }

    /// Frees the set in small steps.
    pub(super) fn release(self) {
        self.0.release();
    }
}
