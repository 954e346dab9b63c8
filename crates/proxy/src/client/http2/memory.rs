//! The memory that the streams of one HTTP/2 connection hold: decoded header lists, received bodies, and response data
//! that was not sent yet.
//!
//! A header field that costs the client one byte takes about a hundred bytes once it is decoded, so the number of
//! streams alone does not bound the memory. Over the connection's limit, new streams are refused. The connection's
//! total is also part of the worker's list of connections. Bodies that wait for a service or a plugin count only there, so
//! that a service that hangs does not make the connection refuse the requests for others.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use h2::RecvStream;
use http::HeaderMap;
use tidegate_core::http1::head_memory::header_list_bytes;

use crate::exchange::connection::ClientConnection;
use crate::io::inbox::Inbox;
use crate::io::receive_window::ReceiveWindow;
use crate::shedding::choice::STALL_TIME;
use crate::shedding::waiting::BodyMemory;

/// Number of streams for which the connection's limit applies; the default of nginx for a whole connection. The limit
/// applies again for each further such number, as it would if the client had opened another connection.
const STREAMS_PER_LIMIT: u32 = 128;
/// Initial flow-control window in bytes for the request body of one stream.
pub(super) const STREAM_WINDOW_BYTES: u32 = 64 * 1024;
/// Maximum number of response bytes that h2 holds for all streams of a connection. Further data is read from the
/// upstreams once the client has received a part.
const UNSENT_BYTES_MAX: usize = 512 * 1024;
/// Time for which a stalled body affects `blocked_bytes` after it has moved or was shed.
const STALL_AFTERMATH: Duration = Duration::from_secs(10);

/// Memory of all streams of one connection.
pub(super) struct ConnectionMemory {
    connection: Rc<ClientConnection>,
    pub(super) window: Rc<ReceiveWindow>,
    /// Number of streams.
    streams: Cell<u32>,
    /// Total memory in bytes of all streams.
    held_bytes: Cell<usize>,
    /// The part of `held_bytes` that is response data in h2's buffers.
    unsent_bytes: Cell<usize>,
    /// The part of `held_bytes` that is received body data in h2's buffers.
    unread_bytes: Cell<usize>,
    /// Memory in bytes of frames that h2 has written and that wait for room in the socket.
    batch_bytes: Cell<usize>,
    /// The request bodies that are still being received.
    bodies: RefCell<Vec<ReceivedBody>>,
    /// The last time at which one of `bodies` was stalled.
    stalled_at: Cell<Option<Instant>>,
    /// Streams that wait until `unsent_bytes` is below its maximum. Each stream has at most one entry.
    waiting: RefCell<Vec<Waker>>,
}

/// A request body that is still being received.
struct ReceivedBody {
    inbox: Rc<RefCell<Inbox>>,
    memory: Rc<BodyMemory>,
    /// The number of bytes that were read from `inbox`, and when `blocked_bytes` first found that number.
    progress: Option<(usize, Instant)>,
}

/// Memory in bytes that one stream holds. It is released when the value is dropped.
pub(super) struct StreamMemory {
    connection: Rc<ConnectionMemory>,
    bytes: usize,
}

/// Response data in h2's buffers. h2 drops it once it was sent or the stream was reset.
pub(super) struct UnsentData {
    data: Bytes,
    /// Where the data is counted, and its length in bytes. `None` if the data was empty.
    memory: Option<(Rc<ConnectionMemory>, usize)>,
}

impl ConnectionMemory {
    pub(super) fn new(connection: Rc<ClientConnection>) -> Rc<Self> {
        Rc::new(Self {
            connection,
            window: ReceiveWindow::new(STREAM_WINDOW_BYTES),
            streams: Cell::new(0),
            held_bytes: Cell::new(0),
            unsent_bytes: Cell::new(0),
            unread_bytes: Cell::new(0),
            batch_bytes: Cell::new(0),
            bodies: RefCell::default(),
            stalled_at: Cell::new(None),
            waiting: RefCell::default(),
        })
    }

    /// Updates the totals after the size of some memory has changed from `before` to `now` bytes.
    fn change(&self, before: usize, now: usize) {
        self.held_bytes.set(self.held_bytes.get() + now - before);
        self.connection.open.change_held(before, now);
    }

    /// Whether the streams may hold `more_bytes` in addition. Flow control limits the data that is not read yet.
    pub(super) fn has_room_for(&self, more_bytes: usize) -> bool {
        let limit = self.connection.worker.options.client_limits.connection_memory_bytes;
        let limits = 1 + self.streams.get() / (STREAMS_PER_LIMIT + 1);
        self.held_bytes.get() - self.unread_bytes.get() + more_bytes <= limit.saturating_mul(limits as usize)
    }

    /// Counts the memory of a new stream with this header list. Returns `None` if the connection has no room for it.
    pub(super) fn admit(self: &Rc<Self>, headers: &HeaderMap) -> Option<StreamMemory> {
        let bytes = header_list_bytes(headers);
        self.has_room_for(bytes).then(|| {
            self.change(0, bytes);
            self.streams.set(self.streams.get() + 1);
            StreamMemory { connection: Rc::clone(self), bytes }
        })
    }

