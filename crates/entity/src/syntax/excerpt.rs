//! Shortens the texts of errors, so that none repeats more than a line of its input.
//!
//! The code that words an error quotes values as they are. The few places through which errors leave the program call
//! these functions: `Rejection`, `ConfigErrors`, the responses of the Admin API, the settings and the terminal.

use std::borrow::Cow;

use serde_json::Value;

/// Maximum length in bytes of a text that stays whole. The longest errors without input have about 400 bytes.
const TEXT_BYTES_MAX: usize = 500;
/// Bytes that remain of each end of a longer text. The beginning names the thing, and the end the way out.
const END_BYTES: usize = 140;

/// Returns the text, or its beginning and its end if it is long.
pub fn shorten(text: &str) -> Cow<'_, str> {
    if text.len() <= TEXT_BYTES_MAX {
        return Cow::Borrowed(text);
    }
    let from = text.floor_char_boundary(END_BYTES);
    let to = text.ceil_char_boundary(text.len() - END_BYTES);
    Cow::Owned(format!("{}[... {} bytes ...]{}", &text[..from], to - from, &text[to..]))
}

/// Shortens all texts and names in a tree.
pub fn shorten_tree(tree: &mut Value) {
    match tree {
        Value::String(text) if text.len() > TEXT_BYTES_MAX => *text = shorten(text).into_owned(),
        Value::Array(elements) => elements.iter_mut().for_each(shorten_tree),
        Value::Object(members) => {
            members.values_mut().for_each(shorten_tree);
            if members.keys().any(|name| name.len() > TEXT_BYTES_MAX) {
                *members = std::mem::take(members).into_iter().map(|(name, it)| (shorten(&name).into(), it)).collect();
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Removes all values from a tree after the first `count`, and subtracts the remaining ones from `count`. Null is not
/// counted, because it stands for a valid element in a tree of errors.
pub(crate) fn truncate(tree: &mut Value, count: &mut usize) {
    let mut keeps = |value: &mut Value| {
        let is_kept = *count > 0;
        truncate(value, count);
        is_kept
    };
    match tree {
        Value::Object(members) => members.retain(|_, value| keeps(value)),
        Value::Array(elements) => elements.retain_mut(keeps),
        Value::Null => {}
        _ => *count = count.saturating_sub(1),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_long_text_keeps_both_ends() {
        let whole = "a".repeat(TEXT_BYTES_MAX);
        assert_eq!(shorten(&whole), whole);
        let text = format!("bad name '{}': use letters", "€".repeat(1000));
        let expected = format!("bad name '{}[... 2745 bytes ...]{}': use letters", "€".repeat(43), "€".repeat(42));
        assert_eq!(shorten(&text), expected);
    }

    #[test]
    fn names_and_texts_are_shortened_at_any_depth() {
        let long = "a b\n".repeat(1000);
        let mut tree = json!({"first": 1, &long: [null, {"x": long}], "last": "text"});
        shorten_tree(&mut tree);
        let short = shorten(&long);
        assert_eq!(tree.to_string(), json!({"first": 1, &*short: [null, {"x": short}], "last": "text"}).to_string());
    }
}
