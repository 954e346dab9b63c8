//! Rewrites JSON without parsing its values, so that strings and numbers keep their text.

use serde_json::value::RawValue;

/// Returns JSON without white space, as Kong writes it.
pub(super) fn compact(json: &RawValue) -> String {
    rewrite(json, false)
}

/// As `compact`, with empty objects in place of empty lists.
pub(super) fn without_empty_lists(json: &RawValue) -> String {
    rewrite(json, true)
}

fn rewrite(json: &RawValue, replaces_empty_lists: bool) -> String {
    let mut text = String::with_capacity(json.get().len());
    let mut is_in_string = false;
    let mut is_escaped = false;
    for character in json.get().chars() {
        match character {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '"' => is_in_string = !is_in_string,
            _ if is_in_string => {}
            ' ' | '\t' | '\r' | '\n' => continue,
            ']' if replaces_empty_lists && text.ends_with('[') => {
                text.pop();
                text.push_str("{}");
                continue;
            }
            _ => {}
        }
        text.push(character);
    }
    text
}
