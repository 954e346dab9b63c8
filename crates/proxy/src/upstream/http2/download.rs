//! One open stream to an upstream with its timeouts, and the body of its response.
//!
//! A gRPC call that breaks off ends with trailers that state the reason, and not with a reset. The client then gets the
//! messages that were received, and a status that it can act on.

use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use h2::Reason;
use http::HeaderMap;
use tidegate_core::http1::body::Slices;
use tidegate_core::http1::framing::Framing;
use tidegate_core::log_throttled;

use crate::grpc::GrpcStatus;
use crate::io::deadline::{Deadline, IdleTime};
use crate::io::inbox::Inbox;
use crate::upstream::body_source::{BodySource, ClientFault};
use crate::upstream::failure::ResponseFault;
use crate::upstream::http2::connection::StreamLease;
use crate::upstream::http2::request::GrpcCall;
use crate::upstream::http2::upload::{Http2Upload, UploadState};
use crate::upstream::origin::IoTimeouts;

/// A stream from its request on. Dropping it before the end of the response cancels the request.
pub(super) struct OpenStream {
    pub(super) upload: Http2Upload,
    pub(super) lease: StreamLease,
    pub(super) call: Option<GrpcCall>,
    timeouts: IoTimeouts,
    /// Time without data in either direction.
    idle_time: IdleTime,
    /// Whether the whole response was received.
    pub(super) is_answered: bool,
}

/// Why a stream ended early.
pub(super) enum StreamFault {
    Client(ClientFault),
    /// The read or write timeout of the service, or the deadline of the call.
    Timeout,
    Upstream(h2::Error),
}

/// The body of a response that is being received.
pub(in crate::upstream) struct Http2Download {
    /// `None` after the whole body was received.
    open: Option<(OpenStream, Inbox)>,
    /// Data that was received and not consumed.
    piece: Bytes,
    trailers: Option<HeaderMap>,
    /// Whether the response is that of a gRPC server, and may end with any status.
    is_call: bool,
    status: Option<GrpcStatus>,
    /// Why the gateway has ended the call in place of the server.
    fault: Option<Box<ResponseFault>>,
}

impl OpenStream {
    pub(super) fn new(upload: Http2Upload, lease: StreamLease, call: Option<GrpcCall>, timeouts: IoTimeouts) -> Self {
        Self { upload, lease, call, timeouts, idle_time: IdleTime::default(), is_answered: false }
    }

    /// Sends as much of the request's body as possible.
    pub(super) fn send<B: BodySource>(&mut self, cx: &mut Context<'_>, source: &mut B) -> Result<(), StreamFault> {
        if self.upload.advance(cx, source) {
            self.idle_time.reset();
        }
        match &self.upload.state {
            UploadState::Failed(fault) => Err(StreamFault::Client(fault.clone())),
            _ => Ok(()),
        }
    }

    /// Records that a part of the response has arrived.
    pub(super) fn record_response(&mut self) {
        self.idle_time.reset();
        self.lease.0.has_response.set(true);
    }

    /// Ready when the stream has waited for too long. The client of a call may pause while the server sends, so only
    /// other requests have the timeout for request bodies.
    pub(super) fn poll_timeout<B: BodySource>(
        &mut self,
        cx: &mut Context<'_>,
        source: &mut B,
        deadline: &mut Deadline,
    ) -> Poll<StreamFault> {
        if self.upload.state == UploadState::WaitsForClient && self.call.is_none() {
            deadline.set(source.fails_at());
            return deadline.poll(cx).map(|()| StreamFault::Client(ClientFault::Timeout));
        }
        let limit = if self.upload.state == UploadState::Blocked { self.timeouts.write } else { self.timeouts.read };
        let fails_at = self.idle_time.fails_at(limit);
        deadline.set(self.call.and_then(|call| call.deadline).map_or(fails_at, |expires_at| expires_at.min(fails_at)));
        deadline.poll(cx).map(|()| StreamFault::Timeout)
    }

    /// Whether the stream is a call whose deadline has passed.
    pub(super) fn is_expired(&self) -> bool {
        self.call.is_some_and(GrpcCall::is_expired)
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        if !self.is_answered || self.upload.state != UploadState::Finished {
            self.upload.cancel();
        }
    }
}

/// Returns the status that a gRPC client reports when its stream ends with this error.
pub(super) fn status_of(error: &h2::Error) -> (GrpcStatus, &'static str) {
    let status = match error.reason().filter(|_| error.is_reset()) {
        None => return (GrpcStatus::UNAVAILABLE, "The connection to the upstream server was lost"),
        Some(Reason::CANCEL) => GrpcStatus::CANCELLED,
        Some(Reason::ENHANCE_YOUR_CALM) => GrpcStatus::RESOURCE_EXHAUSTED,
        Some(Reason::INADEQUATE_SECURITY) => GrpcStatus::PERMISSION_DENIED,
        Some(_) => GrpcStatus::INTERNAL,
    };
    (status, "The upstream server reset the stream")
}

/// The methods are those of `Download`, which describes them.
impl Http2Download {
    /// `is_call`: whether the response is that of a gRPC server.
    pub(super) fn new(stream: OpenStream, inbox: Inbox, is_call: bool) -> Box<Self> {
        Box::new(Self {
            open: Some((stream, inbox)),
            piece: Bytes::new(),
            trailers: None,
            is_call,
            status: None,
            fault: None,
        })
    }

    /// Returns the body of a response that ended with its head.
    pub(super) fn empty(status: Option<GrpcStatus>) -> Box<Self> {
        Box::new(Self { open: None, piece: Bytes::new(), trailers: None, is_call: false, status, fault: None })
    }

