//! Receives the body of an HTTP/2 request from h2.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use h2::{Reason, RecvStream, StreamId};
use http::HeaderMap;
use tidegate_core::http1::body::{SEGMENTS_MAX, Slices};
use tokio::time::Instant;

use crate::buffering::request_body::BufferedBody;
use crate::client::http2::connection::Http2Connection;
use crate::client::http2::memory::StreamMemory;
use crate::exchange::request::admission::has_outer_blanks;
use crate::exchange::request::body_allowance::BodyAllowance;
use crate::io::deadline::{Deadline, IdleTime};
use crate::io::inbox::Inbox;
use crate::shedding::waiting::BodyMemory;
use crate::upstream::body_source::{BodySource, ClientFault};

/// Maximum time for which the rest of a body is discarded after the response. It is shorter than for HTTP/1, because the
/// reset of a stream stops the upload without an error, and some clients show the response only then.
const DISCARD_TIME_MAX: Duration = Duration::from_secs(2);
/// Maximum number of bytes of a body that are discarded after the response.
const DISCARD_BYTES_MAX: usize = 4 << 20;

/// The body of one request.
pub(super) struct Http2RequestBody {
    /// `None` once the body was received to its end, including trailers.
    inbox: Option<Rc<RefCell<Inbox>>>,
    id: StreamId,
    connection: Rc<Http2Connection>,
    /// Memory of the stream, including `frames` unless the body is parked.
    memory: StreamMemory,
    /// `None` for a request without a body.
    body_memory: Option<Rc<BodyMemory>>,
    /// Whether plugins read the body, or its request has waited. It then counts towards the node's limit only, as with
    /// HTTP/1: it may be larger than the connection's limit, and must not make the connection refuse streams.
    is_parked: bool,
    /// Received data that was not consumed.
    frames: VecDeque<Bytes>,
    /// Number of bytes in `frames`.
    ready: usize,
    /// Whether all data was received. Trailers may still follow.
    has_data_ended: bool,
    trailers: Option<HeaderMap>,
    allowance: BodyAllowance,
    idle_time: IdleTime,
    /// Memory in bytes of the upstream's buffers for this stream. It counts towards the node's limit only: a slow
    /// download must not make the connection refuse streams.
    upstream_bytes: usize,
}

impl Http2RequestBody {
    pub(super) fn new(stream: RecvStream, connection: Rc<Http2Connection>, memory: StreamMemory) -> Self {
        let id = stream.stream_id();
        let ended = stream.is_end_stream();
        let body_memory = (!ended).then(Rc::<BodyMemory>::default);
        Self {
            id,
            inbox: body_memory.clone().map(|body| connection.memory.add_body(stream, body)),
            allowance: BodyAllowance::new(connection.connection.body_bytes_max()),
            connection,
            memory,
            body_memory,
            is_parked: false,
            frames: VecDeque::new(),
            ready: 0,
            has_data_ended: ended,
            trailers: None,
            idle_time: IdleTime::default(),
            upstream_bytes: 0,
        }
    }

    /// Returns the number of bytes received so far.
    pub(super) fn received_bytes(&self) -> u64 {
        self.allowance.received()
    }

    /// Lowers the maximum length of the body. Fails if the received part already exceeds it.
    pub(super) fn limit(&mut self, bytes_max: u64) -> Result<(), ClientFault> {
        self.allowance.lower(bytes_max)
    }

    pub(super) fn withhold_trailers(&mut self) {
        self.allowance.withholds_trailers = true;
    }

    /// Takes the body out of the connection's limit, and returns its memory.
    pub(super) fn park(&mut self) -> Option<Rc<BodyMemory>> {
        let body = self.body_memory.as_ref()?;
        if !std::mem::replace(&mut self.is_parked, true) {
            self.memory.change(body.taken_bytes.get(), 0);
            self.connection.connection.open.change_held(0, body.taken_bytes.get());
        }
        Some(Rc::clone(body))
    }

    /// Changes the memory of the received data from `before` to `now` bytes.
    fn count_frames(&mut self, before: usize, now: usize) {
        let Some(body) = &self.body_memory else { return };
        body.taken_bytes.update(|bytes| bytes + now - before);
        match self.is_parked {
            true => self.connection.connection.open.change_held(before, now),
            false => self.memory.change(before, now),
        }
    }

