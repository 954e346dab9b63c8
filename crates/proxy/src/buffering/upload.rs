//! Receives a request body before the service is contacted, and reads it again for each try.

use std::any::Any;
use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use tidegate_base::write_watch::HANG_TIME;
use tidegate_core::http1::body::Slices;
use tidegate_core::http1::framing::Framing;
use tokio::time::Instant;

use crate::buffering::queue::{BodyQueue, NoRoom};
use crate::buffering::slots::PIECE_BYTES;
use crate::buffering::spool::Spool;
use crate::io::deadline::Deadline;
use crate::upstream::body_source::{BodySource, ClientFault};
use crate::upstream::received_body::{ReceivedBody, ReceivedReader};

/// The received part of a request's body.
pub struct QueuedUpload {
    queue: Rc<RefCell<BodyQueue>>,
    /// False if the client has more to send: data that has found no room, or trailers.
    is_whole: bool,
    pub has_lacked_room: bool,
    /// Counts the memory of the queue until the last reader is dropped.
    memory: Option<Rc<dyn Any>>,
}

struct UploadReader {
    queue: Rc<RefCell<BodyQueue>>,
    is_whole: bool,
    piece: Bytes,
    _memory: Option<Rc<dyn Any>>,
}

impl QueuedUpload {
    /// Receives a body to its end, or until it finds no room. `spare_bytes` returns the unused memory for bodies.
    pub async fn receive<B: BodySource>(
        client: &mut B,
        framing: Framing,
        spool: &Arc<Spool>,
        spare_bytes: impl Fn() -> usize,
    ) -> Result<Self, ClientFault> {
        let mut queue = BodyQueue::new(Arc::clone(spool));
        let mut deadline = Deadline::default();
        let received = poll_fn(|cx| {
            let memory_part = queue.memory_part(spare_bytes());
            let polled = poll_receive(cx, client, (&mut queue, memory_part), &mut deadline);
            client.report_upstream_buffer(if polled.is_ready() { 0 } else { queue.memory_bytes() });
            polled
        });
        let has_lacked_room = received.await?.is_err();
        queue.stop_writing();

        // Many servers cannot read a chunked request, so the service gets a length instead of the trailers, as in nginx.
        if framing == Framing::Chunked && !has_lacked_room {
            drop(client.take_trailers());
        }
        let is_whole = !has_lacked_room && (framing == Framing::Chunked || client.is_last());
        Ok(Self { queue: Rc::new(RefCell::new(queue)), is_whole, has_lacked_room, memory: None })
    }

    /// Keeps the value that `count` returns for the bytes of memory that the body and its reader take.
    pub fn counted<M: Any>(self, count: impl FnOnce(usize) -> M) -> Self {
        let bytes = self.queue.borrow().memory_bytes() + PIECE_BYTES;
        Self { memory: Some(Rc::new(count(bytes))), ..self }
    }

    pub fn whole_length(&self) -> Option<u64> {
        self.is_whole.then(|| self.queue.borrow().length())
    }
}

/// Moves data from the client to the queue, until the body ends or finds no room.
fn poll_receive<B: BodySource>(
    cx: &mut Context<'_>,
    client: &mut B,
    (queue, memory_part): (&mut BodyQueue, usize),
    deadline: &mut Deadline,
) -> Poll<Result<Result<(), NoRoom>, ClientFault>> {
    loop {
        if client.poll_data(cx)?.is_pending() {
            // A body that pauses still moves to the disk, so that stalled clients leave the memory to others.
            let _ = queue.poll_room(cx, memory_part);
            deadline.set(client.fails_at());
            return deadline.poll(cx).map(|()| Err(ClientFault::Timeout));
        }
        if client.ready() == 0 {
            return Poll::Ready(Ok(Ok(())));
        }
        match queue.poll_room(cx, memory_part) {
            Poll::Ready(Ok(())) => {}
            Poll::Ready(Err(NoRoom)) => return Poll::Ready(Ok(Err(NoRoom))),
            Poll::Pending => {
                // The write may hang, which only a later poll finds out.
                deadline.set(Instant::now() + HANG_TIME / 4);
                ready!(deadline.poll(cx));
                continue;
            }
        }
        let mut slices = Slices::new();
        client.slices(&mut slices);
        let length = queue.push(&slices);
        drop(slices);
        client.consume(length);
    }
}

impl ReceivedBody for QueuedUpload {
    fn is_whole(&self) -> bool {
        self.is_whole
    }

    fn reader(&self) -> Box<dyn ReceivedReader> {
        // No try can repeat a body that the client continues, so the pieces of its start are freed as they are sent.
        let queue = match self.is_whole {
            true => Rc::new(RefCell::new(self.queue.borrow().duplicate())),
            false => Rc::clone(&self.queue),
        };
        Box::new(UploadReader { queue, is_whole: self.is_whole, piece: Bytes::new(), _memory: self.memory.clone() })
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