    pub(in crate::upstream) fn begin(&mut self, framing: Framing) {
        match framing {
            Framing::None => self.open = None,
            // Trailers cannot end a body before its announced length.
            Framing::Length(_) => self.is_call = false,
            Framing::Chunked | Framing::UntilClose => {}
        }
    }

    pub(in crate::upstream) fn poll_data<B: BodySource>(
        &mut self,
        cx: &mut Context<'_>,
        source: &mut B,
        deadline: &mut Deadline,
    ) -> Poll<Result<(), ResponseFault>> {
        Poll::Ready(ready!(self.poll_piece(cx, source, deadline)).or_else(|fault| self.fail(fault)))
    }

    fn poll_piece<B: BodySource>(
        &mut self,
        cx: &mut Context<'_>,
        source: &mut B,
        deadline: &mut Deadline,
    ) -> Poll<Result<(), StreamFault>> {
        let Some((stream, inbox)) = &mut self.open else { return Poll::Ready(Ok(())) };
        stream.send(cx, source)?;
        while self.piece.is_empty() {
            let Poll::Ready(piece) = inbox.poll_data(cx).map_err(StreamFault::Upstream)? else {
                return stream.poll_timeout(cx, source, deadline).map(Err);
            };
            stream.record_response();
            let Some(piece) = piece else {
                self.trailers = ready!(inbox.poll_trailers(cx)).map_err(StreamFault::Upstream)?;
                let missing = self.is_call.then_some(GrpcStatus::UNKNOWN);
                self.status = self.trailers.as_ref().and_then(GrpcStatus::of).or(missing);
                stream.is_answered = true;
                self.open = None;
                break;
            };
            self.piece = piece;
        }
        Poll::Ready(Ok(()))
    }

    /// Ends the stream. Returns the error, unless trailers can report it.
    fn fail(&mut self, fault: StreamFault) -> Result<(), ResponseFault> {
        let is_expired = self.open.take().is_some_and(|(stream, _)| stream.is_expired());
        let timeout = (GrpcStatus::DEADLINE_EXCEEDED, "The upstream server is timing out");
        let (fault, (status, message)) = match fault {
            StreamFault::Client(fault @ (ClientFault::TooLarge | ClientFault::OverPluginLimit)) => {
                (ResponseFault::Client(fault), (GrpcStatus::RESOURCE_EXHAUSTED, "Payload too large"))
            }
            StreamFault::Client(fault) => return Err(ResponseFault::Client(fault)),
            StreamFault::Upstream(error) if !is_expired => {
                (ResponseFault::Broken(error.to_string().into()), status_of(&error))
            }
            StreamFault::Upstream(_) | StreamFault::Timeout => (ResponseFault::Timeout, timeout),
        };
        if !self.is_call {
            return Err(fault);
        }
        log_throttled!(info, by: fault.to_string(), %fault, "gRPC call is incomplete");
        // Clients take an exceeded deadline as final, but reconnect after `UNAVAILABLE`. Statistics and prices keep the
        // timeout, so that a client cannot make its messages free by falling silent.
        let is_idle = fault == ResponseFault::Timeout && !is_expired;
        let sent = if is_idle { GrpcStatus::UNAVAILABLE } else { status };
        self.status = Some(status);
        self.trailers = Some(sent.fields(message));
        self.fault = Some(Box::new(fault));
        Ok(())
    }

    pub(in crate::upstream) fn keep_moving<B: BodySource>(&mut self, cx: &mut Context<'_>, source: &mut B) {
        if let Some((stream, inbox)) = &mut self.open {
            // `poll_data` reports a failure.
            let _ = stream.send(cx, source);
            inbox.gather(cx);
        }
        source.report_upstream_buffer(self.buffer_bytes());
    }

    pub(in crate::upstream) fn ready(&self) -> usize {
        self.piece.len()
    }

    pub(in crate::upstream) fn slices<'a>(&'a self, into: &mut Slices<'a>) {
        into.push(&self.piece);
    }

    pub(in crate::upstream) fn consume(&mut self, length: usize) {
        if length < self.piece.len() {
            self.piece.advance(length);
        } else {
            // An empty piece would keep the connection's read buffer.
            self.piece = Bytes::new();
        }
    }

    pub(in crate::upstream) fn is_last(&self) -> bool {
        self.open.is_none() && self.trailers.is_none()
    }

    pub(in crate::upstream) fn is_ended(&self) -> bool {
        self.open.is_none() && self.piece.is_empty()
    }

    pub(in crate::upstream) fn is_upload_finished(&self) -> bool {
        self.open.as_ref().is_none_or(|(stream, _)| stream.upload.state == UploadState::Finished)
    }

    pub(in crate::upstream) fn remaining(&self) -> Option<u64> {
        self.is_last().then_some(self.piece.len() as u64)
    }

    pub(in crate::upstream) fn buffer_bytes(&self) -> usize {
        let open = self.open.as_ref();
        self.piece.len() + open.map_or(0, |(stream, inbox)| stream.upload.buffer_bytes() + inbox.backlog_bytes())
    }

    pub(in crate::upstream) fn take_trailers(&mut self) -> Option<HeaderMap> {
        self.trailers.take()
    }

    pub(in crate::upstream) fn grpc_status(&self) -> Option<GrpcStatus> {
        self.status
    }

    pub(in crate::upstream) fn call_fault(&self) -> Option<&ResponseFault> {
        self.fault.as_deref()
    }

    pub(in crate::upstream) fn idle_timeout(&self) -> Duration {
        self.open.as_ref().map_or(Duration::ZERO, |(stream, _)| stream.timeouts.read)
    }
}
