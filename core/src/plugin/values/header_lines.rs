//! Copies of headers for log entries, which may wait in memory for long.
//!
//! The values in a `HeaderMap` share the memory of the whole buffer that they were received in. A copy takes only the
//! memory of its text, and costs less than a copy of the map.

use http::{HeaderMap, HeaderName, HeaderValue};

/// Initial capacity of the text in bytes, enough for most requests.
const TEXT_LEN: usize = 512;
/// What logs show in place of a secret.
pub(crate) const REDACTED: &str = "REDACTED";

/// The headers of a request or a response, in their order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeaderLines {
    /// The names and values of all headers without separators: name, value, name, value.
    text: Vec<u8>,
    /// For each header, the lengths of its name and of its value in bytes.
    lengths: Vec<(u32, u32)>,
}

impl HeaderLines {
    /// Returns an empty list. Further memory is allocated only if it gets more than `lines` headers or long ones.
    pub fn with_capacity(lines: usize) -> Self {
        Self { text: Vec::with_capacity(TEXT_LEN), lengths: Vec::with_capacity(lines) }
    }

    pub fn push(&mut self, name: &HeaderName, value: &[u8]) {
        self.text.extend_from_slice(name.as_str().as_bytes());
        self.text.extend_from_slice(value);
        self.lengths.push((name.as_str().len() as u32, value.len() as u32));
    }

    /// As `push`, but a value that is marked as sensitive, such as a token, is replaced by `REDACTED`.
    pub fn push_redacted(&mut self, name: &HeaderName, value: &HeaderValue) {
        self.push(name, if value.is_sensitive() { REDACTED.as_bytes() } else { value.as_bytes() });
    }

    pub fn to_map(&self) -> HeaderMap {
        let (mut headers, mut text) = (HeaderMap::with_capacity(self.lengths.len()), &self.text[..]);
        for (name_len, value_len) in &self.lengths {
            let (name, rest) = text.split_at(*name_len as usize);
            let (value, rest) = rest.split_at(*value_len as usize);
            text = rest;
            if let (Ok(name), Ok(value)) = (HeaderName::from_bytes(name), HeaderValue::from_bytes(value)) {
                headers.append(name, value);
            }
        }
        headers
    }

    /// Returns the memory of the list in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.text.capacity() + self.lengths.capacity() * size_of::<(u32, u32)>()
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
