//! Header names that the gateway writes itself, prepared at compile time.
//!
//! This module also computes the 64-bit Bloom filters with which the codec tests whether a header name is in a small
//! set.

use http::HeaderName;

/// A header name that is known at compile time, in every form in which it is needed.
#[derive(Debug)]
pub struct StaticHeaderName {
    pub header: HeaderName,
    /// Lower case, as in HTTP/2 and in logs.
    pub lower: &'static str,
    /// The spelling in HTTP/1, such as `X-Real-IP`.
    pub capitalised: &'static str,
    /// The bit that stands for the name in Bloom filters.
    pub bloom_bit: u64,
}

/// Creates a `StaticHeaderName` from a string literal at compile time.
///
/// `header_name!("retry-after")` takes a name in lower case and capitalises each word. Any other spelling is given as
/// `header_name!(exactly "X-Real-IP")`.
#[doc(hidden)]
#[macro_export]
macro_rules! header_name {
    (exactly $spelled:expr) => {{
        const LOWER_BYTES: [u8; $spelled.len()] = $crate::http1::header_name::lowercased($spelled);
        const LOWER: &str = $crate::http1::header_name::ascii_text(&LOWER_BYTES);
        $crate::http1::header_name::StaticHeaderName {
            header: http::HeaderName::from_static(LOWER),
            lower: LOWER,
            capitalised: $spelled,
            bloom_bit: $crate::http1::header_name::bloom_bit(&LOWER_BYTES),
        }
    }};
    ($lower:expr) => {{
        const CAPITALISED_BYTES: [u8; $lower.len()] = $crate::http1::header_name::capitalised($lower);
        const CAPITALISED: &str = $crate::http1::header_name::ascii_text(&CAPITALISED_BYTES);
        $crate::header_name!(exactly CAPITALISED)
    }};
}

pub use header_name;

/// Returns the Bloom filter bit of a header name: one of 64 bits, chosen by length and first letter, ignoring case.
///
/// A set of names stores the bitwise OR of its members' bits. If a name's bit is missing there, the name is not in the
/// set, and the search is skipped.
#[inline]
pub const fn bloom_bit(name: &[u8]) -> u64 {
    let first = if name.is_empty() { 0 } else { name[0] | 0x20 };
    1 << ((name.len() + 29 * first as usize) % 64)
}

/// A few names in lower case that are known at compile time.
#[derive(Debug)]
pub struct NameSet {
    names: &'static [&'static str],
    bloom_filter: u64,
}

impl NameSet {
    pub const fn new(names: &'static [&'static str]) -> Self {
        let mut bloom_filter = 0;
        let mut index = 0;
        while index < names.len() {
            bloom_filter |= bloom_bit(names[index].as_bytes());
            index += 1;
        }
        Self { names, bloom_filter }
    }

    #[inline]
    pub const fn bloom_filter(&self) -> u64 {
        self.bloom_filter
    }

    /// Whether the set has `name`, in any letter case. `bloom_bit` is that of `name`.
    #[inline]
    pub fn contains(&self, name: &[u8], bloom_bit: u64) -> bool {
        self.bloom_filter & bloom_bit != 0 && self.names.iter().any(|lower| is_spelling_of(name, lower.as_bytes()))
    }
}

/// Whether `text` is the name `lower` in any letter case. Compares eight bytes at a time, because this function runs
/// for every forwarded header.
///
/// Always inlined: with a constant name, a few instructions remain.
#[inline(always)]
pub fn is_spelling_of(text: &[u8], lower: &[u8]) -> bool {
    let is_equal =
        |text: &[u8; 8], lower: &[u8; 8]| to_lowercase(u64::from_ne_bytes(*text)) == u64::from_ne_bytes(*lower);
    if text.len() != lower.len() {
        false
    } else if let Some((text_end, lower_end)) = text.last_chunk().zip(lower.last_chunk()) {
        // A plain loop, because the compiler often does not inline `zip` and `all`.
        let text = text.as_chunks().0;
        let lower = lower.as_chunks().0;
        let mut equal_words = 0;
        while equal_words < lower.len() && is_equal(&text[equal_words], &lower[equal_words]) {
            equal_words += 1;
        }
        equal_words == lower.len() && is_equal(text_end, lower_end)
    } else if let Some((text, lower)) = both_ends(text).zip(both_ends(lower)) {
        to_lowercase(text) == lower
    } else {
        text.eq_ignore_ascii_case(lower)
    }
}

/// Returns the first and the last four bytes, which cover a name of four to seven.
#[inline]
fn both_ends(name: &[u8]) -> Option<u64> {
    Some(u64::from(u32::from_ne_bytes(*name.first_chunk()?)) << 32 | u64::from(u32::from_ne_bytes(*name.last_chunk()?)))
}

