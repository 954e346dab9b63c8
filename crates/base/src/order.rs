//! Stable sorting that is compiled once.
//!
//! The standard library compiles about 12 kB of machine code for each call of its stable sort. These methods sort
//! positions in one shared function instead. They allocate and are slower, so they are not for the request path.

use std::cmp::Ordering;

/// Stable sorting of a slice.
pub trait Order<T> {
    fn order_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    fn order_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.order_by(|one, other| key(one).cmp(&key(other)));
    }
}

impl<T> Order<T> for [T] {
    fn order_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let swaps = swaps(self.len(), &mut |one, other| compare(&self[one], &self[other]));
        for (position, source) in swaps.into_iter().enumerate() {
            self.swap(position, source);
        }
    }
}

/// Returns for each position, in ascending order, the position to swap it with.
#[inline(never)]
fn swaps(len: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    let mut sources: Vec<usize> = (0..len).collect();
    sources.sort_by(|one, other| compare(*one, *other));
    for position in 0..len {
        // An earlier swap may have moved the item away.
        while sources[position] < position {
            sources[position] = sources[sources[position]];
        }
    }
    sources
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn the_order_is_that_of_the_standard_library(mut items: Vec<(u8, u16)>) {
            let mut expected = items.clone();
            expected.sort_by_key(|(key, _)| key % 8);
            items.order_by_key(|(key, _)| key % 8);
            assert_eq!(items, expected);
        }
    }
}
