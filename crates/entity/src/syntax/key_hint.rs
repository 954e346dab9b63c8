//! The prefix of generated API keys, and the hint by which people tell keys apart, such as `acme_live_…x7Qp`.
//!
//! A hint follows from the key alone, so all nodes derive the same one, whatever their settings are.

use crate::syntax::key_hash::is_stored_form;

/// Maximum length of a prefix, with its last `_`.
const PREFIX_LEN_MAX: usize = 24;
/// Number of characters that a hint shows of the end of a key.
const SHOWN_LEN: usize = 4;
/// Least number of characters that a hint hides. A shorter key has no hint, because its hash has no salt.
const HIDDEN_LEN_MIN: usize = 20;
const GAP: char = '…';

/// Whether generated keys may begin with this text.
pub fn is_prefix(text: &str) -> bool {
    text.len() <= PREFIX_LEN_MAX
        && text.ends_with('_')
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
}

/// Returns the hint of a clear key.
pub(crate) fn of_key(key: &str) -> Option<String> {
    if !key.bytes().all(|byte| byte.is_ascii_graphic()) || is_stored_form(key) {
        return None;
    }
    let (start, end) = key.split_at(key.len().checked_sub(SHOWN_LEN).filter(|len| *len >= HIDDEN_LEN_MIN)?);
    let prefix = start.rfind('_').map_or("", |at| &start[..=at]);
    let is_shown = is_prefix(prefix) && start.len() - prefix.len() >= HIDDEN_LEN_MIN;
    Some(format!("{}{GAP}{end}", if is_shown { prefix } else { "" }))
}

/// Whether `of_key` can return this text.
pub(crate) fn is_hint(text: &str) -> bool {
    text.split_once(GAP).is_some_and(|(prefix, end)| {
        (prefix.is_empty() || is_prefix(prefix))
            && end.len() == SHOWN_LEN
            && end.bytes().all(|it| it.is_ascii_graphic())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hint_has_the_prefix_and_the_end() {
        for (key, expected) in [
            ("acme_live_1SVzmPjhFCakUJgzW97xrVOAcjRYCBf5", Some("acme_live_…CBf5")),
            ("1SVzmPjhFCakUJgzW97xrVOAcjRYCBf5", Some("…CBf5")),
            ("correct_horse_battery_staple", Some("…aple")),
            ("a-short-key", None),
        ] {
            assert_eq!(of_key(key).as_deref(), expected);
        }
    }

    proptest::proptest! {
        #[test]
        fn a_hint_hides_at_least_20_characters(key in "[a-z_é]{0,30}[ -~]{0,40}") {
            if let Some(hint) = of_key(&key) {
                assert!(is_hint(&hint) && key.chars().count() >= hint.chars().count() - 1 + 20, "{hint}");
            }
        }
    }
}
