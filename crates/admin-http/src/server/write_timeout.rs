//! A stream that fails a write if the peer reads nothing for a while.
//!
//! hyper has a timeout for receiving a request's head, but none for sending the response. Without this wrapper, a
//! client that stops reading would occupy its connection and the response forever. Long writes are split into pieces,
//! because copying a large configuration to the kernel at once would delay requests on this core.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tidegate_base::pace;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

/// Maximum number of bytes per write to the socket. Copying them takes some tens of microseconds.
const WRITE_BYTES_MAX: usize = 32 * 1024;

/// Wraps a stream and adds a time limit for blocked writes.
pub(crate) struct WriteTimeoutStream<S> {
    stream: S,
    /// Maximum time for which writes can be blocked without progress.
    limit: Duration,
    /// Runs while a write is blocked.
    timer: Option<Pin<Box<Sleep>>>,
}

impl<S> WriteTimeoutStream<S> {
    pub(crate) fn new(stream: S, limit: Duration) -> Self {
        Self { stream, limit, timer: None }
    }

    /// Returns `progress`, or a timeout error once writes have been blocked for `limit`.
    fn check_progress<T>(&mut self, cx: &mut Context<'_>, progress: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if progress.is_ready() {
            self.timer = None;
            return progress;
        }
        let limit = self.limit;
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep(limit)));
        ready!(timer.as_mut().poll(cx));
        timer.as_mut().reset(Instant::now() + limit);
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the peer stopped reading")))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for WriteTimeoutStream<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WriteTimeoutStream<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        pace::yield_point();
        let progress = Pin::new(&mut this.stream).poll_write(cx, &bytes[..bytes.len().min(WRITE_BYTES_MAX)]);
        this.check_progress(cx, progress)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        // Skip empty slices. Writing only empty slices would return 0, which callers interpret as a closed stream.
        let slices = &slices[slices.iter().take_while(|slice| slice.is_empty()).count()..];
        let mut length = 0;
        let fits = |slice: &&io::IoSlice<'_>| {
            length += slice.len();
            length <= WRITE_BYTES_MAX
        };
        let whole_slices = slices.iter().take_while(fits).count();
        match slices.first() {
            Some(long) if whole_slices == 0 => self.poll_write(cx, long),
            _ => {
                let this = self.get_mut();
                pace::yield_point();
                let progress = Pin::new(&mut this.stream).poll_write_vectored(cx, &slices[..whole_slices]);
                this.check_progress(cx, progress)
            }
        }
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let progress = Pin::new(&mut this.stream).poll_flush(cx);
        this.check_progress(cx, progress)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let progress = Pin::new(&mut this.stream).poll_shutdown(cx);
        this.check_progress(cx, progress)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn write_to_a_peer_that_reads_nothing_times_out() {
        let (ours, _theirs) = duplex(4);
        let error = WriteTimeoutStream::new(ours, Duration::from_millis(5)).write_all(b"too much").await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test]
    async fn peer_that_reads_receives_everything() {
        let (ours, mut theirs) = duplex(4);
        let mut ours = WriteTimeoutStream::new(ours, Duration::from_secs(60));
        let write = async {
            ours.write_all(b"more than fits at once").await.unwrap();
            ours.shutdown().await.unwrap();
        };
        let mut got = String::new();
        let (_, read) = tokio::join!(write, theirs.read_to_string(&mut got));
        read.unwrap();
        assert_eq!(got, "more than fits at once");
    }

    #[tokio::test]
    async fn long_writes_are_split_and_empty_slices_skipped() {
        let (ours, _theirs) = duplex(1 << 20);
        let mut ours = WriteTimeoutStream::new(ours, Duration::from_secs(60));
        let (short, long) = (vec![1; 10], vec![2; WRITE_BYTES_MAX + 1]);
        for (slices, expected) in [
            (vec![&short[..], &long[..]], 10),
            (vec![&long[..], &short[..]], WRITE_BYTES_MAX),
            (vec![&[][..], &long[..]], WRITE_BYTES_MAX),
            (vec![&[][..], &short[..], &[][..], &short[..]], 20),
        ] {
            let slices: Vec<_> = slices.into_iter().map(io::IoSlice::new).collect();
            assert_eq!(ours.write_vectored(&slices).await.unwrap(), expected);
        }
    }
}
