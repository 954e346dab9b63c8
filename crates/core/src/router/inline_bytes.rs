//! Byte strings as keys of hash table entries; short ones are stored inline.
//!
//! A name or prefix of up to 30 bytes and its value together fill one cache line, so a lookup among many routes costs
//! little more than loading that line. This is not a `SmallVec`, whose length and space for a pointer would take a
//! third of the cache line.

use std::ops::Deref;

/// Maximum length that is stored inline, in bytes.
const INLINE_LEN_MAX: usize = 30;

/// An immutable byte string.
#[derive(Clone, Debug)]
pub(crate) enum InlineBytes {
    Inline { len: u8, bytes: [u8; INLINE_LEN_MAX] },
    Heap(Box<[u8]>),
}

impl InlineBytes {
    pub(crate) fn new(source: &[u8]) -> InlineBytes {
        let mut bytes = [0; INLINE_LEN_MAX];
        match (bytes.get_mut(..source.len()), u8::try_from(source.len())) {
            (Some(target), Ok(len)) => {
                target.copy_from_slice(source);
                InlineBytes::Inline { len, bytes }
            }
            _ => InlineBytes::Heap(source.into()),
        }
    }
}

impl Deref for InlineBytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            InlineBytes::Inline { len, bytes } => bytes.get(..usize::from(*len)).unwrap_or_default(),
            InlineBytes::Heap(bytes) => bytes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_of_all_lengths_are_preserved() {
        let source: Vec<u8> = (0..100).collect();
        for len in 0..=source.len() {
            assert_eq!(*InlineBytes::new(&source[..len]), source[..len]);
        }
        assert_eq!(size_of::<InlineBytes>(), 32);
    }
}
