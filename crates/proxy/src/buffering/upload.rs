//! Receives a request body before the service is contacted, and reads it again for plugins and for each try.

use std::any::Any;
use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use tidegate_base::write_watch::HANG_TIME;
use tidegate_core::http1::body::Slices;
use tidegate_core::http1::framing::Framing;
use tokio::time::Instant;

use crate::buffering::queue::{BodyQueue, NoRoom};
use crate::buffering::room::{Appetite, BodyMemoryRoom};
use crate::buffering::slots::PIECE_BYTES;
use crate::buffering::spool::Spool;
use crate::io::deadline::Deadline;
use crate::upstream::body_source::{BodySource, ClientFault};
use crate::upstream::received_body::{ReceivedBody, ReceivedReader};

/// The received part of a request's body.
pub struct QueuedUpload {
    queue: Rc<RefCell<BodyQueue>>,
    pub progress: UploadProgress,
    /// Time for which data has waited for the disk.
    pub disk_wait: Duration,
    /// Counts the memory of the queue until the last reader is dropped.
    memory: Option<Rc<dyn Any>>,
}

/// How far an upload is received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UploadProgress {
    /// The client may have more data, which was not asked for.
    Partial,
    /// The client has more data, which has found no room.
    LacksRoom,
    /// The client has only trailers left.
    BeforeTrailers,
    Whole,
}

struct UploadReader {
    queue: Rc<RefCell<BodyQueue>>,
    is_whole: bool,
    piece: Bytes,
    _memory: Option<Rc<dyn Any>>,
}

/// The waits of one transfer into the queue.
#[derive(Default)]
struct UploadWait {
    deadline: Deadline,
    /// Start of the present wait for the disk.
    blocked_since: Option<Instant>,
}

impl QueuedUpload {
    pub fn new(spool: &Arc<Spool>, appetite: Appetite) -> Self {
        Self {
            queue: Rc::new(RefCell::new(BodyQueue::new(Arc::clone(spool), appetite))),
            progress: UploadProgress::Partial,
            disk_wait: Duration::ZERO,
            memory: None,
        }
    }

    /// Receives the body until it ends, finds no room, or is longer than `bytes_max`. A further call continues.
    pub async fn receive<B: BodySource>(
        &mut self,
        client: &mut B,
        framing: Framing,
        bytes_max: u64,
        room: impl Fn() -> BodyMemoryRoom,
    ) -> Result<(), ClientFault> {
        // Meanwhile the connection counts the memory.
        self.memory = None;
        let mut wait = UploadWait::default();
        let received = poll_fn(|cx| {
            let polled = self.poll_receive(cx, client, bytes_max, room(), &mut wait);
            client.report_upstream_buffer(if polled.is_ready() { 0 } else { self.queue.borrow().memory_bytes() });
            polled
        });
        self.progress = received.await?;
        self.queue.borrow_mut().stop_writing();

        // Many servers cannot read a chunked request, so the service gets a length instead of the trailers, as in nginx.
        if self.progress == UploadProgress::BeforeTrailers && (framing == Framing::Chunked || client.is_last()) {
            drop(client.take_trailers());
            self.progress = UploadProgress::Whole;
        }
        Ok(())
    }

    /// Takes a whole body that is already in memory. What finds no room stays there.
    pub async fn store(&mut self, mut body: &[u8], room: impl Fn() -> BodyMemoryRoom) {
        let mut wait = UploadWait::default();
        while !body.is_empty() {
            let _ = poll_fn(|cx| self.poll_room(cx, room(), &mut wait)).await;
            body = &body[self.queue.borrow_mut().push(&[body])..];
        }
        self.queue.borrow_mut().stop_writing();
        self.progress = UploadProgress::Whole;
    }

    /// Passes the received pieces to `read` in their order. They stay in the queue.
    pub async fn read(&self, mut read: impl FnMut(&[u8])) -> io::Result<()> {
        let mut rest = self.queue.borrow().duplicate();
        while !rest.is_empty() {
            read(&poll_fn(|cx| rest.poll_take(cx)).await?);
        }
        Ok(())
    }

