//! Executes HTTP, TCP and UDP calls for plugins. Plugins run on worker threads; their calls run as tasks on the node's
//! main runtime.
//!
//! At most `CALLS_MAX` calls to one server run at a time and `WAITING_MAX` wait; further ones fail at once. All servers
//! together have twice as many; see `shares`. Calls to cloud functions have a limit of their own.
//!
//! A call that needs a socket also waits for room in the budget of files. Idle connections
//! are pooled and reused for the same server, while its name has their address. Calls are repeated only after a failure
//! on a pooled connection, once and on a new connection: an HTTP call if nothing of it was sent, a `TcpCall` after any
//! failure.

mod call;
mod connect;
mod header_case;
mod http;
mod idle;
mod message;
mod send;
mod shares;
mod socket;
mod tunnel;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tidegate_core::http1::spelled_name::SpelledName;
use tidegate_core::listen::socket_budget::{CalledServer, SOCKETS, SocketUse};
use tidegate_core::plugin::tools::outbound::{HttpCall, HttpReply, Outbound, OutboundError, TcpCall, TcpSend, UdpSend};
use tidegate_proxy::reply_memory::ReplyMemory;
use tokio::runtime::Handle;
use tokio_util::task::AbortOnDropHandle;

use crate::node::outbound::connect::{CALLED, OutboundConnector};
use crate::node::outbound::http::PooledHttp;
use crate::node::outbound::idle::IdlePool;
use crate::node::outbound::send::PooledStream;
use crate::node::outbound::shares::ServerShares;

/// Maximum number of running calls to one server. Each occupies a socket and the memory for a request and a reply.
const CALLS_MAX: usize = 256;
/// As `CALLS_MAX`, for calls to cloud functions such as AWS Lambda. Clients wait for them, and some take minutes.
const FUNCTION_CALLS_MAX: usize = 1_024;
/// Maximum number of calls to one server that wait until others complete.
const WAITING_MAX: usize = 4_096;
/// Interval at which expired idle connections are closed. So a connection stays open for up to this time after it has
/// expired.
const SWEEP_PAUSE: Duration = Duration::from_secs(5);

/// The node's implementation of `Outbound`. Clones share the limits and the connection pools.
#[derive(Clone)]
pub struct NodeOutbound {
    runtime: Handle,
    shared: Arc<Shared>,
    /// Whether the calls go to cloud functions. Many functions have one host, so each counts as a server.
    calls_functions: bool,
    /// The extensions of HTTP requests, from which hyper takes the spelling of header names.
    header_case: Arc<::http::Extensions>,
    reply_memory: ReplyMemory,
}

/// The state that all clones of a `NodeOutbound` share.
struct Shared {
    /// One place per call that runs or waits.
    accepted: Arc<ServerShares>,
    /// One place per call that runs.
    running: Arc<ServerShares>,
    connector: Arc<OutboundConnector>,
    /// Idle connections for HTTP calls.
    http: IdlePool<PooledHttp>,
    /// Idle connections for all other calls over TCP and TLS.
    streams: IdlePool<PooledStream>,
}

impl NodeOutbound {
    /// Executes calls on the current runtime. `bundles` are PEM files with certificate authorities that are trusted in
    /// addition to the system's. If one cannot be read, every TLS call fails.
    pub fn new(bundles: Vec<PathBuf>) -> Self {
        Self::with_limits(Arc::new(OutboundConnector::new(bundles)), CALLS_MAX, WAITING_MAX)
    }

    /// Returns an executor for calls to cloud functions. It has limits and idle connections of its own, and trusts the
    /// same certificates.
    pub fn for_functions(&self) -> Self {
        let outbound = Self::with_limits(self.shared.connector.clone(), FUNCTION_CALLS_MAX, WAITING_MAX);
        Self { calls_functions: true, reply_memory: self.reply_memory.clone(), ..outbound }
    }

    /// Lets long replies to HTTP calls wait for their memory.
    pub(crate) fn reserving_in(self, reply_memory: ReplyMemory) -> Self {
        Self { reply_memory, ..self }
    }

    fn with_limits(connector: Arc<OutboundConnector>, calls_max: usize, waiting_max: usize) -> Self {
        let shared = Shared {
            accepted: ServerShares::new(calls_max + waiting_max),
            running: ServerShares::new(calls_max),
            connector,
            http: IdlePool::default(),
            streams: IdlePool::default(),
        };
        Self {
            runtime: Handle::current(),
            shared: Arc::new(shared),
            calls_functions: false,
            header_case: Arc::new(header_case::extensions_for(&[])),
            reply_memory: ReplyMemory::default(),
        }
    }

