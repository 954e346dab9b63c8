//! Edits that plugins make to a request before it is sent to the upstream.

use bytes::Bytes;
use http::header::HOST;
use http::{HeaderMap, HeaderValue, Method};
use tidegate_entity::syntax::path;

use crate::http1::edits::HeaderEdits;
use crate::http1::header_name::bloom_bit;
use crate::http1::request::RequestHead;
use crate::plugin::values::header_lines::HeaderLines;

/// Message of the 413 response to a body that is longer than `RequestEdits::body_bytes_max`.
pub const BODY_LIMIT_EXCEEDED: &str = "Request size limit exceeded";

/// Edits to one request. A field that is `None` keeps the value of the client's request.
#[derive(Clone, Debug, Default)]
pub struct RequestEdits {
    pub method: Option<Method>,
    /// The whole path for the upstream, percent-encoded where necessary. The service's path is not put before it.
    pub path: Option<Vec<u8>>,
    /// The query string without `?`; an empty string removes the query.
    pub query: Option<String>,
    /// Value of the `Host` header; otherwise the header is derived from the target.
    pub host: Option<HeaderValue>,
    pub headers: HeaderEdits,
    /// Changes of where and how the request is sent.
    pub destination: Option<Box<DestinationEdits>>,
    /// The whole body. Plugins may set it only if `Exchange::body` has the original one.
    pub body: Option<Bytes>,
    /// Maximum length of the client's body in bytes. A longer body gets status 413 as soon as it exceeds the limit.
    pub body_bytes_max: Option<u64>,
}

/// Changes of where and how one request is sent. A field that is `None` keeps the value of the service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct DestinationEdits {
    pub target: Option<TargetEdit>,
    /// Whether the connection uses TLS.
    pub uses_tls: Option<bool>,
    /// Maximum number of tries after the first one.
    pub retries: Option<u32>,
    /// Timeouts in milliseconds: connect, write, read.
    pub timeouts_ms: Option<[u64; 3]>,
}

/// The target that replaces the host of the service.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum TargetEdit {
    Host {
        host: Box<str>,
        port: u16,
    },
    /// The name of an upstream.
    Upstream(Box<str>),
}

impl DestinationEdits {
    /// Whether the request gets the `Host` of its new target even if the route preserves that of the client.
    pub fn has_own_host(&self) -> bool {
        matches!(self.target, Some(TargetEdit::Host { .. }))
    }
}

impl RequestEdits {
    /// Sets `path`. Characters that are not allowed in a request line are percent-encoded.
    pub fn set_path(&mut self, path: &[u8]) -> Result<(), String> {
        if !path.starts_with(b"/") {
            return Err(format!("the path {:?} does not begin with a slash", String::from_utf8_lossy(path)));
        }
        // A fragment cannot be part of a request.
        self.path = Some(path::escape(path).replace('#', "%23").into_bytes());
        Ok(())
    }

    /// Returns all headers of a request, with these edits. A request by HTTP/2 has its `:authority` as `Host`.
    pub fn headers_of(&self, request: &RequestHead) -> HeaderMap {
        let mut headers = request.header_map().clone();
        let authority = request.target.authority().and_then(|host| HeaderValue::from_bytes(host).ok());
        headers.extend(authority.map(|host| (HOST, host)));
        self.headers.apply(&mut headers);
        headers
    }

    /// Returns the same headers as `headers_of`, as a list for logs: without the secrets that plugins have set.
    pub fn header_lines_of(&self, request: &RequestHead) -> HeaderLines {
        let mut lines = HeaderLines::with_capacity(request.fields().count() + 2);
        for line in request.fields().lines() {
            if !self.headers.replaces_spelled(line.name, line.bloom_bit) {
                lines.push_spelled(line.name, line.value);
            }
        }
        if let Some(host) = request.target.authority().filter(|_| !self.headers.replaces(&HOST, bloom_bit(b"host"))) {
            lines.push(&HOST, host);
        }
        self.headers.lines().for_each(|(name, value)| lines.push_redacted(name, value));
        lines
    }

    /// Discards all edits.
    #[inline]
    pub fn clear(&mut self) {
        self.headers.clear();
        self.method = None;
        self.path = None;
        self.query = None;
        self.host = None;
        self.destination = None;
        self.body = None;
        self.body_bytes_max = None;
    }
}
