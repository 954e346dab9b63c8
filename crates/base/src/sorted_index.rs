//! A copy-on-write list that is sorted by a 32-bit tag, for the indexes that have an entry for each customer.
//!
//! An entry takes four bytes more than its value. A hash table leaves up to half of its slots empty, and a B-tree half
//! of its nodes. The tag is a hash of the key, or its beginning, so a search reads only the values that have the tag.
//!
//! The entries are kept in chunks. Clones share them, and a change copies one chunk and the list of chunks.

use std::sync::Arc;

use crate::pace;

/// Maximum number of entries in a chunk. A change moves and may copy this many.
const CHUNK_LEN_MAX: usize = if cfg!(test) { 4 } else { 256 };

/// Values in ascending order of their tags. Several values can have the same tag.
///
/// Callers decide the order among those: the argument `is_before` returns whether a value with the same tag comes before
/// the wanted place.
#[derive(Clone, Debug)]
pub struct SortedIndex<T> {
    /// The tag of each chunk is that of its last entry. No chunk is empty.
    chunks: Arc<Tagged<Arc<Tagged<T>>>>,
    len: usize,
}

/// Two lists of the same length, so that a search reads nothing but tags.
#[derive(Clone, Debug)]
struct Tagged<T> {
    tags: Vec<u32>,
    values: Vec<T>,
}

/// The position of a chunk, and a position in that chunk.
type Place = (usize, usize);

impl<T> Default for SortedIndex<T> {
    fn default() -> Self {
        Self { chunks: Arc::new(Tagged::with_capacity(0)), len: 0 }
    }
}

impl<T> SortedIndex<T> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns all values.
    pub fn values(&self) -> impl DoubleEndedIterator<Item = &T> {
        self.chunks.values.iter().flat_map(|chunk| &chunk.values)
    }

    /// Returns the values with a tag.
    #[inline]
    pub fn with_tag(&self, tag: u32) -> impl Iterator<Item = &T> {
        self.starting_at(tag, |_| false).map_while(move |(other, value)| (other == tag).then_some(value))
    }

    /// Returns the entries from a place to the end, also those with greater tags.
    #[inline]
    pub fn starting_at(&self, tag: u32, is_before: impl Fn(&T) -> bool) -> impl Iterator<Item = (u32, &T)> {
        self.entries_from(self.place(tag, is_before)).map(|(_, tag, value)| (tag, value))
    }

    /// Frees the entries that no clone shares in small steps, so that requests are not delayed.
    pub fn release(self) {
        pace::drop_all(Arc::into_inner(self.chunks).into_iter().flat_map(|chunks| chunks.values));
    }

    /// Returns the place of the first entry that does not come before the wanted one. If there is none, the place is in
    /// the chunk after the last.
    #[inline]
    fn place(&self, tag: u32, is_before: impl Fn(&T) -> bool) -> Place {
        let at = self.chunks.position(tag, |chunk| chunk.values.last().is_some_and(&is_before));
        (at, self.chunks.values.get(at).map_or(0, |chunk| chunk.position(tag, &is_before)))
    }

    #[inline]
    fn entries_from(&self, mut next: Place) -> impl Iterator<Item = (Place, u32, &T)> {
        std::iter::from_fn(move || {
            let (at, offset) = next;
            let chunk = self.chunks.values.get(at)?;
            next = if offset + 1 < chunk.tags.len() { (at, offset + 1) } else { (at + 1, 0) };
            Some(((at, offset), *chunk.tags.get(offset)?, chunk.values.get(offset)?))
        })
    }
}

