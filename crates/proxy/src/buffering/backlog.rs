//! A long response that the gateway has in memory. Its client gets it in pieces, so that the rest can move to the
//! temporary file if that client is slow.

use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes};

use crate::buffering::queue::BodyQueue;
use crate::buffering::room::{Appetite, BodyMemoryRoom, KEPT_BYTES_MAX};
use crate::buffering::slots::PIECE_BYTES;
use crate::buffering::spool::Spool;

/// Length in bytes above which data becomes a backlog. Less would stay in memory anyway.
pub(crate) const BACKLOG_BYTES_MIN: usize = KEPT_BYTES_MAX;
/// Number of bytes that the client gets at once.
const TAKEN_BYTES_MAX: usize = 4 * PIECE_BYTES;

pub(crate) struct Backlog {
    /// `None` until the data begins to move.
    queue: Option<BodyQueue>,
    /// Follows `queue`.
    rest: Bytes,
    /// Size of the allocation behind `rest`. It does not shrink while `rest` is consumed.
    allocated_bytes: usize,
}

impl Backlog {
    pub(crate) fn new(rest: Bytes, allocated_bytes: usize) -> Box<Self> {
        Box::new(Self { queue: None, rest, allocated_bytes })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rest.is_empty() && self.queue.as_ref().is_none_or(BodyQueue::is_empty)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.allocated_bytes + self.queue.as_ref().map_or(0, BodyQueue::memory_bytes)
    }

    /// Removes and returns the next piece.
    pub(crate) fn poll_take(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Vec<u8>>> {
        if let Some(queue) = self.queue.as_mut().filter(|queue| !queue.is_empty()) {
            return queue.poll_take(cx).map_ok(Vec::from);
        }
        Poll::Ready(Ok(self.rest.split_to(self.rest.len().min(TAKEN_BYTES_MAX)).to_vec()))
    }

    /// Moves as much to the file as has room. Returns whether the buffer is free.
    pub(crate) fn move_out(&mut self, cx: &mut Context<'_>, spool: &Arc<Spool>, plentiful_bytes: usize) -> bool {
        let queue = self.queue.get_or_insert_with(|| BodyQueue::new(Arc::clone(spool), Appetite::Part));
        let room = queue.with_own_memory(BodyMemoryRoom::Shared { plentiful_bytes, borrowable_bytes: 0 });
        while matches!(queue.poll_room(cx, room), Poll::Ready(Ok(()))) && !self.rest.is_empty() {
            let length = queue.push(&[&self.rest]);
            self.rest.advance(length);
        }

        if self.rest.is_empty() {
            self.rest = Bytes::new();
            self.allocated_bytes = 0;
        }
        self.allocated_bytes == 0
    }
}
