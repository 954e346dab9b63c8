//! Sends a request to an upstream: the head, then the body, which is in memory, in a file, or streamed from the client.

use std::borrow::Cow;
use std::hint::cold_path;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tidegate_core::http1::body::Slices;
use tokio::io::AsyncWrite;
use tokio::time::Instant;

use crate::hint::rarely;
use crate::io::write_buffer::{DataFraming, WriteBuffer};
use crate::upstream::body_source::{BodySource, ClientFault};
use crate::upstream::received_body::{JoinedBody, ReceivedReader};
use crate::upstream::stream::UpstreamStream;

/// The request of one try.
#[derive(Debug, Default)]
pub struct Upload {
    pub(super) output: WriteBuffer,
    body: UploadBody,
    /// Takes the place of the client as the source, until the data that was received in advance was sent.
    received: Option<Box<dyn ReceivedReader>>,
    state: State,
    /// Whether bytes of the request were written to the socket.
    sent: bool,
    /// Whether data of the streamed body was consumed. The request then cannot be sent again.
    body_consumed: bool,
    /// Whether the last pending poll waited for the client's body, not for the upstream.
    waits_for_client: bool,
    /// Time of the last successful write, except the first.
    last_write_at: Option<Instant>,
    error: Option<io::Error>,
}

/// Source and framing of the body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UploadBody {
    /// Completely in memory, with this length in bytes; 0 if there is no body.
    Buffered(usize),
    /// Streamed from the client, with a known length.
    Length,
    /// Streamed from the client, with the chunked transfer coding.
    Chunked,
}

impl Default for UploadBody {
    fn default() -> Self {
        Self::Buffered(0)
    }
}

/// Progress of an upload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    /// Further data of the client's body will be added to `output`.
    Body,
    /// `output` contains everything that is still to be sent.
    Remaining,
    /// The request was sent and flushed.
    #[default]
    Done,
    /// A write failed; see `Upload::error`.
    Failed,
}

/// Why the request was not sent completely.
#[derive(Debug)]
pub(super) enum UploadFault {
    Client(ClientFault),
    /// A write failed; see `Upload::error`.
    Upstream,
}

impl Upload {
    /// Starts a request. `output` contains the head.
    pub(super) fn begin(&mut self, output: WriteBuffer, body: UploadBody) {
        *self = Self { output, body, ..Self::default() };
        self.state = match body {
            UploadBody::Buffered(length) => {
                self.output.add_data(length, DataFraming::Plain);
                State::Remaining
            }
            UploadBody::Length | UploadBody::Chunked => State::Body,
        };
    }

    /// Makes `reader` the first source of the body. Call it after `begin`.
    pub(super) fn read_from(&mut self, reader: Box<dyn ReceivedReader>) {
        self.received = Some(reader);
    }

    /// Sends as much as possible. Ready when the request was sent or failed. `buffered_body` is the body for
    /// `UploadBody::Buffered`.
    #[inline(always)]
    pub(super) fn poll<B: BodySource>(
        &mut self,
        cx: &mut Context<'_>,
        stream: &mut UpstreamStream,
        buffered_body: &[&[u8]],
        source: &mut B,
    ) -> Poll<Result<(), UploadFault>> {
        if self.state == State::Done {
            return Poll::Ready(Ok(()));
        }
        if self.received.is_some() {
            return self.poll_received(cx, stream, source);
        }
        self.poll_from(cx, stream, buffered_body, source)
    }

    #[cold]
    fn poll_received<B: BodySource>(
        &mut self,
        cx: &mut Context<'_>,
        stream: &mut UpstreamStream,
        client: &mut B,
    ) -> Poll<Result<(), UploadFault>> {
        let Some(mut reader) = self.received.take() else { return Poll::Ready(Ok(())) };
        let polled = self.poll_from(cx, stream, &[], &mut JoinedBody { reader: &mut *reader, client });
        if reader.is_exhausted() {
            return polled;
        }
        // Another try can read a whole body again, and waiting for the disk is not the client's fault.
        self.body_consumed &= !reader.is_whole();
        self.waits_for_client = false;
        match polled {
            Poll::Pending => self.received = Some(reader),
            Poll::Ready(Err(UploadFault::Client(_))) => {
                // The upstream would wait for the rest of the body.
                let _ = Pin::new(stream).poll_shutdown(cx);
                let error = io::Error::other("cannot read the temporary file of the request body");
                self.state = State::Failed;
                self.error = Some(error);
                return Poll::Ready(Err(UploadFault::Upstream));
            }
            Poll::Ready(Ok(()) | Err(UploadFault::Upstream)) => {}
        }
        polled
    }

