//! Rejects requests that are valid HTTP but that Kong does not accept. Malformed HTTP was already rejected by the
//! parser.

use http::header::{HOST, HeaderMap, HeaderValue};
use http::{Method, Version};
use tidegate_core::http1::request::RequestHead;
use tidegate_core::http1::{FIELDS_MAX, HeadLimits, InvalidHead};
use tidegate_entity::syntax::path;

/// Why a request is rejected before routing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InvalidRequest {
    /// The text is the reason, for logs.
    BadRequest(&'static str),
    /// An invalid path. Like `BadRequest`, but the error is always plain text, because Kong rejects the path before it
    /// reads `Accept`.
    BadPath,
    MethodNotAllowed,
    UriTooLong,
    HeadTooLarge,
    /// A plain HTTP request on a TLS port.
    PlainHttpOnTlsPort,
}

impl From<InvalidHead> for InvalidRequest {
    fn from(invalid: InvalidHead) -> Self {
        match invalid {
            InvalidHead::Malformed(reason) => Self::BadRequest(reason),
            InvalidHead::LineTooLong => Self::UriTooLong,
            InvalidHead::TooLarge => Self::HeadTooLarge,
            InvalidHead::Http2Preface => Self::BadRequest(invalid.reason()),
        }
    }
}

/// The requested host as the client sent it, including the port. Empty if an HTTP/1.0 client sent none.
#[derive(Clone, Copy, Debug)]
pub struct RequestHost<'a>(pub &'a [u8]);

impl<'a> RequestHost<'a> {
    /// A host in the request target takes precedence over the `Host` field (RFC 9112 §3.2.2).
    #[inline]
    pub fn of(head: &'a RequestHead) -> Self {
        let authority = head.target.authority().map(|authority| &authority[..]);
        Self(authority.or_else(|| head.fields().first(&HOST)).unwrap_or_default())
    }

    /// Returns the host of a request that was admitted.
    pub fn as_str(self) -> &'a str {
        str::from_utf8(self.0).unwrap_or_default()
    }

    /// Returns the host as a header value, or `None` if it is empty.
    pub fn to_value(self) -> Option<HeaderValue> {
        HeaderValue::from_bytes(self.0).ok().filter(|value| !value.is_empty())
    }
}

/// Checks a request's head and returns the requested host. `hosts`: number of `Host` fields in the head.
#[inline(always)]
pub fn admit(head: &RequestHead, hosts: usize) -> Result<RequestHost<'_>, InvalidRequest> {
    if matches!(head.method, Method::TRACE | Method::CONNECT) {
        return Err(InvalidRequest::MethodNotAllowed);
    }
    let host = host(head, hosts)?;
    let path = head.target.path();
    if path.first() != Some(&b'/') {
        return Err(InvalidRequest::BadRequest("the request target is not a path"));
    }
    if path::is_rejected(path) {
        return Err(InvalidRequest::BadPath);
    }
    Ok(host)
}

/// Whether a field value begins or ends with a blank. Such an HTTP/2 message is malformed (RFC 9113 §8.2.1). The HTTP/1
/// parser removes these blanks.
pub fn has_outer_blanks(value: &HeaderValue) -> bool {
    let is_blank = |byte: Option<&u8>| matches!(byte, Some(b' ' | b'\t'));
    is_blank(value.as_bytes().first()) || is_blank(value.as_bytes().last())
}

/// Applies the size limits of HTTP/1 heads to the head of an HTTP/2 request, and rejects values with outer blanks.
pub fn check_head_size(target_len: usize, headers: &HeaderMap, limits: &HeadLimits) -> Result<(), InvalidRequest> {
    if target_len > limits.line_bytes {
        return Err(InvalidRequest::UriTooLong);
    }
    let mut left = limits.head_bytes;
    for (name, value) in headers {
        let line = name.as_str().len() + value.len() + ": ".len();
        let is_long = line > limits.line_bytes;
        if has_outer_blanks(value) {
            return Err(InvalidRequest::BadRequest("a header value begins or ends with a blank"));
        }
        left = left.checked_sub(line + "\r\n".len()).filter(|_| !is_long).ok_or(InvalidRequest::HeadTooLarge)?;
    }
    if headers.len() > FIELDS_MAX { Err(InvalidRequest::HeadTooLarge) } else { Ok(()) }
}

/// Checks and returns the requested host. In HTTP/2, `Host` and `:authority` must be equal (RFC 9113 §8.3.1).
#[inline(always)]
fn host(head: &RequestHead, hosts: usize) -> Result<RequestHost<'_>, InvalidRequest> {
    if hosts > 1 {
        return Err(InvalidRequest::BadRequest("more than one Host header"));
    }
    let host = RequestHost::of(head);
    let is_other = |field: &[u8]| !field.eq_ignore_ascii_case(host.0);
    match (head.target.authority(), hosts) {
        (None, 0) if head.version < Version::HTTP_11 => Ok(host),
        (None, 0) => Err(InvalidRequest::BadRequest("missing Host header")),
        (Some(_), 1) if head.version == Version::HTTP_2 && head.fields().first(&HOST).is_some_and(is_other) => {
            Err(InvalidRequest::BadRequest("Host header differs from :authority"))
        }
        _ if is_host(host.0) => Ok(host),
        _ => Err(InvalidRequest::BadRequest("invalid Host header")),
    }
}

