//! The body of an upstream's response, independent of the HTTP version.

use std::task::{Context, Poll};
use std::time::Duration;

use http::HeaderMap;
use tidegate_core::http1::body::Slices;
use tidegate_core::http1::framing::Framing;
use tidegate_core::http1::response::ResponseHead;

use crate::grpc::GrpcStatus;
use crate::io::buffer::Buffer;
use crate::io::deadline::Deadline;
use crate::upstream::body_source::BodySource;
use crate::upstream::connection_count::UpstreamPermit;
use crate::upstream::failure::ResponseFault;
use crate::upstream::http1_download::Http1Download;
use crate::upstream::http2::download::Http2Download;
use crate::upstream::stream::UpstreamStream;

/// The body of a response that is being received. Dropping the value before the end cancels the request.
pub struct Download(pub(super) Transfer);

/// The implementations. Not a trait object, which would cost each response an allocation and indirect calls.
pub(super) enum Transfer {
    Http1(Http1Download),
    Http2(Box<Http2Download>),
}

/// Evaluates an expression with the implementation for the protocol.
macro_rules! dispatch {
    ($transfer:expr, $download:ident => $call:expr) => {
        match $transfer {
            Transfer::Http1($download) => $call,
            Transfer::Http2($download) => $call,
        }
    };
}

impl Download {
    /// Starts the body after the head. `read_bytes` is the initial and maximum size of the read buffer for long
    /// bodies; it limits the memory that a slow client occupies.
    #[inline(always)]
    pub fn begin(&mut self, framing: Framing, read_bytes: (usize, usize)) {
        match &mut self.0 {
            Transfer::Http1(download) => download.begin(framing, read_bytes),
            Transfer::Http2(download) => download.begin(framing),
        }
    }

    /// Reads until decoded data is ready or the body has ended. Meanwhile sends the rest of the request body.
    #[inline(always)]
    pub fn poll_data<B: BodySource>(
        &mut self,
        cx: &mut Context<'_>,
        source: &mut B,
        deadline: &mut Deadline,
    ) -> Poll<Result<(), ResponseFault>> {
        dispatch!(&mut self.0, download => download.poll_data(cx, source, deadline))
    }

    /// Does the work that must not wait for a slow client: HTTP/2 goes on sending the request body, and takes what
    /// arrives off the shared connection. HTTP/1 gives up the memory that holds no data. Call it whenever the transfer of
    /// the response is pending.
    pub(crate) fn keep_moving<B: BodySource>(&mut self, cx: &mut Context<'_>, source: &mut B) {
        match &mut self.0 {
            Transfer::Http1(download) => download.keep_moving(),
            Transfer::Http2(download) => download.keep_moving(cx, source),
        }
    }

    /// Whether the response has a connection to the upstream for itself.
    pub(crate) fn has_own_socket(&self) -> bool {
        matches!(self.0, Transfer::Http1(_))
    }

    /// Returns the status with which a gRPC call has ended.
    pub(crate) fn grpc_status(&self) -> Option<GrpcStatus> {
        match &self.0 {
            Transfer::Http1(_) => None,
            Transfer::Http2(download) => download.grpc_status(),
        }
    }

    /// Returns why a gRPC call broke off, if the gateway has ended it with a status.
    pub(crate) fn call_fault(&self) -> Option<&ResponseFault> {
        match &self.0 {
            Transfer::Http1(_) => None,
            Transfer::Http2(download) => download.call_fault(),
        }
    }

    /// Returns the number of bytes of decoded data.
    pub fn ready(&self) -> usize {
        dispatch!(&self.0, download => download.ready())
    }

    /// Appends the decoded data to `into`.
    #[inline(always)]
    pub fn slices<'a>(&'a self, into: &mut Slices<'a>) {
        dispatch!(&self.0, download => download.slices(into));
    }

    /// Removes `length` bytes of decoded data.
    #[inline(always)]
    pub fn consume(&mut self, length: usize) {
        dispatch!(&mut self.0, download => download.consume(length));
    }

    /// Whether neither data nor trailers follow the data that is ready.
    pub fn is_last(&self) -> bool {
        dispatch!(&self.0, download => download.is_last())
    }

    /// Whether the whole body was received and consumed.
    pub fn is_ended(&self) -> bool {
        dispatch!(&self.0, download => download.is_ended())
    }

    /// Whether the request was sent completely or sending failed.
    pub fn is_upload_finished(&self) -> bool {
        dispatch!(&self.0, download => download.is_upload_finished())
    }

    /// Returns the number of bytes that were not consumed, including those not yet received. `None` if the length is
    /// unknown, or trailers may follow.
    pub fn remaining(&self) -> Option<u64> {
        dispatch!(&self.0, download => download.remaining())
    }

    /// Returns the size of the buffers in bytes.
    pub fn buffer_bytes(&self) -> usize {
        dispatch!(&self.0, download => download.buffer_bytes())
    }

    /// Returns the trailer fields after the end of the body; a second call returns `None`.
    pub fn take_trailers(&mut self) -> Option<HeaderMap> {
        dispatch!(&mut self.0, download => download.take_trailers())
    }

    /// Lets a later HTTP/1 response of this worker reuse the allocations of `head`.
    #[inline(always)]
    pub fn recycle(&mut self, head: Box<ResponseHead>) {
        match &mut self.0 {
            Transfer::Http1(download) => download.recycle(head),
            Transfer::Http2(_) => {}
        }
    }

    /// Returns the stream after a protocol switch, the bytes that were already read from it, and its permit, which
    /// counts it towards the maximum number of upstream connections.
    pub fn into_tunnel(self) -> Option<(UpstreamStream, Buffer, UpstreamPermit)> {
        match self.0 {
            Transfer::Http1(download) => download.into_tunnel(),
            Transfer::Http2(_) => None,
        }
    }

    /// Returns the idle timeout of a tunnel: the read timeout of the service.
    pub fn idle_timeout(&self) -> Duration {
        dispatch!(&self.0, download => download.idle_timeout())
    }
}
