//! Forwards the bytes of two connections in both directions: a TCP or TLS stream, or a WebSocket.
//!
//! A direction reads again only after all its bytes were written, so a slow receiver slows the sender. It holds memory
//! only while a write is pending. The end of one direction is passed on as a half-close, and the other one continues.
//! Any other end, such as a reset or a timeout, is passed on as a reset, so that a cut transfer does not look complete.
//! Between two connections without TLS, large amounts are moved by `splice`.

pub mod pipe;

use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::net::Shutdown;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, Interest};
use tokio::net::TcpStream;

use crate::exchange::connection::open_connections::OpenConnection;
use crate::io::buffer::{Buffer, BufferPool};
use crate::io::deadline::IdleTimeout;
use crate::io::socket::{follows_orderly_end, reset_on_close};
use crate::relay::pipe::{Pipe, PipePool};
use crate::upstream::stream::UpstreamStream;

/// Maximum number of encrypted bytes that rustls holds for a slow receiver.
pub const TLS_OUTPUT_BYTES_MAX: usize = 64 * 1024;
/// Size in bytes of a read.
const BUFFER_BYTES: usize = 64 * 1024;
/// After a read of this many bytes, the next one uses `splice`. For fewer bytes, a copy is cheaper.
const BULK_BYTES: usize = 16 * 1024;
/// Number of reads of one direction after which the worker's other connections get their turn.
const READS_PER_TURN: usize = 4;

/// One of the two connections.
pub trait RelaySide: AsyncRead + AsyncWrite + Unpin {
    /// Returns the socket, which may carry TLS.
    fn socket(&self) -> &TcpStream;

    /// Returns the socket if the connection has no TLS.
    fn plain(&self) -> Option<&TcpStream>;

    /// Returns the memory in bytes for input that reads cannot return yet.
    fn partial_input_bytes(&self) -> usize {
        0
    }
}

/// Numbers of the bytes in one direction of a stream.
#[derive(Default)]
pub struct ByteCounts {
    pub read: Cell<u64>,
    pub written: Cell<u64>,
}

/// The resources and limits of a relay.
pub struct Relay<'a> {
    pub buffers: &'a BufferPool,
    pub pipes: &'a PipePool,
    /// The client's connection, which the memory counts for.
    pub open: &'a OpenConnection,
    pub upload: &'a ByteCounts,
    pub download: &'a ByteCounts,
    /// The relay ends after this time without a byte in either direction.
    pub idle_timeout: Duration,
}

/// The bytes from one connection to the other.
struct Direction<'a> {
    relay: &'a Relay<'a>,
    transfer: &'a ByteCounts,
    buffer: Buffer,
    pipe: Option<Pipe<'a>>,
    /// Whether the last read had at least `BULK_BYTES`.
    is_bulk: bool,
    /// Whether TLS may hold written bytes.
    needs_flush: bool,
    /// Whether the sender has closed its side.
    has_read_all: bool,
    /// Whether the sender has closed its TLS connection without `close_notify`, as many do. The receiver then gets none.
    lacks_close_notify: bool,
    /// Whether a write of the other direction has found the sender's connection reset.
    is_sender_reset: bool,
    progress: Progress,
}

/// The state of a direction after its turn.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    Waiting,
    /// There may be more to read at once.
    Busy,
    /// All bytes were forwarded, or the receiver has closed its connection. What it has sent is still forwarded.
    Ended,
    /// The receiver has reset its connection. What it has sent is still forwarded, and followed by a reset.
    Rejected,
    /// The sender has reset its connection, or a write has timed out.
    Broken,
}

impl RelaySide for TcpStream {
    fn socket(&self) -> &TcpStream {
        self
    }

    fn plain(&self) -> Option<&TcpStream> {
        Some(self)
    }
}

impl RelaySide for UpstreamStream {
    fn socket(&self) -> &TcpStream {
        self.tcp()
    }

