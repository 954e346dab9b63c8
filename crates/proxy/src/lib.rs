//! The data plane: accepts client connections and proxies their requests to upstreams.
//!
//! Each worker is a thread with its own single-threaded runtime, listening sockets and upstream connections. Workers
//! share only the configuration snapshot (read-only), the rate-limit counters, the cache of resolved names and the log
//! queue. They never read a store, only the snapshot that is currently published.
//!
//! `exchange` runs the steps of one request in order. `client` implements the protocols of client connections,
//! `upstream` the connections to upstreams; both use the HTTP/1 codec in `tidegate_core::http1`. `stream` proxies TCP,
//! TLS and UDP.

#[doc(hidden)]
pub mod benchmark;
mod buffering;
mod cache;
mod cause_notes;
pub mod charset;
mod client;
mod compat;
mod custom_plugins;
pub mod error_templates;
mod exchange;
mod grpc;
pub mod gzip;
mod header_names;
pub mod header_screen;
mod hint;
mod interim;
mod io;
pub mod next_upstream;
pub mod options;
mod relay;
pub mod reply_memory;
mod representation;
mod shedding;
pub mod stream;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
pub mod upstream;
mod worker;

use std::io::{Error, Result};
use std::net::{SocketAddr, TcpListener};
use std::rc::Rc;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use http::HeaderValue;
use rustls::ServerConfig;
use tidegate_base::memory::MemoryLoan;
use tidegate_core::balancer::probe_sharing::ProbeSharing;
use tidegate_core::listen::bind::{self, ListenAddress};
use tidegate_core::traffic::Traffic;
use tidegate_limits::counter::Counters;
use tidegate_snapshot::live::LiveSnapshot;
use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::{oneshot, watch};
use tokio_rustls::TlsAcceptor;

use crate::buffering::spool::Spool;
use crate::charset::ResponseCharset;
use crate::client::certificates::CertificateSelection;
use crate::error_templates::ErrorTemplates;
use crate::exchange::connection::client_memory::ClientMemory;
use crate::exchange::connection::context::{Listener, SharedResources, WorkerContext};
use crate::header_screen::HeaderScreen;
use crate::next_upstream::NextUpstreamOptions;
use crate::options::{BodyOptions, ProxyOptions};
use crate::reply_memory::ReplyMemory;
use crate::stream::listener::{StreamListener, StreamSocket};
use crate::stream::options::StreamOptions;
use crate::upstream::pool::resources::NodePools;
use crate::upstream::retry::budget::NodeRetries;
use crate::upstream::{SharedNameCache, monitor};
use crate::worker::Worker;

/// The running data plane.
pub struct Proxy {
    addresses: Vec<SocketAddr>,
    /// Starts the shutdown of all workers; the value is the time limit for exchanges in flight.
    shutdown: watch::Sender<Option<Duration>>,
    /// Announces a hand-over; see `Worker::hand_over`.
    has_successor: watch::Sender<bool>,
    workers: Vec<WorkerThread>,
    /// Thread that resolves the host names of upstreams and checks the health of their targets.
    monitor: JoinHandle<()>,
}

/// Options of the data plane beyond `ProxyOptions`, to which no field can be added without breaking programs.
#[derive(Default)]
#[non_exhaustive]
pub struct ProxyExtras {
    pub bodies: BodyOptions,
    /// `None`: no listener is for streams.
    pub streams: Option<StreamOptions>,
    /// Whether connections to far upstreams are opened in advance.
    pub warms_connections: bool,
    /// If set, clients take no turns and get no refusal while a worker lacks CPU time.
    pub ignores_cpu_lag: bool,
    pub next_upstream: NextUpstreamOptions,
    pub charset: ResponseCharset,
    /// Lets client connections hold more than `ClientLimits::memory_bytes` while the memory is unused.
    pub memory_loan: Option<&'static MemoryLoan>,
    pub error_templates: Arc<ErrorTemplates>,
    pub header_screen: HeaderScreen,
    /// Once the proxy has started, all clones of this value reserve in the memory of its clients.
    pub reply_memory: ReplyMemory,
}

struct WorkerThread {
    handle: JoinHandle<()>,
    /// Resolves when the thread has finished, so that it can be awaited before it is joined.
    ended: oneshot::Receiver<()>,
}

/// The listening sockets of one worker.
#[derive(Default)]
struct WorkerSockets {
    http: Vec<(TcpListener, ListenerConfig)>,
    streams: Vec<(StreamSocket, StreamListener)>,
}

/// Properties of one listening address; each worker has a socket bound to the address.
#[derive(Clone)]
struct ListenerConfig {
    /// The external port, after `port_maps` is applied.
    port: u16,
    tls: Option<Arc<ServerConfig>>,
    http2: bool,
    proxy_protocol: bool,
}

/// Shared objects that each worker gets at its start.
#[derive(Clone)]
struct WorkerArguments {
    options: Arc<ProxyOptions>,
    streams: Option<Arc<StreamOptions>>,
    names: SharedNameCache,
    live: Arc<LiveSnapshot>,
    counters: Arc<Counters>,
    traffic: Arc<Traffic>,
    shared: SharedResources,
    shutdown: watch::Receiver<Option<Duration>>,
    has_successor: watch::Receiver<bool>,
}