    /// Keeps the value that `count` returns for the bytes of memory that the body and its reader take.
    pub fn count_memory<M: Any>(&mut self, count: impl FnOnce(usize) -> M) {
        let bytes = self.queue.borrow().memory_bytes() + PIECE_BYTES;
        self.memory = Some(Rc::new(count(bytes)));
    }

    /// Returns the number of received bytes.
    pub fn length(&self) -> u64 {
        self.queue.borrow().length()
    }

    pub fn has_all_data(&self) -> bool {
        matches!(self.progress, UploadProgress::BeforeTrailers | UploadProgress::Whole)
    }

    pub fn whole_length(&self) -> Option<u64> {
        self.is_whole().then(|| self.length())
    }

    /// Moves data from the client to the queue.
    fn poll_receive<B: BodySource>(
        &mut self,
        cx: &mut Context<'_>,
        client: &mut B,
        bytes_max: u64,
        room: BodyMemoryRoom,
        wait: &mut UploadWait,
    ) -> Poll<Result<UploadProgress, ClientFault>> {
        // The room counts the memory that the queue has now, and not what it takes during this poll.
        let room = self.queue.borrow().with_own_memory(room);
        while self.length() <= bytes_max {
            if client.poll_data(cx)?.is_pending() {
                // A body that pauses still moves to the disk, so that stalled clients leave the memory to others.
                let _ = self.queue.borrow_mut().poll_room(cx, room);
                wait.deadline.set(client.fails_at());
                return wait.deadline.poll(cx).map(|()| Err(ClientFault::Timeout));
            }
            if client.ready() == 0 {
                return Poll::Ready(Ok(UploadProgress::BeforeTrailers));
            }
            if ready!(self.poll_room(cx, room, wait)).is_err() {
                return Poll::Ready(Ok(UploadProgress::LacksRoom));
            }

            let mut slices = Slices::new();
            client.slices(&mut slices);
            let length = self.queue.borrow_mut().push(&slices);
            drop(slices);
            client.consume(length);
        }
        Poll::Ready(Ok(UploadProgress::Partial))
    }

    /// As `BodyQueue::poll_room`, and measures the wait.
    fn poll_room(
        &mut self,
        cx: &mut Context<'_>,
        room: BodyMemoryRoom,
        wait: &mut UploadWait,
    ) -> Poll<Result<(), NoRoom>> {
        loop {
            if let Poll::Ready(found) = self.queue.borrow_mut().poll_room(cx, room) {
                self.disk_wait += wait.blocked_since.take().map_or(Duration::ZERO, |since| since.elapsed());
                return Poll::Ready(found);
            }
            // The write may hang, which only a later poll finds out.
            let now = Instant::now();
            wait.blocked_since.get_or_insert(now);
            wait.deadline.set(now + HANG_TIME / 4);
            ready!(wait.deadline.poll(cx));
        }
    }
}

impl ReceivedBody for QueuedUpload {
    fn is_whole(&self) -> bool {
        self.progress == UploadProgress::Whole
    }

    fn reader(&self) -> Box<dyn ReceivedReader> {
        let is_whole = self.is_whole();
        // No try can repeat a body that the client continues, so the pieces of its start are freed as they are sent.
        let queue = match is_whole {
            true => Rc::new(RefCell::new(self.queue.borrow().duplicate())),
            false => Rc::clone(&self.queue),
        };
        Box::new(UploadReader { queue, is_whole, piece: Bytes::new(), _memory: self.memory.clone() })
    }
}

impl ReceivedReader for UploadReader {
    fn poll_piece(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.piece.is_empty() {
            self.piece = ready!(self.queue.borrow_mut().poll_take(cx))?;
        }
        Poll::Ready(Ok(()))
    }

    fn piece(&self) -> &[u8] {
        &self.piece
    }

    fn consume(&mut self, length: usize) {
        self.piece.advance(length);
    }

    fn is_last_piece(&self) -> bool {
        self.queue.borrow().is_empty()
    }

    fn is_whole(&self) -> bool {
        self.is_whole
    }
}