    fn plain(&self) -> Option<&TcpStream> {
        match self {
            Self::Plain(socket) => Some(socket),
            Self::Tls(_) => None,
        }
    }
}

impl Progress {
    /// Whether the direction forwards nothing more, although its sender has not failed.
    fn is_over(self) -> bool {
        matches!(self, Self::Ended | Self::Rejected)
    }

    fn after_write_error(error: &io::Error) -> Self {
        match error.kind() {
            _ if follows_orderly_end(error) => Self::Ended,
            io::ErrorKind::TimedOut => Self::Broken,
            _ => Self::Rejected,
        }
    }
}

impl ByteCounts {
    pub fn add_read(&self, bytes: usize) {
        self.read.set(self.read.get() + bytes as u64);
    }

    pub fn add_written(&self, bytes: usize) {
        self.written.set(self.written.get() + bytes as u64);
    }
}

impl Relay<'_> {
    /// Forwards bytes until both directions have ended, a connection is reset, or the relay is idle for too long.
    /// `received`: bytes that were already read from the client, and from the upstream. `on_transfer` is called after
    /// bytes were moved. Returns whether the upstream's side has ended in order.
    pub async fn run(
        &self,
        client: &mut dyn RelaySide,
        upstream: &mut dyn RelaySide,
        received: [Buffer; 2],
        on_transfer: impl Fn(),
    ) -> bool {
        // Set beforehand, because a limit or the node's stop can end this task at any time.
        reset_on_close(client.socket(), true);
        reset_on_close(upstream.socket(), true);
        let mut up = Direction::new(self, self.upload);
        let mut down = Direction::new(self, self.download);
        [up.buffer, down.buffer] = received;
        let mut idle = IdleTimeout::default();
        let mut held_bytes = 0;
        let mut poll_is_over = |cx: &mut Context<'_>| {
            if self.open.must_yield_for_memory() {
                return Poll::Ready(false);
            }
            let moved = self.moved_bytes();
            down.is_sender_reset = up.take_turn(cx, client, upstream) == Progress::Rejected;
            up.is_sender_reset = down.take_turn(cx, upstream, client) == Progress::Rejected;
            let bytes = up.held_bytes() + down.held_bytes() + client.partial_input_bytes();
            self.open.change_held(std::mem::replace(&mut held_bytes, bytes), bytes);
            if self.moved_bytes() != moved {
                idle.reset();
                on_transfer();
            }
            match [up.progress, down.progress] {
                [Progress::Broken, _] | [_, Progress::Broken] => Poll::Ready(true),
                [up, down] if up.is_over() && down.is_over() => Poll::Ready(true),
                [Progress::Busy, _] | [_, Progress::Busy] => Poll::Ready(false),
                _ => idle.watch(cx, self.idle_timeout, Poll::<()>::Pending).map(|_| true),
            }
        };
        while !poll_fn(&mut poll_is_over).await {
            tokio::task::yield_now().await;
        }
        down.progress == Progress::Ended
    }

    fn moved_bytes(&self) -> u64 {
        [self.upload, self.download].iter().map(|transfer| transfer.read.get() + transfer.written.get()).sum()
    }
}

impl<'a> Direction<'a> {
    fn new(relay: &'a Relay<'a>, transfer: &'a ByteCounts) -> Self {
        Self {
            relay,
            transfer,
            buffer: Buffer::default(),
            pipe: None,
            is_bulk: false,
            needs_flush: false,
            has_read_all: false,
            lacks_close_notify: false,
            is_sender_reset: false,
            progress: Progress::Waiting,
        }
    }

    fn take_turn(&mut self, cx: &mut Context<'_>, from: &mut dyn RelaySide, to: &mut dyn RelaySide) -> Progress {
        if !self.progress.is_over() {
            self.progress = match self.poll_forward(cx, from, to) {
                Poll::Ready(progress) => progress,
                Poll::Pending => Progress::Waiting,
            };
            self.relay.buffers.fit(&mut self.buffer);
        }
        self.progress
    }

