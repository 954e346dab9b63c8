//! Reserves the memory for parsing JSON into a tree, which can take a hundred times the length of its text.

use tidegate_base::memory::json_values::JsonValues;
use tidegate_base::memory::step::{StepMemory, StepShortage};

/// Maximum length in bytes of JSON that is parsed without a reservation.
const SHORT_TEXT_BYTES_MAX: usize = 16 << 10;
/// Number of copies of a string: in the parser, in the tree, and in what is made of the tree.
const TEXT_COPIES: usize = 3;

/// Reserves the memory for one `serde_json::Value`.
pub fn reserve_tree(text: &[u8]) -> Result<StepMemory, StepShortage> {
    reserve(&[text], |values| values.translation_bytes() / 2)
}

/// Reserves the memory for the trees of these texts, and for their translations.
pub fn reserve_translation(texts: &[&[u8]]) -> Result<StepMemory, StepShortage> {
    reserve(texts, JsonValues::translation_bytes)
}

fn reserve(texts: &[&[u8]], tree_bytes: fn(&JsonValues) -> usize) -> Result<StepMemory, StepShortage> {
    let length: usize = texts.iter().map(|text| text.len()).sum();
    if length <= SHORT_TEXT_BYTES_MAX {
        return Ok(StepMemory::default());
    }
    let mut values = JsonValues::default();
    texts.iter().for_each(|text| values.push(text));
    StepMemory::reserve(TEXT_COPIES * length + tree_bytes(&values))
}