/// Converts the ASCII letters among eight bytes to lower case.
#[inline]
const fn to_lowercase(word: u64) -> u64 {
    const EACH_BYTE: u64 = 0x0101_0101_0101_0101;
    let seven_bits = word & (0x7f * EACH_BYTE);
    // These sums have the high bit set in each byte that is at least `A`, and in each that is greater than `Z`.
    let from_a = seven_bits + (0x80 - b'A' as u64) * EACH_BYTE;
    let after_z = seven_bits + (0x7f - b'Z' as u64) * EACH_BYTE;
    let upper = !word & (from_a ^ after_z) & (0x80 * EACH_BYTE);
    // Upper and lower case differ by 0x20.
    word | (upper >> 2)
}

/// `retry-after` becomes `Retry-After`.
pub const fn capitalise(name: &mut [u8]) {
    let mut at = 0;
    while at < name.len() {
        if at == 0 || name[at - 1] == b'-' {
            name[at].make_ascii_uppercase();
        }
        at += 1;
    }
}

/// Returns the capitalised form of a lower-case name of `N` bytes.
pub const fn capitalised<const N: usize>(lower: &str) -> [u8; N] {
    let lower = lower.as_bytes();
    let mut text = [0; N];
    let mut at = 0;
    while at < N {
        text[at] = lower[at];
        at += 1;
    }
    capitalise(&mut text);
    text
}

/// Returns the lower-case form of a name of `N` bytes. For `header_name!`.
#[doc(hidden)]
pub const fn lowercased<const N: usize>(name: &str) -> [u8; N] {
    let mut text = [0; N];
    text.copy_from_slice(name.as_bytes());
    text.make_ascii_lowercase();
    text
}

/// Returns the bytes of a name as text. For `header_name!`, which fails to compile with an empty name.
#[doc(hidden)]
pub const fn ascii_text(name: &[u8]) -> &str {
    match str::from_utf8(name) {
        Ok(text) => text,
        Err(_) => "",
    }
}

/// Whether two names differ at most in their letter case, and by `_` in place of `-`. CGI and WSGI servers take such
/// names as equal, and so do the variables of nginx.
pub fn is_same_name(one: &[u8], other: &[u8]) -> bool {
    let plain = |byte: &u8| if *byte == b'_' { b'-' } else { byte.to_ascii_lowercase() };
    one.len() == other.len() && one.iter().map(plain).eq(other.iter().map(plain))
}

/// Whether two header names differ at most in their letter case and punctuation. CGI and WSGI servers read `X_User` as
/// `X-User`, PHP also reads `X.User` so, and some servers any other punctuation.
pub fn is_alias(name: impl AsRef<[u8]>, other: &str) -> bool {
    let name = name.as_ref();
    let plain = |byte: u8| if byte.is_ascii_alphanumeric() { byte.to_ascii_lowercase() } else { b'-' };
    name.len() == other.len() && name.iter().copied().map(plain).eq(other.bytes().map(plain))
}

#[cfg(test)]
mod tests {
    use super::*;

    static NAMES: [StaticHeaderName; 4] = [
        header_name!("te"),
        header_name!(exactly "X-Real-IP"),
        header_name!(exactly "vary"),
        header_name!(concat!("x-kong", "-proxy-latency")),
    ];

    #[test]
    fn only_letters_are_compared_without_their_case() {
        for lower in ["te", "host", "upgrade", "x-real-ip", "accept-encoding", "x-forwarded-for-client"] {
            assert!(is_spelling_of(lower.to_uppercase().as_bytes(), lower.as_bytes()), "{lower}");
            for position in 0..lower.len() {
                for byte in 0..=255_u8 {
                    let mut text = lower.as_bytes().to_vec();
                    text[position] = byte;
                    let expected = text.eq_ignore_ascii_case(lower.as_bytes());
                    assert_eq!(is_spelling_of(&text, lower.as_bytes()), expected, "{lower}, {position}, {byte}");
                }
            }
        }
        assert!(!is_spelling_of(b"accept", b"accept-encoding"));
    }

    #[test]
    fn all_forms_of_a_name_agree() {
        let capitalised: Vec<_> = NAMES.iter().map(|name| name.capitalised).collect();
        assert_eq!(capitalised, ["Te", "X-Real-IP", "vary", "X-Kong-Proxy-Latency"]);
        for name in &NAMES {
            assert_eq!((name.header.as_str(), name.bloom_bit), (name.lower, bloom_bit(name.capitalised.as_bytes())));
        }
    }
}
