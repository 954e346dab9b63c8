//! The body that a transformer sends to its model. It stays compressed until the call has its memory.

use bytes::Bytes;
use tidegate_plugin_kit::decode::content_coding::ContentCoding;

/// A body that is known to decompress.
pub(crate) struct BodyText {
    body: Bytes,
    coding: ContentCoding,
    /// Length after decompression.
    plain_bytes: usize,
    /// Length of the decompressed text as a JSON string.
    pub(super) escaped_bytes: usize,
}

impl BodyText {
    /// Returns `None` if the body is corrupt, or if it decompresses to more than `bytes_max`.
    pub(crate) fn measure(body: Bytes, coding: ContentCoding, bytes_max: usize) -> Option<Self> {
        let mut plain_bytes = 0;
        let mut escaped_bytes = 0;
        let count = |piece: &[u8]| {
            plain_bytes += piece.len();
            escaped_bytes += piece.iter().copied().map(escaped_length).sum::<usize>();
        };
        coding.scan(&body, bytes_max, count).ok()?;
        Some(Self { body, coding, plain_bytes, escaped_bytes })
    }

    /// Returns the text; `None` if the node has no memory for it.
    pub(super) fn decompress(self) -> Option<Bytes> {
        let decoded = self.coding.decode(&self.body, self.plain_bytes).ok()?;
        Some(decoded.map_or(self.body, Bytes::from))
    }
}

fn escaped_length(byte: u8) -> usize {
    match byte {
        b'"' | b'\\' | b'\n' | b'\r' | b'\t' | 0x08 | 0x0c => 2,
        ..b' ' => r"\u0000".len(),
        _ => 1,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tidegate_plugin_kit::decode::content_coding::gzip;

    use super::*;

    #[test]
    fn a_text_is_measured_as_it_will_be_sent() {
        let text = String::from_iter('\0'..='ÿ').repeat(200);
        let packed = Bytes::from(gzip(text.as_bytes()));
        assert!(BodyText::measure(packed.clone(), ContentCoding::Gzip, text.len() - 1).is_none());
        assert!(BodyText::measure(packed.slice(..packed.len() - 1), ContentCoding::Gzip, text.len()).is_none());

        for (body, coding) in [(packed, ContentCoding::Gzip), (text.clone().into(), ContentCoding::Identity)] {
            let measured = BodyText::measure(body, coding, text.len()).unwrap();
            assert_eq!(measured.escaped_bytes + r#""""#.len(), serde_json::to_string(&text).unwrap().len());
            assert_eq!(measured.decompress().unwrap(), text.as_bytes());
        }
    }
}
