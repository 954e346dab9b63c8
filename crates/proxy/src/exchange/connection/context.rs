//! State shared by all exchanges of one worker.
//!
//! Only the worker's thread uses this state, so it needs no locks, and tasks need not be `Send`. Tasks never move
//! between threads: that would cost more per request, and all pools would have to be thread-safe.

use std::cell::RefCell;
use std::io;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use http::HeaderValue;
use tidegate_core::http1::request::RequestHead;
use tidegate_core::listen::access_log::AccessLog;
use tidegate_core::traffic::Traffic;
use tidegate_core::traffic::history::HistoryRecorder;
use tidegate_limits::counter::Counters;
use tidegate_snapshot::live::wake_gate::WakeGate;
use tidegate_snapshot::live::{LiveSnapshot, SnapshotHandle, SnapshotReader};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::buffering::spool::Spool;
use crate::cache::detached::DetachedFills;
use crate::charset::ResponseCharset;
use crate::error_templates::ErrorTemplates;
use crate::exchange::connection::client_memory::ClientMemory;
use crate::exchange::connection::open_connections::OpenConnections;
use crate::exchange::connection::shutdown::WorkerShutdown;
use crate::exchange::phase_state::PhaseStatePool;
use crate::exchange::request::client_address::RealIp;
use crate::exchange::request::fly_proxy;
use crate::exchange::request::identity_headers::IdentityHeaders;
use crate::exchange::request::request_id::RequestIdGenerator;
use crate::gzip::GzipOptions;
use crate::header_screen::HeaderScreen;
use crate::io::buffer::BufferPool;
use crate::io::deadline::DeadlinePool;
use crate::io::receive_window::WindowBudget;
use crate::io::slow_lane::SlowLane;
use crate::io::task_memory::TaskMemory;
use crate::options::ProxyOptions;
use crate::shedding::cpu::turns::RequestTurns;
use crate::upstream::SharedNameCache;
use crate::upstream::connector::UpstreamConnector;
use crate::upstream::edited_destinations::EditedDestinations;
use crate::upstream::origin::OriginCache;
use crate::upstream::pool::resources::NodePools;
use crate::upstream::retry::budget::NodeRetries;

/// Maximum of a worker's share of the client connections, whatever the limit of open files is.
const CONNECTIONS_MAX: usize = 16_384;
/// Maximum number of values in one `ObjectPool`; further ones are freed.
const POOLED_MAX: usize = 64;

/// Shared state of the exchanges of one worker.
pub struct WorkerContext {
    pub options: Arc<ProxyOptions>,
    /// The log of `options`, with a batch for this worker.
    pub access_log: AccessLog,
    pub real_ip: RealIp,
    /// Whether the trusted peers are the proxy of Fly.io.
    pub is_behind_fly: bool,
    pub header_screen: HeaderScreen,
    pub counters: Arc<Counters>,
    pub traffic: Arc<Traffic>,
    /// Records the exchanges of this worker in `traffic`.
    pub history: HistoryRecorder,
    pub buffers: Rc<BufferPool>,
    pub connector: UpstreamConnector,
    pub origins: OriginCache,
    pub edited_destinations: EditedDestinations,
    pub request_ids: RequestIdGenerator,
    pub identity_headers: IdentityHeaders,
    pub open_connections: Rc<OpenConnections>,
    /// Limits the widened flow-control windows of HTTP/2 clients.
    pub window_budget: Arc<WindowBudget>,
    /// The tasks of all client connections.
    pub tasks: TaskTracker,
    pub task_memory: Rc<TaskMemory>,
    pub(crate) detached_fills: DetachedFills,
    pub shutdown: WorkerShutdown,
    /// Cancelled when the time for the shutdown is over. Exchanges that wait for a plugin are refused then.
    pub drain_end: CancellationToken,
    pub request_heads: ObjectPool<RequestHead>,
    pub phase_states: Rc<PhaseStatePool>,
    pub deadlines: DeadlinePool,
    pub slow_lane: Rc<SlowLane>,
    pub turns: Rc<RequestTurns>,
    pub client_memory: Arc<ClientMemory>,
    /// Each long upload holds a clone while it is being received.
    pub uploads: Rc<()>,
    pub spool: Arc<Spool>,
    /// `None`: responses are not compressed.
    pub gzip: Option<Arc<GzipOptions>>,
    pub error_templates: Arc<ErrorTemplates>,
    pub charset: ResponseCharset,
    reader: RefCell<SnapshotReader>,
    pub(crate) wake_gate: Arc<WakeGate>,
}

/// The resources for clients, their bodies and the connections to upstreams that all workers share.
#[derive(Clone)]
pub struct SharedResources {
    pub client_memory: Arc<ClientMemory>,
    pub spool: Arc<Spool>,
    pub gzip: Option<Arc<GzipOptions>>,
    pub error_templates: Arc<ErrorTemplates>,
    pub charset: ResponseCharset,
    pub header_screen: HeaderScreen,
    pub pools: NodePools,
    pub retries: Arc<NodeRetries>,
    pub sheds_for_cpu: bool,
}