/// Whether nginx accepts the value as a host: no slash, blank or control character, no empty label, and a numeric port.
#[inline(always)]
fn is_host(stated: &[u8]) -> bool {
    let name_len = match stated.first() {
        Some(b'[') => stated.iter().position(|byte| *byte == b']').map_or(0, |end| end + 1),
        _ => stated.iter().position(|byte| *byte == b':').unwrap_or(stated.len()),
    };
    let (name, port) = stated.split_at(name_len);
    let mut before = 0;
    let mut is_ascii = true;
    let is_valid = name.iter().all(|&byte| match (std::mem::replace(&mut before, byte), byte) {
        (_, b'a'..=b'z') => true,
        (b'.', b'.') | (_, ..=b' ' | b'/' | b'\\' | b'@' | b',' | 0x7f) => false,
        _ => {
            is_ascii &= byte.is_ascii();
            true
        }
    });
    is_valid && !matches!(name, b"" | b".") && is_port(port) && (is_ascii || str::from_utf8(name).is_ok())
}

/// Whether `text` is empty or a colon with an optional port number (RFC 3986 §3.2.3).
fn is_port(text: &[u8]) -> bool {
    match text.split_first() {
        None => true,
        Some((b':', [])) => true,
        Some((b':', digits)) => {
            tidegate_core::http1::parse_decimal(digits).is_some_and(|port| port <= u64::from(u16::MAX))
        }
        Some(_) => false,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use bytes::Bytes;
    use tidegate_core::http1::target::RequestTarget;

    use super::*;

    fn check(method: &str, target: &str, version: Version, headers: &[(&'static str, &str)], expected: Option<&str>) {
        let target = RequestTarget::parse(Bytes::copy_from_slice(target.as_bytes())).unwrap();
        let mut head = RequestHead::default();
        (head.method, head.target, head.version) = (method.parse().unwrap(), target, version);
        for (name, value) in headers {
            head.headers.append(*name, value.parse().unwrap());
        }
        let hosts = head.headers.get_all(HOST).iter().count();
        let admitted = admit(&head, hosts);
        assert_eq!(admitted.ok().map(RequestHost::as_str), expected, "{method} {head:?}");
    }

    fn get(target: &str, headers: &[(&'static str, &str)], expected: Option<&str>) {
        check("GET", target, Version::HTTP_11, headers, expected);
    }

    #[test]
    fn http_1_1_requires_exactly_one_host() {
        get("/", &[("host", "a.test:80")], Some("a.test:80"));
        get("/", &[], None);
        get("/", &[("host", "a"), ("host", "a")], None);
        check("GET", "/", Version::HTTP_10, &[], Some(""));
        check("GET", "/", Version::HTTP_10, &[("host", "a")], Some("a"));
        check("GET", "/", Version::HTTP_10, &[("host", "a"), ("host", "b")], None);
    }

    #[test]
    fn host_in_the_target_takes_precedence_and_must_match_in_http_2() {
        get("http://b.test:81/x", &[("host", "a.test")], Some("b.test:81"));
        check("GET", "https://b.test/x", Version::HTTP_2, &[], Some("b.test"));
        check("GET", "https://b.test/x", Version::HTTP_2, &[("host", "B.test")], Some("b.test"));
        check("GET", "https://b.test/x", Version::HTTP_2, &[("host", "c.test")], None);
        check("GET", "/x", Version::HTTP_2, &[("host", "b.test")], Some("b.test"));
        check("GET", "/x", Version::HTTP_2, &[], None);
    }

    #[test]
    fn invalid_hosts_are_rejected() {
        for host in
            ["", "a b", "a/b", "a..b", ".", "a@b", "a,b", "a\\b", "a:99x", "a:65536", "a:-1", ":80", "[::1", "[::1]x"]
        {
            get("/", &[("host", host)], None);
        }
        for host in ["a.test.", "[::1]:80", "[::1]", "a:", "a:65535", "a_b"] {
            get("/", &[("host", host)], Some(host));
        }
    }

    #[test]
    fn trace_and_connect_are_rejected() {
        let host = [("host", "a")];
        check("TRACE", "/", Version::HTTP_11, &host, None);
        check("CONNECT", "a:1", Version::HTTP_11, &host, None);
        check("PURGE", "/", Version::HTTP_11, &host, Some("a"));
    }

    #[test]
    fn path_above_the_root_is_rejected() {
        get("/../../x", &[("host", "a")], None);
        get("/a/%2e%2e/%2e%2e/x", &[("host", "a")], None);
        get("/a/../x", &[("host", "a")], Some("a"));
        check("OPTIONS", "*", Version::HTTP_11, &[("host", "a")], None);
    }

    #[test]
    fn http_2_heads_have_the_size_limits_of_http_1() {
        let limits = HeadLimits { line_bytes: 100, head_bytes: 250 };
        let check = |target_len, lines: &[&str], expected| {
            let mut headers = HeaderMap::new();
            for value in lines {
                headers.append("x", value.parse().unwrap());
            }
            assert_eq!(check_head_size(target_len, &headers, &limits), expected);
        };
        let line = "v".repeat(90);
        check(100, &[&line, &line], Ok(()));
        check(101, &[], Err(InvalidRequest::UriTooLong));
        check(1, &[&line, &line, &line], Err(InvalidRequest::HeadTooLarge));
        check(1, &["v".repeat(100).as_str()], Err(InvalidRequest::HeadTooLarge));
        for blank in [" v", "v\t", " "] {
            let reason = "a header value begins or ends with a blank";
            check(1, &["v w", blank], Err(InvalidRequest::BadRequest(reason)));
        }
        let many = HeadLimits { line_bytes: 100, head_bytes: 1 << 20 };
        let mut headers = HeaderMap::new();
        for _ in 0..=FIELDS_MAX {
            headers.append("x", HeaderValue::from_static("v"));
        }
        assert_eq!(check_head_size(1, &headers, &many), Err(InvalidRequest::HeadTooLarge));
    }
}
