//! The receiving side of an HTTP/1 client connection: reads request heads and bodies, within the size and time limits.
//! The module `respond` sends the responses.

use std::future::poll_fn;
use std::hint::cold_path;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use http::{HeaderMap, Version};
use tidegate_core::http1::body::{BodyDecoder, Slices};
use tidegate_core::http1::fields::RequestFields;
use tidegate_core::http1::framing::Framing;
use tidegate_core::http1::head_memory::mapped_head_bytes;
use tidegate_core::http1::request::{HeadScan, RequestHead, skip_empty_lines};
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::http1::{InvalidHead, ParsedHead};
use tidegate_core::log_throttled;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::time::Instant;

use crate::client::client_stream::{ClientStream, Transport};
use crate::client::http1::outcome::{AfterResponse, NextRequest};
use crate::exchange::ReceivedRequest;
use crate::exchange::connection::ClientConnection;
use crate::exchange::request::body_allowance::BodyAllowance;
use crate::hint::rarely;
use crate::interim::InterimAllowance;
use crate::io::buffer::Buffer;
use crate::io::deadline::{Deadline, IdleTime};
use crate::io::write_buffer::WriteBuffer;
use crate::upstream::body_source::{BodySource, ClientFault};

/// Initial size in bytes of the read buffer for a head.
pub(super) const READ_BYTES_MIN: usize = 2 * 1024;
/// Estimated memory in bytes of a connection's task. It counts while a head is unfinished; afterwards it is part of the
/// estimate for an exchange.
const TASK_BYTES: usize = 12 * 1024;
/// Maximum number of fields of a head whose memory is part of the estimate for every exchange.
const USUAL_FIELDS_MAX: usize = 32;
/// Maximum number of bytes of pipelined requests that are buffered while an exchange is in progress.
const READ_AHEAD_BYTES_MAX: usize = 8 * 1024;
/// Maximum number of bytes of a body that are buffered while its exchange waits for a plugin.
const WAITING_BODY_BYTES_MAX: usize = 1024 * 1024;
/// Initial size in bytes of one read of a long body. The size doubles while the client fills the buffer.
const BODY_READ_BYTES: usize = 64 * 1024;
/// Maximum size in bytes of one read of a long body.
const BODY_READ_BYTES_MAX: usize = 256 * 1024;
/// Buffer space in bytes for the chunk sizes of a chunked body that is buffered whole. If they take more space, the
/// decoded data is copied to another buffer.
const CHUNK_FRAMING_BYTES: usize = 8 * 1024;

/// The interim response to `Expect: 100-continue` (RFC 9110 §10.1.1).
const CONTINUE: &[u8] = b"HTTP/1.1 100 Continue\r\n\r\n";

/// An HTTP/1 client connection.
pub struct Http1Client<S> {
    pub(super) connection: Rc<ClientConnection>,
    pub(super) stream: ClientStream<S>,
    /// Bytes that were read and not consumed.
    pub(super) input: Buffer,
    /// The request head that is being parsed; `None` before the first byte of a request.
    head: Option<Rc<RequestHead>>,
    /// Position up to which `input` was searched for the end of the head.
    scan: HeadScan,
    /// How the end of the current request's body is found.
    pub(super) framing: Framing,
    /// Decodes the request's body in `input`.
    pub(super) decoder: BodyDecoder,
    /// Decoded data that was copied out of `input`. It precedes the decoded data in `input`.
    pub(super) copied: Buffer,
    /// Size in bytes of the next read of a long body.
    read_bytes: usize,
    pub(super) body_allowance: BodyAllowance,
    /// Number of bytes of `CONTINUE` that are still to be sent before the body is read.
    pub(super) continue_left: usize,
    pub(super) interim: InterimAllowance,
    /// Memory in bytes that is reported to the worker's list of connections. Only memory that the connection holds
    /// while it waits is reported.
    reported_bytes: usize,
    /// The part of `reported_bytes` that is outside this connection's buffers.
    more_bytes: usize,
    /// Memory in bytes of the current request's head, if it is unusually large; otherwise 0.
    head_bytes: usize,
    /// Whether the connection has not received its first byte.
    awaits_first_byte: bool,
    /// Time since the client last sent a part of the body.
    pub(super) body_idle_time: IdleTime,
    pub(super) deadline: Deadline,
    /// Bytes to send to the client.
    pub(super) output: WriteBuffer,
    /// Whether the response's body is sent in chunks.
    pub(super) is_chunked: bool,
    pub(super) after_response: AfterResponse,
}

