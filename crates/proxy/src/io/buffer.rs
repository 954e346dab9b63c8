//! Read buffers, and a pool for the memory of messages.
//!
//! A buffer is reused for many messages, so parsers borrow from it or copy out of it. This is not a `BytesMut`, because
//! splitting off shared parts costs an allocation per message.
//!
//! A body costs what it holds. It is read into a large buffer of the pool, which its connection keeps only for data that
//! has to wait; see `BufferPool::fit`.

use std::cell::{Cell, RefCell};
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use tidegate_core::http1::response::ResponseHead;
use tokio::io::{AsyncRead, ReadBuf};

use crate::hint::rarely;
use crate::io::write_buffer::WriteBuffer;

/// Maximum size in bytes of a small buffer.
const SMALL_BYTES_MAX: usize = 8 * 1024;
/// Maximum number of pooled small buffers, and of write buffers and heads; further ones are freed.
const SMALL_POOLED_MAX: usize = 64;
/// Maximum number of pooled large buffers of up to 16, 32, 64, 128 and 256 KiB. Further and larger ones are freed.
const LARGE_POOLED_MAX: [usize; 5] = [32, 16, 16, 16, 8];
/// Size in bytes of a read of a long body while memory is scarce: the data of one TLS record or HTTP/2 frame.
const SCARCE_READ_BYTES: usize = 16 * 1024;

/// A first-in, first-out byte buffer. An empty one has no memory; `make_room` allocates.
#[derive(Default)]
pub struct Buffer {
    /// Initialised memory. The bytes from `start` to `end` are filled and not consumed.
    bytes: Vec<u8>,
    start: usize,
    end: usize,
}

/// Pool of the buffer memory that one worker is not using, so that connections need not hold any while they wait.
///
/// One exchange after the other then uses the same memory, which stays in the processor's cache. Memory of each
/// connection would be evicted by the time of its next turn.
///
/// Reusing a large buffer saves zeroing it and having the kernel map its pages: a tenth of the cost of a 64 KiB body.
#[derive(Default)]
pub struct BufferPool {
    small: RefCell<Vec<Vec<u8>>>,
    /// By size, as in `LARGE_POOLED_MAX`, so that no buffer is much larger than was asked for.
    large: [RefCell<Vec<Vec<u8>>>; LARGE_POOLED_MAX.len()],
    /// Whether the worker's connections hold so much memory that bodies are read in small pieces.
    is_scarce: Rc<Cell<bool>>,
    outputs: RefCell<Vec<Vec<u8>>>,
    #[expect(clippy::vec_box, reason = "heads are passed on in their boxes")]
    heads: RefCell<Vec<Box<ResponseHead>>>,
}

impl BufferPool {
    pub fn new(is_scarce: Rc<Cell<bool>>) -> Self {
        Self { is_scarce, ..Self::default() }
    }

    /// Grows `buffer` to hold `size` bytes in total, including those it holds already.
    #[inline(always)]
    pub fn make_room(&self, buffer: &mut Buffer, size: usize) {
        if buffer.bytes.is_empty()
            && size <= SMALL_BYTES_MAX
            && let Some(bytes) = self.small.borrow_mut().pop()
        {
            buffer.bytes = bytes;
        }
        if buffer.start + size > buffer.bytes.len() {
            self.enlarge(buffer, size);
        }
    }

    /// Makes room for a read of a long body: `size` bytes in total, or fewer while memory is scarce.
    #[inline(always)]
    pub fn make_room_for_body(&self, buffer: &mut Buffer, mut size: usize) {
        if rarely(size > SCARCE_READ_BYTES && self.is_scarce.get()) {
            size = size.min(SCARCE_READ_BYTES.max(2 * buffer.len()));
            self.reclaim_large(buffer);
        }
        self.make_room(buffer, size);
    }

    /// Does the work of `make_room`, with pooled memory if there is some.
    #[cold]
    fn enlarge(&self, buffer: &mut Buffer, size: usize) {
        if size > buffer.bytes.len()
            && let Some(bytes) = self.take(size)
        {
            self.move_to(buffer, bytes, size);
        }
        buffer.make_room(size);
    }

    /// Leaves `buffer` little more memory than its content needs. Call it before a wait.
    #[inline]
    pub fn fit(&self, buffer: &mut Buffer) {
        self.reclaim(buffer);
        if rarely(buffer.capacity() > SMALL_BYTES_MAX.max(4 * buffer.len())) {
            self.shrink(buffer);
        }
    }

    #[cold]
    fn shrink(&self, buffer: &mut Buffer) {
        let size = buffer.len();
        self.move_to(buffer, self.take(size).unwrap_or_default(), size);
    }

