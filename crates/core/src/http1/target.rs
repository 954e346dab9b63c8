//! The request target (RFC 9112 §3.2), as bytes.
//!
//! `http::Uri` is not used, because it rejects bytes that browsers and other clients send unencoded, such as `<`, `>`,
//! `^` and bytes from 0x80 on. nginx, and therefore Kong, forwards these bytes unchanged.

use std::sync::OnceLock;

use bytes::Bytes;
use http::Uri;
use memchr::{memchr, memchr2, memmem};

use crate::http1::head_memory::REUSED_BYTES_MAX;

/// A request target without its fragment.
#[derive(Clone, Debug, Default)]
pub struct RequestTarget {
    /// Path and query. For targets without a path (`*`, `host:port`): the whole target.
    text: Vec<u8>,
    /// A copy of `text`, made when somebody asks for one that can be shared.
    shared: OnceLock<Bytes>,
    /// Length of the path in bytes.
    path_len: usize,
    /// Host and port of an absolute target such as `http://host:80/path`.
    authority: Option<Bytes>,
}

impl PartialEq for RequestTarget {
    fn eq(&self, other: &Self) -> bool {
        (&self.text, self.path_len, &self.authority) == (&other.text, other.path_len, &other.authority)
    }
}

impl Eq for RequestTarget {}

impl RequestTarget {
    /// Parses a target. The caller has checked that all bytes are visible characters or at least 0x80. Returns `None`
    /// for an absolute target without a host.
    pub fn parse(text: Bytes) -> Option<Self> {
        let mut target = Self::default();
        target.read(&text).map(|()| target)
    }

    /// As `parse`, into the memory of this target.
    #[inline]
    pub(super) fn read(&mut self, text: &[u8]) -> Option<()> {
        self.clear();
        if text.first() == Some(&b'/') {
            self.append_path_and_query(text);
        } else if let Some(scheme_end) = memmem::find(text, b"://").filter(|end| is_scheme(&text[..*end])) {
            let rest = &text[scheme_end + 3..];
            let end = rest.iter().position(|byte| matches!(byte, b'/' | b'?' | b'#')).unwrap_or(rest.len());
            let (authority, path) = rest.split_at(end);
            if authority.is_empty() {
                return None;
            }
            self.authority = Some(Bytes::copy_from_slice(authority));
            if !path.starts_with(b"/") {
                self.text.push(b'/');
            }
            self.append_path_and_query(path);
        } else {
            self.text.extend_from_slice(text);
            self.path_len = text.len();
        }
        Some(())
    }

    /// Replaces this target with that of an HTTP/2 request, and reuses its memory.
    pub fn read_uri(&mut self, uri: &Uri) {
        self.clear();
        self.append_path_and_query(uri.path_and_query().map_or("", |target| target.as_str()).as_bytes());
        self.authority = uri.authority().map(|authority| Bytes::copy_from_slice(authority.as_str().as_bytes()));
    }

    fn append_path_and_query(&mut self, text: &[u8]) {
        let path_len = memchr2(b'?', b'#', text).unwrap_or(text.len());
        let query = &text[path_len..];
        let query_len = if query.is_empty() { 0 } else { memchr(b'#', query).unwrap_or(query.len()) };
        self.path_len = self.text.len() + path_len;
        self.text.extend_from_slice(&text[..path_len + query_len]);
    }

    /// Makes the target empty. Frees memory that an unusually long one needed.
    #[inline]
    pub(super) fn clear(&mut self) {
        if self.text.capacity() > REUSED_BYTES_MAX {
            self.text = Vec::new();
        }
        self.text.clear();
        self.shared = OnceLock::new();
        self.path_len = 0;
        self.authority = None;
    }

    /// Returns the path as sent, without decoding.
    #[inline]
    pub fn path(&self) -> &[u8] {
        &self.text[..self.path_len.min(self.text.len())]
    }

    /// Returns the text after the first `?`, or `None` if there is no `?`.
    #[inline]
    pub fn query(&self) -> Option<&[u8]> {
        self.text.get(self.path_len + 1..)
    }

    /// Returns path and query.
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        &self.text
    }

    /// As `as_bytes`, in a form that can be kept. The first call allocates.
    pub fn path_and_query(&self) -> &Bytes {
        self.shared.get_or_init(|| Bytes::copy_from_slice(&self.text))
    }

    /// Returns host and port if the target contains them.
    #[inline]
    pub fn authority(&self) -> Option<&Bytes> {
        self.authority.as_ref()
    }
}

fn is_scheme(text: &[u8]) -> bool {
    text.first().is_some_and(u8::is_ascii_alphabetic)
        && text.iter().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'-' | b'.'))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn check(text: &str, path: &str, query: Option<&str>, authority: Option<&str>) {
        let target = RequestTarget::parse(Bytes::copy_from_slice(text.as_bytes())).unwrap();
        assert_eq!(target.path(), path.as_bytes(), "{text}");
        assert_eq!(target.query(), query.map(str::as_bytes), "{text}");
        assert_eq!(target.authority().map(|bytes| &bytes[..]), authority.map(str::as_bytes), "{text}");
    }

    #[test]
    fn every_form_is_split_into_path_query_and_authority() {
        check("/", "/", None, None);
        check("/a?b?c", "/a", Some("b?c"), None);
        check("/a?", "/a", Some(""), None);
        check("/a#b?c", "/a", None, None);
        check("/a?b#c", "/a", Some("b"), None);
        check("/p?u=http://h/", "/p", Some("u=http://h/"), None);
        check("http://h:1/a?b", "/a", Some("b"), Some("h:1"));
        check("http://h", "/", None, Some("h"));
        check("http://h?q", "/", Some("q"), Some("h"));
        check("*", "*", None, None);
        check("h:443", "h:443", None, None);
        check("/{\"<>|^`\u{e9}", "/{\"<>|^`\u{e9}", None, None);
        assert_eq!(RequestTarget::parse(Bytes::from_static(b"http:///a")), None);
    }
}
