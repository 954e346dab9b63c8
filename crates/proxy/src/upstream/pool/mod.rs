//! Keep-alive pool of one worker: drives a `ServerPool` for each server with sockets and a timer, and opens the spares
//! that these ask for.

pub(crate) mod resources;
mod spare_table;

use std::cell::{Cell, RefCell};
use std::hint::cold_path;
use std::rc::{Rc, Weak};
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use tidegate_base::clock::suspended_ms;
use tidegate_base::lock::Lock;
use tidegate_core::listen::socket_budget::SOCKETS;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::hint::rarely;
use crate::upstream::connect::{open_kept, within};
use crate::upstream::connection_count::UpstreamPermit;
use crate::upstream::connection_key::ConnectionKey;
use crate::upstream::http1::{ConnectionHome, Http1Connection, Http1Pool};
use crate::upstream::keepalive::demand::WORKER_SPARES_MAX;
use crate::upstream::keepalive::recipe::{ServerUse, SpareRecipe};
use crate::upstream::keepalive::server_pool::{IdleSpell, PoolLimits, SWEEP_INTERVALS, ServerPool, SweepRoom};
use crate::upstream::options::UpstreamOptions;
use crate::upstream::pool::resources::PoolResources;
use crate::upstream::stream::UpstreamStream;

/// The idle HTTP/1 connections of one worker.
pub(super) struct ConnectionPool {
    limits: PoolLimits,
    /// Maximum number of requests per connection.
    requests_max: u64,
    resources: Rc<PoolResources>,
    /// A server stays while it has a connection in any state, or spares are kept for it.
    servers: RefCell<HashMap<ConnectionKey, Server, RandomState>>,
    /// `clock::suspended_ms` when the connections were opened.
    suspended_ms: Cell<u64>,
    /// Number of requests that found a connection and that the node's counts do not include yet.
    unreported: Cell<u64>,
    sweeper: Cell<Sweeper>,
    /// Ends the sweeper's `Resting`.
    stirred: Rc<Notify>,
}

struct Server {
    /// Each connection but an open spare has a weak reference, so their number is that of the connections.
    pool: Rc<RefCell<Http1Pool>>,
    /// The permits of the open spares that this worker has opened. A worker that takes a spare uses a permit of its own.
    spare_permits: Rc<RefCell<Vec<UpstreamPermit>>>,
    recipe: SpareRecipe,
    /// Shared with the tasks that are opening spares. Cancelling it ends them.
    openings: CancellationToken,
}

impl Server {
    /// Returns the number of spares that count for this worker, with those that are being opened.
    fn spares(&self) -> usize {
        self.spare_permits.borrow().len() + self.pool.borrow().openings()
    }

    /// Closes the spares that this worker has opened, and returns whether that freed a permit.
    fn close_spares(&self) -> bool {
        let has_permits = !self.spare_permits.take().is_empty();
        if has_permits {
            self.pool.borrow_mut().close_own_spares();
        }
        has_permits
    }

    fn is_needed(&self) -> bool {
        Rc::weak_count(&self.pool) > 0 || self.pool.borrow().is_warm()
    }

    /// Cancels the tasks that are opening spares, and returns whether there were any. They close their sockets in the
    /// next round of the event loop.
    fn cancel_openings(&mut self) -> bool {
        let has_openings = self.pool.borrow().openings() > 0;
        if has_openings {
            std::mem::take(&mut self.openings).cancel();
        }
        has_openings
    }
}

/// The state of the task that sweeps the pools.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sweeper {
    Absent,
    /// The next sweep is within the shortest interval.
    Busy,
    Resting,
}

/// The result of `ConnectionPool::take`: an idle connection, or the need to open one.
pub(super) enum PoolOffer {
    Idle(Box<Http1Connection>, IdleSpell),
    /// The request must open a connection, which belongs to this pool.
    Nothing(ConnectionHome),
}

impl ConnectionPool {
    pub(super) fn new(options: &UpstreamOptions, resources: Rc<PoolResources>) -> Rc<Self> {
        let idle_timeout = Some(options.keepalive_idle_timeout).filter(|timeout| !timeout.is_zero());
        Rc::new(Self {
            limits: PoolLimits {
                size: options.keepalive_pool_size,
                idle_timeout: idle_timeout.unwrap_or(Duration::MAX),
            },
            requests_max: Some(options.keepalive_max_requests).filter(|max| *max > 0).unwrap_or(u64::MAX),
            resources,
            servers: RefCell::default(),
            suspended_ms: Cell::new(suspended_ms()),
            unreported: Cell::new(0),
            sweeper: Cell::new(Sweeper::Absent),
            stirred: Rc::default(),
        })
    }

