//! Numbers for ids, such as those of requests and traces.
//!
//! A generator is seeded with a random number and repeats only after 2^64 steps, so its numbers are unique; the random
//! seeds make equal numbers of different generators very unlikely. The numbers are predictable and must not be used as
//! secrets. Random numbers of the system would cost more.

use std::cell::Cell;
use std::hash::{BuildHasher, RandomState};

/// A SplitMix64 generator with a random seed.
pub struct UniqueNumbers(Cell<u64>);

impl UniqueNumbers {
    pub fn new() -> Self {
        Self(Cell::new(RandomState::new().hash_one(0)))
    }

    pub fn next(&self) -> u64 {
        let next = self.0.get().wrapping_add(0x9e37_79b9_7f4a_7c15);
        self.0.set(next);
        let mixed = (next ^ (next >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}

impl Default for UniqueNumbers {
    fn default() -> Self {
        Self::new()
    }
}

/// Returns a number as 16 hexadecimal digits in lower case.
pub fn hex(number: u64) -> [u8; 16] {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    std::array::from_fn(|position| DIGITS[(number >> (60 - 4 * position) & 15) as usize])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generators_have_different_seeds() {
        assert_ne!(UniqueNumbers::new().next(), UniqueNumbers::new().next());
    }

    #[test]
    fn digits_are_those_of_the_standard_library() {
        for number in [0, 1, 0x0123_4567_89ab_cdef, u64::MAX] {
            assert_eq!(str::from_utf8(&hex(number)), Ok(format!("{number:016x}").as_str()));
        }
    }
}
