//! Decompresses bodies, so that plugins can edit them.

use std::io::Read;

use flate2::read::{MultiGzDecoder, ZlibDecoder};
use http::header::CONTENT_ENCODING;
use http::{HeaderMap, HeaderValue};
use tidegate_base::memory::step::StepMemory;

/// Length in bytes of the output between two looks at the node's memory.
const STEP_BYTES: usize = 1 << 20;
const PIECE_BYTES: usize = 16 << 10;
/// Not a registered coding. A service sends it to keep the proxy of Fly.io from compressing the response.
const NONE: &str = "none";

/// A value of `Content-Encoding` that can be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ContentCoding {
    Identity,
    Gzip,
    Deflate,
}

/// Why a body cannot be decompressed.
#[derive(Debug, PartialEq, Eq)]
pub enum DecodingError {
    /// The decompressed body exceeds `bytes_max`, or the free memory of the node.
    TooLong,
    Corrupt,
}

impl ContentCoding {
    /// Parses the name of a coding; `None` if it cannot be decoded.
    pub fn named(name: &[u8]) -> Option<Self> {
        let names = [
            ("", Self::Identity),
            ("identity", Self::Identity),
            (NONE, Self::Identity),
            ("gzip", Self::Gzip),
            ("x-gzip", Self::Gzip),
            ("deflate", Self::Deflate),
        ];
        names
            .into_iter()
            .find(|(known, _)| name.trim_ascii().eq_ignore_ascii_case(known.as_bytes()))
            .map(|(_, coding)| coding)
    }

    /// Whether a value of `Content-Encoding` means that the body is not compressed.
    pub fn is_identity(value: &[u8]) -> bool {
        Self::named(value) == Some(Self::Identity)
    }

    /// Reads the values of `Content-Encoding`; `None` for an unknown coding, or for several.
    pub fn of<'v>(mut values: impl Iterator<Item = &'v HeaderValue>) -> Option<Self> {
        let Some(first) = values.next() else { return Some(Self::Identity) };
        Self::named(first.as_bytes()).filter(|_| values.next().is_none())
    }

    /// Whether a body begins with the header of this coding (RFC 1952 §2.3.1, RFC 1950 §2.2).
    pub fn fits_start(self, body: &[u8]) -> bool {
        match (self, body) {
            (Self::Identity, _) | (Self::Gzip, [0x1f, 0x8b, ..]) => true,
            (Self::Deflate, &[method, flags, ..]) => {
                method & 0x0f == 8 && u16::from_be_bytes([method, flags]) % 31 == 0
            }
            _ => false,
        }
    }

    /// Returns the decompressed length that a whole body states at its end (RFC 1952 §2.3.1); 0 if its coding states none.
    /// It may be false, so it must not replace the limit of `decode`.
    pub fn stated_bytes(self, body: &[u8]) -> usize {
        if self != Self::Gzip || !self.fits_start(body) {
            return 0;
        }
        body.last_chunk().map_or(0, |length| u32::from_le_bytes(*length) as usize)
    }

    /// Returns the decompressed body, which may have at most `bytes_max` bytes; `None` if `body` is not compressed.
    pub fn decode(self, body: &[u8], bytes_max: usize) -> Result<Option<Vec<u8>>, DecodingError> {
        self.decoder(body).map(|mut decoder| read_all(&mut decoder, bytes_max)).transpose()
    }

    /// As `decode`, but passes the body to `take` in pieces, and keeps none of them.
    pub fn scan(self, body: &[u8], bytes_max: usize, mut take: impl FnMut(&[u8])) -> Result<(), DecodingError> {
        let Some(mut decoder) = self.decoder(body) else {
            take(body);
            return Ok(());
        };
        let mut piece = [0; PIECE_BYTES];
        let mut left = bytes_max;
        loop {
            let length = decoder.read(&mut piece).map_err(|_| DecodingError::Corrupt)?;
            if length == 0 {
                return Ok(());
            }
            left = left.checked_sub(length).ok_or(DecodingError::TooLong)?;
            take(&piece[..length]);
        }
    }

    /// Returns `None` if `body` is not compressed.
    fn decoder(self, body: &[u8]) -> Option<Box<dyn Read + '_>> {
        match self {
            _ if body.is_empty() => None,
            Self::Identity => None,
            Self::Gzip => Some(Box::new(MultiGzDecoder::new(body))),
            Self::Deflate => Some(Box::new(ZlibDecoder::new(body))),
        }
    }
}

fn read_all(decoder: &mut dyn Read, bytes_max: usize) -> Result<Vec<u8>, DecodingError> {
    let mut decoded = Vec::new();
    let mut memory = StepMemory::default();
    loop {
        let step_bytes = STEP_BYTES.min((bytes_max - decoded.len()).saturating_add(1));
        let length = decoder.take(step_bytes as u64).read_to_end(&mut decoded).map_err(|_| DecodingError::Corrupt)?;
        if decoded.len() > bytes_max {
            return Err(DecodingError::TooLong);
        }
        if length < step_bytes {
            return Ok(decoded);
        }
        // A buffer that grows is copied.
        memory.raise_to(decoded.len() + STEP_BYTES).map_err(|_| DecodingError::TooLong)?;
    }
}

/// Removes `Content-Encoding` from a response whose body is sent uncompressed. `none` stays, because it is meant for the
/// proxy in front of the gateway.
pub fn remove_coding(headers: &mut HeaderMap) {
    if !headers.get_all(CONTENT_ENCODING).iter().all(|value| value.as_bytes().eq_ignore_ascii_case(NONE.as_bytes())) {
        headers.remove(CONTENT_ENCODING);
    }
}

/// Compresses a body with gzip.
#[cfg(any(test, feature = "testing"))]
pub fn gzip(body: &[u8]) -> Vec<u8> {
    let mut compressed = Vec::new();
    let mut encoder = flate2::read::GzEncoder::new(body, flate2::Compression::fast());
    assert!(encoder.read_to_end(&mut compressed).is_ok());
    compressed
}