    /// Begins a request to a server. With `may_reuse`, offers an idle connection that can be used at `now`.
    #[inline(always)]
    pub(super) fn take(
        self: &Rc<Self>,
        key: &ConnectionKey,
        usage: ServerUse<'_>,
        may_reuse: bool,
        now: Instant,
    ) -> PoolOffer {
        self.drop_if_suspended();

        let mut servers = self.servers.borrow_mut();
        let server = match servers.get_mut(key) {
            Some(server) => server,
            None => servers.entry(key.clone()).or_insert(self.new_server(key, now)),
        };
        server.recipe.update(usage);

        let mut pool = server.pool.borrow_mut();
        pool.begin_request(usage.tags, Rc::weak_count(&server.pool));
        match may_reuse.then(|| pool.take(now, |connection| connection.is_open())).flatten() {
            Some((connection, spell)) => {
                self.unreported.set(self.unreported.get() + 1);
                PoolOffer::Idle(connection, spell)
            }
            None => {
                cold_path();
                self.offer_spare(&mut pool, Rc::downgrade(&server.pool), may_reuse, now)
            }
        }
    }

    /// Offers one of the node's spares to a request that has found no idle connection.
    #[cold]
    fn offer_spare(&self, pool: &mut Http1Pool, home: ConnectionHome, may_reuse: bool, now: Instant) -> PoolOffer {
        if may_reuse
            && let Some((mut stream, spell)) = pool.take_spare(now, UpstreamStream::is_silent)
            && let Some(permit) = self.resources.connection_count.permit()
            && stream.move_to_this_thread().is_ok()
        {
            self.unreported.set(self.unreported.get() + 1);
            return PoolOffer::Idle(Box::new(Http1Connection::new(home, stream, permit, true)), spell);
        }
        self.resources.counts().waited.fetch_add(1, Relaxed);
        PoolOffer::Nothing(home)
    }

    /// Adds a connection that is ready for another request. Closes it if the limits do not allow keeping it.
    #[inline(always)]
    pub(super) fn put(self: &Rc<Self>, connection: Box<Http1Connection>) {
        let requests = connection.requests();
        let response = connection.response_times();
        if let Some(pool) = connection.home.upgrade().filter(|_| requests < self.requests_max) {
            pool.borrow_mut().put(connection, response, requests > 1);
            if self.sweeper.get() != Sweeper::Busy {
                self.stir();
            }
        }
    }

    /// Closes the connection that has been idle longest, or else the spares of a server. Returns false if there are none.
    pub(super) fn close_longest_idle(&self) -> bool {
        let servers = self.servers.borrow();
        let now = Instant::now();
        let idle = servers.values().filter_map(|server| Some((server, server.pool.borrow().evictable_since(now)?)));
        let Some((server, _)) = idle.min_by_key(|(_, since)| *since) else {
            return servers.values().any(Server::close_spares);
        };

        server.pool.borrow_mut().evict(now);
        true
    }

    /// Cancels the unfinished spares of the first server that has any. Returns false if no server has.
    pub(super) fn cancel_openings(&self) -> bool {
        self.servers.borrow_mut().values_mut().any(Server::cancel_openings)
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.servers.borrow().values().map(|server| server.pool.borrow().len()).sum()
    }

    #[cold]
    fn new_server(self: &Rc<Self>, key: &ConnectionKey, now: Instant) -> Server {
        self.stir();
        let node = &self.resources.node;
        let times = self.resources.times_of(key);
        let spares = node.spares.locked().spares_of(key, times, node.workers, now);
        let pool = ServerPool::new(self.limits, spares, now);
        Server {
            pool: Rc::new(RefCell::new(pool)),
            spare_permits: Rc::default(),
            recipe: SpareRecipe::default(),
            openings: CancellationToken::new(),
        }
    }

    /// Drops all connections after a suspension of the machine. They are probably dead.
    #[inline(always)]
    fn drop_if_suspended(&self) {
        if rarely(self.suspended_ms.replace(suspended_ms()) != self.suspended_ms.get()) {
            self.servers.borrow_mut().clear();
        }
    }

    /// Makes a sweep follow within the shortest interval.
    #[cold]
    fn stir(self: &Rc<Self>) {
        match self.sweeper.replace(Sweeper::Busy) {
            Sweeper::Absent => drop(tokio::task::spawn_local(keep_sweeping(Rc::downgrade(self), self.stirred.clone()))),
            Sweeper::Resting => self.stirred.notify_one(),
            Sweeper::Busy => {}
        }
    }

