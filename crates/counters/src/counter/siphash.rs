//! Hashes a subject with SipHash-1-3 (Aumasson and Bernstein): two ids and an identifier, as if concatenated.
//!
//! Every request with a limit needs one such hash. The `siphasher` crate is slower here, because it needs the input in
//! one piece, which has to be copied together first. The tests compare both.

use uuid::Uuid;

/// Initial state, before the key is applied; constants of the algorithm.
const INITIAL: [u64; 4] = [0x736f_6d65_7073_6575, 0x646f_7261_6e64_6f6d, 0x6c79_6765_6e65_7261, 0x7465_6462_7974_6573];
const WORD_LEN: usize = 8;

/// Returns the hash of `route`, `service` and `identifier`, concatenated.
#[inline]
pub(crate) fn hash(key: &[u8; 16], route: Uuid, service: Uuid, identifier: &[u8]) -> u64 {
    let (low, high) = halves(key);
    let mut state = State([INITIAL[0] ^ low, INITIAL[1] ^ high, INITIAL[2] ^ low, INITIAL[3] ^ high]);
    for id in [route, service] {
        let (low, high) = halves(id.as_bytes());
        state.absorb(low);
        state.absorb(high);
    }
    let (words, rest) = identifier.as_chunks::<WORD_LEN>();
    words.iter().for_each(|word| state.absorb(u64::from_le_bytes(*word)));
    let len = 32 + identifier.len();
    let last = rest.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte));
    state.absorb((len as u64) << 56 | last);
    state.finish()
}

/// Splits 16 bytes into two little-endian words.
fn halves(bytes: &[u8; 16]) -> (u64, u64) {
    let both = u128::from_le_bytes(*bytes);
    (both as u64, (both >> 64) as u64)
}

struct State([u64; 4]);

impl State {
    #[inline]
    fn absorb(&mut self, word: u64) {
        self.0[3] ^= word;
        self.round();
        self.0[0] ^= word;
    }

    #[inline]
    fn finish(mut self) -> u64 {
        self.0[2] ^= 0xff;
        (0..3).for_each(|_| self.round());
        self.0.iter().fold(0, |hash, word| hash ^ word)
    }

    #[inline]
    fn round(&mut self) {
        let [a, b, c, d] = &mut self.0;
        *a = a.wrapping_add(*b);
        *c = c.wrapping_add(*d);
        *b = b.rotate_left(13) ^ *a;
        *d = d.rotate_left(16) ^ *c;
        *a = a.rotate_left(32).wrapping_add(*d);
        *c = c.wrapping_add(*b);
        *d = d.rotate_left(21) ^ *a;
        *b = b.rotate_left(17) ^ *c;
        *c = c.rotate_left(32);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use siphasher::sip::SipHasher13;

    proptest! {
        #[test]
        fn it_equals_siphash_of_the_concatenation(
            key: [u8; 16], ids: [u128; 2], identifier in prop::collection::vec(any::<u8>(), 0..300),
        ) {
            let [route, service] = ids.map(Uuid::from_u128);
            let text = [route.as_bytes(), service.as_bytes(), &identifier[..]].concat();
            prop_assert_eq!(hash(&key, route, service, &identifier), SipHasher13::new_with_key(&key).hash(&text));
        }
    }
}
