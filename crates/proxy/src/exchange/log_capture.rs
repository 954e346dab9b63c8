//! Data for metrics and for the log document that must be captured while the exchange is in progress.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Instant;

use http::header::{HeaderMap, HeaderValue, TRANSFER_ENCODING};
use tidegate_core::http1::added::AddedHeaders;
use tidegate_core::http1::framing::Framing;
use tidegate_core::http1::head_fields::HeadFields;
use tidegate_core::listen::access_log::AccessLog;
use tidegate_core::plugin::BodyFilter;
use tidegate_core::plugin::chain::BodyFilters;
use tidegate_core::plugin::entry::LogSource;
use tidegate_core::plugin::trace::report::TryRecord;
use tidegate_core::plugin::values::header_lines::HeaderLines;

use crate::exchange::request::forwarded::ForwardedHeaders;

/// Captured data of one exchange.
#[derive(Default)]
pub struct ResponseCapture {
    /// `None` until the route is determined.
    pub needs: Option<CaptureNeeds>,
    /// `None` if the client closed the connection before the response.
    pub sent_head: Option<SentHead>,
    /// Set if a plugin or the access log needs a part of it.
    pub log: Option<Box<LogCapture>>,
}

/// The head of the response that was sent to the client.
#[derive(Clone, Copy, Debug)]
pub struct SentHead {
    /// Time at which the response was started.
    pub started_at: Instant,
    pub source: LogSource,
    /// Size in bytes in the format of HTTP/1.1, also for HTTP/2 clients.
    pub bytes: u64,
}

/// Data that only log documents, traces and some formats of the access log need.
#[derive(Default)]
pub struct LogCapture {
    /// The attempts to send the request to a target, in order.
    pub tries: Vec<TryRecord>,
    /// Headers of the response as sent to the client.
    pub headers: HeaderLines,
    /// The request of the last try that had a connection.
    pub sent_request: RefCell<Option<SentRequest>>,
    /// Whether the service is reached by TLS.
    pub is_upstream_tls: bool,
    /// The request's body, if the access log or a plugin needs it and it is short.
    pub request_body: Option<Vec<u8>>,
    /// The headers that the gateway added to the request, by lower-case name, if the access log needs them.
    pub added_headers: Vec<(&'static str, Vec<u8>)>,
    /// Headers of the response as the upstream sent them, if the access log or a plugin needs them.
    pub upstream_headers: Option<HeaderMap>,
    /// Size in bytes of the body before the filters of plugins; `None` if that is the size that was sent.
    pub source_bytes: Option<Rc<Cell<u64>>>,
    /// Size in bytes of the body before its compression; `None` if it was not compressed.
    pub uncompressed_bytes: Option<Rc<Cell<u64>>>,
}

/// The head of a request to an upstream.
pub struct SentRequest {
    pub host: HeaderValue,
    pub head_bytes: usize,
}

/// A filter that counts the bytes of a body.
struct ByteCounter(Rc<Cell<u64>>);

/// The data of an exchange that is captured while it is in progress.
#[derive(Clone, Copy, Debug)]
pub struct CaptureNeeds {
    /// Start and size of the response's head.
    pub head: bool,
    /// The headers of the response. They are captured only if `head` is true as well.
    pub headers: bool,
    /// The sizes of the response's body before filters and compression.
    pub body_sizes: bool,
    /// The attempts to send the request to a target.
    pub tries: bool,
    /// The values of the response's variables, for plugins.
    pub variables: bool,
}

/// Length of `HTTP/1.1 200 ` and CR LF.
const STATUS_LINE_BYTES: usize = 15;
/// Maximum size in bytes of a request body that the access log shows. Kong writes longer ones to a file, and does not
/// log them either.
const LOGGED_BODY_BYTES_MAX: usize = 8 * 1024;

impl LogCapture {
    /// Captures a request that is about to be forwarded.
    pub fn capture_request(&mut self, access_log: &AccessLog, is_tls: bool, added: &ForwardedHeaders<'_>) {
        self.is_upstream_tls = is_tls;
        if access_log.format().needs.added_headers {
            self.added_headers = added.lines().map(|(name, value)| (name.lower, value.to_vec())).collect();
        }
    }

