//! The HTTP/2 connections of one worker. A request takes the oldest connection that has room, so that the others become
//! idle and expire when traffic decreases. The last connection to a far server is replaced when it ends.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use tidegate_base::lock::Lock;

use crate::io::receive_window::WindowBudget;
use crate::upstream::connection_count::UpstreamPermit;
use crate::upstream::connection_key::ConnectionKey;
use crate::upstream::http2::connection::{STREAM_WINDOW_BYTES, SharedConnection, StreamLease};
use crate::upstream::http2::driver::{self, DriverOptions};
use crate::upstream::keepalive::demand::{WORKER_SPARES_MAX, needs_successor};
use crate::upstream::keepalive::recipe::{ServerUse, SpareRecipe};
use crate::upstream::keepalive::strain::AnswerSummary;
use crate::upstream::options::UpstreamOptions;
use crate::upstream::pool::resources::PoolResources;

/// Number of requests that wait for the first connection to an address. RFC 9113 §6.5.2 recommends that servers allow
/// at least this many streams.
const STREAMS_ASSUMED: usize = 100;
/// Maximum number of spares of a node for one server, without a tag. Unlike with HTTP/1, each serves only its worker.
const SPARES_DEFAULT: u8 = 4;

/// The connections that are open or being opened.
pub(in crate::upstream) struct Http2Pool {
    connections: RefCell<HashMap<ConnectionKey, Vec<Rc<SharedConnection>>, RandomState>>,
    options: DriverOptions,
    /// Maximum number of requests per connection.
    requests_max: u64,
}

/// Keeps a connection in the pool while its task exists.
struct PoolEntry {
    pool: Rc<Http2Pool>,
    key: ConnectionKey,
    connection: Rc<SharedConnection>,
    _permit: UpstreamPermit,
}

/// The wait of one request for the head of its response.
pub(in crate::upstream) struct AnswerWait {
    connection: Rc<SharedConnection>,
    sent_at: Instant,
}

impl AnswerWait {
    /// `status`: `None` if there is no response.
    pub(in crate::upstream) fn end(self, status: Option<u16>, now: Instant) {
        let answers = &self.connection.answers;
        answers.set(Some(AnswerSummary::of(self.sent_at, status, now).merged(answers.get())));
    }
}

impl Http2Pool {
    pub(in crate::upstream) fn new(options: &UpstreamOptions, resources: Rc<PoolResources>) -> Rc<Self> {
        Rc::new(Self {
            connections: RefCell::default(),
            options: DriverOptions {
                resources,
                head_bytes: options.head_bytes,
                idle_timeout: options.keepalive_idle_timeout,
                keeps_alive: options.keepalive_pool_size > 0,
            },
            requests_max: if options.keepalive_max_requests == 0 { u64::MAX } else { options.keepalive_max_requests },
        })
    }

    /// Returns a place on a connection that is open or being opened; `None` if all are full. A connection with a
    /// widened window is the last choice, so that it expires and returns its budget. `position_max`: the maximum number
    /// of requests that the connection has had.
    pub(in crate::upstream) fn lease(&self, key: &ConnectionKey, position_max: u64) -> Option<StreamLease> {
        let connections = self.connections.borrow();
        let with_room = connections.get(key)?.iter().filter(|it| it.has_room() && it.leases.get() <= position_max);
        let is_widened =
            |connection: &&Rc<SharedConnection>| connection.window.stream_bytes() > STREAM_WINDOW_BYTES as usize;
        with_room.min_by_key(is_widened).map(SharedConnection::lease)
    }

    /// Starts to open a connection, and returns a place on it. `budget`: for its flow-control window.
    pub(in crate::upstream) fn open(
        self: &Rc<Self>,
        key: &ConnectionKey,
        connect_timeout: Duration,
        permit: UpstreamPermit,
        budget: Arc<WindowBudget>,
    ) -> StreamLease {
        self.start(key, connect_timeout, permit, budget).lease()
    }

    /// Records that a request is sent with `lease`. `was_ready`: whether the connection was open when it came.
    pub(in crate::upstream) fn record_request(
        &self,
        lease: &StreamLease,
        usage: ServerUse<'_>,
        was_ready: bool,
    ) -> AnswerWait {
        let counts = self.options.resources.counts();
        (if was_ready { &counts.ready } else { &counts.waited }).fetch_add(1, Relaxed);
        let mut succession = lease.0.succession.borrow_mut();
        let mut recipe = succession.take().map_or_else(SpareRecipe::default, |(recipe, _)| recipe);
        recipe.update(usage);
        let sent_at = Instant::now();
        *succession = Some((recipe, sent_at));

        lease.0.spare_token.take();
        AnswerWait { connection: Rc::clone(&lease.0), sent_at }
    }

