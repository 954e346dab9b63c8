//! Keep-alive pool: idle connections to upstreams, for reuse by later requests.
//!
//! The most recently used connection is taken first, so that the pool shrinks when traffic decreases. Idle connections
//! are not polled by tasks. Once a second, a sweep drops those that have expired or were closed by the upstream. A
//! connection that closed since the last sweep is detected when it is taken.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::{Rc, Weak};
use std::time::{Duration, Instant};

use tidegate_core::clock::suspended_ms;
use tidegate_core::listen::socket_budget::SOCKETS;

use crate::upstream::connection_key::ConnectionKey;
use crate::upstream::http1::Http1Connection;
use crate::upstream::options::UpstreamOptions;

/// Interval between two sweeps over all idle connections.
const SWEEP_EVERY: Duration = Duration::from_secs(1);

/// Limits from the settings.
#[derive(Clone, Copy, Debug)]
struct PoolLimits {
    /// Maximum number of idle connections per key. At the limit, the connection that has been idle longest is closed.
    size: usize,
    /// Maximum number of requests per connection; 0: unlimited.
    max_requests: u64,
    /// Time after which an idle connection is closed; zero: never.
    idle_timeout: Duration,
}

/// The idle connections of one worker.
pub(super) struct ConnectionPool {
    limits: PoolLimits,
    idle: RefCell<hashbrown::HashMap<ConnectionKey, VecDeque<Idle>, foldhash::fast::RandomState>>,
    /// Whether the sweep task is running.
    is_sweeping: Cell<bool>,
}

struct Idle {
    connection: Box<Http1Connection>,
    since: Instant,
    /// `clock::suspended_ms` at that time.
    suspended_ms: u64,
}

impl ConnectionPool {
    pub(super) fn new(options: &UpstreamOptions) -> Rc<Self> {
        let limits = PoolLimits {
            size: options.keepalive_pool_size,
            max_requests: options.keepalive_max_requests,
            idle_timeout: options.keepalive_idle_timeout,
        };
        Rc::new(Self { limits, idle: RefCell::default(), is_sweeping: Cell::new(false) })
    }

    /// Returns the most recently used idle connection that is still open and has not expired by `now`.
    pub(super) fn take(&self, key: &ConnectionKey, now: Instant) -> Option<Box<Http1Connection>> {
        let mut idle = self.idle.borrow_mut();
        let connections = idle.get_mut(key)?;
        while let Some(mut last) = connections.pop_back() {
            if last.suspended_ms == suspended_ms() && last.connection.is_open() && !self.limits.expired(last.since, now)
            {
                return Some(last.connection);
            }
        }
        None
    }

    /// Adds a connection that is ready for another request. Closes it if the limits do not allow keeping it.
    pub(super) fn put(self: &Rc<Self>, connection: Box<Http1Connection>) {
        let limits = &self.limits;
        if limits.size == 0 || (limits.max_requests > 0 && connection.requests() >= limits.max_requests) {
            return;
        }
        let mut idle = self.idle.borrow_mut();
        let (since, suspended_ms) = (Instant::now(), suspended_ms());
        match idle.get_mut(connection.key()) {
            Some(connections) => {
                if connections.len() >= limits.size {
                    connections.pop_front();
                }
                connections.push_back(Idle { connection, since, suspended_ms });
            }
            None => {
                let key = connection.key().clone();
                idle.insert(key, VecDeque::from([Idle { connection, since, suspended_ms }]));
            }
        }
        if !self.is_sweeping.replace(true) {
            tokio::task::spawn_local(sweep(Rc::downgrade(self)));
        }
    }

    /// Closes the connection that has been idle longest. Returns false if there is none.
    pub(super) fn close_longest_idle(&self) -> bool {
        let mut idle = self.idle.borrow_mut();
        let oldest = idle.values_mut().filter(|connections| !connections.is_empty());
        let oldest = oldest.min_by_key(|connections| connections.front().map(|idle| idle.since));
        oldest.and_then(VecDeque::pop_front).is_some()
    }

    /// Drops connections that expired or were closed. Returns whether any are left. While files are scarce, connections
    /// expire after `SWEEP_EVERY`.
    fn retain_open(&self, now: Instant) -> bool {
        let idle_timeout = if SOCKETS.is_scarce() { SWEEP_EVERY } else { self.limits.idle_timeout };
        let limits = PoolLimits { idle_timeout, ..self.limits };
        let mut idle = self.idle.borrow_mut();
        idle.retain(|_, connections| {
            connections.retain_mut(|idle| idle.connection.is_open() && !limits.expired(idle.since, now));
            !connections.is_empty()
        });
        !idle.is_empty()
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.idle.borrow().values().map(VecDeque::len).sum()
    }
}

impl PoolLimits {
    fn expired(&self, since: Instant, now: Instant) -> bool {
        !self.idle_timeout.is_zero() && now.saturating_duration_since(since) >= self.idle_timeout
    }
}

/// Sweeps the pool periodically. Ends when the pool is empty; `put` starts it again.
async fn sweep(pool: Weak<ConnectionPool>) {
    loop {
        tokio::time::sleep(SWEEP_EVERY).await;
        let Some(pool) = pool.upgrade() else { return };
        if !pool.retain_open(Instant::now()) {
            pool.is_sweeping.set(false);
            return;
        }
    }
}