    /// Sweeps the pools that are due. Returns the time until the next one is; `None` if no server is left.
    fn sweep(self: &Rc<Self>, now: Instant) -> Option<Duration> {
        self.drop_if_suspended();
        self.resources.counts().ready.fetch_add(self.unreported.take(), Relaxed);

        let mut servers = self.servers.borrow_mut();
        let is_scarce = SOCKETS.is_scarce();
        let spares: usize = servers.values().map(Server::spares).sum();
        let mut spares_left = WORKER_SPARES_MAX.saturating_sub(spares);

        for (key, server) in servers.iter_mut().filter(|(_, server)| server.pool.borrow().sweep_at(now) <= now) {
            let spares = self.resources.room_for_spares(&server.recipe).map(|files| files.min(spares_left));
            if spares.is_none() {
                server.cancel_openings();
            }

            let connections = Rc::weak_count(&server.pool);
            let room = SweepRoom { spares, is_scarce };
            let wanted = server.pool.borrow_mut().sweep(
                now,
                connections,
                room,
                |idle| idle.is_open(),
                UpstreamStream::is_silent,
            );
            server.spare_permits.borrow_mut().truncate(server.pool.borrow().own_spares());
            spares_left -= wanted;

            for _ in 0..wanted {
                let spare = PlannedSpare::new(&self.resources, key, server);
                tokio::task::spawn_local(spare.open());
            }
        }

        servers.retain(|_, server| server.is_needed());
        servers.values().map(|server| server.pool.borrow().sweep_at(now).saturating_duration_since(now)).min()
    }
}

/// Sweeps the pools until none is left.
async fn keep_sweeping(pool: Weak<ConnectionPool>, stirred: Rc<Notify>) {
    let shortest = SWEEP_INTERVALS.0;
    loop {
        tokio::time::sleep(shortest).await;
        let Some(pool) = pool.upgrade() else { return };
        let Some(pause) = pool.sweep(Instant::now()) else {
            pool.sweeper.set(Sweeper::Absent);
            return;
        };

        if pause > shortest {
            pool.sweeper.set(Sweeper::Resting);
            drop(pool);
            let _ = tokio::time::timeout(pause - shortest, stirred.notified()).await;
        }
    }
}

/// A spare that a pool has asked for.
struct PlannedSpare {
    resources: Rc<PoolResources>,
    key: ConnectionKey,
    recipe: SpareRecipe,
    cancel: CancellationToken,
    /// `None` if the worker may open no further connection.
    permit: Option<UpstreamPermit>,
    home: ConnectionHome,
    spare_permits: Rc<RefCell<Vec<UpstreamPermit>>>,
}

impl PlannedSpare {
    fn new(resources: &Rc<PoolResources>, key: &ConnectionKey, server: &Server) -> Self {
        Self {
            resources: Rc::clone(resources),
            key: key.clone(),
            recipe: server.recipe.clone(),
            cancel: server.openings.clone(),
            permit: resources.connection_count.permit(),
            home: Rc::downgrade(&server.pool),
            spare_permits: Rc::clone(&server.spare_permits),
        }
    }

    /// Opens the spare and adds it to its pool. A failure concerns neither the health of the address nor its retries.
    async fn open(self) {
        let Self { resources, key, recipe, cancel, permit, home, spare_permits } = self;
        let Some(permit) = permit else {
            if let Some(pool) = home.upgrade() {
                pool.borrow_mut().spare_opened(None, Instant::now());
            }
            return;
        };

        let opening = async {
            if !resources.is_listed(&recipe, key.address).await {
                home.upgrade()?.borrow_mut().stop_spares(Instant::now());
                return None;
            }
            resources.counts().spares.fetch_add(1, Relaxed);
            Some(within(recipe.connect_timeout, open_kept(&resources.tls, &key, None)).await)
        };
        let outcome = cancel.run_until_cancelled(opening).await.flatten();

        let Some(pool) = home.upgrade() else { return };
        match outcome {
            Some(Ok(opened)) => {
                spare_permits.borrow_mut().push(permit);
                pool.borrow_mut().spare_opened(Some(opened), Instant::now());
            }
            Some(Err(error)) => {
                tracing::debug!(address = %key.address, reason = error.reason, "cannot open a warm connection");
                pool.borrow_mut().spare_opened(None, Instant::now());
            }
            None => pool.borrow_mut().spare_cancelled(),
        }
    }
}
