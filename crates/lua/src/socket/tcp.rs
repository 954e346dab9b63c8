//! A TCP socket of Lua code: its state and operations. One coroutine can read while another one writes.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::AsyncWrite;
use tokio_util::either::Either;

use crate::engine::current::Held;
use crate::options::LuaOptions;
use crate::socket::connection::{Connection, Peer, SocketShare, SocketTotals};
use crate::socket::failure::{SocketFailure, SocketResult, within};
use crate::socket::pattern::{ReadPattern, Received};
use crate::socket::pool::{Lease, PoolOptions, Pools};
use crate::socket::tls::{Handshake, TlsClients};

/// What the sockets of one worker share.
pub(super) struct SocketHome {
    pub(super) options: Arc<LuaOptions>,
    pub(super) totals: Rc<SocketTotals>,
    pub(super) pools: Rc<Pools>,
    pub(super) tls: Rc<TlsClients>,
}

pub(super) struct TcpSocket {
    pub(super) home: SocketHome,
    open: RefCell<Option<(Connection, Lease)>>,
    /// Whether each `Activity` is going on.
    activities: [Cell<bool>; 3],
    /// Whether a read has ended without its data, so that the data can still arrive.
    is_read_open: Cell<bool>,
    /// Whether the connection has failed, or a write is incomplete.
    is_broken: Cell<bool>,
}

#[derive(Clone, Copy)]
enum Activity {
    Connecting,
    Reading,
    Writing,
}

/// Marks an activity of a socket while it exists.
struct Busy<'s>(&'s Cell<bool>);

impl TcpSocket {
    pub(super) fn new(home: SocketHome) -> Self {
        let (is_read_open, is_broken) = Default::default();
        Self { home, open: RefCell::default(), activities: Default::default(), is_read_open, is_broken }
    }

    /// Takes a connection from the pool, or opens one. An earlier connection of the socket is closed.
    pub(super) async fn connect(&self, peer: Peer, pool: PoolOptions) -> SocketResult<()> {
        self.check_idle()?;
        let _busy = self.begin(Activity::Connecting)?;
        self.release();
        let lease = self.home.pools.lease(pool, self.home.options.socket_pool_size).await?;
        let addresses = peer.addresses().await?;
        let connection = match self.home.pools.take(&lease, &addresses) {
            Some(connection) => connection,
            None => {
                let share =
                    SocketShare::new(Rc::clone(&self.home.totals), &peer, || self.home.pools.close_longest_idle())
                        .await?;
                Connection::open(&peer, &addresses, share).await?
            }
        };
        self.open.replace(Some((connection, lease)));
        self.is_read_open.set(false);
        self.is_broken.set(false);
        Ok(())
    }

    /// Continues the connection with TLS, unless it has TLS already. After a failure the socket is closed.
    pub(super) async fn start_tls(&self, handshake: Handshake) -> SocketResult<()> {
        self.check_idle()?;
        let _busy = self.begin(Activity::Connecting)?;
        let (mut connection, lease) = self.open.take().ok_or(SocketFailure::CLOSED)?;
        connection.stream = Either::Right(match connection.stream {
            Either::Right(_) if handshake.verifies && !connection.is_verified => {
                return Err(SocketFailure::new("the connection from the pool was not verified; name another pool"));
            }
            Either::Right(tls) => tls,
            // The code would take these bytes for ones that TLS protects.
            Either::Left(_) if !connection.buffer.is_empty() => {
                return Err(SocketFailure::new("unread data in buffer"));
            }
            Either::Left(plain) => {
                connection.is_verified = handshake.verifies;
                let bundles = &self.home.options.trusted_certificates;
                Box::new(Box::pin(self.home.tls.connect(plain, handshake, bundles)).await?)
            }
        });
        self.open.replace(Some((connection, lease)));
        Ok(())
    }

    /// `limit` applies to each write.
    pub(super) async fn send(&self, mut data: &[u8], limit: Duration) -> SocketResult<()> {
        let _busy = self.begin(Activity::Writing)?;
        if self.is_broken.replace(true) {
            return Err(SocketFailure::CLOSED);
        }
        while !data.is_empty() {
            let write = poll_fn(|context| self.poll(|open| Pin::new(&mut open.stream).poll_write(context, data)));
            data = &data[within(limit, write).await?..];
        }
        within(limit, poll_fn(|context| self.poll(|open| Pin::new(&mut open.stream).poll_flush(context)))).await?;
        self.is_broken.set(false);
        Ok(())
    }

