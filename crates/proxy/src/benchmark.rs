//! Entry point for the micro-benchmark `tidegate-bench-micro`: parses a request head and writes the head for the
//! upstream, without a connection.
//!
//! Calls the same functions in the same order as `exchange::steps` does for a route without plugins and with
//! `strip_path`. A test compares the result with the request that a running gateway sends. The benchmark uses no
//! sockets, because the instruction count would then include the async runtime and differ from run to run.

use std::net::{IpAddr, Ipv4Addr};

use http::Version;
use http::header::HeaderValue;
use tidegate_core::http1::edits::HeaderEdits;
use tidegate_core::http1::fields::{HopByHop, RequestFields};
use tidegate_core::http1::request::{HeadScan, RequestHead};
use tidegate_core::http1::write::write_request_line;
use tidegate_core::http1::{HeadLimits, ParsedHead};
use tidegate_entity::syntax::path;
use tidegate_snapshot::upstream_path::{self, RequestPath, UpstreamPath};

use crate::exchange::request::admission::admit;
use crate::exchange::request::forwarded::{ForwardedFacts, ForwardedHeaders, passed_fields};
use crate::exchange::request::request_id::RequestId;

/// Rewrites client request heads into upstream request heads. Reuses its buffers between heads, as a connection does.
pub struct HeadRewriter {
    /// The port of the listener.
    port: HeaderValue,
    via: HeaderValue,
    request_id: RequestId,
    /// Value of `Host` in the upstream request.
    upstream_host: HeaderValue,
    head: RequestHead,
    /// The upstream request head that is returned.
    out: Vec<u8>,
}

impl Default for HeadRewriter {
    fn default() -> Self {
        Self {
            port: HeaderValue::from_static("8000"),
            via: HeaderValue::from_static(concat!("1.1 tidegate/", env!("CARGO_PKG_VERSION"))),
            request_id: RequestId(*b"0123456789abcdef0123456789abcdef"),
            upstream_host: HeaderValue::from_static("origin.test"),
            head: RequestHead::default(),
            out: Vec::new(),
        }
    }
}

impl HeadRewriter {
    /// Returns the upstream request head for the client request head in `bytes`, with the first `stripped_len` bytes of
    /// the path removed. `None`: the request is invalid.
    pub fn rewrite(&mut self, bytes: &[u8], stripped_len: usize) -> Option<&[u8]> {
        let ParsedHead::Complete(_) = self.head.parse_lazily(bytes, &HeadLimits::default(), &mut HeadScan::default())
        else {
            return None;
        };
        let head = &self.head;
        let fields = RequestFields::of(head.fields(), head.version).ok()?;
        let host = admit(head, fields.host_count).ok().filter(|_| head.version == Version::HTTP_11)?;
        let path = path::normalise(head.target.path());
        let request_path = RequestPath {
            path: &path,
            matched_len: stripped_len,
            replaced: None,
            query: head.target.query(),
            is_query_replaced: false,
        };
        let target = UpstreamPath::new(None, true, request_path)?;
        let localhost = IpAddr::V4(Ipv4Addr::LOCALHOST);
        let hop_by_hop = HopByHop::of(head.fields(), &fields);
        let added = ForwardedHeaders::new(
            head.fields(),
            &ForwardedFacts {
                is_peer_trusted: false,
                peer_text: b"127.0.0.1",
                peer_ip: localhost,
                client_ip: localhost,
                is_tls: false,
                port: &self.port,
                host: host.0,
                path: head.target.path(),
                prefix: upstream_path::stripped_prefix(true, &path, stripped_len),
                via: &self.via,
                request_id: Some(&self.request_id),
                fields,
                hop_by_hop: &hop_by_hop,
            },
        );
        self.out.clear();
        let edits = HeaderEdits::default();
        write_request_line(&mut self.out, &head.method, |out| target.write(out), &self.upstream_host);
        passed_fields(&hop_by_hop, &edits, &|line| added.replaces(line)).write(&mut self.out, head);
        added.write(&mut self.out);
        self.out.extend_from_slice(b"\r\n");
        Some(&self.out)
    }
}
