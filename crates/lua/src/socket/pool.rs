//! The idle connections of a worker, by the name of their pool.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use foldhash::fast::RandomState;
use hashbrown::HashMap;
use tidegate_core::listen::socket_budget::SOCKETS;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::socket::connection::Connection;
use crate::socket::failure::{SocketFailure, SocketResult};

/// Maximum number of idle connections in all pools of a worker.
const IDLE_MAX: usize = 4_096;
/// As `IDLE_MAX`, while files are scarce.
const SCARCE_IDLE_MAX: usize = 2;
/// Minimum time between two searches for expired connections. An expired connection is never used.
const SWEEP_PAUSE: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct Pools {
    by_name: RefCell<HashMap<String, Rc<Pool>, RandomState>>,
    idle_count: Cell<usize>,
    /// When `close_expired` wakes next; `None` if no connection is idle.
    next_sweep: Cell<Option<Instant>>,
    sweep_moved: Notify,
    pub(super) has_sweeper: Cell<bool>,
}

/// The options of `connect` that concern the pool. Those of the first connection of a pool apply.
pub(super) struct PoolOptions {
    pub(super) name: String,
    pub(super) size: Option<usize>,
    /// If set, at most as many connections are in use as the pool's size, and this many further ones wait.
    pub(super) backlog: Option<usize>,
}

pub(super) struct Pool {
    /// `None` until `connect` or `setkeepalive` has named a size.
    size: Cell<Option<usize>>,
    /// The connection that was used last is at the back.
    idle: RefCell<VecDeque<(Connection, Instant)>>,
    queue: Option<ConnectQueue>,
}

struct ConnectQueue {
    in_use: Arc<Semaphore>,
    in_use_or_waiting: Arc<Semaphore>,
}

/// The right to use one connection of a pool.
pub(super) struct Lease {
    pool: Rc<Pool>,
    _permits: Option<[OwnedSemaphorePermit; 2]>,
}

impl Pools {
    /// Waits until the pool allows a further connection to be in use.
    pub(super) async fn lease(&self, options: PoolOptions, default_size: usize) -> SocketResult<Lease> {
        let pool = self.pool(options, default_size);
        let Some(queue) = &pool.queue else { return Ok(Lease { pool, _permits: None }) };
        let admitted = Arc::clone(&queue.in_use_or_waiting).try_acquire_owned();
        let admitted = admitted.map_err(|_| SocketFailure::new("too many waiting connect operations"))?;
        let in_use = Arc::clone(&queue.in_use).acquire_owned().await.map_err(|_| SocketFailure::CLOSED)?;
        Ok(Lease { pool, _permits: Some([admitted, in_use]) })
    }

    /// Returns the usable connection that has been idle for the shortest time. A connection to an address that is not
    /// among the peer's `addresses` is closed.
    pub(super) fn take(&self, lease: &Lease, addresses: &[SocketAddr]) -> Option<Connection> {
        loop {
            let (mut connection, expiry) = lease.pool.idle.borrow_mut().pop_back()?;
            self.idle_count.set(self.idle_count.get() - 1);
            if expiry > Instant::now() && connection.leads_to(addresses) && connection.is_quiet() {
                connection.reuses = connection.reuses.saturating_add(1);
                return Some(connection);
            }
        }
    }

    /// Keeps a connection for `time`. If the pool is full or files are scarce, its oldest connection is closed.
    pub(super) fn put(&self, lease: &Lease, mut connection: Connection, time: Duration, size: usize) {
        let size = lease.pool.size.get().unwrap_or(size);
        let expiry = Instant::now() + time;
        lease.pool.size.set(Some(size));
        connection.buffer = BytesMut::new();
        let mut idle = lease.pool.idle.borrow_mut();
        idle.push_back((connection, expiry));
        let idle_max = if SOCKETS.is_scarce() { SCARCE_IDLE_MAX } else { IDLE_MAX };
        if idle.len() > size || self.idle_count.get() >= idle_max {
            idle.pop_front();
        } else {
            self.idle_count.set(self.idle_count.get() + 1);
        }
        if self.next_sweep.get().is_none_or(|next| expiry + SWEEP_PAUSE < next) {
            self.next_sweep.set(Some(expiry));
            self.sweep_moved.notify_one();
        }
    }

    /// Closes the connection that is the oldest of its pool and expires first. Returns false if none is idle.
    pub(super) fn close_longest_idle(&self) -> bool {
        let pools = self.by_name.borrow();
        let expiries = pools.values().filter_map(|pool| Some((pool.idle.borrow().front()?.1, pool)));
        let Some((_, pool)) = expiries.min_by_key(|(expiry, _)| *expiry) else { return false };
        pool.idle.borrow_mut().pop_front();
        self.idle_count.set(self.idle_count.get() - 1);
        true
    }

    /// Closes connections when they expire. Never returns.
    pub(super) async fn close_expired(self: Rc<Self>) {
        loop {
            let moved = self.sweep_moved.notified();
            match self.next_sweep.get() {
                None => moved.await,
                Some(next) if tokio::time::timeout_at(next, moved).await.is_err() => self.sweep(Instant::now()),
                Some(_) => {}
            }
        }
    }

    fn sweep(&self, now: Instant) {
        let mut count = 0;
        let mut next = None;
        for pool in self.by_name.borrow().values() {
            let mut idle = pool.idle.borrow_mut();
            idle.retain_mut(|(connection, expiry)| *expiry > now && connection.is_quiet());
            count += idle.len();
            next = idle.iter().map(|(_, expiry)| *expiry).chain(next).min();
        }
        self.idle_count.set(count);
        self.next_sweep.set(next.map(|next: Instant| next.max(now + SWEEP_PAUSE)));
    }

    fn pool(&self, options: PoolOptions, default_size: usize) -> Rc<Pool> {
        let mut pools = self.by_name.borrow_mut();
        if let Some(pool) = pools.get(&options.name) {
            return Rc::clone(pool);
        }
        // Pools without connections are dropped before the table would grow.
        if pools.len() == pools.capacity() {
            pools.retain(|_, pool| Rc::strong_count(pool) > 1 || !pool.idle.borrow().is_empty());
        }
        let size = options.size.or(options.backlog.map(|_| default_size));
        let permits = |count: usize| Arc::new(Semaphore::new(count.min(Semaphore::MAX_PERMITS)));
        let queue = size.zip(options.backlog).map(|(size, backlog)| ConnectQueue {
            in_use: permits(size),
            in_use_or_waiting: permits(size.saturating_add(backlog)),
        });
        let pool = Rc::new(Pool { size: Cell::new(size), idle: RefCell::default(), queue });
        pools.insert(options.name, Rc::clone(&pool));
        pool
    }
}
