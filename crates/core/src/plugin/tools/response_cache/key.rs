//! Keys of stored responses.

use aws_lc_rs::digest::{Context, SHA256};

/// SHA-256 over the properties of a request that select a stored response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CacheKey([u8; 32]);

impl CacheKey {
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Parses 64 hexadecimal digits.
    pub fn parse(text: &str) -> Option<Self> {
        let mut key = [0; 32];
        if text.len() != 2 * key.len() || !text.is_ascii() {
            return None;
        }
        for (byte, at) in key.iter_mut().zip((0..).step_by(2)) {
            *byte = u8::from_str_radix(text.get(at..at + 2)?, 16).ok()?;
        }
        Some(Self(key))
    }

    /// Returns the key as 64 hexadecimal digits.
    pub fn to_hex(self) -> String {
        const DIGITS: &[u8; 16] = b"0123456789abcdef";
        let digits =
            self.0.into_iter().flat_map(|byte| [DIGITS[usize::from(byte >> 4)], DIGITS[usize::from(byte & 15)]]);
        digits.map(char::from).collect()
    }

    /// Returns the index of the key's shard, given the number of shards.
    pub(super) fn shard(self, shards: usize) -> usize {
        usize::from(self.0[0]) % shards
    }
}

/// Computes a key. Each property is hashed with its length, so that different lists of properties cannot have the same
/// input.
pub struct KeyHasher(Context);

impl KeyHasher {
    pub fn add(&mut self, property: &[u8]) {
        self.0.update(&(property.len() as u64).to_le_bytes());
        self.0.update(property);
    }

    pub fn finish(self) -> CacheKey {
        let mut key = [0; 32];
        key.copy_from_slice(self.0.finish().as_ref());
        CacheKey(key)
    }
}

impl Default for KeyHasher {
    fn default() -> Self {
        Self(Context::new(&SHA256))
    }
}