    fn poll_forward(
        &mut self,
        cx: &mut Context<'_>,
        from: &mut dyn RelaySide,
        to: &mut dyn RelaySide,
    ) -> Poll<Progress> {
        for reads in 0..=READS_PER_TURN {
            if let Err(error) = ready!(self.poll_write(cx, to)) {
                return Poll::Ready(Progress::after_write_error(&error));
            }
            if self.has_read_all {
                let closed = match self.lacks_close_notify {
                    true => SockRef::from(to.socket()).shutdown(Shutdown::Write),
                    false => ready!(Pin::new(&mut *to).poll_shutdown(cx)),
                };
                // The receiver still needs the bytes that the kernel has not sent yet.
                reset_on_close(to.socket(), false);
                return Poll::Ready(
                    closed.map_or_else(|error| Progress::after_write_error(&error), |()| Progress::Ended),
                );
            }
            if reads == READS_PER_TURN {
                break;
            }
            let length = match ready!(self.poll_read(cx, from, to.plain().is_some())) {
                Ok(0) if self.is_sender_reset && from.plain().is_some() => return Poll::Ready(Progress::Broken),
                Ok(length) => length,
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof && !self.is_sender_reset => {
                    self.lacks_close_notify = true;
                    0
                }
                Err(_) => return Poll::Ready(Progress::Broken),
            };
            self.transfer.add_read(length);
            self.has_read_all = length == 0;
            self.is_bulk = length >= BULK_BYTES;
        }
        Poll::Ready(Progress::Busy)
    }

