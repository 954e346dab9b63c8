//! Coalesces the short writes of an HTTP/2 connection.
//!
//! h2 writes and flushes each DATA frame of more than 256 bytes separately. Without coalescing, each response costs a TLS
//! record, a system call and a packet, even if several responses are ready together. A batch is sent at the end of each
//! poll of the connection; no timer delays it.

use std::cell::RefCell;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Maximum size of a batch in bytes; the largest payload of one TLS record.
const BATCH_BYTES_MAX: usize = 16 * 1024;
/// Maximum length in bytes of a write that joins a batch. Two longer writes would not fit, so those are sent uncopied.
const COPIED_BYTES_MAX: usize = BATCH_BYTES_MAX / 2;

/// A byte stream whose writes can be collected. Clones use the same stream: h2 owns one, and its caller another.
pub(super) struct BatchedStream<S>(Rc<RefCell<Batch<S>>>);

struct Batch<S> {
    stream: S,
    /// The collected bytes. The vector is freed once they are sent.
    bytes: Vec<u8>,
    /// Number of `bytes` that were written to `stream`.
    sent: usize,
    is_collecting: bool,
}

impl<S> Clone for BatchedStream<S> {
    fn clone(&self) -> Self {
        Self(Rc::clone(&self.0))
    }
}

impl<S: AsyncWrite + Unpin> BatchedStream<S> {
    pub(super) fn new(stream: S) -> Self {
        Self(Rc::new(RefCell::new(Batch { stream, bytes: Vec::new(), sent: 0, is_collecting: false })))
    }

    /// Calls `poll`, collects its short writes, and then sends them. If the socket is full, the task is woken when it has
    /// room, and must call `collect` again.
    pub(super) fn collect<T>(
        &self,
        cx: &mut Context<'_>,
        poll: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<io::Result<T>> {
        self.0.borrow_mut().is_collecting = true;
        let polled = poll(cx);
        let mut batch = self.0.borrow_mut();
        batch.is_collecting = false;
        match batch.poll_send(cx) {
            Poll::Ready(Err(error)) if polled.is_pending() => Poll::Ready(Err(error)),
            _ => polled.map(Ok),
        }
    }

    /// Returns the memory in bytes of the unsent batch; 0 if there is none.
    pub(super) fn held_bytes(&self) -> usize {
        self.0.borrow().bytes.capacity()
    }
}

impl<S: AsyncWrite + Unpin> Batch<S> {
    /// Sends and flushes the collected bytes.
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.bytes.is_empty() {
            return Poll::Ready(Ok(()));
        }
        while self.sent < self.bytes.len() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, &self.bytes[self.sent..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.sent += written,
            }
        }
        ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
        self.bytes = Vec::new();
        self.sent = 0;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for BatchedStream<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.borrow_mut().stream).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for BatchedStream<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut batch = self.0.borrow_mut();
        let length = slices.iter().map(|slice| slice.len()).sum();
        let is_copied = batch.is_collecting && length <= COPIED_BYTES_MAX;
        if !is_copied || batch.bytes.len() + length > BATCH_BYTES_MAX {
            ready!(batch.poll_send(cx))?;
        }
        if !is_copied {
            return Pin::new(&mut batch.stream).poll_write_vectored(cx, slices);
        }
        if batch.bytes.is_empty() {
            batch.bytes.reserve_exact(BATCH_BYTES_MAX);
        }
        slices.iter().for_each(|slice| batch.bytes.extend_from_slice(slice));
        Poll::Ready(Ok(length))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut batch = self.0.borrow_mut();
        match (batch.bytes.is_empty(), batch.is_collecting) {
            (true, _) => Pin::new(&mut batch.stream).poll_flush(cx),
            (false, true) => Poll::Ready(Ok(())),
            (false, false) => batch.poll_send(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut batch = self.0.borrow_mut();
        ready!(batch.poll_send(cx))?;
        Pin::new(&mut batch.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    /// Records writes, and takes only `room` bytes.
    struct Peer {
        writes: Vec<Vec<u8>>,
        room: usize,
    }

    impl AsyncWrite for Peer {
        fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
            let taken = bytes.len().min(self.room);
            if taken == 0 {
                return Poll::Pending;
            }
            self.room -= taken;
            self.writes.push(bytes[..taken].to_vec());
            Poll::Ready(Ok(taken))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    /// Writes and flushes frames within one poll, as h2 does. Returns how many were taken.
    fn poll_with(stream: &BatchedStream<Peer>, frames: &[Vec<u8>]) -> usize {
        let (mut writer, mut taken) = (stream.clone(), 0);
        let polled = stream.collect(&mut Context::from_waker(Waker::noop()), |cx| {
            for frame in frames {
                assert_eq!(ready!(Pin::new(&mut writer).poll_write(cx, frame)).ok(), Some(frame.len()));
                assert!(Pin::new(&mut writer).poll_flush(cx).is_ready());
                taken += 1;
            }
            Poll::<()>::Pending
        });
        assert!(polled.is_pending());
        taken
    }

    #[test]
    fn short_frames_share_a_write_and_keep_their_order_around_a_long_one() {
        let stream = BatchedStream::new(Peer { writes: Vec::new(), room: usize::MAX });
        let frames = [vec![1; 1000], vec![2; 1000], vec![3; 16_000], vec![4; 10]];
        assert_eq!(poll_with(&stream, &frames), 4);
        assert_eq!(stream.0.borrow().stream.writes, [frames[..2].concat(), frames[2].clone(), frames[3].clone()]);
        assert_eq!(stream.held_bytes(), 0);
    }

    #[test]
    fn a_peer_that_does_not_read_costs_one_batch_and_loses_nothing() {
        let stream = BatchedStream::new(Peer { writes: Vec::new(), room: 100 });
        let frames: Vec<_> = (0..20).map(|number| vec![number; 1000]).collect();
        assert_eq!(poll_with(&stream, &frames), 16);
        assert_eq!(stream.held_bytes(), BATCH_BYTES_MAX);

        stream.0.borrow_mut().stream.room = usize::MAX;
        assert_eq!(poll_with(&stream, &frames[16..]), 4);
        assert_eq!(stream.0.borrow().stream.writes.concat(), frames.concat());
    }
}
