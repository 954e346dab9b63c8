//! XXH32 with the seed 0: the hash function of Kong's consistent hashing. With another function, a client would reach
//! another target than with Kong.

/// Returns the hash of `bytes`.
pub fn xxhash32(bytes: &[u8]) -> u32 {
    xxhash_rust::xxh32::xxh32(bytes, 0)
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
