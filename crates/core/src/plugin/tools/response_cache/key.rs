//! Keys of stored responses.

use aws_lc_rs::digest::{SHA256, digest};
use http::HeaderValue;

/// Minimum length in bytes of a property that is replaced by its hash. Shorter ones have their length in one byte.
const LONG_PROPERTY_BYTES: usize = 255;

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
        self.digits().into_iter().map(char::from).collect()
    }

    /// Returns the digits of `to_hex` as the value of a header.
    pub fn to_header(self) -> HeaderValue {
        HeaderValue::from_bytes(&self.digits()).unwrap_or(HeaderValue::from_static(""))
    }

    /// Returns the index of the key's shard, given the number of shards.
    pub(super) fn shard(self, shards: usize) -> usize {
        usize::from(self.0[0]) % shards
    }

    /// Returns 64 bits of the key.
    pub(super) fn bits(self) -> u64 {
        self.0.last_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
    }

    fn digits(self) -> [u8; 64] {
        const DIGITS: &[u8; 16] = b"0123456789abcdef";
        let mut digits = [0; 64];
        for (pair, byte) in digits.as_chunks_mut().0.iter_mut().zip(self.0) {
            *pair = [DIGITS[usize::from(byte >> 4)], DIGITS[usize::from(byte & 15)]];
        }
        digits
    }
}

impl From<[u8; 32]> for CacheKey {
    fn from(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }
}

impl From<CacheKey> for [u8; 32] {
    fn from(key: CacheKey) -> Self {
        key.0
    }
}

/// Computes a key. Each property is hashed with its length, so that different lists of properties cannot have the same
/// input. The input is collected first, because most properties are shorter than a call of the hash function is worth.
pub struct KeyHasher(Vec<u8>);

impl KeyHasher {
    pub fn add(&mut self, property: &[u8]) {
        self.0.push(property.len().min(LONG_PROPERTY_BYTES) as u8);
        match property.len() {
            0 => {}
            1..LONG_PROPERTY_BYTES => self.0.extend_from_slice(property),
            _ => self.add_hash(property),
        }
    }

    pub fn finish(self) -> CacheKey {
        let mut key = [0; 32];
        key.copy_from_slice(digest(&SHA256, &self.0).as_ref());
        CacheKey(key)
    }

    #[cold]
    fn add_hash(&mut self, property: &[u8]) {
        self.0.extend_from_slice(digest(&SHA256, property).as_ref());
    }
}

impl Default for KeyHasher {
    fn default() -> Self {
        Self(Vec::with_capacity(512))
    }
}
