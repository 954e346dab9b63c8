//! An open connection, and the limits on all connections of a worker.

use std::cell::Cell;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, BorrowedFd};
use std::path::PathBuf;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::BytesMut;
use futures_util::FutureExt;
use tidegate_core::listen::resolver;
use tidegate_core::listen::socket_budget::{CalledServer, SOCKETS, SocketPermit, SocketUse};
use tokio::io::AsyncReadExt;
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

use crate::engine::arguments::{LuaArguments, LuaResult, failure};
use crate::socket::failure::{SocketFailure, SocketResult};

/// Maximum number of addresses of a host that are tried.
const ADDRESSES_MAX: usize = 8;
/// Minimum room in bytes for one read.
const READ_BYTES: usize = 4 << 10;
/// Maximum time for which a new socket waits until the proxy has shed the requests of a stalled service.
const SHEDDING_WAIT_MAX: Duration = Duration::from_secs(1);

pub(super) type PlainStream = Either<TcpStream, UnixStream>;

/// What code connects to.
#[derive(Hash)]
pub(super) enum Peer {
    Host(String, u16),
    Unix(PathBuf),
}

/// What all sockets of a worker use together.
#[derive(Default)]
pub(super) struct SocketTotals {
    /// Received bytes that code has not read yet.
    buffered: Cell<usize>,
}

/// The part of one socket in the `SocketTotals`, and in the process's budget of files.
pub(super) struct SocketShare {
    totals: Rc<SocketTotals>,
    buffered: usize,
    _permit: SocketPermit,
}

pub(super) struct Connection {
    pub(super) stream: Either<PlainStream, Box<TlsStream<PlainStream>>>,
    /// `None` for a Unix socket.
    address: Option<SocketAddr>,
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

    /// Resolves the host with the node's resolver. A Unix socket has no addresses.
    pub(super) async fn addresses(&self) -> SocketResult<Vec<SocketAddr>> {
        let Self::Host(host, port) = self else { return Ok(Vec::new()) };
        let found = resolver::addresses(host, *port).await;
        Ok(found.map_err(|reason| format!("[cosocket] DNS resolution failed: {host}: {reason}"))?)
    }
}

impl SocketShare {
    /// Calls `close_idle` while the budget has no room. Fails at once if that is not enough, because calls
    /// that hold one socket and wait for another would block each other. Only sockets that upstreams hold are
    /// waited for.
    pub(super) async fn new(
        totals: Rc<SocketTotals>,
        peer: &Peer,
        close_idle: impl Fn() -> bool,
    ) -> SocketResult<Self> {
        while !SOCKETS.has_room(SocketUse::Lua) && close_idle() {}
        let server = Some(CalledServer::new(peer));
        let mut permit = SOCKETS.take_for(SocketUse::Lua, server);
        if permit.is_none() {
            // The proxy may have made room since the refusal, so even a wait of zero tries again.
            let limit = if SOCKETS.is_taken_by_upstreams() { SHEDDING_WAIT_MAX } else { Duration::ZERO };
            permit = tokio::time::timeout(limit, SOCKETS.wait_for(SocketUse::Lua, server)).await.ok();
        }
        let full = SocketFailure::new("too many open sockets: raise the limit of open files (ulimit -n)");
        Ok(Self { totals, buffered: 0, _permit: permit.ok_or(full)? })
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
    }
}

impl Connection {
    /// `addresses`: those of the peer.
    pub(super) async fn open(peer: &Peer, addresses: &[SocketAddr], share: SocketShare) -> SocketResult<Self> {
        let (stream, address) = match peer {
            Peer::Host(..) => {
                connect(addresses).await.map(|(stream, address)| (Either::Left(stream), Some(address)))?
            }
            Peer::Unix(path) => (Either::Right(UnixStream::connect(path).await?), None),
        };
        Ok(Self {
            stream: Either::Left(stream),
            address,
            buffer: BytesMut::new(),
            reuses: 0,
            is_verified: false,
            share,
        })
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

    /// Whether the connection leads to one of a peer's `addresses`.
    pub(super) fn leads_to(&self, addresses: &[SocketAddr]) -> bool {
        self.address.is_none_or(|own| addresses.contains(&own))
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
async fn connect(addresses: &[SocketAddr]) -> SocketResult<(TcpStream, SocketAddr)> {
    let mut last = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in addresses.iter().take(ADDRESSES_MAX) {
        match TcpStream::connect(address).await {
            Ok(stream) => return Ok(stream.set_nodelay(true).map(|()| (stream, *address))?),
            Err(error) => last = error,
        }
    }
    Err(last.into())
}
