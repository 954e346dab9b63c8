//! Generates request ids: 128 bits in 32 hexadecimal characters. Ids are predictable and must not be used as secrets.
//! A random UUID per request would cost more to draw and to format.

use tidegate_core::http1::added::AddedValue;
use tidegate_core::plugin::values::unique_numbers::{UniqueNumbers, hex};

/// The id of one request, in lower-case hexadecimal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestId(pub [u8; 32]);

/// Generates the request ids of one worker.
#[derive(Default)]
pub struct RequestIdGenerator {
    high: UniqueNumbers,
    low: UniqueNumbers,
}

impl RequestIdGenerator {
    #[inline(always)]
    pub fn next(&self) -> RequestId {
        let mut text = [0; 32];
        text[..16].copy_from_slice(&hex(self.high.next()));
        text[16..].copy_from_slice(&hex(self.low.next()));
        RequestId(text)
    }
}

impl RequestId {
    pub fn as_str(&self) -> &str {
        str::from_utf8(&self.0).unwrap_or_default()
    }

    /// Returns the id as a header value.
    #[inline(always)]
    pub fn value(&self) -> AddedValue<'_> {
        AddedValue::text(&self.0).unwrap_or(AddedValue::Removed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_hexadecimal_and_differ() {
        let ids = RequestIdGenerator::default();
        let generated: std::collections::HashSet<_> = (0..10_000).map(|_| ids.next().as_str().to_owned()).collect();
        assert_eq!(generated.len(), 10_000);
        assert!(generated.iter().all(|id| id.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))));
        assert!(generated.iter().all(|id| id.len() == 32));
    }
}
