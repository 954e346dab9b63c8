//! Decodes base64 as nginx does: padding is optional, and everything from the first `=` on is ignored.

use base64::Engine;
use base64::alphabet::{Alphabet, STANDARD as STANDARD_ALPHABET, URL_SAFE as URL_SAFE_ALPHABET};
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use smallvec::{Array, SmallVec};

pub static STANDARD: GeneralPurpose = engine(&STANDARD_ALPHABET);
pub static URL_SAFE: GeneralPurpose = engine(&URL_SAFE_ALPHABET);

const fn engine(alphabet: &Alphabet) -> GeneralPurpose {
    let config = GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true);
    GeneralPurpose::new(alphabet, config)
}

/// Decodes `text`. The result is stored inline if it fits into the array `A`. Returns `None` if the text is not valid
/// base64.
pub fn decode<A: Array<Item = u8>>(engine: &GeneralPurpose, text: &[u8]) -> Option<SmallVec<A>> {
    let text = memchr::memchr(b'=', text).map_or(text, |end| &text[..end]);
    let mut decoded = SmallVec::from_elem(0, base64::decoded_len_estimate(text.len()));
    let len = engine.decode_slice(text, &mut decoded).ok()?;
    decoded.truncate(len);
    Some(decoded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn padding_is_optional_and_ends_the_text() {
        let check = |engine: &GeneralPurpose, text: &str, expected: Option<&[u8]>| {
            assert_eq!(decode::<[u8; 4]>(engine, text.as_bytes()).as_deref(), expected, "{text}");
        };
        check(&STANDARD, "", Some(b""));
        check(&STANDARD, "YQ", Some(b"a"));
        check(&STANDARD, "YQ==", Some(b"a"));
        check(&STANDARD, "YQ=x", Some(b"a"));
        check(&STANDARD, "YR", Some(b"a"));
        check(&STANDARD, "Y", None);
        check(&STANDARD, "YWJjZGVm", Some(b"abcdef"));
        check(&STANDARD, "+/+/", Some(&[0xfb, 0xff, 0xbf]));
        check(&STANDARD, "-_-_", None);
        check(&URL_SAFE, "-_-_", Some(&[0xfb, 0xff, 0xbf]));
        check(&URL_SAFE, "a b", None);
    }
}