    /// Receives the next frame, or notes the end of the body.
    fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), ClientFault>> {
        let Some(inbox) = self.inbox.as_ref().filter(|_| !self.has_data_ended) else { return self.poll_trailers(cx) };
        let data = ready!(inbox.borrow_mut().poll_data(cx)).map_err(fault_of)?;
        let Some(data) = data else {
            self.has_data_ended = true;
            return self.poll_trailers(cx);
        };
        if inbox.borrow().is_ended() {
            self.end();
        }
        self.idle_time.reset();
        self.allowance.count(data.len() as u64)?;
        if !data.is_empty() {
            self.count_frames(0, data.len());
            self.ready += data.len();
            self.frames.push_back(data);
        }
        Poll::Ready(Ok(()))
    }

    fn is_ended(&self) -> bool {
        self.inbox.is_none()
    }

    fn end(&mut self) {
        if let Some(inbox) = self.inbox.take()
            && let Some(body) = &self.body_memory
        {
            body.unread_bytes.set(0);
            self.connection.memory.remove_body(&inbox);
        }
    }

    fn poll_trailers(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), ClientFault>> {
        let Some(inbox) = &self.inbox else { return Poll::Ready(Ok(())) };
        let trailers = ready!(inbox.borrow_mut().poll_trailers(cx));
        self.end();
        self.trailers = trailers.map_err(fault_of)?;
        let Some(trailers) = &self.trailers else { return Poll::Ready(Ok(())) };
        // h2 drops pseudo-header fields, which are invalid in trailers. If it has, fewer fields are left than the
        // client sent.
        let is_complete = self.connection.trailer_counts.take(self.id) == Some(trailers.len());
        if is_complete && !trailers.values().any(has_outer_blanks) {
            return Poll::Ready(Ok(()));
        }
        Poll::Ready(Err(ClientFault::Broken("invalid trailers".to_owned())))
    }

    /// Reads the whole body if it has at most `at_most` bytes, and returns whether it did. Stops as soon as the body is
    /// known to be longer. Returns false for a body with trailers, because only a chunked body can carry them to the
    /// upstream, and if the connection has reached a memory limit that applies to the body.
    pub(super) async fn read_ahead(&mut self, at_most: usize) -> Result<bool, ClientFault> {
        let mut deadline = Deadline::default();
        while !self.is_ended() && self.ready <= at_most && at_most > 0 && self.has_room() {
            let more = poll_fn(|cx| match self.poll_frame(cx) {
                Poll::Ready(outcome) => Poll::Ready(outcome),
                Poll::Pending => {
                    deadline.set(self.fails_at());
                    deadline.poll(cx).map(|()| Err(ClientFault::Timeout))
                }
            });
            more.await?;
        }
        let is_whole = self.is_ended() && self.ready <= at_most && self.trailers.is_none();
        // Plugins get the body from `slices`, which returns at most `SEGMENTS_MAX` frames.
        if is_whole && self.frames.len() > SEGMENTS_MAX {
            self.join_frames();
        }
        Ok(is_whole)
    }

    fn has_room(&self) -> bool {
        self.is_parked || self.connection.memory.has_room_for(0)
    }

    fn join_frames(&mut self) {
        let mut whole = BytesMut::with_capacity(self.frames.iter().map(Bytes::len).sum());
        self.frames.drain(..).for_each(|frame| whole.extend_from_slice(&frame));
        self.frames.push_back(whole.freeze());
    }

    /// Takes a body that was received whole. A body of one frame is not copied. Its memory stays counted until the end
    /// of the exchange.
    pub(super) fn take_body(&mut self) -> BufferedBody {
        self.ready = 0;
        if self.frames.len() > 1 {
            self.join_frames();
        }
        std::mem::take(&mut self.frames).pop_front().map_or(BufferedBody::Empty, BufferedBody::Bytes)
    }

    /// Discards the rest of the body, up to a time and a size. Call it after the last frame of the
    /// response.
    ///
    /// If the client is still sending when the body is dropped, h2 resets the stream with `NO_ERROR` (RFC 9113 §8.1).
    /// Some clients, such as curl 7.88, lose a response that they read together with the reset. With this delay, they
    /// read the response first and stop sending.
    pub(super) async fn discard_rest(mut self) {
        self.consume(self.ready);
        self.report_upstream_buffer(0);
        let Some(inbox) = self.inbox.as_ref().filter(|inbox| !inbox.borrow().is_ended()) else { return };
        let discard = async {
            let mut discarded = 0;
            while let Ok(Some(data)) = poll_fn(|cx| inbox.borrow_mut().poll_data(cx)).await {
                discarded += data.len();
                if discarded > DISCARD_BYTES_MAX {
                    return;
                }
            }
        };
        let _ = tokio::time::timeout(DISCARD_TIME_MAX, discard).await;
    }
}

/// A client that cancels its request has left; it has not sent an invalid one.
fn fault_of(error: h2::Error) -> ClientFault {
    match error.reason() {
        Some(Reason::CANCEL) if error.is_remote() => ClientFault::Disconnected,
        _ => ClientFault::Broken(error.to_string()),
    }
}

impl Drop for Http2RequestBody {
    fn drop(&mut self) {
        self.end();
        self.report_upstream_buffer(0);
        if let Some(body) = &self.body_memory {
            self.count_frames(body.taken_bytes.get(), 0);
        }
    }
}

impl BodySource for Http2RequestBody {
    fn poll_data(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), ClientFault>> {
        while self.ready == 0 && !self.is_ended() {
            ready!(self.poll_frame(cx))?;
        }
        Poll::Ready(Ok(()))
    }

    fn ready(&self) -> usize {
        self.frames.iter().take(SEGMENTS_MAX).map(Bytes::len).sum()
    }

    fn slices<'a>(&'a self, into: &mut Slices<'a>) {
        into.extend(self.frames.iter().take(SEGMENTS_MAX).map(|frame| &frame[..]));
    }

    fn is_last(&self) -> bool {
        self.is_ended() && self.trailers.is_none() && self.frames.len() <= SEGMENTS_MAX
    }

    fn consume(&mut self, length: usize) {
        let mut left = length.min(self.ready);
        self.ready -= left;
        self.count_frames(left, 0);
        while let Some(first) = self.frames.front_mut().filter(|_| left > 0) {
            let used = left.min(first.len());
            first.advance(used);
            left -= used;
            if first.is_empty() {
                self.frames.pop_front();
            }
        }
    }

    fn take_trailers(&mut self) -> Option<HeaderMap> {
        self.trailers.take().filter(|_| !self.allowance.withholds_trailers)
    }

    fn report_upstream_buffer(&mut self, bytes: usize) {
        if let Some(body) = &self.body_memory {
            body.upstream_bytes.set(bytes);
        }
        self.connection.connection.open.change_held(std::mem::replace(&mut self.upstream_bytes, bytes), bytes);
    }

    fn fails_at(&mut self) -> Instant {
        self.idle_time.fails_at(self.connection.connection.worker.options.client_timeouts.body)
    }

    /// Never ready: the exchange is dropped when the client resets the stream.
    fn poll_disconnect(&mut self, _: &mut Context<'_>) -> Poll<()> {
        Poll::Pending
    }
}
