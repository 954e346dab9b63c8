//! The byte stream of an HTTP/2 connection to an upstream: joins writes, and limits reads.
//!
//! h2 writes and flushes each DATA frame by itself. Here the frames of all streams are collected, and sent with one
//! system call after h2 was polled.

use std::cell::RefCell;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::upstream::stream::UpstreamStream;

/// Number of collected bytes from which they are sent before more are accepted.
const OUTPUT_BYTES_MAX: usize = 64 * 1024;
/// Number of bytes after which reading continues in the next poll. The streams take their data in between, and other
/// connections are served during a flood.
pub(super) const READ_BYTES_PER_POLL: usize = 128 * 1024;

/// A handle of the byte stream. h2 has one, and the connection's task another.
#[derive(Clone)]
pub(super) struct SharedSocket(Rc<RefCell<Socket>>);

struct Socket {
    stream: UpstreamStream,
    /// Bytes that h2 has written and that were not sent.
    output: BytesMut,
    /// Number of bytes read since the last call of `take_has_read`.
    read_bytes: usize,
}

impl SharedSocket {
    pub(super) fn new(stream: UpstreamStream) -> Self {
        Self(Rc::new(RefCell::new(Socket { stream, output: BytesMut::new(), read_bytes: 0 })))
    }

    /// Sends what h2 has written. Call it after each poll of h2.
    pub(super) fn poll_send(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Socket { stream, output, .. } = &mut *self.0.borrow_mut();
        while !output.is_empty() {
            match ready!(Pin::new(&mut *stream).poll_write(cx, output))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => output.advance(written),
            }
        }
        Pin::new(stream).poll_flush(cx)
    }

    /// Whether h2 has to wait before it can write more.
    pub(super) fn is_full(&self) -> bool {
        self.0.borrow().output.len() >= OUTPUT_BYTES_MAX
    }

    /// Returns whether bytes were read since the last call. Call it after each poll of h2.
    pub(super) fn take_has_read(&self) -> bool {
        std::mem::take(&mut self.0.borrow_mut().read_bytes) > 0
    }
}

impl AsyncRead for SharedSocket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Socket { stream, read_bytes, .. } = &mut *self.0.borrow_mut();
        if *read_bytes >= READ_BYTES_PER_POLL {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let before = buffer.filled().len();
        ready!(Pin::new(stream).poll_read(cx, buffer))?;
        *read_bytes += buffer.filled().len() - before;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for SharedSocket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.is_full() {
            ready!(self.poll_send(cx))?;
        }
        let output = &mut self.0.borrow_mut().output;
        let before = output.len();
        slices.iter().for_each(|slice| output.extend_from_slice(slice));
        Poll::Ready(Ok(output.len() - before))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    /// Does nothing; see `poll_send`.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.0.borrow_mut().stream).poll_shutdown(cx)
    }
}