impl<T: Clone> SortedIndex<T> {
    /// Adds an entry, also if there is an equal one.
    pub fn insert(&mut self, tag: u32, value: T, is_before: impl Fn(&T) -> bool) {
        let (mut at, mut offset) = self.place(tag, is_before);
        let chunks = Arc::make_mut(&mut self.chunks);
        if at == chunks.values.len() {
            match chunks.values.last().filter(|last| last.tags.len() < CHUNK_LEN_MAX) {
                Some(last) => (at, offset) = (at - 1, last.tags.len()),
                None => chunks.insert(at, tag, Arc::new(Tagged::with_capacity(0))),
            }
        }

        let chunk = Arc::make_mut(&mut chunks.values[at]);
        chunk.insert(offset, tag, value);
        let upper_half = (chunk.tags.len() > CHUNK_LEN_MAX).then(|| chunk.split_off(CHUNK_LEN_MAX / 2));
        chunks.tags[at] = chunk.last_tag();
        if let Some(upper_half) = upper_half {
            chunks.insert(at + 1, upper_half.last_tag(), Arc::new(upper_half));
        }
        self.len += 1;
    }

    /// Returns the value at a place, if it has the tag.
    pub fn find_mut(&mut self, tag: u32, is_before: impl Fn(&T) -> bool) -> Option<&mut T> {
        let (at, offset) = self.place(tag, is_before);
        let chunk = Arc::make_mut(Arc::make_mut(&mut self.chunks).values.get_mut(at)?);
        chunk.values.get_mut(offset).filter(|_| chunk.tags.get(offset) == Some(&tag))
    }

    /// Returns all entries. A change of a value must keep the order.
    pub fn entries_mut(&mut self) -> impl Iterator<Item = (u32, &mut T)> {
        let chunks = Arc::make_mut(&mut self.chunks).values.iter_mut().map(Arc::make_mut);
        chunks.flat_map(|chunk| chunk.tags.iter().copied().zip(&mut chunk.values))
    }

    /// Removes the first value with the tag, from a place on, for which `is_wanted` returns true.
    pub fn remove(&mut self, tag: u32, is_before: impl Fn(&T) -> bool, is_wanted: impl Fn(&T) -> bool) -> Option<T> {
        let ((at, offset), ..) = self
            .entries_from(self.place(tag, is_before))
            .take_while(|(_, other, _)| *other == tag)
            .find(|(.., value)| is_wanted(value))?;

        let chunks = Arc::make_mut(&mut self.chunks);
        let chunk = Arc::make_mut(&mut chunks.values[at]);
        let removed = chunk.remove(offset);
        chunks.tags[at] = chunk.last_tag();
        if chunk.tags.is_empty() {
            chunks.remove(at);
        }
        self.len -= 1;
        Some(removed)
    }
}

/// Much faster than single insertions. Values with the same tag keep their order.
impl<T> FromIterator<(u32, T)> for SortedIndex<T> {
    fn from_iter<I: IntoIterator<Item = (u32, T)>>(entries: I) -> Self {
        // A bucket for each first byte, because sorting all entries in one step would delay requests.
        let mut buckets: Vec<Vec<(u32, T)>> = std::iter::repeat_with(Vec::new).take(256).collect();
        for (tag, value) in entries {
            buckets[(tag >> 24) as usize].push((tag, value));
        }
        let len = buckets.iter().map(Vec::len).sum();
        let mut sorted = buckets.into_iter().flat_map(|mut bucket| {
            pace::yield_point();
            bucket.sort_by_key(|(tag, _)| *tag);
            bucket
        });

        let mut chunks = Tagged::with_capacity(usize::div_ceil(len, CHUNK_LEN_MAX));
        for start in (0..len).step_by(CHUNK_LEN_MAX) {
            let mut chunk = Tagged::with_capacity(CHUNK_LEN_MAX.min(len - start));
            for (tag, value) in sorted.by_ref().take(CHUNK_LEN_MAX) {
                chunk.push(tag, value);
            }
            chunks.push(chunk.last_tag(), Arc::new(chunk));
        }
        Self { chunks: Arc::new(chunks), len }
    }
}

impl<T> Tagged<T> {
    fn with_capacity(capacity: usize) -> Self {
        Self { tags: Vec::with_capacity(capacity), values: Vec::with_capacity(capacity) }
    }

