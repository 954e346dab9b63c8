//! Ids of traces and spans.

use std::fmt;

use crate::plugin::values::unique_numbers::{UniqueNumbers, hex};

thread_local! {
    static NUMBERS: [UniqueNumbers; 2] = std::array::from_fn(|_| UniqueNumbers::new());
}

/// The id of a trace: a number of 16 bytes. An id that a sender made of 8 bytes has zeros before them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TraceId(pub u128);

/// The id of a span: a number of 8 bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SpanId(pub u64);

impl TraceId {
    /// Returns a new id.
    pub fn new() -> Self {
        NUMBERS.with(|[high, low]| Self(u128::from(high.next()) << 64 | u128::from(low.next())))
    }

    /// Parses 1 to 32 hexadecimal digits.
    pub fn parse(digits: &str) -> Option<Self> {
        is_hex(digits).then(|| u128::from_str_radix(digits, 16).ok().map(Self))?
    }

    /// Returns the id as 32 hexadecimal digits.
    pub fn hex(self) -> [u8; 32] {
        let mut digits = [0; 32];
        digits[..16].copy_from_slice(&hex((self.0 >> 64) as u64));
        digits[16..].copy_from_slice(&hex(self.0 as u64));
        digits
    }

    /// Returns the last 8 bytes.
    pub fn low(self) -> u64 {
        self.0 as u64
    }
}

impl SpanId {
    /// Returns a new id.
    pub fn new() -> Self {
        NUMBERS.with(|[high, _]| Self(high.next()))
    }

    /// Parses 1 to 16 hexadecimal digits.
    pub fn parse(digits: &str) -> Option<Self> {
        is_hex(digits).then(|| u64::from_str_radix(digits, 16).ok().map(Self))?
    }

    /// Returns the id as 16 hexadecimal digits.
    pub fn hex(self) -> [u8; 16] {
        hex(self.0)
    }
}

/// Whether the text consists of hexadecimal digits. The parsers of the standard library also accept a sign.
fn is_hex(digits: &str) -> bool {
    digits.bytes().all(|digit| digit.is_ascii_hexdigit())
}

impl fmt::Display for TraceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Display for SpanId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn digits_of_an_id_are_parsed_again() {
        for _ in 0..100 {
            let (trace, span) = (TraceId::new(), SpanId::new());
            assert_eq!(str::from_utf8(&trace.hex()).unwrap(), trace.to_string());
            assert_eq!(str::from_utf8(&span.hex()).unwrap(), span.to_string());
            assert_eq!(
                (TraceId::parse(&trace.to_string()), SpanId::parse(&span.to_string())),
                (Some(trace), Some(span))
            );
        }
    }

    #[test]
    fn other_text_is_no_id() {
        for text in ["", "+1", "-1", "0x1", "g", "1 "] {
            assert_eq!((TraceId::parse(text), SpanId::parse(text)), (None, None), "{text:?}");
        }
        assert_eq!(SpanId::parse(&"1".repeat(17)), None);
        assert_eq!(TraceId::parse(&"1".repeat(33)), None);
    }
}
