//! A client's byte stream with a send timeout and a lingering close.
//!
//! Closing a TCP socket with unread input makes the kernel reset the connection, and the client may lose a response
//! that it has not read yet. So while the client is still sending, closing first reads and discards its bytes, within
//! limits.

use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_rustls::server::TlsStream;

use crate::client::tls_socket::{TLS_STATE_BYTES, TlsSocket};
use crate::io::deadline::IdleTimeout;
use crate::io::socket::DirectSocket;
use crate::relay::{RelaySide, TLS_OUTPUT_BYTES_MAX};

/// Maximum time for which a closing connection reads and discards input; nginx's `lingering_time`. The number of bytes
/// has no limit, because many clients read the response only after they have sent the whole body.
pub(super) const LINGER_TIME_MAX: Duration = Duration::from_secs(30);
/// Maximum time for which a closing connection waits for further input; nginx's `lingering_timeout`.
pub(super) const LINGER_IDLE_MAX: Duration = Duration::from_secs(5);
/// Size in bytes of one read of input that is discarded.
pub(super) const DISCARD_READ_BYTES: usize = 16 * 1024;

/// A TCP or TLS connection.
pub trait Transport: AsyncRead + AsyncWrite + Unpin {
    /// Whether dropping the transport ends the stream properly for the client, without `poll_shutdown`.
    const CLOSES_ON_DROP: bool;
    /// Memory in bytes that the transport holds while it receives data.
    const STATE_BYTES: usize = 0;

    /// Whether the transport holds received bytes that reads cannot return yet.
    fn has_partial_input(&self) -> bool {
        false
    }

    /// Whether the transport holds written bytes that the socket has not taken.
    fn has_unsent_output(&self) -> bool {
        false
    }

    /// Returns the socket, which may carry TLS.
    fn tcp(&self) -> &TcpStream;
}

impl Transport for DirectSocket {
    const CLOSES_ON_DROP: bool = true;

    fn tcp(&self) -> &TcpStream {
        &self.0
    }
}

/// TLS requires a `close_notify` alert at the end (RFC 8446 §6.1).
impl Transport for TlsStream<TlsSocket> {
    const CLOSES_ON_DROP: bool = false;
    const STATE_BYTES: usize = TLS_STATE_BYTES;

    fn has_partial_input(&self) -> bool {
        self.get_ref().0.is_within_record()
    }

    fn has_unsent_output(&self) -> bool {
        self.get_ref().1.wants_write()
    }

    fn tcp(&self) -> &TcpStream {
        self.get_ref().0.tcp()
    }
}

/// Reads from and writes to a client.
pub struct ClientStream<S> {
    inner: S,
    /// Bytes that were read to determine the HTTP version. Reads return them first.
    prefix: Bytes,
    /// Maximum time for which a write may be pending.
    send_timeout: Duration,
    /// Timer of the pending write, and later of the lingering close.
    timeout: IdleTimeout,
    /// Whether the client has sent bytes that the gateway will not process, so that a lingering close is needed.
    has_unread_input: bool,
    /// Time at which the lingering close ends at the latest; `None` before it has begun.
    lingers_until: Option<Instant>,
    /// Whether `poll_shutdown` ends only the write side, because the client may continue to send.
    allows_half_close: bool,
    /// Length in bytes of the last write that the transport had to hold back.
    held_back_bytes: usize,
}

impl<S> ClientStream<S> {
    /// `prefix`: bytes that were already read from `inner`.
    pub fn new(inner: S, prefix: Bytes, send_timeout: Duration) -> Self {
        Self {
            inner,
            prefix,
            send_timeout,
            timeout: IdleTimeout::default(),
            has_unread_input: false,
            lingers_until: None,
            allows_half_close: false,
            held_back_bytes: 0,
        }
    }

    /// Makes `poll_shutdown` end only the write side, for a tunnel whose directions end one after the other.
    pub fn allow_half_close(&mut self) {
        self.allows_half_close = true;
    }

    /// Requests a lingering close, because the client is still sending bytes that the gateway will not process.
    pub fn linger(&mut self) {
        self.has_unread_input = true;
    }

    /// Whether a lingering close was requested.
    pub fn will_linger(&self) -> bool {
        self.has_unread_input
    }

    pub fn transport(&self) -> &S {
        &self.inner
    }

    /// Returns `polled`, the result of polling a write, or a `TimedOut` error once the write has been pending for
    /// `send_timeout`.
    fn limit_write<T>(&mut self, cx: &mut Context<'_>, polled: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        let watched = self.timeout.watch(cx, self.send_timeout, polled);
        watched.map(|result| result.unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into())))
    }
}

impl<S: AsyncRead + Unpin> ClientStream<S> {
    /// Whether all input was read, so that the kernel does not reset the connection when the socket is dropped. Reads
    /// at most one byte to test this.
    fn is_drained(&mut self, cx: &mut Context<'_>) -> bool {
        let mut discarded = [0];
        let mut buffer = ReadBuf::new(&mut discarded);
        let _ = Pin::new(&mut self.inner).poll_read(cx, &mut buffer);
        self.has_unread_input |= !buffer.filled().is_empty();
        !self.has_unread_input
    }

