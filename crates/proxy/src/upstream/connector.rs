//! Resources for requests to upstreams that all exchanges of one worker share.

use std::io;
use std::rc::Rc;
use std::sync::Arc;

use tidegate_core::traffic::Traffic;

use crate::io::buffer::BufferPool;
use crate::io::receive_window::WindowBudget;
use crate::shedding::borrowing::SocketAccount;
use crate::shedding::waiting::SURVEY_INTERVAL;
use crate::upstream::connection_count::{UpstreamConnectionCount, UpstreamPermit};
use crate::upstream::http2::pool::Http2Pool;
use crate::upstream::options::UpstreamOptions;
use crate::upstream::pool::ConnectionPool;
use crate::upstream::pool::resources::{NodePools, PoolResources};
use crate::upstream::resolve::{NameResolver, SharedNameCache};
use crate::upstream::tls::TlsClientConfigs;

/// Maximum number of rounds of the event loop for which a request waits until another connection to an upstream is
/// closed.
const PERMIT_ROUNDS_MAX: usize = 100;
/// Maximum number of pauses in which a request waits for the sockets that other workers have borrowed.
const RECLAIM_PAUSES_MAX: usize = 3;

/// Name resolver, connection pool and TLS configuration of one worker.
pub struct UpstreamConnector {
    /// Resolves host names.
    pub(super) names: Rc<NameResolver>,
    pub(super) pool: Rc<ConnectionPool>,
    pub(super) http2_pool: Rc<Http2Pool>,
    /// Limits the widened flow-control windows of the HTTP/2 connections.
    pub(super) window_budget: Arc<WindowBudget>,
    connection_count: Rc<UpstreamConnectionCount>,
    /// Ends requests that occupy connections to upstreams; see `when_full`.
    make_room: Box<dyn Fn(usize) -> bool>,
    /// Counts the retries.
    pub(super) traffic: Arc<Traffic>,
    pub(super) tls: Rc<TlsClientConfigs>,
    pub(super) buffers: Rc<BufferPool>,
    /// Maximum size in bytes of a response head.
    pub(super) head_bytes: usize,
}

impl UpstreamConnector {
    /// Creates the connector. Reads the trusted CA certificates and the resolver's configuration. Must be called on the
    /// worker's runtime. `names` is the name cache that the workers of a node share.
    pub fn new(options: &UpstreamOptions, names: SharedNameCache, buffers: Rc<BufferPool>) -> io::Result<Self> {
        Self::of_node(options, names, buffers, NodePools::default())
    }

    /// As `new`, for one of the workers that share `node`.
    pub(crate) fn of_node(
        options: &UpstreamOptions,
        names: SharedNameCache,
        buffers: Rc<BufferPool>,
        node: NodePools,
    ) -> io::Result<Self> {
        let tls = Rc::new(TlsClientConfigs::new(&options.trusted_certificates, &options.tls)?);
        let sockets = SocketAccount::new(Arc::clone(&node.sockets), node.workers, options.connections_max);
        let connection_count = UpstreamConnectionCount::new(sockets);
        let names = NameResolver::new(&options.dns, names);
        let resources = Rc::new(PoolResources {
            node,
            names: names.clone(),
            tls: tls.clone(),
            connection_count: connection_count.clone(),
        });
        Ok(Self {
            names,
            pool: ConnectionPool::new(options, Rc::clone(&resources)),
            http2_pool: Http2Pool::new(options, resources),
            window_budget: Arc::default(),
            connection_count,
            make_room: Box::new(|_| false),
            traffic: Arc::default(),
            tls,
            buffers,
            head_bytes: options.head_bytes,
        })
    }

    /// Sets the function that makes room when the maximum number of connections is open and none is idle. It returns
    /// whether connections will soon be closed.
    pub fn when_full(self, make_room: impl Fn() -> bool + 'static) -> Self {
        self.making_room_by(move |_| make_room())
    }

    /// As `when_full`, with a function that takes the number of open connections.
    pub(crate) fn making_room_by(self, make_room: impl Fn(usize) -> bool + 'static) -> Self {
        Self { make_room: Box::new(make_room), ..self }
    }

    /// Sets the counters to which retries are added.
    pub fn counted_in(self, traffic: Arc<Traffic>) -> Self {
        Self { traffic, ..self }
    }

    /// Sets the budget from which HTTP/2 connections widen their windows.
    pub(crate) fn widening_from(self, window_budget: Arc<WindowBudget>) -> Self {
        Self { window_budget, ..self }
    }

    pub(crate) fn sockets(&self) -> &SocketAccount {
        &self.connection_count.sockets
    }

    /// Closes idle connections while they hold sockets that other workers may need.
    pub(crate) fn close_scarce_idle(&self) {
        while self.sockets().holds_scarce() && self.pool.close_longest_idle() {}
    }

    /// Returns a permit to open a connection. At the maximum number of connections, closes idle ones first, and
    /// then spares that are being opened. Otherwise uses the function that `when_full` has set. Returns `None` if no
    /// connection can be closed.
    pub(crate) async fn permit(&self) -> Option<UpstreamPermit> {
        let count = &self.connection_count;
        let mut queued = None;
        for round in 0..PERMIT_ROUNDS_MAX {
            let take = || if queued.is_some() { count.permit() } else { count.permit_behind_queue() };
            let mut permit = take();
            while permit.is_none() && self.pool.close_longest_idle() {
                permit = take();
            }
            if permit.is_none() && round < RECLAIM_PAUSES_MAX && count.sockets.reclaim() {
                tokio::time::sleep(SURVEY_INTERVAL).await;
                continue;
            }
            let makes_room = || (self.make_room)(count.sockets.open());
            if permit.is_some() || !(self.pool.cancel_openings() || self.http2_pool.close_idle() || makes_room()) {
                return permit;
            }
            queued.get_or_insert_with(|| count.queue());
            tokio::task::yield_now().await;
        }
        None
    }
}