impl Proxy {
    /// Binds all listeners and starts the workers. Call it after the first snapshot is published: load balancers treat
    /// an open port as ready.
    pub fn start_with(
        options: ProxyOptions,
        extras: ProxyExtras,
        live: Arc<LiveSnapshot>,
        counters: Arc<Counters>,
        traffic: Arc<Traffic>,
        probe_sharing: Arc<ProbeSharing>,
    ) -> Result<Self> {
        let ProxyExtras {
            bodies,
            streams,
            warms_connections,
            ignores_cpu_lag,
            next_upstream,
            memory_loan,
            error_templates,
            header_screen,
            charset,
            reply_memory,
        } = extras;
        let (sockets, addresses) = bind_all(&options, streams.as_ref(), &live)?;
        let (shutdown, shutdown_receiver) = watch::channel(None);
        let has_successor = watch::Sender::new(false);
        let client_memory = ClientMemory::new(options.client_limits.memory_bytes, options.workers);
        let client_memory = Arc::new(client_memory.borrowing(memory_loan));
        reply_memory.take_from(&client_memory);
        let shared = SharedResources {
            client_memory,
            spool: Arc::new(Spool::new(bodies.spool_folder, bodies.spool_bytes_max)?),
            gzip: bodies.gzip.map(Arc::new),
            error_templates,
            charset,
            header_screen,
            retries: Arc::new(NodeRetries::new(next_upstream)),
            sheds_for_cpu: !ignores_cpu_lag,
            pools: NodePools {
                warms: warms_connections,
                workers: options.workers,
                live: Arc::clone(&live),
                traffic: Arc::clone(&traffic),
                ..NodePools::default()
            },
        };
        let arguments = WorkerArguments {
            options: Arc::new(options),
            streams: streams.map(Arc::new),
            names: SharedNameCache::default(),
            live,
            counters,
            traffic,
            shared,
            shutdown: shutdown_receiver,
            has_successor: has_successor.subscribe(),
        };
        let names = arguments.names.clone();
        let live = arguments.live.clone();
        let monitor =
            monitor::start(&arguments.options.upstream, names, live, probe_sharing, arguments.shutdown.clone())?;
        let started =
            sockets.into_iter().enumerate().map(|(number, sockets)| start_worker(number, sockets, arguments.clone()));
        let workers = started.collect::<Result<Vec<_>>>()?;
        let (workers, ready): (Vec<_>, Vec<_>) = workers.into_iter().unzip();
        for worker in ready {
            worker.recv().map_err(Error::other)??;
        }
        Ok(Self { addresses, shutdown, has_successor, workers, monitor })
    }

    /// Returns the listening addresses in the order of `ProxyOptions::listen`. Port 0 is replaced by the port that the
    /// system chose.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Lets each further response close its connection, so that no busy client is between two requests at `hand_over`.
    pub fn announce_successor(&self) {
        self.has_successor.send_replace(true);
    }

    /// Begins a drain that leaves new connections to a successor. Returns when the accepted ones have passed their plugins,
    /// or have had a moment for that. `drain` has to follow.
    pub async fn hand_over(&self, limit: Duration) {
        self.announce_successor();
        self.shutdown.send_replace(Some(limit));
        self.has_successor.closed().await;
    }

    /// Like `drain`, and closes all connections as soon as `cut` completes.
    pub async fn drain_until(self, limit: Duration, cut: impl Future<Output = ()>) {
        let shutdown = self.shutdown.clone();
        let mut drained = std::pin::pin!(self.drain(limit));
        tokio::select! {
            biased;
            () = &mut drained => return,
            () = cut => {}
        }
        shutdown.send_replace(Some(Duration::ZERO));
        drained.await;
    }

    /// Stops accepting connections, waits up to `limit` for exchanges in flight, and ends the workers.
    pub async fn drain(self, limit: Duration) {
        self.shutdown.send_replace(Some(limit));
        for worker in self.workers {
            let _ = worker.ended.await;
            if worker.handle.join().is_err() {
                tracing::error!("proxy worker thread panicked");
            }
        }
        if self.monitor.join().is_err() {
            tracing::error!("thread for the targets of upstreams panicked");
        }
    }
}

/// Returns the listening sockets of each worker, and the addresses that those for HTTP are bound to.
fn bind_all(
    options: &ProxyOptions,
    streams: Option<&StreamOptions>,
    live: &Arc<LiveSnapshot>,
) -> Result<(Vec<WorkerSockets>, Vec<SocketAddr>)> {
    let workers = options.workers.max(1);
    let mut by_worker: Vec<WorkerSockets> = (0..workers).map(|_| WorkerSockets::default()).collect();
    let mut addresses = Vec::new();
    for address in &options.listen {
        let sockets = bind::bind(address, workers)?;
        let bound = sockets.first().map_or(Ok(address.socket), TcpListener::local_addr)?;
        let config = listener_config(options, live, address, bound.port())?;
        for (number, socket) in sockets.into_iter().enumerate() {
            by_worker[number % workers].http.push((socket, config.clone()));
        }
        addresses.push(bound);
    }
    let protocols = streams.map_or(&[][..], |streams| &streams.application_protocols);
    for stream in streams.iter().flat_map(|streams| &streams.listen) {
        let sockets = StreamSocket::open(stream, workers)?;
        let bound = sockets.first().map_or(Ok(stream.address.socket), StreamSocket::local_addr)?;
        let config = listener_config(options, live, &stream.address, bound.port())?;
        let listener = StreamListener::new(config.port, config.tls, protocols, config.proxy_protocol);
        for (number, socket) in sockets.into_iter().enumerate() {
            by_worker[number % workers].streams.push((socket, listener.clone()));
        }
    }
    Ok((by_worker, addresses))
}

