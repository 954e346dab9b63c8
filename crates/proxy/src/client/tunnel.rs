//! Tunnels between a client and an upstream that have switched protocols, for example to WebSocket.
//!
//! Bytes are copied in both directions until both sides have ended, one fails, or both are idle for too long. Each
//! direction has one buffer and reads again only after its content was written, so a slow receiver slows the sender.

use std::cell::Cell;
use std::io;
use std::time::Duration;

use futures_util::TryFutureExt;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::Instant;

use crate::io::socket::follows_orderly_end;

/// Size in bytes of the buffer of each direction.
const BUFFER_BYTES: usize = 16 * 1024;

/// One connection of the tunnel, and the bytes that were already read from it.
pub struct TunnelSide<'a, S> {
    pub stream: S,
    pub prefix: &'a [u8],
}

/// How a tunnel has ended. A direction is incomplete after a reset or a timeout.
#[derive(Debug, PartialEq, Eq)]
pub struct TunnelEnd {
    pub bytes_to_client: usize,
    pub is_upload_complete: bool,
    pub is_download_complete: bool,
}

/// Runs the tunnel to its end, or until `stop` is ready. `idle_timeout`: the tunnel ends after this time without a byte in
/// either direction.
pub async fn run<C, U>(
    client: TunnelSide<'_, C>,
    upstream: TunnelSide<'_, U>,
    idle_timeout: Duration,
    stop: impl Future<Output = ()>,
) -> TunnelEnd
where
    C: AsyncRead + AsyncWrite,
    U: AsyncRead + AsyncWrite,
{
    let (client_reader, client_writer) = tokio::io::split(client.stream);
    let (upstream_reader, upstream_writer) = tokio::io::split(upstream.stream);
    let progress = Progress { last_transfer: Cell::new(Instant::now()), bytes_to_client: Cell::new(0) };
    let up = copy(client.prefix, client_reader, upstream_writer, |_| progress.touch());
    let down = copy(upstream.prefix, upstream_reader, client_writer, |length| {
        progress.touch();
        progress.bytes_to_client.set(progress.bytes_to_client.get() + length);
    });
    let mut is_upload_complete = false;
    let mut is_download_complete = false;
    let up = up.inspect_ok(|()| is_upload_complete = true);
    let down = down.inspect_ok(|()| is_download_complete = true);
    let failure = tokio::select! {
        copied = async { tokio::try_join!(up, down) } => copied.err(),
        () = progress.wait_until_idle(idle_timeout) => None,
        () = stop => None,
    };
    // Many TLS peers close without `close_notify`. The other side then gets none either.
    let is_closed = failure.is_some_and(|error| error.kind() == io::ErrorKind::UnexpectedEof);
    TunnelEnd {
        bytes_to_client: progress.bytes_to_client.get(),
        is_upload_complete: is_upload_complete || is_closed,
        is_download_complete: is_download_complete || is_closed,
    }
}

/// The transfers of both directions.
struct Progress {
    last_transfer: Cell<Instant>,
    bytes_to_client: Cell<usize>,
}

impl Progress {
    fn touch(&self) {
        self.last_transfer.set(Instant::now());
    }

    async fn wait_until_idle(&self, idle_timeout: Duration) {
        loop {
            let end = self.last_transfer.get() + idle_timeout;
            if Instant::now() >= end {
                return;
            }
            tokio::time::sleep_until(end).await;
        }
    }
}

/// Copies `prefix` and then all bytes of `from` to `to`, and closes the write side of `to`. Calls `on_transfer` with
/// the length of each write. A receiver that has closed its connection in order ends only this direction.
async fn copy<R, W>(prefix: &[u8], mut from: R, mut to: W, on_transfer: impl Fn(usize)) -> io::Result<()>
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin,
{
    let copying = async {
        if !prefix.is_empty() {
            to.write_all(prefix).await?;
            to.flush().await?;
            on_transfer(prefix.len());
        }
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            let length = from.read(&mut buffer).await?;
            if length == 0 {
                return to.shutdown().await;
            }
            to.write_all(&buffer[..length]).await?;
            to.flush().await?;
            on_transfer(length);
        }
    };
    copying.await.or_else(|error| if follows_orderly_end(&error) { Ok(()) } else { Err(error) })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn side<S>(stream: S) -> TunnelSide<'static, S> {
        TunnelSide { stream, prefix: b"" }
    }

    #[tokio::test]
    async fn bytes_are_copied_until_both_sides_have_ended() {
        let (client, mut browser) = tokio::io::duplex(64);
        let (upstream, mut server) = tokio::io::duplex(64);
        let joined = tokio::join!(
            run(side(client), side(upstream), Duration::from_secs(5), std::future::pending()),
            async {
                browser.write_all(b"ping").await.unwrap();
                browser.shutdown().await.unwrap();
                let mut received = Vec::new();
                browser.read_to_end(&mut received).await.unwrap();
                assert_eq!(received, vec![7; 1000]);
            },
            async {
                let mut received = Vec::new();
                server.read_to_end(&mut received).await.unwrap();
                assert_eq!(received, b"ping");
                server.write_all(&[7; 1000]).await.unwrap();
                server.shutdown().await.unwrap();
            }
        );
        assert_eq!(joined.0, TunnelEnd { bytes_to_client: 1000, is_upload_complete: true, is_download_complete: true });
    }

    #[tokio::test]
    async fn idle_tunnel_ends() {
        let (client, _browser) = tokio::io::duplex(64);
        let (upstream, _server) = tokio::io::duplex(64);
        let start = Instant::now();
        let end = run(side(client), side(upstream), Duration::from_millis(20), std::future::pending()).await;
        assert_eq!(end, TunnelEnd { bytes_to_client: 0, is_upload_complete: false, is_download_complete: false });
        assert!(start.elapsed() >= Duration::from_millis(20));
    }
}
