//! Seeds and inputs for random tests.

pub mod search;

use serde_json::{Value, json};
use tidegate_base::random::Random;

use crate::testing::search::Seeds;

/// Returns a generator for each case of a test that usually has `count` of them.
pub fn seeds(count: u64) -> impl Iterator<Item = Random> {
    Seeds::search(0..count).map(Random)
}

/// Returns up to `len_max` bytes of any value.
pub fn any_bytes(random: &mut Random, len_max: usize) -> Vec<u8> {
    (0..random.below(len_max + 1)).map(|_| random.next_u64() as u8).collect()
}

/// Joins up to `count_max` of these words.
pub fn text_of(random: &mut Random, words: &[&str], count_max: usize) -> String {
    (0..random.below(count_max + 1)).map(|_| random.pick(words)).collect()
}

/// Percent-encodes some bytes of a text that needs no encoding.
pub fn partly_encoded(random: &mut Random, text: &str) -> String {
    let spell = |byte: u8| if random.chance(0.1) { format!("%{byte:02X}") } else { char::from(byte).to_string() };
    text.bytes().map(spell).collect()
}

/// Divides bytes as reads from a socket might.
pub fn pieces<'a>(random: &mut Random, mut bytes: &'a [u8]) -> Vec<&'a [u8]> {
    let len_max = random.pick(&[2, 16, 256]).max(bytes.len() / 64);
    std::iter::from_fn(|| bytes.split_off(..=random.below(len_max.min(bytes.len())))).collect()
}

/// Returns a copy in which up to three places are changed, removed, repeated or cut off.
pub fn damaged(random: &mut Random, bytes: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for _ in 0..random.below(4) {
        if bytes.is_empty() {
            break;
        }
        let at = random.below(bytes.len());
        let end = bytes.len().min(at + 1 + random.below(16));
        match random.below(10) {
            0 => bytes.truncate(at),
            1 => drop(bytes.drain(at..end)),
            2 => bytes = [&bytes[..end], &bytes[at..]].concat(),
            3 | 4 => bytes[at] = random.pick(&[0, 1, 0x7f, 0x80, 0xff]),
            5 | 6 => bytes[at] = random.pick(&bytes),
            _ => bytes[at] ^= 1 << random.below(8),
        }
    }
    bytes
}

/// Returns a value with up to `levels` of lists and objects, whose members are named `a`, `b` and `c`.
pub fn any_json(random: &mut Random, levels: usize) -> Value {
    match random.below(if levels == 0 { 5 } else { 15 }) {
        0 => json!(random.pick(&[None, Some(true), Some(false)])),
        1 => json!(random.pick(&[0, 1, -1, 1 << 32, i64::MIN, i64::MAX])),
        2 => [json!(0.5), json!(-1e300), json!(u64::MAX)][random.below(3)].clone(),
        3 | 4 => text_of(random, &["a", "1", " ", "\"", "\\", "\n", "}", "]", ",", "ä", "🌍"], 6).into(),
        5..=8 => (0..random.below(4)).map(|_| any_json(random, levels - 1)).collect(),
        _ => (0..random.below(5)).map(|_| (random.pick(&["a", "b", "c"]), any_json(random, levels - 1))).collect(),
    }
}

/// Replaces one value at any depth of a document.
pub fn replace_value(random: &mut Random, document: &mut Value) {
    let at = random.below(usize::MAX);
    let children: Vec<_> = match document {
        Value::Array(items) => items.iter_mut().collect(),
        Value::Object(members) => members.values_mut().collect(),
        _ => Vec::new(),
    };
    let count = children.len().max(1);
    let child = children.into_iter().nth(at % count);
    match child {
        Some(child) if random.chance(0.85) => replace_value(random, child),
        _ => {
            let levels = random.below(2);
            *document = any_json(random, levels);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(variables: &[(&str, u64)]) -> Seeds {
        Seeds::select(3..6, |name| variables.iter().find(|row| row.0 == name).map(|row| row.1))
    }

    #[test]
    fn variables_select_the_seeds() {
        let check = |variables: &[(&str, u64)], expected: std::ops::Range<u64>, is_representative| {
            let mut seeds = selected(variables);
            assert_eq!(Vec::from_iter(seeds.by_ref().take(100)), Vec::from_iter(expected));
            assert_eq!(seeds.is_representative(), is_representative, "{variables:?}");
        };
        check(&[], 3..6, true);
        check(&[("SEEDS", 2)], 3..5, false);
        check(&[("FIRST_SEED", 9), ("SEARCH_SECONDS", 0)], 9..12, false);
        check(&[("FIRST_SEED", 2_000_000_000), ("SEARCH_SECONDS", 3_600)], 2_000_000_000..2_000_000_100, true);
        check(&[("SEED", 7), ("FIRST_SEED", 9), ("SEEDS", 5), ("SEARCH_SECONDS", 3_600)], 7..8, false);
    }

    #[test]
    fn the_last_batch_has_the_remaining_seeds() {
        let mut seeds = selected(&[]);
        let batches = std::iter::from_fn(|| seeds.next_batch(2)).map(|batch| batch.0.clone());
        assert_eq!(Vec::from_iter(batches), [3..5, 5..6]);
    }
}