/// Properties of one listening address that its connections use.
pub struct Listener {
    /// The address to which the listener is bound; `None` for a wildcard address such as `0.0.0.0`.
    pub ip: Option<IpAddr>,
    /// The external port, after `port_maps` is applied.
    pub port: u16,
    /// `port` as the value of `X-Forwarded-Port`.
    pub port_value: HeaderValue,
    /// Position of the first listener with this `port`. It distinguishes the ports of a node, and is equal on nodes whose
    /// listeners differ only in their numbers.
    pub port_position: usize,
    pub tls: Option<TlsAcceptor>,
    /// Whether clients may use HTTP/2.
    pub http2: bool,
    /// Whether each connection begins with a PROXY protocol header.
    pub proxy_protocol: bool,
}

impl WorkerContext {
    /// Must be called on the worker's runtime.
    pub fn new(
        options: Arc<ProxyOptions>,
        names: SharedNameCache,
        live: &LiveSnapshot,
        counters: Arc<Counters>,
        traffic: Arc<Traffic>,
        shared: SharedResources,
    ) -> io::Result<Self> {
        let SharedResources {
            client_memory,
            spool,
            gzip,
            error_templates,
            charset,
            header_screen,
            pools,
            retries,
            sheds_for_cpu,
        } = shared;
        let connections_max = (options.client_limits.connections_max / options.workers.max(1)).min(CONNECTIONS_MAX);
        let open_connections = OpenConnections::new(connections_max, Arc::clone(&client_memory), Arc::clone(&traffic));
        let buffers = Rc::new(BufferPool::new(Rc::clone(&open_connections.is_memory_scarce)));
        let clients = Rc::clone(&open_connections);
        let detached_fills = DetachedFills::new(open_connections.capacity());
        let make_room = move |open| clients.shed_for_upstreams(open, Instant::now()) || clients.close_for_upstreams();
        let connector = UpstreamConnector::of_node(&options.upstream, names, buffers.clone(), pools)?
            .widening_from(Arc::clone(&client_memory.response_windows));
        Ok(Self {
            access_log: options.access_log.for_worker(),
            real_ip: RealIp {
                trusted: options.trusted_ips.clone(),
                header: options.real_ip_header.clone(),
                recursive: options.real_ip_recursive,
                from_proxy_protocol: options.real_ip_from_proxy_protocol,
            },
            is_behind_fly: fly_proxy::is_selected_by(&options.real_ip_header),
            header_screen,
            connector: connector.making_room_by(make_room).counted_in(traffic.clone()),
            buffers,
            open_connections,
            window_budget: Arc::clone(&client_memory.request_windows),
            options,
            counters,
            turns: RequestTurns::new(sheds_for_cpu, Arc::clone(&traffic)),
            history: traffic.history.recorder(),
            traffic,
            origins: OriginCache::of_node(retries),
            edited_destinations: EditedDestinations::default(),
            request_ids: RequestIdGenerator::default(),
            identity_headers: IdentityHeaders::new(),
            tasks: TaskTracker::new(),
            task_memory: Rc::default(),
            detached_fills,
            shutdown: WorkerShutdown::default(),
            drain_end: CancellationToken::new(),
            request_heads: ObjectPool::default(),
            phase_states: Rc::default(),
            deadlines: DeadlinePool::default(),
            slow_lane: Rc::default(),
            client_memory,
            uploads: Rc::default(),
            spool,
            gzip,
            error_templates,
            charset,
            reader: RefCell::new(live.reader()),
            wake_gate: Arc::clone(&live.wake_gate),
        })
    }

    /// Returns the current configuration snapshot, or `None` before the first one is published.
    pub fn snapshot(&self) -> Option<SnapshotHandle> {
        self.reader.borrow_mut().load()
    }

    /// Like `snapshot`, for the client whose address `client` returns. During a rollout, some clients get another one.
    /// `None` also in a draining process that has dropped its customers.
    #[inline]
    pub(crate) fn snapshot_for(&self, client: impl FnOnce() -> IpAddr) -> Option<SnapshotHandle> {
        self.reader.borrow_mut().load_for(|| Some(client())).filter(|snapshot| snapshot.has_customers())
    }

    /// Whether the configuration has a gRPC service.
    pub fn serves_grpc(&self) -> bool {
        self.snapshot().is_some_and(|snapshot| snapshot.has_grpc_services)
    }
}

/// Pool of unused values. Clearing a pooled value is cheaper than allocating and moving a new one.
pub struct ObjectPool<T>(RefCell<Vec<Rc<T>>>);

impl<T> Default for ObjectPool<T> {
    fn default() -> Self {
        Self(RefCell::default())
    }
}

impl<T: Default> ObjectPool<T> {
    /// Returns a cleared or new value with a reference count of 1.
    #[inline(always)]
    pub fn take(&self, clear: fn(&mut T)) -> Rc<T> {
        let Some(mut pooled) = self.0.borrow_mut().pop() else { return Rc::default() };
        match Rc::get_mut(&mut pooled) {
            Some(value) => {
                clear(value);
                pooled
            }
            None => Rc::default(),
        }
    }

    /// Adds a value to the pool. The caller must drop its own reference soon; `take` discards values that are still
    /// referenced.
    pub fn put(&self, value: &Rc<T>) {
        let mut pooled = self.0.borrow_mut();
        if pooled.len() < POOLED_MAX {
            pooled.push(Rc::clone(value));
        }
    }
}
