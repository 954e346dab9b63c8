//! The data of one body that waits for its receiver, in memory and in the temporary file.
//!
//! Data passes three places in this order: `newest`, `in_memory`, `stored`. It can be taken from each, also while it is
//! being written, so the receiver never waits for a write.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use tokio_util::task::AbortOnDropHandle;

use crate::buffering::room::{Appetite, BodyMemoryRoom, DiskUse, KEPT_BYTES_MAX};
use crate::buffering::slots::PIECE_BYTES;
use crate::buffering::spool::{Spool, StoredPiece};

pub(super) struct BodyQueue {
    spool: Arc<Spool>,
    /// The read of the piece that precedes `stored`.
    reading: Option<AbortOnDropHandle<io::Result<Bytes>>>,
    stored: VecDeque<Arc<StoredPiece>>,
    /// Pieces of `PIECE_BYTES` each.
    in_memory: VecDeque<Bytes>,
    /// Less than a piece. Each body may hold that much, however scarce the room is.
    newest: Vec<u8>,
    /// Number of bytes in all places.
    length: u64,
    writing: Option<RunningWrite>,
    disk_use: DiskUse,
    /// Whether the file has refused a piece since one was last taken.
    is_refused: bool,
}

/// The body has used up its part of the room, or the disk fails or hangs.
pub(super) struct NoRoom;

/// The write of the first pieces of `in_memory`.
struct RunningWrite {
    result: AbortOnDropHandle<Vec<StoredPiece>>,
    pieces: usize,
    /// Number of pieces that the receiver has taken from `in_memory` meanwhile.
    taken: usize,
}

impl BodyQueue {
    pub(super) fn new(spool: Arc<Spool>, appetite: Appetite) -> Self {
        Self {
            spool,
            reading: None,
            stored: VecDeque::new(),
            in_memory: VecDeque::new(),
            newest: Vec::new(),
            length: 0,
            writing: None,
            disk_use: DiskUse { appetite, ..DiskUse::default() },
            is_refused: false,
        }
    }

    pub(super) fn length(&self) -> u64 {
        self.length
    }

    pub(super) fn is_empty(&self) -> bool {
        self.length == 0
    }

    pub(super) fn memory_bytes(&self) -> usize {
        (self.in_memory.len() + usize::from(self.reading.is_some())) * PIECE_BYTES + self.newest.capacity()
    }

    /// Returns the argument for `poll_room`. `unused`: the room in which the memory of this body counts as used.
    pub(super) fn with_own_memory(&self, unused: BodyMemoryRoom) -> BodyMemoryRoom {
        unused.with_own(self.in_memory.len() * PIECE_BYTES)
    }

    /// Ready when `push` may be called. Moves data to the file if more is in memory than the body may keep.
    pub(super) fn poll_room(&mut self, cx: &mut Context<'_>, room: BodyMemoryRoom) -> Poll<Result<(), NoRoom>> {
        loop {
            self.poll_write(cx);
            let held_bytes = self.in_memory.len() * PIECE_BYTES;
            if held_bytes <= room.kept_bytes(self.spool.has_disk) {
                return Poll::Ready(Ok(()));
            }
            if self.is_refused || !self.spool.takes_writes() {
                return Poll::Ready(Err(NoRoom));
            }
            if self.writing.is_some() {
                return if held_bytes <= room.borrowed_bytes() { Poll::Ready(Ok(())) } else { Poll::Pending };
            }

            let pieces = Vec::from_iter(self.in_memory.iter().take(KEPT_BYTES_MAX / PIECE_BYTES).cloned());
            let count = pieces.len();
            self.writing =
                Some(RunningWrite { result: self.spool.store(pieces, self.disk_use), pieces: count, taken: 0 });
        }
    }

    /// Appends the start of `slices`, up to the end of a piece. Returns the number of appended bytes.
    pub(super) fn push(&mut self, slices: &[&[u8]]) -> usize {
        let before = self.newest.len();
        let offered: usize = slices.iter().map(|slice| slice.len()).sum();
        let end = (before + offered).min(PIECE_BYTES);
        if end > self.newest.capacity() {
            self.newest.reserve_exact(end.next_power_of_two() - before);
        }
        for slice in slices {
            self.newest.extend_from_slice(&slice[..slice.len().min(end - self.newest.len())]);
        }
        if end == PIECE_BYTES {
            self.in_memory.push_back(std::mem::take(&mut self.newest).into());
        }
        self.length += (end - before) as u64;
        end - before
    }

