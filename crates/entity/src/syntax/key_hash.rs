//! The stored form of a hashed API key: `sha256:DIGEST:CHECK`, in lower-case hexadecimal.
//!
//! `DIGEST` is the SHA-256 of the key. It has no salt, because a request finds its key by it. `CHECK` is the beginning of
//! the SHA-256 of the text before it. So no clear key has this form by chance, and the text alone shows whether a key is
//! hashed, also after a client has dropped all other members.

use std::borrow::Cow;

use aws_lc_rs::digest::{SHA256, digest};
use tidegate_base::hex::hex;

/// The beginning of each stored form.
pub const PREFIX: &str = "sha256:";
/// Length in bytes of the value that `CHECK` encodes.
const CHECK_LEN: usize = 4;
/// Length in bytes of a stored form.
const TEXT_LEN: usize = PREFIX.len() + 64 + 1 + 2 * CHECK_LEN;

/// Returns the stored form of a key that a client has sent.
pub fn hash(key: &str) -> String {
    with_check(&format!("{PREFIX}{}", hex(digest(&SHA256, key.as_bytes()).as_ref())))
}

/// Whether a text is a stored form, and not a clear key.
pub fn is_stored_form(text: &str) -> bool {
    text.len() == TEXT_LEN
        && text.starts_with(PREFIX)
        && text.rsplit_once(':').is_some_and(|(hashed, _)| with_check(hashed) == text)
}

/// Returns the stored form of a text that is a clear key or a stored form already.
pub fn stored_form(text: &str) -> Cow<'_, str> {
    if is_stored_form(text) { text.into() } else { hash(text).into() }
}

/// Returns the first 32 bits of `DIGEST`, for a text that is a clear key or a stored form.
pub(crate) fn digest_start(text: &str) -> u32 {
    if is_stored_form(text) {
        return text.get(PREFIX.len()..PREFIX.len() + 8).and_then(|it| u32::from_str_radix(it, 16).ok()).unwrap_or(0);
    }
    digest(&SHA256, text.as_bytes()).as_ref().first_chunk().copied().map_or(0, u32::from_be_bytes)
}

/// Whether a clear key has the parts of a stored form, as one has that was cut off or mistyped.
pub(crate) fn is_damaged_form(text: &str) -> bool {
    text.strip_prefix(PREFIX).is_some_and(|rest| rest.contains(':')) && !is_stored_form(text)
}

fn with_check(hashed: &str) -> String {
    format!("{hashed}:{}", hex(&digest(&SHA256, hashed.as_bytes()).as_ref()[..CHECK_LEN]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_text_with_the_right_check_is_a_stored_form() {
        let stored = hash("abc");
        assert_eq!(stored, "sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad:908b76e2");
        assert!(is_stored_form(&stored) && !is_damaged_form(&stored));
        assert_eq!([stored_form("abc"), stored_form(&stored)], [stored.as_str(); 2]);
        for clear in [&stored[..71], &stored[..79], &stored.to_uppercase(), &stored.replace("ba78", "ba79")] {
            assert!(!is_stored_form(clear) && stored_form(clear) == hash(clear), "{clear}");
        }
        assert!(is_damaged_form(&stored[..79]) && !is_damaged_form(&stored[..71]));
    }
}