fn listener_config(
    options: &ProxyOptions,
    live: &Arc<LiveSnapshot>,
    address: &ListenAddress,
    port: u16,
) -> Result<ListenerConfig> {
    let mapped = options.port_maps.iter().find(|(_, listening)| *listening == port);
    let tls = match (address.ssl, &options.certificates) {
        (false, _) => None,
        (true, Some(certificates)) => {
            let selection = CertificateSelection::new(live.clone(), certificates.clone());
            Some(certificates.server_config_with(Arc::new(selection), address.http2)?)
        }
        (true, None) => {
            let message = format!("no certificate for TLS listener {}: set ssl_cert and ssl_cert_key", address.socket);
            return Err(Error::other(message));
        }
    };
    Ok(ListenerConfig {
        port: mapped.map_or(port, |(external, _)| *external),
        tls,
        http2: address.http2,
        proxy_protocol: address.proxy_protocol,
    })
}

/// Receives one value: whether the worker has started.
type StartResult = std::sync::mpsc::Receiver<Result<()>>;

fn start_worker(
    number: usize,
    sockets: WorkerSockets,
    arguments: WorkerArguments,
) -> Result<(WorkerThread, StartResult)> {
    let (start_sender, start_result) = std::sync::mpsc::sync_channel(1);
    let (end_sender, ended) = oneshot::channel();
    let handle = thread::Builder::new().name(format!("proxy-{number}")).spawn(move || {
        tidegate_lua::node::set_worker_number(number);
        match Builder::new_current_thread().enable_all().build_local(LocalOptions::default()) {
            Ok(runtime) => runtime.block_on(run_worker(sockets, arguments, start_sender)),
            Err(error) => drop(start_sender.send(Err(error))),
        }
        let _ = end_sender.send(());
    })?;
    Ok((WorkerThread { handle, ended }, start_result))
}

async fn run_worker(
    sockets: WorkerSockets,
    arguments: WorkerArguments,
    start_sender: std::sync::mpsc::SyncSender<Result<()>>,
) {
    let WorkerArguments { options, streams, names, live, counters, traffic, shared, mut shutdown, has_successor } =
        arguments;
    let worker = WorkerContext::new(options, names, &live, counters, traffic, shared).and_then(|context| {
        let worker = Rc::new(Worker::new(context));
        worker.follow_snapshots(&live);
        custom_plugins::start(&live);
        streams.map_or(Ok(()), |streams| worker.serve_streams(streams, sockets.streams))?;
        Ok(worker)
    });
    let start_result = worker.as_ref().map(|_| ()).map_err(|error| Error::new(error.kind(), error.to_string()));
    let (Ok(worker), Ok(())) = (worker, start_sender.send(start_result)) else { return };
    tokio::task::spawn_local(Rc::clone(&worker).hand_over(has_successor.clone(), live));
    tokio::task::spawn_local(Rc::clone(&worker).follow_drain_limit(shutdown.clone()));
    let draining = Rc::clone(&worker);
    let drain_limit = async move {
        // If the `Proxy` was dropped, the channel has no sender, and the time limit is 0.
        let limit = shutdown.wait_for(Option::is_some).await.ok().and_then(|limit| *limit).unwrap_or_default();
        // A busy worker may not have seen the announcement yet.
        if *has_successor.borrow() {
            draining.announce_successor();
        }
        limit
    };
    worker.run(listeners(sockets.http), drain_limit).await;
    tidegate_lua::stop_worker().await;
}

fn listeners(sockets: Vec<(TcpListener, ListenerConfig)>) -> Vec<(TcpListener, Rc<Listener>)> {
    let mut ports = Vec::from_iter(sockets.iter().map(|(socket, config)| (socket.local_addr().ok(), config.port)));
    // A worker can have several inherited sockets for one address.
    ports.dedup();
    let make = |(socket, config): (TcpListener, ListenerConfig)| {
        let listener = Listener {
            ip: socket.local_addr().ok().map(|local| local.ip()).filter(|ip| !ip.to_canonical().is_unspecified()),
            port: config.port,
            port_value: HeaderValue::from(config.port),
            port_position: ports.iter().take_while(|(_, port)| *port != config.port).count(),
            tls: config.tls.map(TlsAcceptor::from),
            http2: config.http2,
            proxy_protocol: config.proxy_protocol,
        };
        (socket, Rc::new(listener))
    };
    sockets.into_iter().map(make).collect()
}