    /// `limit` applies to each read. A failure comes with the bytes that have arrived before it.
    pub(super) async fn receive(
        &self,
        pattern: &ReadPattern,
        limit: Duration,
    ) -> Result<Received, (SocketFailure, Option<BytesMut>)> {
        let _busy = self.begin(Activity::Reading).map_err(|failure| (failure, None))?;
        self.is_read_open.set(true);
        let failure = match self.read(pattern, limit).await {
            Ok(received) => {
                self.is_read_open.set(false);
                return Ok(received);
            }
            Err(failure) => failure,
        };
        let partial = self.with(|open| {
            open.share.count_buffered(0);
            std::mem::take(&mut open.buffer)
        });
        match partial {
            Ok(bytes) if *pattern == ReadPattern::All && failure == SocketFailure::CLOSED => {
                Ok(Received { bytes, is_piece: false })
            }
            partial => Err((failure, partial.ok())),
        }
    }

    /// Puts the connection into its pool for `time`. `size` applies if the pool has no size yet.
    pub(super) fn keep_alive(&self, time: Duration, size: usize) -> SocketResult<()> {
        self.check_idle()?;
        if !self.with(|open| open.buffer.is_empty())? {
            return Err(SocketFailure::new("unread data in buffer"));
        }
        let (connection, lease) = self.open.take().ok_or(SocketFailure::CLOSED)?;
        if self.is_broken.get() || self.is_read_open.get() {
            return Err(SocketFailure::new("invalid connection"));
        }
        self.home.pools.put(&lease, connection, time, size);
        Ok(())
    }

    pub(super) fn close(&self) -> SocketResult<()> {
        self.check_idle()?;
        self.open.take().map(drop).ok_or(SocketFailure::CLOSED)
    }

    pub(super) fn with<T>(&self, change: impl FnOnce(&mut Connection) -> T) -> SocketResult<T> {
        self.open.borrow_mut().as_mut().map(|(connection, _)| change(connection)).ok_or(SocketFailure::CLOSED)
    }

    async fn read(&self, pattern: &ReadPattern, limit: Duration) -> SocketResult<Received> {
        let bytes_max = self.home.options.memory_bytes_max / 2;
        let mut searched = 0;
        loop {
            let (received, buffered) = self.with(|open| {
                let received = pattern.take(&mut open.buffer, searched);
                searched = open.buffer.len();
                (received, open.share.count_buffered(searched))
            })?;
            if let Some(received) = received {
                return Ok(received);
            }
            // The sockets that buffer little go on, so that one endless response fails only its own request.
            if buffered > bytes_max && searched > bytes_max / 1_024 {
                self.release();
                return Err(format!("no memory: the sockets of a worker buffer at most {bytes_max} bytes").into());
            }
            within(limit, poll_fn(|context| self.poll(|open| open.poll_fill(context)))).await?;
        }
    }

    fn poll<T, E>(&self, poll: impl FnOnce(&mut Connection) -> Poll<Result<T, E>>) -> Poll<SocketResult<T>>
    where
        SocketFailure: From<E>,
    {
        match self.with(poll) {
            Ok(polled) => polled.map_err(SocketFailure::from),
            Err(closed) => Poll::Ready(Err(closed)),
        }
    }

    fn begin(&self, activity: Activity) -> SocketResult<Busy<'_>> {
        self.check_free(Activity::Connecting)?;
        self.check_free(activity)?;
        let flag = &self.activities[activity as usize];
        flag.set(true);
        Ok(Busy(flag))
    }

    fn check_idle(&self) -> SocketResult<()> {
        [Activity::Connecting, Activity::Reading, Activity::Writing].into_iter().try_for_each(|it| self.check_free(it))
    }

    fn check_free(&self, activity: Activity) -> SocketResult<()> {
        let text = match activity {
            Activity::Connecting => "socket busy connecting",
            Activity::Reading => "socket busy reading",
            Activity::Writing => "socket busy writing",
        };
        if self.activities[activity as usize].get() { Err(SocketFailure::new(text)) } else { Ok(()) }
    }
}

impl Held for TcpSocket {
    fn release(&self) {
        self.open.take();
    }

    fn is_released(&self) -> bool {
        self.open.borrow().is_none() && self.check_free(Activity::Connecting).is_ok()
    }
}

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        self.0.set(false);
    }
}
