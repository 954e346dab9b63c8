//! Hashes the prefixes of a path incrementally, so that a longer prefix costs only a step or two more than the one
//! before.
//!
//! The path is hashed in words of eight bytes, and the state after each word is kept. A prefix that ends within a word
//! adds its last bytes to that state. Hashing each prefix from the start would be slow if routes have prefixes of many
//! lengths. The hash needs no secret key: tables contain only configured strings, so a client cannot fill them with
//! collisions.

use smallvec::SmallVec;

const WORD_LEN: usize = 8;
const INITIAL_STATE: u64 = 0x2545_F491_4F6C_DD1D;
const WORD_MULTIPLIER: u64 = 0x9E37_79B9_7F4A_7C15;
const FINAL_MULTIPLIER: u64 = 0xD6E8_FEB8_6659_FD93;

/// The prefix hashes of one path.
pub(crate) struct PrefixHashes<'p> {
    path: &'p [u8],
    /// The state after each number of whole words.
    states: SmallVec<[u64; 24]>,
}

/// Returns the hash of a byte string.
pub(crate) fn hash(bytes: &[u8]) -> u64 {
    let whole = bytes.len() / WORD_LEN;
    let state = (0..whole).fold(INITIAL_STATE, |state, at| absorb(state, word(bytes, at)));
    finish(state, tail(bytes, bytes.len()), bytes.len())
}

impl<'p> PrefixHashes<'p> {
    pub(crate) fn new(path: &'p [u8]) -> Self {
        let mut states = SmallVec::new();
        states.push(INITIAL_STATE);
        PrefixHashes { path, states }
    }

    /// Returns the hash of the first `len` bytes; the path must have as many.
    pub(crate) fn prefix(&mut self, len: usize) -> u64 {
        let whole = len / WORD_LEN;
        while self.states.len() <= whole {
            let at = self.states.len() - 1;
            self.states.push(absorb(self.states[at], word(self.path, at)));
        }
        finish(self.states[whole], tail(self.path, len), len)
    }
}

fn absorb(state: u64, word: u64) -> u64 {
    multiply_fold(state ^ word, WORD_MULTIPLIER)
}

fn finish(state: u64, tail: u64, len: usize) -> u64 {
    multiply_fold(state ^ tail, FINAL_MULTIPLIER ^ (len as u64))
}

/// Multiplies two numbers and combines both halves of the product.
#[expect(clippy::cast_possible_truncation, reason = "both halves are taken")]
fn multiply_fold(a: u64, b: u64) -> u64 {
    let product = u128::from(a) * u128::from(b);
    product as u64 ^ (product >> 64) as u64
}

/// Returns the eight-byte word at the word position `at`, with zeros after the end.
fn word(bytes: &[u8], at: usize) -> u64 {
    let rest = bytes.get(at * WORD_LEN..).unwrap_or_default();
    if let Some(word) = rest.first_chunk() {
        return u64::from_le_bytes(*word);
    }
    rest.iter().rev().fold(0, |word, &byte| word << 8 | u64::from(byte))
}

/// Returns the bytes between the last whole word and `len`.
fn tail(bytes: &[u8], len: usize) -> u64 {
    match len % WORD_LEN {
        0 => 0,
        rest => word(bytes, len / WORD_LEN) & ((1 << (8 * rest)) - 1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_hashes_like_the_same_bytes_alone() {
        let path = b"/tenant-12345/api/items/and/more/of/the/same";
        for order in [(0..=path.len()).collect::<Vec<_>>(), (0..=path.len()).rev().collect()] {
            let mut hashes = PrefixHashes::new(path);
            for len in order {
                assert_eq!(hashes.prefix(len), hash(&path[..len]), "{len}");
            }
        }
        let mut all: Vec<u64> = (0..=path.len()).map(|len| hash(&path[..len])).collect();
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), path.len() + 1);
    }
}