    /// Reads once, into a pipe or into the buffer. Returns the number of bytes; 0 at the end of the stream.
    fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        mut from: &mut dyn RelaySide,
        is_receiver_plain: bool,
    ) -> Poll<io::Result<usize>> {
        if let Some(socket) = from.plain() {
            ready!(socket.poll_read_ready(cx))?;
            if self.is_bulk
                && is_receiver_plain
                && let Some(pipe) = self.relay.pipes.fill_from(socket)?
            {
                return Poll::Ready(Ok(self.pipe.insert(pipe).len()));
            }
        }
        self.relay.buffers.make_room_for_body(&mut self.buffer, BUFFER_BYTES);
        self.buffer.poll_fill(cx, Pin::new(&mut from))
    }

    /// Writes all bytes that were read.
    fn poll_write(&mut self, cx: &mut Context<'_>, to: &mut dyn RelaySide) -> Poll<io::Result<()>> {
        while let Some((pipe, socket)) = self.pipe.as_mut().filter(|pipe| pipe.len() > 0).zip(to.plain()) {
            ready!(socket.poll_write_ready(cx))?;
            match socket.try_io(Interest::WRITABLE, || pipe.drain_to(socket)) {
                Ok(0) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                Ok(length) => self.transfer.add_written(length),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
        self.pipe = None;
        while !self.buffer.is_empty() {
            self.needs_flush = to.plain().is_none();
            match ready!(Pin::new(&mut *to).poll_write(cx, self.buffer.filled()))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                length => {
                    self.buffer.consume(length);
                    self.transfer.add_written(length);
                }
            }
        }
        if self.needs_flush {
            ready!(Pin::new(to).poll_flush(cx))?;
            self.needs_flush = false;
        }
        Poll::Ready(Ok(()))
    }

    /// Returns the memory in bytes that waits for the receiver.
    fn held_bytes(&self) -> usize {
        let encrypted = if self.needs_flush { TLS_OUTPUT_BYTES_MAX } else { 0 };
        self.buffer.capacity() + self.pipe.as_ref().map_or(0, Pipe::len) + encrypted
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::Arc;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::exchange::connection::client_memory::ClientMemory;
    use crate::exchange::connection::open_connections::OpenConnections;

    const LONG: Duration = Duration::from_secs(600);

    async fn connected() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        (near, listener.accept().await.unwrap().0)
    }

    /// Relays between a client and a server that `peers` plays. Returns the numbers of bytes written to each.
    async fn relay(pipes: usize, idle_timeout: Duration, peers: impl AsyncFnOnce(TcpStream, TcpStream)) -> [u64; 2] {
        let ((client, mut from_client), (mut to_server, server)) = (connected().await, connected().await);
        let open = OpenConnections::new(1, Arc::new(ClientMemory::new(1 << 30, 1)), Arc::default()).open();
        let (buffers, pipes) = (&BufferPool::default(), &PipePool::new(pipes));
        let (upload, download) = (&ByteCounts::default(), &ByteCounts::default());
        let relay = Relay { buffers, pipes, open: &open, upload, download, idle_timeout };
        let relaying = async move { relay.run(&mut from_client, &mut to_server, Default::default(), || {}).await };
        tokio::join!(relaying, peers(client, server));
        [download.written.get(), upload.written.get()]
    }

    async fn read_all(socket: &mut TcpStream) -> Vec<u8> {
        let mut bytes = Vec::new();
        socket.read_to_end(&mut bytes).await.unwrap();
        bytes
    }

    #[tokio::test]
    async fn the_response_follows_a_half_close_with_and_without_pipes() {
        let sent: Vec<u8> = (0..20_000_000_u32).map(|at| (at % 251) as u8).collect();
        for pipes in [0, 1] {
            let written = relay(pipes, LONG, async |mut client, mut server| {
                let asking = async {
                    client.write_all(&sent).await.unwrap();
                    client.shutdown().await.unwrap();
                    assert!(read_all(&mut client).await == sent[1..]);
                };
                let answering = async move {
                    let request = read_all(&mut server).await;
                    server.write_all(&request[1..]).await.unwrap();
                };
                tokio::join!(asking, answering);
            });
            assert_eq!(written.await, [19_999_999, 20_000_000]);
        }
    }

    #[tokio::test]
    async fn urgent_data_does_not_stall_a_bulk_transfer() {
        let written = relay(1, LONG, async |mut client, mut server| {
            let sending = async move {
                client.write_all(&[1; 2 * BULK_BYTES]).await.unwrap();
                SockRef::from(&client).send_out_of_band(b"!").unwrap();
                client.write_all(&[2; 2 * BULK_BYTES]).await.unwrap();
            };
            tokio::join!(sending, read_all(&mut server));
        });
        assert_eq!(written.await, [0, 4 * BULK_BYTES as u64]);
    }

    /// Reads to the end of a connection, and checks that the end is a reset.
    async fn check_reset(socket: &mut TcpStream) {
        let end = socket.read_to_end(&mut Vec::new()).await;
        assert_eq!(end.map_err(|error| error.kind()), Err(io::ErrorKind::ConnectionReset));
    }

    #[tokio::test]
    async fn a_reset_of_either_side_reaches_the_other() {
        // After a long read, `splice` finds the reset. If the other side has sent a byte, a write can find it.
        for (length, answer) in [(1, &b""[..]), (BULK_BYTES, b""), (1, b"x")] {
            for is_client in [true, false] {
                let written = relay(1, LONG, async |client, server| {
                    let (mut resetting, mut other) = if is_client { (client, server) } else { (server, client) };
                    resetting.write_all(&vec![1; length]).await.unwrap();
                    other.read_exact(&mut vec![0; length]).await.unwrap();
                    other.write_all(answer).await.unwrap();
                    reset_on_close(&resetting, true);
                    drop(resetting);
                    check_reset(&mut other).await;
                });
                written.await;
            }
        }
    }

    #[tokio::test]
    async fn silence_resets_both_sides() {
        let written = relay(1, Duration::from_millis(20), async |mut client, mut server| {
            check_reset(&mut client).await;
            check_reset(&mut server).await;
        });
        written.await;
    }
}