    /// Moves the content of `buffer` to `bytes`, which grow to `size`, and pools its former memory.
    fn move_to(&self, buffer: &mut Buffer, bytes: Vec<u8>, size: usize) {
        let mut moved = Buffer { bytes, start: 0, end: 0 };
        moved.make_room(size);
        moved.push(buffer.filled());
        self.put(std::mem::replace(buffer, moved));
    }

    /// Returns pooled memory of about `size` bytes.
    fn take(&self, size: usize) -> Option<Vec<u8>> {
        self.pooled(size)?.0.borrow_mut().pop()
    }

    /// Returns the list for buffers of this size, and its maximum length.
    #[inline(always)]
    fn pooled(&self, size: usize) -> Option<(&RefCell<Vec<Vec<u8>>>, usize)> {
        if size <= SMALL_BYTES_MAX {
            return Some((&self.small, SMALL_POOLED_MAX));
        }
        let class = ((size - 1) / SMALL_BYTES_MAX).ilog2() as usize;
        self.large.get(class).zip(LARGE_POOLED_MAX.get(class).copied())
    }

    /// Returns the memory of a buffer to the pool. The buffer's content is discarded.
    #[inline(always)]
    pub fn put(&self, buffer: Buffer) {
        let Some((pooled, pooled_max)) = self.pooled(buffer.bytes.len()) else { return };
        let mut pooled = pooled.borrow_mut();
        if !buffer.bytes.is_empty() && pooled.len() < pooled_max {
            pooled.push(buffer.bytes);
        }
    }

    /// Returns the memory of `buffer` to the pool if the buffer is empty and large.
    pub fn reclaim_large(&self, buffer: &mut Buffer) {
        if buffer.bytes.len() > SMALL_BYTES_MAX {
            self.reclaim(buffer);
        }
    }

    /// Returns the memory of `buffer` to the pool if the buffer is empty.
    #[inline(always)]
    pub fn reclaim(&self, buffer: &mut Buffer) {
        if buffer.is_empty() && !buffer.bytes.is_empty() {
            self.put(std::mem::take(buffer));
        }
    }

    /// Gives `output` pooled memory, unless it has memory.
    #[inline(always)]
    pub(crate) fn equip_output(&self, output: &mut WriteBuffer) {
        if output.bytes.capacity() == 0
            && let Some(bytes) = self.outputs.borrow_mut().pop()
        {
            output.bytes = bytes;
        }
    }

    /// Discards the content of `output`, and returns its memory to the pool.
    #[inline(always)]
    pub(crate) fn reclaim_output(&self, output: &mut WriteBuffer) {
        output.clear();
        let bytes = std::mem::take(&mut output.bytes);
        let mut pooled = self.outputs.borrow_mut();
        if bytes.capacity() > 0 && pooled.len() < SMALL_POOLED_MAX {
            pooled.push(bytes);
        }
    }

    /// Returns an empty head.
    #[inline(always)]
    pub(crate) fn take_head(&self) -> Box<ResponseHead> {
        self.heads.borrow_mut().pop().unwrap_or_default()
    }

    #[inline(always)]
    pub(crate) fn put_head(&self, mut head: Box<ResponseHead>) {
        let mut pooled = self.heads.borrow_mut();
        if pooled.len() < SMALL_POOLED_MAX {
            head.clear();
            pooled.push(head);
        }
    }
}

impl From<Vec<u8>> for Buffer {
    fn from(bytes: Vec<u8>) -> Self {
        Self { end: bytes.len(), bytes, start: 0 }
    }
}

impl Buffer {
    /// Returns the bytes that were added and not consumed.
    pub fn filled(&self) -> &[u8] {
        &self.bytes[self.start..self.end]
    }

    pub fn is_empty(&self) -> bool {
        self.start == self.end
    }

    pub fn len(&self) -> usize {
        self.end - self.start
    }

    /// Removes the first `length` bytes.
    pub fn consume(&mut self, length: usize) {
        self.start = (self.start + length).min(self.end);
        if self.start == self.end {
            self.start = 0;
            self.end = 0;
        }
    }

    /// Keeps the first `length` bytes and removes the others.
    pub fn truncate(&mut self, length: usize) {
        self.end = self.end.min(self.start + length);
    }

    /// Grows the buffer to hold `size` bytes in total, including those it holds already.
    pub fn make_room(&mut self, size: usize) {
        if self.start + size > self.bytes.len() && self.start > 0 {
            self.bytes.copy_within(self.start..self.end, 0);
            (self.start, self.end) = (0, self.len());
        }
        if size > self.bytes.len() {
            self.bytes.resize(size, 0);
        }
    }

    /// Whether no byte can be added without `make_room`.
    pub fn is_full(&self) -> bool {
        self.end == self.bytes.len()
    }

