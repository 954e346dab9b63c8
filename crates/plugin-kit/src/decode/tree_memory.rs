//! Reserves the memory for parsing JSON into a tree, which can take a hundred times the length of its text.

use tidegate_base::memory::json_values::JsonValues;
use tidegate_base::memory::step::{StepMemory, StepShortage};

/// Maximum length in bytes of JSON that is parsed without a reservation.
const SHORT_TEXT_BYTES_MAX: usize = 16 << 10;
/// Number of copies of a string: in the parser, in the tree, and in what is made of the tree.
const TEXT_COPIES: usize = 3;

/// Reserves the memory for one `serde_json::Value`.
pub fn reserve_tree(text: &[u8]) -> Result<StepMemory, StepShortage> {
    StepMemory::reserve(tree_bytes(&[text]))
}

/// Returns the memory to reserve for one tree of each text.
pub fn tree_bytes(texts: &[&[u8]]) -> usize {
    estimate(texts, |values| values.translation_bytes() / 2)
}

/// Returns the memory to reserve for the trees of these texts, and for their translations.
pub fn translation_bytes(texts: &[&[u8]]) -> usize {
    estimate(texts, JsonValues::translation_bytes)
}

fn estimate(texts: &[&[u8]], tree_bytes: fn(&JsonValues) -> usize) -> usize {
    let length: usize = texts.iter().map(|text| text.len()).sum();
    if length <= SHORT_TEXT_BYTES_MAX {
        return 0;
    }
    let mut values = JsonValues::default();
    texts.iter().for_each(|text| values.push(text));
    TEXT_COPIES * length + tree_bytes(&values)
}
