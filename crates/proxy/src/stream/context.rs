//! State that the streams of one worker share.

use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use tidegate_core::listen::log_interval::LogInterval;

use crate::client::accept::HandshakePermits;
use crate::exchange::connection::context::WorkerContext;
use crate::relay::pipe::PipePool;
use crate::stream::options::StreamOptions;
use crate::upstream::dial::StreamTls;

/// Maximum number of pipes of a worker. Only streams whose receiver is slow hold one for longer than a system call.
const PIPES_MAX: usize = 16;
/// A worker has at most one pipe for this many client connections, so that pipes fit into the reserved file descriptors.
const CONNECTIONS_PER_PIPE: usize = 64;

/// Shared state of the streams of one worker.
pub(crate) struct StreamContext {
    pub(super) worker: Rc<WorkerContext>,
    pub(super) options: Arc<StreamOptions>,
    pub(super) handshakes: HandshakePermits,
    pub(super) upstream_tls: StreamTls,
    pub(super) pipes: PipePool,
    /// Number of further streams that may become exempt from being closed for new connections. It leaves a quarter of
    /// the worker's connections, so that open streams cannot lock out all other clients.
    pub(super) exemptions_left: Cell<usize>,
    /// Maximum number of sessions of each UDP listener. Together they get half of the worker's connections.
    pub(super) udp_sessions_max: usize,
    /// Limits the warnings about streams that the configuration has no destination for.
    pub(super) report_unrouted: LogInterval,
}

impl StreamContext {
    pub(crate) fn new(
        worker: Rc<WorkerContext>,
        options: Arc<StreamOptions>,
        handshakes: HandshakePermits,
    ) -> io::Result<Self> {
        let connections = worker.open_connections.capacity();
        let udp_listeners = options.listen.iter().filter(|listener| listener.is_udp).count();
        Ok(Self {
            upstream_tls: StreamTls::new(&options.trusted_certificates, &options.upstream_tls)?,
            pipes: PipePool::new((connections / CONNECTIONS_PER_PIPE).min(PIPES_MAX)),
            exemptions_left: Cell::new(connections - connections.div_ceil(4)),
            udp_sessions_max: (connections / 2 / udp_listeners.max(1)).max(1),
            report_unrouted: LogInterval::default(),
            worker,
            options,
            handshakes,
        })
    }
}