    /// Reads and discards input until the client closes, an error occurs, or a time limit is reached. Ready at once if
    /// the client has sent nothing.
    fn poll_linger(&mut self, cx: &mut Context<'_>, until: Instant) -> Poll<()> {
        if self.poll_discard(cx).is_ready() || !self.has_unread_input {
            return Poll::Ready(());
        }
        self.timeout.poll_until(cx, LINGER_IDLE_MAX, until)
    }

    /// Reads and discards the input that has arrived. Ready when the client has closed its side or an error occurs.
    pub fn poll_discard(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let mut bytes = [MaybeUninit::uninit(); DISCARD_READ_BYTES];
        loop {
            let mut buffer = ReadBuf::uninit(&mut bytes);
            if ready!(Pin::new(&mut self.inner).poll_read(cx, &mut buffer)).is_err() || buffer.filled().is_empty() {
                return Poll::Ready(());
            }
            self.has_unread_input = true;
            if self.lingers_until.is_some() {
                self.timeout.reset();
            }
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ClientStream<S> {
    #[inline]
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.prefix.is_empty() {
            return Pin::new(&mut self.inner).poll_read(cx, buffer);
        }
        let length = buffer.remaining().min(self.prefix.len());
        buffer.put_slice(&self.prefix[..length]);
        self.prefix.advance(length);
        Poll::Ready(Ok(()))
    }
}

impl<S: Transport> ClientStream<S> {
    /// Returns the memory in bytes of written data that waits for the client.
    #[inline(always)]
    pub fn unsent_bytes(&self) -> usize {
        if self.inner.has_unsent_output() { self.held_back_bytes } else { 0 }
    }

    /// Runs `write` once the socket has taken all earlier data. So TLS holds one write for a slow client, not its whole
    /// buffer.
    #[inline(always)]
    fn poll_write_with(
        &mut self,
        cx: &mut Context<'_>,
        write: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if self.inner.has_unsent_output() {
            ready!(Pin::new(&mut *self).poll_flush(cx))?;
        }
        let polled = write(Pin::new(&mut self.inner), cx);
        if self.inner.has_unsent_output()
            && let Poll::Ready(Ok(length)) = polled
        {
            self.held_back_bytes = length.min(TLS_OUTPUT_BYTES_MAX);
        }
        self.limit_write(cx, polled)
    }
}

impl<S: Transport> RelaySide for ClientStream<S> {
    fn socket(&self) -> &TcpStream {
        self.inner.tcp()
    }

    fn plain(&self) -> Option<&TcpStream> {
        (S::STATE_BYTES == 0).then(|| self.socket())
    }

    fn partial_input_bytes(&self) -> usize {
        if self.inner.has_partial_input() { S::STATE_BYTES } else { 0 }
    }
}

impl<S: Transport> AsyncWrite for ClientStream<S> {
    #[inline]
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_with(cx, |inner, cx| inner.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_with(cx, |inner, cx| inner.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.inner).poll_flush(cx);
        self.limit_write(cx, polled)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.allows_half_close {
            let polled = Pin::new(&mut self.inner).poll_shutdown(cx);
            return self.limit_write(cx, polled);
        }
        if self.lingers_until.is_none() {
            if S::CLOSES_ON_DROP && self.is_drained(cx) {
                return Poll::Ready(Ok(()));
            }
            let polled = Pin::new(&mut self.inner).poll_shutdown(cx);
            ready!(self.limit_write(cx, polled))?;
        }
        let until = *self.lingers_until.get_or_insert_with(|| Instant::now() + LINGER_TIME_MAX);
        self.poll_linger(cx, until).map(Ok)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tokio::io::{AsyncWriteExt, DuplexStream};

    use super::*;

    impl Transport for DuplexStream {
        const CLOSES_ON_DROP: bool = true;

        fn tcp(&self) -> &TcpStream {
            unreachable!("a lingering close does not use the socket")
        }
    }

    /// Closes the connection of a client that sends `count` pieces of 1 MiB, with a pause of `pause_s` after each.
    async fn check(count: u32, pause_s: u64, expected_s: u64) {
        let (mut client, server) = tokio::io::duplex(1 << 20);
        let sending = tokio::spawn(async move {
            for _ in 0..count {
                let _ = client.write_all(&vec![0; 1 << 20]).await;
                tokio::time::sleep(Duration::from_secs(pause_s)).await;
            }
            std::future::pending::<()>().await;
        });
        let (mut stream, start) = (ClientStream::new(server, Bytes::new(), Duration::from_secs(60)), Instant::now());
        stream.linger();
        stream.shutdown().await.unwrap();
        assert_eq!(start.elapsed().as_secs(), expected_s);
        sending.abort();
    }

    #[tokio::test(start_paused = true)]
    async fn a_lingering_close_ends_after_5_s_of_silence_or_after_30_s() {
        check(0, 0, 5).await;
        check(11, 1, 15).await;
        check(100, 4, 30).await;
    }
}
