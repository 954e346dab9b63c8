//! XXH32 with the seed 0: the hash function of Kong's consistent hashing. With another function, a client would reach
//! another target than with Kong.

/// The constants of the algorithm.
const PRIMES: [u32; 5] = [2_654_435_761, 2_246_822_519, 3_266_489_917, 668_265_263, 374_761_393];

/// Returns the hash of `bytes`.
pub fn xxhash32(bytes: &[u8]) -> u32 {
    let [p1, p2, p3, p4, p5] = PRIMES;
    let (blocks, rest) = bytes.as_chunks::<16>();
    let mut hash = if blocks.is_empty() { p5 } else { hash_of_blocks(blocks) };
    hash = hash.wrapping_add(bytes.len() as u32);
    let (words, tail) = rest.as_chunks::<4>();
    for word in words {
        hash = hash.wrapping_add(u32::from_le_bytes(*word).wrapping_mul(p3)).rotate_left(17).wrapping_mul(p4);
    }
    for byte in tail {
        hash = hash.wrapping_add(u32::from(*byte).wrapping_mul(p5)).rotate_left(11).wrapping_mul(p1);
    }
    hash = (hash ^ (hash >> 15)).wrapping_mul(p2);
    hash = (hash ^ (hash >> 13)).wrapping_mul(p3);
    hash ^ (hash >> 16)
}

/// Returns the hash of the blocks, which the remaining bytes are then added to.
fn hash_of_blocks(blocks: &[[u8; 16]]) -> u32 {
    let [p1, p2, ..] = PRIMES;
    let mut lanes = [p1.wrapping_add(p2), p2, 0, 0_u32.wrapping_sub(p1)];
    for block in blocks {
        for (lane, word) in lanes.iter_mut().zip(block.as_chunks::<4>().0) {
            *lane = lane.wrapping_add(u32::from_le_bytes(*word).wrapping_mul(p2)).rotate_left(13).wrapping_mul(p1);
        }
    }
    let rotations = [1, 7, 12, 18];
    lanes.iter().zip(rotations).fold(0, |sum, (lane, rotation)| sum.wrapping_add(lane.rotate_left(rotation)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_equal_the_published_test_values() {
        let table = [
            ("", 0x02cc_5d05),
            ("a", 0x550d_7456),
            ("abc", 0x32d1_53ff),
            ("Nobody inspects the spammish repetition", 0xe229_3b2f),
        ];
        for (text, hash) in table {
            assert_eq!(xxhash32(text.as_bytes()), hash, "{text}");
        }
    }
}
