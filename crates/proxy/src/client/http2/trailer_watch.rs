//! Passes the bytes of a client's HTTP/2 connection through. Records how many fields each trailer section has. Delays
//! connections that send many header fields, so that they do not slow down others. While many connections do that,
//! closes those with the most expensive requests before they are decoded.
//!
//! A connection that has shown itself to be *ordinary* is not delayed while the worker can spare memory. It may be that
//! of a load balancer, whose requests have to be read before their clients can take turns; see `crate::shedding::cpu`.

use std::cell::RefCell;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use h2::StreamId;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::client::client_stream::{ClientStream, Transport};
use crate::client::http2::trailer_fields::FieldCounter;
use crate::exchange::connection::ClientConnection;
use crate::io::slow_lane::SlowLaneTurn;
use crate::io::socket::forward_writes;

/// Maximum number of entries in `TrailerCounts`; then the oldest is removed. Entries of refused requests are never
/// taken.
const COUNTS_MAX: usize = 256;

/// Number of bytes of header fields after which a connection waits for its turn in the `SlowLane`. Some tens of usual
/// requests fit. It is also the maximum length of one read, except within the data of a body, because h2 decodes
/// everything that was read at once.
const BYTES_PER_TURN: usize = 1024;
/// The same while many connections wait.
const CROWDED_BYTES_PER_TURN: usize = 256;
/// The same for an ordinary connection, which then only lets the other ready tasks run.
const ORDINARY_BYTES_PER_TURN: usize = 4096;
/// Number of requests from which a connection can be ordinary.
const ORDINARY_REQUESTS_MIN: u32 = 16;
/// Maximum number of fields of a request on an ordinary connection, and on any while many connections wait. Usual requests
/// have fewer than 40.
const USUAL_FIELDS_MAX: usize = 100;

/// Number of DATA frames after which reading pauses, so that the streams can take them. h2 closes a connection that
/// holds some thousand small frames.
const DATA_FRAMES_PER_POLL: usize = 512;

/// For each received trailer section, the stream identifier and the number of fields. `take` removes the entry.
#[derive(Default)]
pub(super) struct TrailerCounts(RefCell<Vec<(u32, usize)>>);

/// A client's byte stream, with a count of the fields in its trailer sections.
pub(super) struct TrailerWatch<S> {
    stream: ClientStream<S>,
    counter: FieldCounter,
    trailers: Rc<TrailerCounts>,
    connection: Rc<ClientConnection>,
    turn: SlowLaneTurn,
    /// Whether the first bytes were read. They wait for a turn too, because many clients may connect at once.
    has_begun: bool,
    /// Whether a section has had more than `USUAL_FIELDS_MAX` fields.
    has_sent_many: bool,
}

impl TrailerCounts {
    fn add(&self, stream: u32, fields: usize) {
        let mut counts = self.0.borrow_mut();
        if counts.len() == COUNTS_MAX {
            counts.remove(0);
        }
        counts.push((stream, fields));
    }

    /// Removes and returns the number of trailer fields that the client sent on a stream.
    pub(super) fn take(&self, stream: StreamId) -> Option<usize> {
        let mut counts = self.0.borrow_mut();
        let found = counts.iter().position(|(other, _)| *other == stream.as_u32())?;
        Some(counts.swap_remove(found).1)
    }
}

impl<S> TrailerWatch<S> {
    pub(super) fn new(stream: ClientStream<S>, trailers: Rc<TrailerCounts>, connection: Rc<ClientConnection>) -> Self {
        let counter = FieldCounter::new(connection.worker.options.head.head_bytes);
        let turn = SlowLaneTurn::default();
        Self { stream, counter, trailers, connection, turn, has_begun: false, has_sent_many: false }
    }

    fn is_ordinary(&self) -> bool {
        self.connection.requests() >= ORDINARY_REQUESTS_MIN
            && !self.has_sent_many
            && self.counter.section_bytes() < ORDINARY_BYTES_PER_TURN
            && self.connection.open.can_spare(0)
    }

    /// Ready with the maximum length of the next read, when the connection may decode more fields.
    fn poll_turn(&mut self, cx: &mut Context<'_>) -> Poll<usize> {
        if self.is_ordinary() {
            if self.counter.field_bytes() < ORDINARY_BYTES_PER_TURN {
                return Poll::Ready(ORDINARY_BYTES_PER_TURN);
            }
            self.counter.reset_field_bytes();
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }

        let lane = &self.connection.worker.slow_lane;
        let bytes_max = if lane.is_crowded() { CROWDED_BYTES_PER_TURN } else { BYTES_PER_TURN };
        if self.counter.field_bytes() >= bytes_max || !self.has_begun {
            ready!(self.turn.poll(cx, lane));
            self.has_begun = true;
            self.counter.reset_field_bytes();
        }
        Poll::Ready(bytes_max)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for TrailerWatch<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.counter.take_data_frames(DATA_FRAMES_PER_POLL) || self.connection.open.must_yield_for_memory() {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let bytes_max = ready!(self.poll_turn(cx));
        let Self { stream, counter, trailers, connection, has_sent_many, .. } = &mut *self;
        let before = buffer.filled().len();
        if counter.is_within_data() || buffer.remaining() <= bytes_max {
            ready!(Pin::new(stream).poll_read(cx, buffer))?;
        } else {
            let mut part = ReadBuf::new(buffer.initialize_unfilled_to(bytes_max));
            ready!(Pin::new(stream).poll_read(cx, &mut part))?;
            let length = part.filled().len();
            buffer.advance(length);
        }
        let mut is_expensive = false;
        counter.read(&buffer.filled()[before..], &mut |section| {
            let has_many = section.fields.is_none_or(|fields| fields > USUAL_FIELDS_MAX);
            *has_sent_many |= has_many;
            match section.fields {
                Some(fields) if section.is_trailers => trailers.add(section.stream, fields),
                _ => is_expensive |= has_many,
            }
        });
        if is_expensive && connection.worker.slow_lane.is_crowded() {
            connection.worker.open_connections.report_many_fields();
            return Poll::Ready(Err(io::Error::other("too many header fields while many clients wait")));
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: Transport> AsyncWrite for TrailerWatch<S> {
    forward_writes!(stream);
}
