//! Copies of headers for log entries, which may wait in memory for long.
//!
//! The values in a `HeaderMap` share the memory of the whole buffer that they were received in. A copy takes only the
//! memory of its text, and costs less than a copy of the map.

use std::borrow::Cow;

use http::{HeaderMap, HeaderName, HeaderValue};

use crate::http1::field_list::FieldLine;
use crate::traffic::redaction::REDACTED;

/// Initial capacity in bytes for each header, enough for most.
const LINE_BYTES: usize = 48;

/// The headers of a request or a response, in their order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeaderLines {
    /// For each header: the lengths of its name and of its value in four bytes each, the name, and the value.
    text: Vec<u8>,
}

impl HeaderLines {
    /// Returns an empty list. Further memory is allocated only if it gets more than `lines` headers or long ones.
    pub fn with_capacity(lines: usize) -> Self {
        Self { text: Vec::with_capacity(lines * LINE_BYTES) }
    }

    /// Returns an empty list with the memory for a head that has `lines` headers and `head_bytes` in the format of
    /// HTTP/1.1.
    pub fn for_head(head_bytes: usize, lines: usize) -> Self {
        Self { text: Vec::with_capacity(head_bytes + lines * (2 * size_of::<u32>() - ": \r\n".len())) }
    }

    pub fn push(&mut self, name: &HeaderName, value: &[u8]) {
        self.push_spelled(name.as_str().as_bytes(), value);
    }

    /// As `push`, for a name in any letter case.
    #[inline]
    pub fn push_spelled(&mut self, name: &[u8], value: &[u8]) {
        let lengths = [name.len(), value.len()].map(|length| (length as u32).to_ne_bytes());
        self.text.extend_from_slice(lengths.as_flattened());
        self.text.extend_from_slice(name);
        self.text.extend_from_slice(value);
    }

    /// As `push`, but a value that is marked as sensitive, such as a token, is replaced by `REDACTED`.
    pub fn push_redacted(&mut self, name: &HeaderName, value: &HeaderValue) {
        self.push_line(FieldLine::of(name, value));
    }

    /// Adds a field. A value that is marked as sensitive is replaced by `REDACTED`.
    #[inline]
    pub fn push_line(&mut self, line: FieldLine<'_>) {
        self.push_spelled(line.name, if line.is_sensitive { REDACTED.as_bytes() } else { line.value });
    }

    /// Replaces each value by what `shown` returns for the name and the value of its line.
    pub(crate) fn redact(&mut self, shown: impl for<'v> Fn(&[u8], &'v [u8]) -> Cow<'v, [u8]>) {
        let mut redacted = Self { text: Vec::with_capacity(self.text.len() + REDACTED.len()) };
        for (name, value) in self.lines() {
            redacted.push_spelled(name, &shown(name, value));
        }
        *self = redacted;
    }

    pub fn to_map(&self) -> HeaderMap {
        let field = |(name, value)| HeaderName::from_bytes(name).ok().zip(HeaderValue::from_bytes(value).ok());
        self.lines().filter_map(field).collect()
    }

    fn lines(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let mut rest = &self.text[..];
        std::iter::from_fn(move || {
            let mut length = || Some(u32::from_ne_bytes(rest.split_off(..4)?.try_into().ok()?) as usize);
            let name_len = length()?;
            let value_len = length()?;
            rest.split_off(..name_len).zip(rest.split_off(..value_len))
        })
    }

    /// Returns the memory of the list in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.text.capacity()
    }
}

impl From<HeaderMap> for HeaderLines {
    fn from(headers: HeaderMap) -> Self {
        let mut lines = Self::with_capacity(headers.len());
        headers.iter().for_each(|(name, value)| lines.push(name, value.as_bytes()));
        lines
    }
}

#[test]
fn a_copy_has_the_same_headers() {
    let mut headers = HeaderMap::new();
    headers.append("x-a", HeaderValue::from_static("1"));
    headers.append("host", HeaderValue::from_static(""));
    headers.append("x-a", HeaderValue::from_static("2"));
    assert_eq!(HeaderLines::from(headers.clone()).to_map(), headers);
}
