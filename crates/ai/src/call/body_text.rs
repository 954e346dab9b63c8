//! The body that a transformer sends to its model. It stays compressed until the call has its memory.

use bytes::Bytes;
use tidegate_plugin_kit::decode::content_coding::{ContentCoding, DecodingError};

const UNREADABLE: &str = "cannot be decompressed";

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
    /// `coding`: `None` if it is unknown. The error ends a sentence about the body.
    pub(crate) fn measure(body: Bytes, coding: Option<ContentCoding>, bytes_max: usize) -> Result<Self, String> {
        let coding = coding.ok_or(UNREADABLE)?;
        let mut plain_bytes = 0;
        let mut escaped_bytes = 0;
        let count = |piece: &[u8]| {
            plain_bytes += piece.len();
            escaped_bytes += piece.iter().copied().map(escaped_length).sum::<usize>();
        };
        coding.scan(&body, bytes_max, count).map_err(|error| match error {
            DecodingError::TooLong => format!("is longer than {bytes_max} bytes when it is decompressed"),
            DecodingError::Corrupt => UNREADABLE.to_owned(),
        })?;
        Ok(Self { body, coding, plain_bytes, escaped_bytes })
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
        let error = |body, bytes_max| BodyText::measure(body, Some(ContentCoding::Gzip), bytes_max).err().unwrap();
        assert_eq!(error(packed.clone(), 999), "is longer than 999 bytes when it is decompressed");
        assert_eq!(error(packed.slice(..packed.len() - 1), text.len()), UNREADABLE);

        for (body, coding) in [(packed, ContentCoding::Gzip), (text.clone().into(), ContentCoding::Identity)] {
            let measured = BodyText::measure(body, Some(coding), text.len()).unwrap();
            assert_eq!(measured.escaped_bytes + r#""""#.len(), serde_json::to_string(&text).unwrap().len());
            assert_eq!(measured.decompress().unwrap(), text.as_bytes());
        }
    }
}
