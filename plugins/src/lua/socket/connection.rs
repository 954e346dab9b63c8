//! An open connection, and the limits on all connections of a worker.

use std::cell::Cell;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, BorrowedFd};
use std::path::PathBuf;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::BytesMut;
use futures_util::FutureExt;
use tidegate_core::listen::resolver;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

use crate::lua::engine::arguments::{LuaArguments, LuaResult, failure};
use crate::lua::socket::failure::{SocketFailure, SocketResult};

/// Maximum number of open sockets per worker, idle ones included.
const OPEN_MAX: usize = 16_384;
/// Maximum number of addresses of a host that are tried.
const ADDRESSES_MAX: usize = 8;
/// Minimum room in bytes for one read.
const READ_BYTES: usize = 4 << 10;

pub(super) type PlainStream = Either<TcpStream, UnixStream>;

/// What code connects to.
pub(super) enum Peer {
    Host(String, u16),
    Unix(PathBuf),
}

/// What all sockets of a worker use together.
#[derive(Default)]
pub(super) struct SocketTotals {
    open: Cell<usize>,
    /// Received bytes that code has not read yet.
    buffered: Cell<usize>,
}

/// The part of one socket in the `SocketTotals`.
pub(super) struct SocketShare {
    totals: Rc<SocketTotals>,
    buffered: usize,
}

pub(super) struct Connection {
    pub(super) stream: Either<PlainStream, Box<TlsStream<PlainStream>>>,
    pub(super) buffer: BytesMut,
    /// Number of times that the connection was taken from a pool.
    pub(super) reuses: u32,
    /// Whether the certificate of the server was verified.
    pub(super) is_verified: bool,
    pub(super) share: SocketShare,
}

impl Peer {
    /// Reads the host and the port from the arguments 1 and 2.
    pub(super) fn of(arguments: &LuaArguments) -> LuaResult<Self> {
        let host = arguments.text(1, "host")?;
        if let Some(path) = host.strip_prefix("unix:") {
            return Ok(Self::Unix(path.into()));
        }
        let port = arguments.text(2, "port").map_err(|_| failure("missing the port number"))?;
        let port = port.parse().map_err(|_| failure(format!("bad port number: {port}")))?;
        Ok(Self::Host(host.trim_start_matches('[').trim_end_matches(']').to_owned(), port))
    }

    /// Returns the name of the pool that connections to the peer go to by default.
    pub(super) fn pool_name(&self) -> String {
        match self {
            Self::Host(host, port) => format!("{host}:{port}"),
            Self::Unix(path) => format!("unix:{}", path.display()),
        }
    }
}

/// Resolves a name with the node's resolver.
pub(super) async fn addresses(host: &str, port: u16) -> SocketResult<impl Iterator<Item = SocketAddr> + use<>> {
    let found = resolver::addresses(host, port).await;
    let found = found.map_err(|reason| format!("[cosocket] DNS resolution failed: {host}: {reason}"))?;
    Ok(found.into_iter().take(ADDRESSES_MAX))
}

impl SocketShare {
    pub(super) fn new(totals: Rc<SocketTotals>) -> SocketResult<Self> {
        if totals.open.get() >= OPEN_MAX {
            return Err(format!("too many open sockets: a worker has at most {OPEN_MAX}").into());
        }
        totals.open.set(totals.open.get() + 1);
        Ok(Self { totals, buffered: 0 })
    }

    /// Sets the number of bytes that this socket buffers, and returns that of all sockets.
    pub(super) fn count_buffered(&mut self, buffered: usize) -> usize {
        let total = self.totals.buffered.get() - self.buffered + buffered;
        self.totals.buffered.set(total);
        self.buffered = buffered;
        total
    }
}

impl Drop for SocketShare {
    fn drop(&mut self) {
        self.count_buffered(0);
        self.totals.open.set(self.totals.open.get() - 1);
    }
}

impl Connection {
    pub(super) async fn open(peer: &Peer, share: SocketShare) -> SocketResult<Self> {
        let stream = match peer {
            Peer::Host(host, port) => Either::Left(connect(host, *port).await?),
            Peer::Unix(path) => Either::Right(UnixStream::connect(path).await?),
        };
        Ok(Self { stream: Either::Left(stream), buffer: BytesMut::new(), reuses: 0, is_verified: false, share })
    }

    /// Appends received bytes to the buffer. At the end of the stream, fails with `closed`.
    pub(super) fn poll_fill(&mut self, context: &mut Context<'_>) -> Poll<SocketResult<()>> {
        self.buffer.reserve(READ_BYTES);
        Poll::Ready(match ready!(pin!(self.stream.read_buf(&mut self.buffer)).poll(context)) {
            Ok(0) => Err(SocketFailure::CLOSED),
            Ok(_) => Ok(()),
            // Many servers end TLS without a closing message.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(SocketFailure::CLOSED),
            Err(error) => Err(error.into()),
        })
    }

    /// Whether the server has neither closed the connection nor sent anything.
    pub(super) fn is_quiet(&mut self) -> bool {
        tokio::task::unconstrained(self.stream.read(&mut [0])).now_or_never().is_none()
    }
}

impl AsFd for Connection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        let plain = match &self.stream {
            Either::Left(plain) => plain,
            Either::Right(tls) => tls.get_ref().0,
        };
        match plain {
            Either::Left(tcp) => tcp.as_fd(),
            Either::Right(unix) => unix.as_fd(),
        }
    }
}

/// Connects to the first address of a host that accepts. If none does, returns the last error.
async fn connect(host: &str, port: u16) -> SocketResult<TcpStream> {
    let mut last = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in addresses(host, port).await? {
        match TcpStream::connect(address).await {
            Ok(stream) => return Ok(stream.set_nodelay(true).map(|()| stream)?),
            Err(error) => last = error,
        }
    }
    Err(last.into())
}
