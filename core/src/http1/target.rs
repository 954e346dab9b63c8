//! The request target (RFC 9112 §3.2), as bytes.
//!
//! `http::Uri` is not used, because it rejects bytes that browsers and other clients send unencoded, such as `<`, `>`,
//! `^` and bytes from 0x80 on. nginx, and therefore Kong, forwards these bytes unchanged.

use bytes::Bytes;
use http::Uri;
use memchr::{memchr, memchr2, memmem};

/// A request target without its fragment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestTarget {
    /// Path and query. For targets without a path (`*`, `host:port`): the whole target.
    text: Bytes,
    /// Length of the path in bytes.
    path_len: usize,
    /// Host and port of an absolute target such as `http://host:80/path`.
    authority: Option<Bytes>,
}

impl RequestTarget {
    /// Parses a target. The caller has checked that all bytes are visible characters or at least 0x80. Returns `None`
    /// for an absolute target without a host.
    pub fn parse(text: Bytes) -> Option<Self> {
        if text.first() == Some(&b'/') {
            return Some(Self::from_path_and_query(text, None));
        }
        let Some(scheme_end) = memmem::find(&text, b"://").filter(|end| is_scheme(&text[..*end])) else {
            let path_len = text.len();
            return Some(Self { text, path_len, authority: None });
        };
        let rest = text.slice(scheme_end + 3..);
        let end = rest.iter().position(|byte| matches!(byte, b'/' | b'?' | b'#')).unwrap_or(rest.len());
        let authority = rest.slice(..end);
        if authority.is_empty() {
            return None;
        }
        let path =
            if rest.get(end) == Some(&b'/') { rest.slice(end..) } else { Bytes::from([b"/", &rest[end..]].concat()) };
        Some(Self::from_path_and_query(path, Some(authority)))
    }

    /// Returns the target of an HTTP/2 request.
    pub fn from_uri(uri: &Uri) -> Self {
        let text =
            uri.path_and_query().map_or_else(Bytes::new, |target| Bytes::copy_from_slice(target.as_str().as_bytes()));
        let authority = uri.authority().map(|authority| Bytes::copy_from_slice(authority.as_str().as_bytes()));
        Self::from_path_and_query(text, authority)
    }

    fn from_path_and_query(mut text: Bytes, authority: Option<Bytes>) -> Self {
        let end = memchr2(b'?', b'#', &text);
        let path_len = end.unwrap_or(text.len());
        if let Some(end) = end
            && let Some(fragment) = memchr(b'#', &text[end..])
        {
            text.truncate(end + fragment);
        }
        Self { text, path_len, authority }
    }

    /// Returns the path as sent, without decoding.
    pub fn path(&self) -> &[u8] {
        &self.text[..self.path_len.min(self.text.len())]
    }

    /// Returns the text after the first `?`, or `None` if there is no `?`.
    pub fn query(&self) -> Option<&[u8]> {
        self.text.get(self.path_len + 1..)
    }

    pub fn path_and_query(&self) -> &Bytes {
        &self.text
    }

    /// Returns host and port if the target contains them.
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
