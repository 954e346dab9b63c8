//! A request for an upstream that speaks HTTP/2, and the conversion of its head.

use std::cell::Cell;

use bytes::Bytes;
use http::header::{CONNECTION, CONTENT_LENGTH, HOST, HeaderName, HeaderValue, TE, TRANSFER_ENCODING, UPGRADE};
use http::uri::{Authority, Parts, PathAndQuery, Scheme};
use http::{HeaderMap, Method, Request, Uri, Version};
use percent_encoding::{AsciiSet, CONTROLS, percent_encode};
use tidegate_core::http1::edits::HeaderEdits;
use tidegate_core::http1::field_list::FieldLine;
use tidegate_core::http1::header_name::StaticHeaderName;
use tidegate_core::http1::write::PassedFields;
use tidegate_snapshot::upstream_path::UpstreamPath;
use tokio::time::Instant;

use crate::grpc;
use crate::header_names::{GRPC_TIMEOUT, REQUEST_ID};
use crate::upstream::http2::upload::OutgoingBody;

/// Characters to percent-encode for HTTP/2: HTTP/1 clients may send them in a query, but `http::Uri` rejects them.
const NOT_IN_URI: &AsciiSet = &CONTROLS.add(b'"').add(b'<').add(b'>');

/// Returns the head of a request with this `:authority`; `None` if that or the path is invalid.
type BuildHead<'a> = dyn Fn(&HeaderValue) -> Option<Request<()>> + 'a;

/// What a request needs in addition to be sent by HTTP/2. It serves for all tries.
pub(crate) struct Http2Request<'a> {
    pub(super) head: Box<BuildHead<'a>>,
    /// `None` unless the request is a gRPC call.
    pub(super) call: Option<GrpcCall>,
    /// A streamed body, between two tries. `None` once it cannot be sent again.
    pub(in crate::upstream) streamed: Cell<Option<OutgoingBody>>,
    /// Whether the server has reset a call that it may have processed.
    pub(crate) is_call_reset: Cell<bool>,
}

/// The properties of a gRPC call.
#[derive(Clone, Copy)]
pub(crate) struct GrpcCall {
    /// Time at which the client stops waiting.
    pub(super) deadline: Option<Instant>,
}

/// The parts of a request's head.
pub(crate) struct Http2Head<'a> {
    pub(crate) method: &'a Method,
    pub(crate) is_tls: bool,
    pub(crate) path: &'a UpstreamPath<'a>,
    /// The headers of the client's request.
    pub(crate) received: &'a HeaderMap,
    pub(crate) passed: PassedFields<'a>,
    /// The fields that the gateway adds.
    pub(crate) added: Vec<(&'static StaticHeaderName, &'a [u8])>,
    /// Length of the body in bytes, if it is announced.
    pub(crate) length: Option<u64>,
    pub(crate) call: Option<GrpcCall>,
}

impl GrpcCall {
    /// `started`: time at which the request with these headers was received.
    pub(crate) fn new(received: &HeaderMap, edits: &HeaderEdits, started: std::time::Instant) -> Self {
        let timeout = edits.values(received, &GRPC_TIMEOUT.header).next().and_then(grpc::parse_timeout);
        Self { deadline: timeout.and_then(|timeout| started.checked_add(timeout)).map(Instant::from_std) }
    }

    pub(super) fn is_expired(self) -> bool {
        self.deadline.is_some_and(|deadline| Instant::now() >= deadline)
    }
}

impl<'a> Http2Request<'a> {
    /// `on_head` is called with the `:authority` of each try.
    pub(crate) fn new(head: Http2Head<'a>, on_head: impl Fn(&HeaderValue) + 'a) -> Box<Self> {
        let call = head.call;
        let build = move |host: &HeaderValue| {
            on_head(host);
            head.build(host)
        };
        let streamed = Cell::new(Some(OutgoingBody::streamed()));
        Box::new(Self { head: Box::new(build), call, streamed, is_call_reset: Cell::new(false) })
    }

    /// Returns the time at which the client stops waiting.
    pub(in crate::upstream) fn deadline(&self) -> Option<Instant> {
        self.call?.deadline
    }
}

impl Http2Head<'_> {
    fn build(&self, host: &HeaderValue) -> Option<Request<()>> {
        let mut request = Request::new(());
        *request.method_mut() = self.method.clone();
        *request.version_mut() = Version::HTTP_2;
        (*request.uri_mut(), *request.headers_mut()) = (self.uri(host)?, self.fields());
        Some(request)
    }

    fn uri(&self, host: &HeaderValue) -> Option<Uri> {
        let mut text = Vec::with_capacity(128);
        text.extend_from_slice(host.as_bytes());
        self.path.write(&mut text);
        let mut path = Bytes::from(text);
        let mut parts = Parts::default();
        parts.scheme = Some(if self.is_tls { Scheme::HTTPS } else { Scheme::HTTP });
        parts.authority = Some(Authority::from_maybe_shared(path.split_to(host.len())).ok()?);
        let escaped = |_| PathAndQuery::try_from(percent_encode(&path, NOT_IN_URI).to_string());
        parts.path_and_query = Some(PathAndQuery::from_maybe_shared(path.clone()).or_else(escaped).ok()?);
        Uri::from_parts(parts).ok()
    }

    /// Returns the fields that a request by HTTP/1 has, without those of the connection.
    fn fields(&self) -> HeaderMap {
        let mut fields = HeaderMap::with_capacity(self.received.keys_len() + self.added.len());
        let received = self.received.iter().filter(|(name, value)| !self.passed.leaves_out(FieldLine::of(name, value)));
        for (name, value) in received.chain(self.passed.edited().filter(|(name, _)| !is_set_by_protocol(name))) {
            fields.append(name, value.clone());
        }
        for &(name, value) in self.added.iter().filter(|(name, _)| name.header != CONNECTION) {
            let Ok(mut value) = HeaderValue::from_bytes(value) else { continue };
            // Keeps a value that never repeats out of the table for header compression.
            value.set_sensitive(std::ptr::eq(name, &REQUEST_ID));
            fields.append(&name.header, value);
        }
        if let Some(length) = self.length {
            fields.insert(CONTENT_LENGTH, HeaderValue::from(length));
        }
        if let Some(call) = self.call {
            fields.insert(TE, HeaderValue::from_static("trailers"));
            let left = call.deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
            if let Some(mut timeout) = left.and_then(grpc::timeout_value) {
                timeout.set_sensitive(true);
                fields.insert(&GRPC_TIMEOUT.header, timeout);
            }
        }
        fields
    }
}

/// Whether a field that a plugin set would make the request malformed (RFC 9113 §8.2.2), or contradict its framing.
fn is_set_by_protocol(name: &HeaderName) -> bool {
    matches!(*name, CONNECTION | CONTENT_LENGTH | HOST | TE | TRANSFER_ENCODING | UPGRADE)
        || matches!(name.as_str(), "keep-alive" | "proxy-connection")
}