    /// Reads once into the free space and returns the number of bytes read; 0 means end of stream or a full buffer.
    #[inline(always)]
    pub fn poll_fill(&mut self, cx: &mut Context<'_>, from: Pin<&mut impl AsyncRead>) -> Poll<io::Result<usize>> {
        let mut room = ReadBuf::new(&mut self.bytes[self.end..]);
        ready!(from.poll_read(cx, &mut room))?;
        let length = room.filled().len();
        self.end += length;
        Poll::Ready(Ok(length))
    }

    /// Appends bytes, growing the buffer if necessary.
    pub fn push(&mut self, more: &[u8]) {
        if !more.is_empty() {
            self.make_room(self.len() + more.len());
            self.bytes[self.end..self.end + more.len()].copy_from_slice(more);
            self.end += more.len();
        }
    }

    /// Returns the size of the allocated memory in bytes.
    pub fn capacity(&self) -> usize {
        self.bytes.len()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::task::Waker;

    use proptest::prelude::*;

    use super::*;

    fn fill(buffer: &mut Buffer, mut from: &[u8]) -> usize {
        match buffer.poll_fill(&mut Context::from_waker(Waker::noop()), Pin::new(&mut from)) {
            Poll::Ready(read) => read.unwrap(),
            Poll::Pending => unreachable!("a slice is always ready"),
        }
    }

    #[test]
    fn bytes_stay_until_they_are_consumed() {
        let mut buffer = Buffer::default();
        assert_eq!(fill(&mut buffer, b"abc"), 0, "without room");
        buffer.make_room(4);
        assert_eq!((fill(&mut buffer, b"abcdef"), buffer.filled(), buffer.is_full()), (4, &b"abcd"[..], true));
        buffer.consume(3);
        buffer.make_room(3);
        assert_eq!((fill(&mut buffer, b"xyz"), buffer.filled()), (3, &b"dxyz"[..]), "moved to the front");
        buffer.make_room(9_000);
        assert_eq!((fill(&mut buffer, &[b'.'; 8_996]), buffer.len()), (8_996, 9_000));
    }

    #[test]
    fn memory_is_reused_without_its_old_content() {
        let (pool, mut buffer) = (BufferPool::default(), Buffer::default());
        pool.make_room(&mut buffer, 100);
        assert_eq!(fill(&mut buffer, b"secret"), 6);
        pool.make_room(&mut buffer, 2 * SMALL_BYTES_MAX);
        assert_eq!(buffer.filled(), b"secret", "moved");
        pool.put(buffer);
        assert_eq!((pool.small.borrow().len(), pool.large[0].borrow().len()), (0, 1));
        let mut again = Buffer::default();
        pool.make_room(&mut again, SMALL_BYTES_MAX + 1);
        assert!(again.is_empty() && again.capacity() == 2 * SMALL_BYTES_MAX);
        pool.reclaim(&mut again);
        assert_eq!((again.capacity(), pool.large[0].borrow().len()), (0, 1));
        for size in [1, 2 * SMALL_BYTES_MAX] {
            (0..2 * SMALL_POOLED_MAX).for_each(|_| pool.put(Buffer { bytes: vec![0; size], start: 0, end: 0 }));
        }
        assert_eq!((pool.small.borrow().len(), pool.large[0].borrow().len()), (SMALL_POOLED_MAX, LARGE_POOLED_MAX[0]));
    }

    proptest! {
        /// Each step reads into one of four buffers and consumes a part, before its connection waits.
        #[test]
        fn a_waiting_buffer_keeps_its_bytes_and_costs_about_what_it_holds(
            steps in prop::collection::vec((0..4_usize, 1..300_000_usize, 0..=100_usize, any::<bool>()), 0..40),
        ) {
            let pool = BufferPool::default();
            let mut buffers: [(Buffer, Vec<u8>); 4] = Default::default();
            for (step, (index, arrived, consumed_percent, is_scarce)) in steps.into_iter().enumerate() {
                let (buffer, expected) = &mut buffers[index];
                let was_empty = buffer.is_empty();
                pool.is_scarce.set(is_scarce);
                pool.make_room_for_body(buffer, buffer.len() + (128 << 10));
                let read = fill(buffer, &vec![step as u8; arrived]);
                prop_assert!(read > 0 && (read <= SCARCE_READ_BYTES || !is_scarce || !was_empty));
                expected.extend(vec![step as u8; read]);

                let consumed = expected.len() * consumed_percent / 100;
                buffer.consume(consumed);
                expected.drain(..consumed);
                pool.fit(buffer);
                prop_assert!(buffer.filled() == &expected[..]);
                let capacity_max = if expected.is_empty() { 0 } else { SMALL_BYTES_MAX.max(4 * expected.len()) };
                prop_assert!(buffer.capacity() <= capacity_max);
            }
        }
    }
}