    /// Removes and returns the oldest data, which is empty only if the queue is. After an error, the queue is empty.
    pub(super) fn poll_take(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Bytes>> {
        let taken = ready!(self.poll_oldest(cx));
        match &taken {
            Ok(data) => self.length -= data.len() as u64,
            // A piece is lost, so the later ones are dropped too: the receiver must not get a body with a hole.
            Err(_) => *self = Self::new(Arc::clone(&self.spool), self.disk_use.appetite),
        }
        self.is_refused = false;
        Poll::Ready(taken)
    }

    /// Returns a queue with the same data, which shares the pieces. No data must have been taken.
    pub(super) fn duplicate(&self) -> Self {
        Self {
            stored: self.stored.clone(),
            in_memory: self.in_memory.clone(),
            newest: self.newest.clone(),
            length: self.length,
            disk_use: self.disk_use,
            ..Self::new(Arc::clone(&self.spool), self.disk_use.appetite)
        }
    }

    /// Abandons a running write, because no more data follows. Its pieces stay in memory.
    pub(super) fn stop_writing(&mut self) {
        self.writing = None;
    }

    fn poll_oldest(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Bytes>> {
        if self.reading.is_none()
            && let Some(piece) = self.stored.pop_front()
        {
            self.disk_use.bytes -= PIECE_BYTES as u64;
            if let Some(data) = piece.read_cached() {
                return Poll::Ready(Ok(data));
            }
            self.reading = Some(piece.read());
        }
        if let Some(reading) = &mut self.reading {
            let read = ready!(Pin::new(reading).poll(cx));
            self.reading = None;
            return Poll::Ready(read?);
        }

        let Some(piece) = self.in_memory.pop_front() else {
            return Poll::Ready(Ok(std::mem::take(&mut self.newest).into()));
        };
        if let Some(writing) = &mut self.writing {
            writing.taken += 1;
        }
        Poll::Ready(Ok(piece))
    }

    /// Frees the memory of the pieces that a finished write has stored.
    fn poll_write(&mut self, cx: &mut Context<'_>) {
        let Some(writing) = &mut self.writing else { return };
        let Poll::Ready(written) = Pin::new(&mut writing.result).poll(cx) else { return };
        let written = written.unwrap_or_default();
        self.is_refused = written.len() < writing.pieces;
        for piece in written.into_iter().skip(writing.taken) {
            self.in_memory.pop_front();
            self.stored.push_back(Arc::new(piece));
            self.disk_use.add(PIECE_BYTES as u64);
        }
        self.writing = None;
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::future::poll_fn;

    use proptest::prelude::*;

    use super::*;

    /// One step: the number of bytes to offer, or else to take a piece; the part of the memory; whether to await writes.
    type Step = (Option<usize>, usize, bool);

    async fn take(queue: &mut BodyQueue, taken: &mut Vec<u8>) {
        taken.extend_from_slice(&poll_fn(|cx| queue.poll_take(cx)).await.unwrap());
    }

    async fn check(steps: Vec<Step>, bytes_max: u64) {
        let spool = Arc::new(Spool::new(std::env::temp_dir(), bytes_max).unwrap());
        let mut queue = BodyQueue::new(spool, Appetite::Part);
        let mut pushed = Vec::new();
        let mut taken = Vec::new();
        for (number, (offered, memory_part, waits)) in steps.into_iter().enumerate() {
            let Some(offered) = offered else {
                take(&mut queue, &mut taken).await;
                continue;
            };
            let room = BodyMemoryRoom::Shared { plentiful_bytes: memory_part, borrowable_bytes: 2 * memory_part };
            let has_room = poll_fn(|cx| match queue.poll_room(cx, room) {
                Poll::Pending if !waits => Poll::Ready(false),
                polled => polled.map(|room| room.is_ok()),
            });
            if has_room.await {
                let data = vec![number as u8; offered];
                let length = queue.push(&[&data[..offered / 3], &data[offered / 3..]]);
                pushed.extend_from_slice(&data[..length]);
                assert!(queue.memory_bytes() <= memory_part + PIECE_BYTES);
            }
            assert_eq!(queue.length(), (pushed.len() - taken.len()) as u64);
        }
        while !queue.is_empty() {
            take(&mut queue, &mut taken).await;
        }
        assert!(taken == pushed);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn data_leaves_in_order_whatever_the_room_and_the_pace_of_the_disk(
            steps in prop::collection::vec((prop::option::weighted(0.7, 1..90_000_usize), 0..300_000_usize, any::<bool>()), 0..80),
            bytes_max in 0..4_000_000_u64,
        ) {
            tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(check(steps, bytes_max));
        }
    }
}
