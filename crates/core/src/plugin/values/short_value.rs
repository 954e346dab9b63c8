//! Short header values, created without an allocation for each.
//!
//! Rate-limit headers are sent with every response and mostly hold small numbers. Numbers below `TABLE_LEN` are slices
//! of one static text, which needs neither an allocation nor a reference count shared by the workers. Larger numbers
//! and other texts are appended to a buffer of the thread, whose memory is reused once all header values in it were
//! dropped.

use std::cell::RefCell;
use std::fmt::Write;
use std::sync::LazyLock;

use bytes::BytesMut;
use http::HeaderValue;

/// Number of integers in the static text; enough for the limits, remaining requests and reset times of most windows of
/// up to an hour (3,600 s).
const TABLE_LEN: usize = 4_000;

/// The decimal digits of the numbers below `TABLE_LEN`, each padded with spaces to four bytes.
static DIGITS: LazyLock<&'static str> = LazyLock::new(|| {
    let mut text = String::with_capacity(TABLE_LEN * 4);
    for number in 0..TABLE_LEN {
        // Writing to a `String` cannot fail.
        let _ = write!(text, "{number:<4}");
    }
    text.leak()
});

/// Size in bytes of the buffers into which threads write short header values. A buffer is freed when none of its values
/// is in use any more.
const BUFFER_LEN: usize = 512;

thread_local! {
    static BUFFER: RefCell<BytesMut> = RefCell::default();
}

/// Returns `number` as a header value.
pub fn number(number: u64) -> HeaderValue {
    let known = usize::try_from(number).ok().filter(|small| *small < TABLE_LEN);
    let len = 1 + usize::from(number >= 10) + usize::from(number >= 100) + usize::from(number >= 1_000);
    match known.and_then(|small| DIGITS.get(small * 4..small * 4 + len)) {
        Some(digits) => HeaderValue::from_static(digits),
        None => text_of(&[itoa::Buffer::new().format(number).as_bytes()]).unwrap_or_else(|| number.into()),
    }
}

/// Returns a header value that consists of `text` and the decimal digits of `number`. It is stored in the thread's
/// buffer. `text` must be valid in a header.
pub fn after_text(text: &[u8], number: u64) -> HeaderValue {
    let value = text_of(&[text, itoa::Buffer::new().format(number).as_bytes()]);
    value.unwrap_or_else(|| HeaderValue::from(number))
}

/// Returns a header value that consists of `parts`. It is stored in the thread's buffer. `None`: a part has a character
/// that is not allowed in headers.
#[inline]
pub fn text_of(parts: &[&[u8]]) -> Option<HeaderValue> {
    let value = BUFFER.with_borrow_mut(|buffer| {
        let len = parts.iter().map(|part| part.len()).sum();
        if buffer.capacity() < len {
            buffer.reserve(len.max(BUFFER_LEN));
        }
        parts.iter().for_each(|part| buffer.extend_from_slice(part));
        buffer.split().freeze()
    });
    HeaderValue::from_maybe_shared(value).ok()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn header_values_are_the_decimal_digits() {
        let numbers = || (0..10_000).chain([123_456, u64::MAX]);
        let values: Vec<_> = numbers().map(number).collect();
        for (number, value) in numbers().zip(values) {
            assert_eq!(value, number.to_string().as_str());
        }
    }

    #[test]
    fn a_text_of_any_length_can_precede_the_number() {
        for text in ["", "a#", &"x".repeat(BUFFER_LEN)] {
            let values = [0, 12_345].map(|number| after_text(text.as_bytes(), number));
            assert_eq!(values, [format!("{text}0"), format!("{text}12345")]);
        }
    }

    #[test]
    fn texts_with_line_breaks_are_no_values() {
        assert_eq!(text_of(&[b"a", b"", b"-b"]).unwrap(), "a-b");
        assert_eq!(text_of(&[b"a", b"\r\n"]), None);
    }
}