impl<S: Transport> Http1Client<S> {
    pub fn new(connection: Rc<ClientConnection>, stream: ClientStream<S>) -> Self {
        let deadline = connection.worker.deadlines.take();
        // On other listeners the first byte has already been received, as part of the TLS handshake or the PROXY
        // protocol header, or to detect HTTP/2.
        let listener = &connection.listener;
        let awaits_first_byte = !connection.is_tls() && !listener.proxy_protocol && !listener.http2;
        Self {
            connection,
            stream,
            input: Buffer::default(),
            head: None,
            scan: HeadScan::default(),
            framing: Framing::None,
            decoder: BodyDecoder::default(),
            copied: Buffer::default(),
            read_bytes: BODY_READ_BYTES,
            body_allowance: BodyAllowance::default(),
            continue_left: 0,
            interim: InterimAllowance::default(),
            reported_bytes: 0,
            more_bytes: 0,
            head_bytes: 0,
            awaits_first_byte,
            body_idle_time: IdleTime::default(),
            deadline,
            output: WriteBuffer::default(),
            is_chunked: false,
            after_response: AfterResponse::Abort,
        }
    }

    /// Waits for the next request. `on_idle` is called at each poll at which no byte of the request has arrived.
    pub async fn next_request(&mut self, on_idle: &mut impl FnMut(&mut Context<'_>)) -> NextRequest {
        let limits = &self.connection.worker.options.client_timeouts;
        let limit = if self.awaits_first_byte { limits.first_byte.min(limits.head) } else { limits.head };
        self.deadline.set(Instant::now() + limit);
        self.scan = HeadScan::default();
        self.after_response = AfterResponse::Abort;
        let next = poll_fn(|cx| self.poll_next_request(cx, on_idle)).await;
        self.awaits_first_byte = false;
        next
    }

    fn poll_next_request(
        &mut self,
        cx: &mut Context<'_>,
        on_idle: &mut impl FnMut(&mut Context<'_>),
    ) -> Poll<NextRequest> {
        let limits = self.connection.worker.options.head;
        loop {
            if let Some(next) = self.parse_head() {
                return Poll::Ready(next);
            }
            let size = match self.input.len() {
                length if length < READ_BYTES_MIN => READ_BYTES_MIN,
                // With one byte over the limit in the buffer, the parser reports a head that is too large.
                length => (length + 1).next_power_of_two().min(limits.head_bytes + 1),
            };
            match self.poll_read(cx, size) {
                Poll::Ready(Ok(1..)) => {}
                Poll::Ready(Ok(0)) if self.input.is_empty() => return Poll::Ready(NextRequest::Close),
                Poll::Ready(Ok(0)) => return Poll::Ready(NextRequest::Abort),
                Poll::Ready(Err(error)) => {
                    cold_path();
                    tracing::debug!(%error, "cannot read from client connection");
                    return Poll::Ready(NextRequest::Abort);
                }
                Poll::Pending => break,
            }
        }
        if self.input.is_empty() {
            on_idle(cx);
            let shutdown = &self.connection.worker.shutdown;
            if rarely(shutdown.is_requested()) && (self.connection.requests() > 0 || !shutdown.has_successor()) {
                return Poll::Ready(NextRequest::Close);
            }
            // An idle connection holds no buffer memory.
            self.connection.worker.buffers.reclaim(&mut self.input);
        } else if std::mem::take(&mut self.awaits_first_byte) {
            self.deadline.set(Instant::now() + self.connection.worker.options.client_timeouts.head);
        }
        let is_receiving = !self.input.is_empty() || self.stream.transport().has_partial_input();
        self.report_memory(if is_receiving { TASK_BYTES + S::STATE_BYTES } else { 0 });
        self.deadline.poll(cx).map(|()| NextRequest::Abort)
    }

    /// Parses the head in `input`. Returns `None` while the head is incomplete.
    fn parse_head(&mut self) -> Option<NextRequest> {
        let empty_lines = skip_empty_lines(self.input.filled());
        self.input.consume(empty_lines);
        if self.input.is_empty() {
            return None;
        }
        let worker = &self.connection.worker;
        let limits = &worker.options.head;
        // This is the only reference to the head, so `make_mut` does not clone it.
        let head = Rc::make_mut(self.head.get_or_insert_with(|| worker.request_heads.take(RequestHead::clear)));
        let invalid = match head.parse_lazily(self.input.filled(), limits, &mut self.scan) {
            ParsedHead::Partial => return None,
            ParsedHead::Complete(length) => {
                self.input.consume(length);
                let fields = head.fields().count();
                if rarely(length > READ_BYTES_MIN || fields > USUAL_FIELDS_MAX) {
                    // The request to the upstream has the text once more.
                    self.head_bytes = mapped_head_bytes(length, fields) + length;
                    worker.buffers.reclaim_large(&mut self.input);
                    self.report_memory(0);
                }
                None
            }
            ParsedHead::Invalid(InvalidHead::Http2Preface) => return Some(NextRequest::Abort),
            ParsedHead::Invalid(invalid) => {
                cold_path();
                head.salvage(self.input.filled(), limits);
                Some(invalid)
            }
        };
        let head = self.head.take()?;
        let fields = invalid.map_or_else(|| RequestFields::of(head.fields(), head.version), Err);
        if let Err(invalid) = fields {
            cold_path();
            let peer = self.connection.peer_ip;
            let reason = invalid.reason();
            log_throttled!(info, by: reason, reason, %peer, "invalid request head from client");
        }
        self.prepare_body(&fields, head.version);
        Some(NextRequest::Received(ReceivedRequest { head, fields: fields.map_err(Into::into) }))
    }

    /// Sets up the decoder and the limits for the request's body.
    fn prepare_body(&mut self, fields: &Result<RequestFields, InvalidHead>, version: Version) {
        self.body_allowance = BodyAllowance::new(self.connection.body_bytes_max());
        self.read_bytes = BODY_READ_BYTES;
        self.body_idle_time = IdleTime::default();
        // The end of an invalid request is unknown, so no following byte may be parsed as a request.
        self.framing = fields.as_ref().map_or(Framing::UntilClose, RequestFields::framing);
        self.decoder = BodyDecoder::new(self.framing);
        let expects = fields.is_ok_and(|fields| fields.expects_continue) && version == Version::HTTP_11;
        self.continue_left = if expects && self.framing != Framing::None { CONTINUE.len() } else { 0 };
    }

    /// Reports the memory of this connection's buffers and `more_bytes` to the worker's list of connections.
    #[inline(always)]
    pub(super) fn report_memory(&mut self, more_bytes: usize) {
        let unsent = self.output.bytes.capacity() + self.stream.unsent_bytes();
        let bytes = self.input.capacity() + self.copied.capacity() + unsent + self.head_bytes + more_bytes;
        self.more_bytes = more_bytes;
        self.connection.open.change_held(std::mem::replace(&mut self.reported_bytes, bytes), bytes);
    }

    /// Reads once into `input`, which is grown to hold `size` bytes in total if memory allows.
    #[inline(always)]
    pub(super) fn poll_read(&mut self, cx: &mut Context<'_>, size: usize) -> Poll<io::Result<usize>> {
        // With TLS even a short read takes memory, because a whole record is decrypted.
        let takes_memory = S::STATE_BYTES > 0 || (size > READ_BYTES_MIN && size > self.input.capacity());
        if rarely(takes_memory && self.connection.open.must_yield_for_memory()) {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        self.connection.worker.buffers.make_room_for_body(&mut self.input, size);
        self.input.poll_fill(cx, Pin::new(&mut self.stream))
    }

    /// Decodes the part of the body that is in `input`.
    fn decode(&mut self) -> Result<(), ClientFault> {
        let before = self.decoder.ready();
        self.decoder.decode(self.input.filled()).map_err(|why| ClientFault::Broken(why.to_owned()))?;
        let new_bytes = (self.decoder.ready() - before) as u64;
        self.body_allowance.count(new_bytes)?;
        if self.decoder.ready() == 0 {
            let framing = self.decoder.consume(0);
            self.input.consume(framing);
        }
        Ok(())
    }

    /// Reads more of the body into `input`. Sends `100 Continue` first if the client expects that.
    fn poll_read_body(&mut self, cx: &mut Context<'_>, size: usize) -> Poll<Result<(), ClientFault>> {
        let broken = |error: io::Error| ClientFault::Broken(error.to_string());
        while self.continue_left > 0 {
            let rest = &CONTINUE[CONTINUE.len() - self.continue_left..];
            let sent = ready!(Pin::new(&mut self.stream).poll_write(cx, rest)).map_err(broken)?;
            self.continue_left -= sent;
            if self.continue_left == 0 {
                let _ = Pin::new(&mut self.stream).poll_flush(cx).map_err(broken)?;
            }
        }
        let Poll::Ready(read) = self.poll_read(cx, size) else {
            self.connection.worker.buffers.fit(&mut self.input);
            return Poll::Pending;
        };
        match read {
            Ok(1..) => {
                self.body_idle_time.reset();
                if self.input.is_full() {
                    self.read_bytes = (2 * self.read_bytes).min(BODY_READ_BYTES_MAX);
                }
                Poll::Ready(Ok(()))
            }
            Ok(0) => Poll::Ready(Err(ClientFault::Broken("client closed the connection within the body".to_owned()))),
            Err(error) => Poll::Ready(Err(broken(error))),
        }
    }

    /// Returns the buffer size for the next read of the body.
    fn body_buffer_size(&self) -> usize {
        match self.decoder.remaining() {
            // One byte more than the rest of the body. A read that does not fill the buffer shows that the socket has
            // no more input, which saves a read that would find nothing.
            Some(left) => usize::try_from(left).unwrap_or(usize::MAX).saturating_add(1).min(self.read_bytes),
            None => self.read_bytes,
        }
    }

    /// Reads the whole body if it has at most `at_most` bytes, and returns whether it did. Stops as soon as the body is
    /// known to be longer.
    pub(super) fn poll_read_ahead(&mut self, cx: &mut Context<'_>, at_most: usize) -> Poll<Result<bool, ClientFault>> {
        if self.decoder.remaining().is_some_and(|left| left > at_most as u64) || at_most == 0 {
            return Poll::Ready(Ok(self.decoder.remaining() == Some(0)));
        }
        loop {
            self.decode()?;
            if self.ready() > at_most {
                return Poll::Ready(Ok(false));
            }
            if self.decoder.is_decoded() {
                return Poll::Ready(Ok(true));
            }
            let size = self.decoder.remaining().map_or(at_most + CHUNK_FRAMING_BYTES, |left| left as usize + 1);
            if self.decoder.decoded() < self.input.len() || self.input.len() >= size {
                self.copy_decoded();
                continue;
            }
            // The buffer grows with the data, and not with the announced length.
            let size = size.min((self.input.len() + 1).next_power_of_two().max(2 * BODY_READ_BYTES));
            match self.poll_read_body(cx, size) {
                Poll::Ready(outcome) => outcome?,
                Poll::Pending => {
                    self.report_memory(0);
                    let fails_at = self.fails_at();
                    self.deadline.set(fails_at);
                    return self.deadline.poll(cx).map(|()| Err(ClientFault::Timeout));
                }
            }
        }
    }

    /// Moves decoded data from `input` to `copied`, so that `input` has room for more of the body.
    pub(super) fn copy_decoded(&mut self) {
        let length = self.copied.len() + self.decoder.ready();
        self.connection.worker.buffers.make_room(&mut self.copied, length);
        let mut slices = Slices::new();
        self.decoder.slices(self.input.filled(), &mut slices);
        slices.iter().for_each(|piece| self.copied.push(piece));
        drop(slices);
        let used = self.decoder.consume(self.decoder.ready());
        self.input.consume(used);
    }

    pub fn after_response(&self) -> AfterResponse {
        self.after_response
    }

    /// Gives the buffers of the last exchange back to the worker's pool. Call it between exchanges.
    #[inline(always)]
    pub fn release_memory(&mut self) {
        let buffers = &self.connection.worker.buffers;
        buffers.reclaim_large(&mut self.input);
        buffers.reclaim(&mut self.copied);
        buffers.reclaim_output(&mut self.output);
        self.head_bytes = 0;
        self.connection.is_pipelined.set(!self.input.is_empty());
        self.connection.open.change_held(std::mem::take(&mut self.reported_bytes), 0);
    }

    /// Closes the connection; see `ClientStream` for the lingering close.
    pub async fn close(&mut self) {
        if self.stream.will_linger() {
            self.input.consume(self.input.len());
            self.release_memory();
        }
        if let Err(error) = self.stream.shutdown().await {
            tracing::debug!(%error, "cannot close client connection");
        }
    }
}

impl<S> Drop for Http1Client<S> {
    fn drop(&mut self) {
        self.connection.open.change_held(self.reported_bytes, 0);
        let worker = &self.connection.worker;
        worker.deadlines.put(std::mem::take(&mut self.deadline));
        worker.buffers.reclaim_output(&mut self.output);
        worker.buffers.put(std::mem::take(&mut self.input));
        worker.buffers.put(std::mem::take(&mut self.copied));
    }
}

impl<S: Transport> BodySource for Http1Client<S> {
    fn poll_data(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), ClientFault>> {
        loop {
            if self.ready() > 0 {
                return Poll::Ready(Ok(()));
            }
            self.decode()?;
            if self.ready() > 0 || self.decoder.is_decoded() {
                return Poll::Ready(Ok(()));
            }
            ready!(self.poll_read_body(cx, self.body_buffer_size()))?;
        }
    }

    fn ready(&self) -> usize {
        self.copied.len() + self.decoder.ready()
    }

    fn slices<'a>(&'a self, into: &mut Slices<'a>) {
        if !self.copied.is_empty() {
            into.push(self.copied.filled());
        }
        self.decoder.slices(self.input.filled(), into);
    }

    fn is_last(&self) -> bool {
        self.decoder.is_last()
    }

    fn consume(&mut self, length: usize) {
        let copied = length.min(self.copied.len());
        self.copied.consume(copied);
        if rarely(copied > 0) {
            self.connection.worker.buffers.reclaim(&mut self.copied);
        }
        let used = self.decoder.consume(length - copied);
        self.input.consume(used);
    }

    fn take_trailers(&mut self) -> Option<HeaderMap> {
        self.decoder.take_trailers().filter(|_| !self.body_allowance.withholds_trailers)
    }

    fn report_upstream_buffer(&mut self, bytes: usize) {
        self.report_memory(bytes);
    }

    fn pass_interim(&mut self, cx: &mut Context<'_>, head: &ResponseHead) {
        self.send_interim(cx, head);
    }

    fn fails_at(&mut self) -> Instant {
        self.body_idle_time.fails_at(self.connection.worker.options.client_timeouts.body)
    }

    /// Detects a closed connection by reading ahead. The rest of the body and pipelined requests stay in `input`; once
    /// they exceed their maximum, a closed connection is no longer detected.
    #[inline(always)]
    fn poll_disconnect(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while self.input.len() < READ_AHEAD_BYTES_MAX {
            let size = if self.input.len() < READ_BYTES_MIN { READ_BYTES_MIN } else { READ_AHEAD_BYTES_MAX };
            match self.poll_read(cx, size) {
                Poll::Ready(Ok(1..)) => {}
                Poll::Ready(Ok(0) | Err(_)) => return Poll::Ready(()),
                Poll::Pending => {
                    self.connection.worker.buffers.reclaim(&mut self.input);
                    if rarely(self.reported_bytes > 0) {
                        self.report_memory(self.more_bytes);
                    }
                    return Poll::Pending;
                }
            }
        }
        cold_path();
        while !self.decoder.is_decoded() && self.input.len() < WAITING_BODY_BYTES_MAX {
            let read = self.poll_read(cx, (self.input.len() + 1).next_power_of_two());
            self.report_memory(0);
            if !matches!(ready!(read), Ok(1..)) {
                return Poll::Ready(());
            }
        }
        Poll::Pending
    }
}