    fn start(
        self: &Rc<Self>,
        key: &ConnectionKey,
        connect_timeout: Duration,
        permit: UpstreamPermit,
        budget: Arc<WindowBudget>,
    ) -> Rc<SharedConnection> {
        let mut connections = self.connections.borrow_mut();
        let siblings = connections.entry(key.clone()).or_default();
        let streams_max = siblings.iter().map(|sibling| sibling.streams_max.get()).max().filter(|max| *max > 0);
        let connection = SharedConnection::new(streams_max.unwrap_or(STREAMS_ASSUMED), self.requests_max);
        siblings.push(Rc::clone(&connection));
        drop(connections);
        let entry = PoolEntry { pool: self.clone(), key: key.clone(), connection: connection.clone(), _permit: permit };
        tokio::task::spawn_local(async move {
            let PoolEntry { pool, key, connection, .. } = &entry;
            let was_spare = connection.leases.get() == 0;
            let opened_at = driver::run(connection, key, connect_timeout, &pool.options, budget.clone()).await;
            connection.spare_token.take();
            pool.report_answers(connection, key, was_spare);

            if let Some((opened_at, (recipe, last_request_at))) = opened_at.zip(connection.succession.take())
                && needs_successor(opened_at.into_std(), last_request_at, Instant::now())
            {
                tokio::task::spawn_local(Rc::clone(pool).replace(key.clone(), recipe, last_request_at, budget));
            }
        });
        connection
    }

    /// Shares the answers on a connection that has ended with the other workers.
    fn report_answers(&self, ended: &SharedConnection, key: &ConnectionKey, was_spare: bool) {
        let Some(answers) = ended.answers.take() else { return };
        let now = Instant::now();
        let times = self.options.resources.times_of(key);
        let strain = &mut times.locked().strain;
        if was_spare {
            strain.record_spares(now);
        }
        strain.record_answers(answers, now);
    }

    /// Opens the successor of a connection that has ended, if it was the last one to a far server that is still in use.
    async fn replace(
        self: Rc<Self>,
        key: ConnectionKey,
        recipe: SpareRecipe,
        last_request_at: Instant,
        budget: Arc<WindowBudget>,
    ) {
        let resources = &self.options.resources;
        let Some(token) = self.spare_token(&key, &recipe) else { return };
        if resources.is_listed(&recipe, key.address).await
            && self.has_room_for_spare(&key, &recipe)
            && let Some(permit) = resources.connection_count.permit()
        {
            resources.counts().spares.fetch_add(1, Relaxed);
            let successor = self.start(&key, recipe.connect_timeout, permit, budget);
            successor.spare_token.set(Some(token));
            successor.succession.replace(Some((recipe, last_request_at)));
        }
    }

    /// Counts one more spare of the node. Returns `None` if the server is near or strained, or has enough spares.
    fn spare_token(&self, key: &ConnectionKey, recipe: &SpareRecipe) -> Option<Arc<()>> {
        let times = self.options.resources.times_of(key);
        let times = times.locked();
        let spares = Arc::strong_count(&times.http2_spares) - 1;
        let is_wanted = times.far_connect_time().is_some()
            && !times.strain.is_paused(Instant::now())
            && spares < usize::from(recipe.spares_max.unwrap_or(SPARES_DEFAULT));
        is_wanted.then(|| Arc::clone(&times.http2_spares))
    }

    /// Whether this worker has no other connection to the server, and may open one.
    fn has_room_for_spare(&self, key: &ConnectionKey, recipe: &SpareRecipe) -> bool {
        let connections = self.connections.borrow();
        self.options.keeps_alive
            && connections.len() <= WORKER_SPARES_MAX
            && connections.get(key).into_iter().flatten().all(|sibling| sibling.is_retired())
            && self.options.resources.room_for_spares(recipe).is_some_and(|files| files > 0)
    }

    /// Makes a connection without streams close soon. Returns false if there is none.
    pub(in crate::upstream) fn close_idle(&self) -> bool {
        let connections = self.connections.borrow();
        let mut all = connections.values().flatten();
        all.find(|connection| connection.streams() == 0 && !connection.is_opening()).map(|idle| idle.retire()).is_some()
    }
}

impl Drop for PoolEntry {
    fn drop(&mut self) {
        self.connection.set_closed(None);
        let mut connections = self.pool.connections.borrow_mut();
        let Some(siblings) = connections.get_mut(&self.key) else { return };
        siblings.retain(|sibling| !Rc::ptr_eq(sibling, &self.connection));
        if siblings.is_empty() {
            connections.remove(&self.key);
        }
    }
}