    fn poll_from<B: BodySource>(
        &mut self,
        cx: &mut Context<'_>,
        stream: &mut UpstreamStream,
        buffered_body: &[&[u8]],
        source: &mut B,
    ) -> Poll<Result<(), UploadFault>> {
        loop {
            match self.state {
                State::Done => return Poll::Ready(Ok(())),
                State::Failed => return Poll::Ready(Err(UploadFault::Upstream)),
                State::Body | State::Remaining => {}
            }
            // The first data is written together with the head.
            let waits_for_data =
                self.state == State::Body && self.output.accepts_data() && self.poll_next(cx, source)?.is_pending();
            if waits_for_data && self.output.is_empty() {
                self.waits_for_client = true;
                // The TLS layer may have buffered bytes. A pending flush or an error is handled by a later poll.
                let _ = Pin::new(&mut *stream).poll_flush(cx);
                return Poll::Pending;
            }
            self.waits_for_client = false;
            let outcome = if self.output.is_empty() && self.state == State::Remaining {
                let flushed = ready!(Pin::new(&mut *stream).poll_flush(cx));
                if flushed.is_ok() {
                    self.state = State::Done;
                }
                flushed
            } else if self.output.is_empty() {
                Ok(())
            } else {
                ready!(self.poll_write(cx, stream, buffered_body, source))
            };
            if let Err(error) = outcome {
                cold_path();
                self.state = State::Failed;
                self.error = Some(error);
            }
        }
    }

    /// Adds the next piece of the client's body to `output`. Pending while the client has not sent it.
    fn poll_next<B: BodySource>(&mut self, cx: &mut Context<'_>, source: &mut B) -> Result<Poll<()>, UploadFault> {
        match source.poll_data(cx) {
            Poll::Pending => return Ok(Poll::Pending),
            Poll::Ready(Ok(())) => {}
            Poll::Ready(Err(fault)) => return Err(UploadFault::Client(fault)),
        }
        let ready = source.ready();
        let chunked = self.body == UploadBody::Chunked;
        if ready > 0 {
            self.body_consumed = true;
            let last = source.is_last();
            self.output.add_data(ready, DataFraming::of(chunked, last));
            if last {
                self.state = State::Remaining;
            }
            return Ok(Poll::Ready(()));
        }
        self.state = State::Remaining;
        if chunked {
            self.output.add_last_chunk(source.take_trailers().as_ref());
        }
        Ok(Poll::Ready(()))
    }

    fn poll_write<B: BodySource>(
        &mut self,
        cx: &mut Context<'_>,
        stream: &mut UpstreamStream,
        buffered_body: &[&[u8]],
        source: &mut B,
    ) -> Poll<io::Result<()>> {
        let mut slices = Slices::new();
        match self.body {
            UploadBody::Buffered(length) => skip(buffered_body, length - self.output.data_left(), &mut slices),
            UploadBody::Length | UploadBody::Chunked => source.slices(&mut slices),
        }
        let written = ready!(self.output.poll_write(cx, Pin::new(stream), &slices))?;
        drop(slices);
        if !matches!(self.body, UploadBody::Buffered(_)) {
            source.consume(written);
        }
        if rarely(self.sent) {
            self.last_write_at = Some(Instant::now());
        }
        self.sent = true;
        Poll::Ready(Ok(()))
    }

    /// Whether bytes of the request were written to the socket.
    pub(super) fn has_sent(&self) -> bool {
        self.sent
    }

    /// Whether another try can send the same request.
    pub(super) fn is_resendable(&self) -> bool {
        !self.body_consumed
    }

    /// Whether the whole request was sent.
    pub(super) fn is_done(&self) -> bool {
        self.state == State::Done
    }

    /// Whether the request was sent or failed.
    pub(super) fn is_finished(&self) -> bool {
        matches!(self.state, State::Done | State::Failed)
    }

    /// Whether the last pending poll waited for the client's body, not for the upstream.
    pub(super) fn waits_for_client(&self) -> bool {
        self.waits_for_client
    }

    /// Returns the time of the last successful write since the last call, except for the request's first write.
    pub(super) fn take_last_write_at(&mut self) -> Option<Instant> {
        self.last_write_at.take()
    }

    /// Returns the error of a failed write.
    pub(super) fn error(&self) -> Option<Cow<'static, str>> {
        Some(self.error.as_ref()?.to_string().into())
    }
}

/// Appends the slices without their first `sent` bytes.
fn skip<'a>(pieces: &[&'a [u8]], mut sent: usize, into: &mut Slices<'a>) {
    for piece in pieces {
        let skipped = sent.min(piece.len());
        sent -= skipped;
        if skipped < piece.len() {
            into.push(&piece[skipped..]);
        }
    }
}
