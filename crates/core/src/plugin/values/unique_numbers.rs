//! Numbers for ids, such as those of requests and traces.
//!
//! A generator is seeded with a random number and repeats only after 2^64 steps, so its numbers are unique; the random
//! seeds make equal numbers of different generators very unlikely. The numbers are predictable and must not be used as
//! secrets. Random numbers of the system would cost more.

use std::cell::Cell;
use std::hash::{BuildHasher, RandomState};

use tidegate_base::random::Random;

/// A SplitMix64 generator with a random seed.
pub struct UniqueNumbers(Cell<u64>);

impl UniqueNumbers {
    pub fn new() -> Self {
        Self(Cell::new(RandomState::new().hash_one(0)))
    }

    #[inline]
    pub fn next(&self) -> u64 {
        let mut random = Random(self.0.get());
        let number = random.next_u64();
        self.0.set(random.0);
        number
    }
}

impl Default for UniqueNumbers {
    fn default() -> Self {
        Self::new()
    }
}

/// Returns a number as 16 hexadecimal digits in lower case.
#[inline]
pub fn hex(number: u64) -> [u8; 16] {
    const EACH_BYTE: u64 = 0x0101_0101_0101_0101;
    let digits = |half: u64| {
        // Moves each group of four bits into a byte of its own.
        let pairs = (half | half << 16) & 0x0000_ffff_0000_ffff;
        let bytes = (pairs | pairs << 8) & 0x00ff_00ff_00ff_00ff;
        let values = (bytes | bytes << 4) & (0x0f * EACH_BYTE);
        let letters = ((values + 6 * EACH_BYTE) >> 4) & EACH_BYTE;
        u128::from(values + u64::from(b'0') * EACH_BYTE + letters * u64::from(b'a' - b'0' - 10))
    };
    (digits(number >> 32) << 64 | digits(number & 0xffff_ffff)).to_be_bytes()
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