    /// Captures the part of the request's body that is in memory, if it is short.
    pub fn capture_body(&mut self, body: &[&[u8]]) {
        let length: usize = body.iter().map(|piece| piece.len()).sum();
        if (1..=LOGGED_BODY_BYTES_MAX).contains(&length) {
            self.request_body = Some(body.concat());
        }
    }
}

impl BodyFilter for ByteCounter {
    fn filter(&mut self, chunk: &[u8], _: bool, out: &mut Vec<u8>) {
        self.0.set(self.0.get() + chunk.len() as u64);
        out.extend_from_slice(chunk);
    }

    fn keeps_length(&self) -> bool {
        true
    }
}

impl ResponseCapture {
    /// Adds filters that count the body before `filters` and before the compression, where these change its size.
    #[cold]
    pub fn count_body(&mut self, filters: &mut BodyFilters, is_compressed: bool) {
        let capture = self.log.get_or_insert_default();
        if is_compressed {
            filters.push(Box::new(ByteCounter(Rc::clone(capture.uncompressed_bytes.insert(Rc::default())))));
        }
        if !filters.is_empty() {
            filters.insert(0, Box::new(ByteCounter(Rc::clone(capture.source_bytes.insert(Rc::default())))));
        }
    }

    /// Captures the head of a response that is being started.
    #[inline(always)]
    pub fn capture_head(
        &mut self,
        needs: CaptureNeeds,
        source: LogSource,
        headers: HeadFields<'_>,
        added: &AddedHeaders<'_>,
        framing: Framing,
    ) {
        if !needs.head {
            return;
        }
        let bytes = sent_head_bytes(headers, added, framing);
        self.sent_head = Some(SentHead { started_at: Instant::now(), source, bytes: bytes as u64 });
        if needs.headers {
            self.log.get_or_insert_default().headers = sent_headers(headers, added, framing, bytes);
        }
    }
}

fn sent_headers(headers: HeadFields<'_>, added: &AddedHeaders<'_>, framing: Framing, bytes: usize) -> HeaderLines {
    let mut lines = HeaderLines::for_head(bytes, headers.count() + added.lines().count());
    for line in headers.lines() {
        if !added.replaces_spelled(line.name, line.bloom_bit) {
            lines.push_line(line);
        }
    }
    for (name, value) in added.lines() {
        lines.push_spelled(name.lower.as_bytes(), value);
    }
    if framing == Framing::Chunked {
        lines.push(&TRANSFER_ENCODING, b"chunked");
    }
    lines
}

fn sent_head_bytes(headers: HeadFields<'_>, added: &AddedHeaders<'_>, framing: Framing) -> usize {
    let received = headers.bytes(|line| added.replaces_spelled(line.name, line.bloom_bit));
    let added = added.lines().map(|(name, value)| field_bytes(name.lower, value));
    let framing = if framing == Framing::Chunked { field_bytes("transfer-encoding", b"chunked") } else { 0 };
    STATUS_LINE_BYTES + received + added.sum::<usize>() + framing + "\r\n".len()
}

/// Returns the size of a header line in bytes.
pub fn field_bytes(name: impl AsRef<[u8]>, value: &[u8]) -> usize {
    name.as_ref().len() + value.len() + ": \r\n".len()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use http::HeaderValue;
    use tidegate_core::http1::added::AddedValue;
    use tidegate_core::http1::header_name::{StaticHeaderName, header_name};

    use super::*;

    #[test]
    fn the_size_of_the_head_is_that_of_its_lines() {
        static VIA: StaticHeaderName = header_name!("via");
        let headers = HeaderMap::from_iter([
            ("via".parse().unwrap(), HeaderValue::from_static("replaced")),
            ("x-a".parse().unwrap(), HeaderValue::from_static("1")),
        ]);
        let mut added = AddedHeaders::default();
        added.push(&VIA, AddedValue::Static("1.1 b"));
        let text = "HTTP/1.1 200 \r\nx-a: 1\r\nvia: 1.1 b\r\ntransfer-encoding: chunked\r\n\r\n";
        assert_eq!(sent_head_bytes(HeadFields::Mapped(&headers), &added, Framing::Chunked), text.len());
        let lines = sent_headers(HeadFields::Mapped(&headers), &added, Framing::Chunked, text.len());
        assert_eq!(lines.to_map().len(), 3);
    }
}