    /// Closes idle connections that have expired, or whose files are needed. Never returns.
    pub async fn close_idle(&self) {
        loop {
            tokio::time::sleep(SWEEP_PAUSE).await;
            self.shared.http.close_expired();
            self.shared.streams.close_expired();
            self.shared.make_room();
        }
    }

    /// Returns the server against whose limits an HTTP call counts.
    fn server_of(&self, call: &HttpCall) -> CalledServer {
        let function = if self.calls_functions { function_in(&call.target) } else { None };
        CalledServer::new((&call.remote.host, call.remote.port, function))
    }

    /// Runs `call` on the main runtime once the number of running calls is below the limit. Dropping the future
    /// aborts the call.
    fn run<T: Send + 'static, F>(
        &self,
        server: CalledServer,
        call: impl FnOnce(Arc<Shared>) -> F,
    ) -> BoxFuture<'static, Result<T, OutboundError>>
    where
        F: Future<Output = Result<T, OutboundError>> + Send + 'static,
    {
        let Some(accepted) = self.shared.accepted.take(server) else {
            return Box::pin(std::future::ready(Err(OutboundError::Busy)));
        };
        let shared = self.shared.clone();
        let call = call(self.shared.clone());
        let task = self.runtime.spawn(async move {
            let _running = accepted.wait_for_place_in(&shared.running).await;
            shared.make_room();
            CALLED.scope(server, call).await
        });
        let task = AbortOnDropHandle::new(task);
        // The task fails only if the runtime has shut down or the call panicked.
        Box::pin(async move { task.await.unwrap_or(Err(OutboundError::Stopped("the node stops"))) })
    }
}

impl Shared {
    /// Closes the idle connections if the budget of files has no room for another.
    fn make_room(&self) {
        if !SOCKETS.has_room(SocketUse::PluginCall) {
            self.http.close_all();
            self.streams.close_all();
        }
    }
}

impl Outbound for NodeOutbound {
    fn http(&self, call: HttpCall) -> BoxFuture<'static, Result<HttpReply, OutboundError>> {
        let header_case = self.header_case.as_ref().clone();
        let memory = self.reply_memory.clone();
        self.run(self.server_of(&call), |shared| async move {
            let (reply, _) = http::call(&shared.connector, &shared.http, &memory, call, header_case).await?;
            Ok(reply)
        })
    }

    fn http_spelled(
        &self,
        call: HttpCall,
        names: &[SpelledName],
    ) -> BoxFuture<'static, Result<(HttpReply, Vec<SpelledName>), OutboundError>> {
        let header_case = header_case::extensions_for(names);
        let memory = self.reply_memory.clone();
        self.run(self.server_of(&call), |shared| async move {
            let (reply, extensions) = http::call(&shared.connector, &shared.http, &memory, call, header_case).await?;
            let names =
                if reply.status.is_success() { Vec::new() } else { header_case::names_in(&reply.headers, extensions) };
            Ok((reply, names))
        })
    }

    fn with_spelling(&self, names: &[SpelledName]) -> Option<Arc<dyn Outbound>> {
        let header_case = Arc::new(header_case::extensions_for(names));
        Some(Arc::new(Self { header_case, ..self.clone() }))
    }

    fn tcp(&self, send: TcpSend) -> BoxFuture<'static, Result<(), OutboundError>> {
        let server = CalledServer::new((&send.remote.host, send.remote.port));
        self.run(server, |shared| async move { send::tcp(&shared.connector, &shared.streams, send).await })
    }

    fn call(&self, call: TcpCall) -> BoxFuture<'static, Result<Bytes, OutboundError>> {
        let server = CalledServer::new((&call.remote.host, call.remote.port));
        self.run(server, |shared| async move { call::call(&shared.connector, &shared.streams, call).await })
    }

    fn udp(&self, send: UdpSend) -> BoxFuture<'static, Result<(), OutboundError>> {
        let server = CalledServer::new((&send.host, send.port));
        self.run(server, |_| async move { send::udp(send).await })
    }
}

/// Returns the path of a request target, which names the cloud function.
fn function_in(target: &str) -> Option<&str> {
    target.split('?').next()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
