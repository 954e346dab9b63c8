//! Parses response heads.

use bytes::Bytes;
use http::header::HeaderMap;
use http::{StatusCode, Version};
use httparse::Status;

use crate::http1::field_lines::{clear_fields, invalid_head, read_fields};
use crate::http1::head_memory::{HeadMemory, range_in};
use crate::http1::spelling::Spelling;
use crate::http1::{FIELDS_MAX, InvalidHead, ParsedHead};

/// Number of field lines for which the first parse has room, on the stack. A head with more lines is parsed a second
/// time, with room for `FIELDS_MAX`.
const FIRST_PARSE_FIELDS: usize = 64;
/// Number of fields for which the header map has spare room, because the gateway and plugins usually add some. A map
/// that must grow moves all of its entries.
const SPARE_FIELDS: usize = 8;

/// The head of a response. The proxy reuses one value for successive responses.
#[derive(Debug, Default)]
pub struct ResponseHead {
    pub status: StatusCode,
    pub version: Version,
    /// Reason phrase from the upstream. Empty: the standard phrase of the status is written.
    pub reason: Bytes,
    pub headers: HeaderMap,
    pub spelling: Spelling,
    memory: HeadMemory,
}

impl ResponseHead {
    /// Clears the head for the next response. Frees memory that an unusually large head needed.
    pub fn clear(&mut self) {
        clear_fields(&mut self.headers);
        self.reason = Bytes::new();
        self.spelling.clear();
    }

    /// Parses the head at the start of `bytes`. `self` is valid only after `ParsedHead::Complete`. The caller limits
    /// the length.
    pub fn parse(&mut self, bytes: &[u8]) -> ParsedHead {
        let mut lines = [const { std::mem::MaybeUninit::uninit() }; FIRST_PARSE_FIELDS];
        let mut parsed = httparse::Response::new(&mut []);
        let config = httparse::ParserConfig::default();
        match config.parse_response_with_uninit_headers(&mut parsed, bytes, &mut lines) {
            Ok(Status::Complete(length)) => self.fill(bytes, &parsed, length),
            Ok(Status::Partial) => ParsedHead::Partial,
            Err(httparse::Error::TooManyHeaders) => self.parse_many_fields(bytes),
            Err(error) => ParsedHead::Invalid(invalid_head(error)),
        }
    }

    fn parse_many_fields(&mut self, bytes: &[u8]) -> ParsedHead {
        let mut lines = vec![httparse::EMPTY_HEADER; FIELDS_MAX];
        let mut parsed = httparse::Response::new(&mut lines);
        match parsed.parse(bytes) {
            Ok(Status::Complete(length)) => self.fill(bytes, &parsed, length),
            Ok(Status::Partial) => ParsedHead::Partial,
            Err(httparse::Error::TooManyHeaders) => ParsedHead::Invalid(InvalidHead::TooLarge),
            Err(error) => ParsedHead::Invalid(invalid_head(error)),
        }
    }

    /// Stores the parsed head in `self`.
    fn fill(&mut self, bytes: &[u8], parsed: &httparse::Response<'_, '_>, length: usize) -> ParsedHead {
        let text = self.memory.copy(&bytes[..length]);
        let Ok(status) = StatusCode::from_u16(parsed.code.unwrap_or_default()) else {
            return ParsedHead::Invalid(InvalidHead::Malformed("invalid status"));
        };
        self.reason = parsed.reason.map(|reason| text.slice(range_in(bytes, reason.as_bytes()))).unwrap_or_default();
        self.headers.reserve(parsed.headers.len() + SPARE_FIELDS);
        if read_fields(bytes, text, parsed.headers, &mut self.headers, &mut self.spelling).is_none() {
            return ParsedHead::Invalid(InvalidHead::Malformed("invalid header field"));
        }
        self.status = status;
        self.version = if parsed.version == Some(0) { Version::HTTP_10 } else { Version::HTTP_11 };
        ParsedHead::Complete(length)
    }
}