    /// Counts the unread data of a request's body until `remove_body` is called.
    pub(super) fn add_body(&self, body: RecvStream, memory: Rc<BodyMemory>) -> Rc<RefCell<Inbox>> {
        let inbox = Rc::new(RefCell::new(Inbox::new(body, Rc::clone(&self.window))));
        self.bodies.borrow_mut().push(ReceivedBody { inbox: Rc::clone(&inbox), memory, progress: None });
        inbox
    }

    pub(super) fn remove_body(&self, body: &Rc<RefCell<Inbox>>) {
        self.bodies.borrow_mut().retain(|other| !Rc::ptr_eq(&other.inbox, body));
        self.count_unread();
    }

    /// Takes the frames that streams have left in h2 out of it. Call it before more are received.
    ///
    /// A stream that has such frames does not wait for them, or was woken by them. So it loses no wake-up.
    pub(super) fn gather_unread(&self) {
        for body in self.bodies.borrow().iter().filter(|_| self.unread_bytes.get() > 0) {
            let mut body = body.inbox.borrow_mut();
            if body.unread_bytes() > body.backlog_bytes() {
                body.gather(&mut Context::from_waker(Waker::noop()));
            }
        }
    }

    /// Determines how much body data h2 holds. Call it when data may have been received.
    pub(super) fn count_unread(&self) {
        let bodies = self.bodies.borrow();
        if !bodies.is_empty() || self.unread_bytes.get() > 0 {
            let mut bytes = 0;
            for body in bodies.iter() {
                let unread = body.inbox.borrow_mut().unread_bytes();
                body.memory.unread_bytes.set(unread);
                bytes += unread;
            }
            self.change(self.unread_bytes.replace(bytes), bytes);
        }
    }

    pub(super) fn streams(&self) -> u32 {
        self.streams.get()
    }

    /// Returns the result of the last `count_unread`.
    pub(super) fn unread_bytes(&self) -> usize {
        self.unread_bytes.get()
    }

    /// Returns the number of unread bytes that must not delay other bodies: up to an initial window of each body, so that
    /// bodies that move share one widened window. Once a body has stalled, all unread bytes count, because the next ones
    /// for its service would each block the connection for `STALL_TIME`.
    pub(super) fn blocked_bytes(&self, now: Instant) -> usize {
        let mut bytes = 0;
        for body in self.bodies.borrow_mut().iter_mut() {
            let read_bytes = body.inbox.borrow().returned_bytes();
            let unread = body.memory.unread_bytes.get();
            body.progress.take_if(|(before, _)| *before != read_bytes || unread == 0);
            let (_, since) = *body.progress.get_or_insert((read_bytes, now));
            if since + STALL_TIME <= now {
                self.stalled_at.set(Some(now));
            }
            bytes += unread.min(STREAM_WINDOW_BYTES as usize);
        }
        let has_stalled = self.stalled_at.get().is_some_and(|at| now < at + STALL_AFTERMATH);
        if has_stalled { self.unread_bytes.get() } else { bytes }
    }

    /// Reports the memory of the connection's batch of frames. It counts towards the node's limit only.
    pub(super) fn count_batch(&self, bytes: usize) {
        self.connection.open.change_held(self.batch_bytes.replace(bytes), bytes);
    }

    /// Ready when further response data may be passed to h2.
    pub(super) fn poll_send_room(&self, cx: &mut Context<'_>) -> Poll<()> {
        if self.unsent_bytes.get() < UNSENT_BYTES_MAX {
            return Poll::Ready(());
        }
        let mut waiting = self.waiting.borrow_mut();
        if !waiting.iter().any(|waker| waker.will_wake(cx.waker())) {
            waiting.push(cx.waker().clone());
        }
        Poll::Pending
    }

    /// Wraps response data for h2, so that it is counted until it was sent.
    pub(super) fn unsent(self: &Rc<Self>, data: Bytes) -> UnsentData {
        let length = data.len();
        self.change(0, length);
        self.unsent_bytes.set(self.unsent_bytes.get() + length);
        UnsentData { data, memory: (length > 0).then(|| (Rc::clone(self), length)) }
    }

    /// Ends the count of `length` response bytes, which h2 has dropped.
    fn sent(&self, length: usize) {
        self.change(length, 0);
        self.unsent_bytes.set(self.unsent_bytes.get() - length);
        if self.unsent_bytes.get() < UNSENT_BYTES_MAX {
            self.waiting.borrow_mut().drain(..).for_each(Waker::wake);
        }
    }
}

impl StreamMemory {
    /// Changes the memory of the stream from `before` to `now` bytes.
    pub(super) fn change(&mut self, before: usize, now: usize) {
        self.bytes = self.bytes + now - before;
        self.connection.change(before, now);
    }
}

impl Drop for StreamMemory {
    fn drop(&mut self) {
        self.connection.change(self.bytes, 0);
        self.connection.streams.set(self.connection.streams.get() - 1);
    }
}

impl Buf for UnsentData {
    fn remaining(&self) -> usize {
        self.data.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.data
    }

    fn advance(&mut self, length: usize) {
        self.data.advance(length);
    }
}

impl Drop for UnsentData {
    fn drop(&mut self) {
        if let Some((memory, length)) = self.memory.take() {
            memory.sent(length);
        }
    }
}