    fn last_tag(&self) -> u32 {
        self.tags.last().copied().unwrap_or_default()
    }

    /// Returns the number of entries that come before a place.
    #[inline]
    fn position(&self, tag: u32, is_before: impl Fn(&T) -> bool) -> usize {
        let start = self.tags.partition_point(|other| *other < tag);
        if self.tags.get(start) != Some(&tag) || !is_before(&self.values[start]) {
            return start;
        }
        let end = self.tags.partition_point(|other| *other <= tag);
        start + self.values[start..end].partition_point(is_before)
    }

    fn push(&mut self, tag: u32, value: T) {
        self.tags.push(tag);
        self.values.push(value);
    }

    fn insert(&mut self, at: usize, tag: u32, value: T) {
        // A vector would double its capacity. That of a full chunk is a size that the allocator does not round up.
        let len = self.values.len();
        if len == self.values.capacity() {
            let more = (len / 16 + 1).min(CHUNK_LEN_MAX - len % CHUNK_LEN_MAX);
            self.tags.reserve_exact(more);
            self.values.reserve_exact(more);
        }
        self.tags.insert(at, tag);
        self.values.insert(at, value);
    }

    fn remove(&mut self, at: usize) -> T {
        self.tags.remove(at);
        let removed = self.values.remove(at);
        if self.values.len() < self.values.capacity() / 2 {
            self.shrink();
        }
        removed
    }

    fn split_off(&mut self, at: usize) -> Self {
        let rest = Self { tags: self.tags.split_off(at), values: self.values.split_off(at) };
        self.shrink();
        rest
    }

    fn shrink(&mut self) {
        self.tags.shrink_to_fit();
        self.values.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Few tags, so that the entries with one tag span several chunks.
    fn entry() -> impl Strategy<Value = (u32, u8)> {
        (prop::sample::select(vec![0, 1, 7 << 24, (7 << 24) + 1, u32::MAX]), 0..24_u8)
    }

    fn listed(index: &SortedIndex<u8>) -> Vec<(u32, u8)> {
        index.starting_at(0, |_| false).map(|(tag, value)| (tag, *value)).collect()
    }

    proptest! {
        #[test]
        fn an_index_behaves_like_a_sorted_list_and_its_clones_do_not_change(
            mut model in prop::collection::vec(entry(), 0..40),
            steps in prop::collection::vec((entry(), any::<bool>()), 0..120),
        ) {
            model.sort_by_key(|(_, value)| *value);
            let mut index: SortedIndex<u8> = model.iter().copied().collect();
            model.sort_unstable();

            for ((tag, value), is_inserted) in steps {
                let clone = index.clone();
                let before = model.clone();
                let at = model.partition_point(|other| *other < (tag, value));
                if is_inserted {
                    index.insert(tag, value, |other| *other < value);
                    model.insert(at, (tag, value));
                } else {
                    let expected = (model.get(at) == Some(&(tag, value))).then(|| model.remove(at).1);
                    prop_assert_eq!(index.remove(tag, |other| *other < value, |other| *other == value), expected);
                }

                let next = model.get(at).filter(|(other, _)| *other == tag).map(|(_, value)| *value);
                prop_assert_eq!(index.find_mut(tag, |other| *other < value).copied(), next);
                prop_assert!(index.entries_mut().map(|(tag, value)| (tag, *value)).eq(model.iter().copied()));
                prop_assert_eq!(listed(&clone), before);
                prop_assert_eq!(&listed(&index), &model);
                prop_assert_eq!(index.len(), model.len());
                prop_assert!(index.values().rev().eq(model.iter().rev().map(|(_, value)| value)));
                prop_assert!(index.with_tag(tag).eq(model.iter().filter(|it| it.0 == tag).map(|(_, value)| value)));
                prop_assert_eq!(index.starting_at(tag, |other| *other < value).count(), model.len() - at);
            }
        }
    }
}
