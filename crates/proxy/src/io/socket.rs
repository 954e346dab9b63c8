//! Writes to TCP sockets with half of the instructions that tokio takes.
//!
//! The system call is made directly, because the C library makes it a point at which its thread can be cancelled, with
//! two atomic operations. A short write takes nothing from the task's budget: whatever is written was read before.

use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use rustix::net::{SendFlags, send};
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;

/// Maximum length in bytes of a direct write. Longer writes go through tokio, because they often fill the socket's
/// buffer: tokio detects that from the partial write, where a direct write would need another system call that fails.
const DIRECT_WRITE_BYTES_MAX: usize = 32 * 1024;

/// A TCP connection that writes with `poll_write`.
pub struct DirectSocket(pub TcpStream);

/// As `AsyncWrite::poll_write`.
#[inline(always)]
pub fn poll_write(stream: &mut TcpStream, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
    if bytes.len() <= DIRECT_WRITE_BYTES_MAX {
        match stream.try_io(Interest::WRITABLE, || Ok(send(&*stream, bytes, SendFlags::NOSIGNAL)?)) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            outcome => return Poll::Ready(outcome),
        }
    }
    std::hint::cold_path();
    Pin::new(stream).poll_write(cx, bytes)
}

/// Whether the peer has neither closed the connection nor sent anything. Usually makes no system call.
#[inline]
pub fn is_silent(stream: &TcpStream) -> bool {
    stream.try_read(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
}

/// Sets whether closing the socket resets the connection. A reset tells the peer that the transfer is incomplete, and
/// discards the bytes that were not sent yet.
pub fn reset_on_close(stream: &TcpStream, resets: bool) {
    let _ = SockRef::from(stream).set_linger(resets.then_some(Duration::ZERO));
}

/// Whether a write has failed because the peer had closed its connection in order. Linux reports the reset of an open
/// connection as `ConnectionReset` instead, and only once: a later read finds an ordinary end.
pub fn follows_orderly_end(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::NotConnected)
}

/// Implements the methods of `AsyncWrite` by those of a field.
macro_rules! forward_writes {
    ($field:ident) => {
        fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
            Pin::new(&mut self.$field).poll_write(cx, bytes)
        }

        fn poll_write_vectored(
            mut self: Pin<&mut Self>,
            cx: &mut Context<'_>,
            slices: &[io::IoSlice<'_>],
        ) -> Poll<io::Result<usize>> {
            Pin::new(&mut self.$field).poll_write_vectored(cx, slices)
        }

        fn is_write_vectored(&self) -> bool {
            self.$field.is_write_vectored()
        }

        fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
            Pin::new(&mut self.$field).poll_flush(cx)
        }

        fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
            Pin::new(&mut self.$field).poll_shutdown(cx)
        }
    };
}
pub(crate) use forward_writes;

impl AsyncRead for DirectSocket {
    #[inline]
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for DirectSocket {
    #[inline]
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        poll_write(&mut self.0, cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    async fn pair() -> (DirectSocket, DirectSocket) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        (DirectSocket(client), DirectSocket(listener.accept().await.unwrap().0))
    }

    #[tokio::test]
    async fn more_bytes_than_the_buffers_hold_arrive_in_order_and_are_followed_by_the_end() {
        let (mut sender, mut receiver) = pair().await;
        let sent: Vec<u8> = (0..8_000_000_u32).map(|number| (number % 251) as u8).collect();
        let sending = async {
            for piece in sent.chunks(10_000) {
                sender.write_all(piece).await.unwrap();
            }
            sender.shutdown().await.unwrap();
        };
        let receiving = async {
            let (mut received, mut buffer) = (Vec::new(), [0; 7_000]);
            while let length @ 1.. = receiver.read(&mut buffer).await.unwrap() {
                received.extend_from_slice(&buffer[..length]);
            }
            received
        };
        assert!(tokio::join!(sending, receiving).1 == sent);
    }

    #[tokio::test]
    async fn a_connection_is_silent_until_its_peer_sends_or_closes() {
        for sent in [&b"x"[..], b""] {
            let (mut peer, own) = pair().await;
            assert!(is_silent(&own.0));
            peer.write_all(sent).await.unwrap();
            drop(peer);
            own.0.readable().await.unwrap();
            assert!(!is_silent(&own.0));
        }
    }
}
