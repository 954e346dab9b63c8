//! Sends and receives frames between the nodes of a cluster, over QUIC with mutual TLS.
//!
//! A node has one endpoint, which both dials and accepts connections, and one connection to each peer. A peer is
//! identified by its certificate and its `Hello` frame, never by its address. Clients that do not know the cluster's
//! secret learn nothing from which it could be guessed (`proof`). All queues are bounded. `proto/README.md`
//! specifies the protocol.

mod aliases;
mod answer;
pub mod auth;
mod channels;
mod connection_lifecycle;
mod connections;
mod dial_window;
mod dials;
mod endpoint;
mod events;
mod framing;
mod handshake;
mod inbound;
mod liveness;
mod metrics;
mod multicast;
mod options;
mod outbox;
mod proof;
mod queries;
mod refusals;
mod reload;
mod requests;
mod runtime;
mod state;
mod transfers;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quinn::VarInt;
use tidegate_base::supervisor::Supervisor;
use tidegate_proto::call::{CallError, Topic};
use tidegate_proto::close::CloseReason;
use tidegate_proto::frame::{Chunk, Counts, Fetch, Frame, Hello, Query};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::core::refusal::HandshakeRefusal;
use crate::core::replica_storage::ReplicaStorage;
use crate::core::routes::RouteTable;
use crate::core::view::{ClusterStats, QueryResponder};
use crate::transport::queries::CallLimits;
use crate::transport::state::MeshState;

pub use crate::transport::auth::identity::Identity;
pub use crate::transport::events::{EventSenders, MeshEvent};
pub use crate::transport::options::MeshOptions;

// Paths of earlier releases.
#[doc(hidden)]
pub use crate::transport::auth::{identity, secret};

/// Maximum time for each of the two steps of `Mesh::close`: sending the queued frames, and closing the connections.
const CLOSE_STEP_TIMEOUT: Duration = Duration::from_secs(1);
/// Time that `Mesh::close_for_successor` allows for passing the queued frames to the kernel.
const SEND_TIME: Duration = Duration::from_millis(20);

/// Handle to the QUIC endpoint and the connections to all peers.
#[derive(Clone)]
pub struct Mesh {
    state: Arc<MeshState>,
}

impl Mesh {
    /// Binds the endpoint and starts accepting connections. Peers that send a `Fetch` receive the configuration in
    /// `storage`, and `queries` answers their queries.
    pub fn start(
        options: MeshOptions,
        storage: Arc<dyn ReplicaStorage>,
        queries: Arc<dyn QueryResponder>,
        events: EventSenders,
    ) -> io::Result<Self> {
        Self::start_supervised(options, storage, queries, events, &Supervisor::new(Arc::default()))
    }

    pub(crate) fn start_supervised(
        options: MeshOptions,
        storage: Arc<dyn ReplicaStorage>,
        queries: Arc<dyn QueryResponder>,
        events: EventSenders,
        supervisor: &Supervisor,
    ) -> io::Result<Self> {
        let identity = options.identity.clone();
        let state = MeshState::bind(options, storage, queries, events)?;
        supervisor.spawn("connections of peers", state.clone(), |state| {
            Box::pin(state.tasks.track_future(connection_lifecycle::accept(state.clone())))
        });
        supervisor.spawn("cluster certificates", (state.clone(), identity), |(state, identity)| {
            Box::pin(state.tasks.track_future(reload::reload_changed(state, identity)))
        });
        Ok(Self { state })
    }

    /// Returns the `Hello` of this node.
    pub fn hello(&self) -> &Hello {
        &self.state.hello
    }

    /// Returns the address that the endpoint is bound to.
    pub fn listen(&self) -> io::Result<SocketAddr> {
        self.state.endpoint.local_addr()
    }

    /// Starts to connect to the node at `address`, without waiting for the result. Does nothing if a connection exists
    /// or if enough attempts are running.
    pub fn dial(&self, address: SocketAddr) {
        connection_lifecycle::dial(&self.state, address);
    }

    /// Returns the number of nodes that should be dialled now. More handshakes at the same time would slow each other
    /// down.
    pub fn dial_vacancies(&self) -> usize {
        self.state.dials().vacancies(Instant::now())
    }

    /// Whether another node has begun to connect to this one, and its connection may not have been reported yet.
    pub(crate) fn is_accepting(&self) -> bool {
        self.state.dials().is_accepting(Instant::now())
    }

    /// Returns the addresses at which this node's attempts to connect are refused, the oldest first.
    pub(crate) fn refusals(&self) -> Vec<HandshakeRefusal> {
        self.state.refusals.of_dials()
    }

    /// Returns the id of the node that has `address` beside its advertised one, as far as handshakes have shown.
    pub(crate) fn node_at(&self, address: SocketAddr) -> Option<String> {
        if self.state.own_addresses.contains(&address) {
            return Some(self.state.hello.node_id.clone());
        }
        self.state.aliases.node_at(address)
    }

    /// Queues a frame for `peer`. Returns `false` if there is no connection or if the queue for this kind of frame is
    /// full.
    pub fn send(&self, peer: &str, frame: &Frame) -> bool {
        let link = self.state.table().link(peer);
        link.is_some_and(|link| channels::queue(&self.state, &link, frame))
    }

    /// Queues a frame for all peers. Peers whose queue for this kind of frame is full miss it.
    pub fn broadcast(&self, frame: &Frame) {
        let links: Vec<_> = self.state.table().open_links().cloned().collect();
        for link in links {
            channels::queue(&self.state, &link, frame);
        }
    }

    /// Sends counts to several peers; urgent counts as datagrams, where the connection supports them. Returns the peers
    /// whose queue is full. They have missed counts and need all slots again later.
    pub fn send_counts(&self, peers: &[String], counts: &Counts, urgent: bool) -> Vec<String> {
        multicast::send_counts(&self.state, peers, counts, urgent)
    }

    /// Requests the full configuration from `peer`. The receiver gets the chunks in order, up to the one marked `last`.
    /// It closes earlier if the peer is busy or the connection breaks; the transfer can then be resumed with another
    /// peer.
    pub fn fetch(&self, peer: &str, fetch: Fetch) -> mpsc::Receiver<Chunk> {
        let link = self.state.table().link(peer);
        link.map_or_else(|| mpsc::channel(1).1, |link| transfers::fetch(&self.state, link, fetch))
    }

    /// Returns the routes to the peers without a direct link.
    pub(crate) fn routes(&self) -> Arc<RouteTable> {
        self.state.routes.load_full()
    }

    pub(crate) fn set_routes(&self, routes: RouteTable) {
        self.state.routes.store(Arc::new(routes));
    }

    /// Sends a call, through other members if the peer has a route. The receiver gets the reports, and then the error unless
    /// the answer is complete. Dropping it cancels the call. `None` if there is no link or route to the peer.
    pub(crate) fn call(
        &self,
        peer: &str,
        topic: &Topic,
        arguments: Vec<u8>,
    ) -> Option<mpsc::Receiver<Result<Vec<u8>, CallError>>> {
        let routes = self.routes();
        let hop = routes.first_hop(peer);
        let link = self.state.table().link(&hop.neighbour)?;

        let route_rtt = routes.0.get(peer).map(|route| Duration::from_millis(route.rtt_ms.into()));
        let limits = CallLimits::of(topic.extent, route_rtt.unwrap_or_default().max(link.connection.rtt()));
        let query = Query { topic: topic.name.to_owned(), arguments, extensions: hop.extensions };
        Some(queries::ask(&self.state, link, query, limits, Some))
    }

    /// Sends `query_peer` to all connected peers. Returns the node id of each, with its answer.
    #[doc(hidden)]
    pub fn query(&self, query: &Query) -> Vec<(String, mpsc::Receiver<Vec<u8>>)> {
        let peers: Vec<_> = self.state.table().links_in_use().map(|link| link.hello.node_id.clone()).collect();
        peers.into_iter().filter_map(|peer| self.query_peer(&peer, query.clone()).map(|parts| (peer, parts))).collect()
    }

    /// Like `call`, without a relay, a time limit or errors.
    #[doc(hidden)]
    pub fn query_peer(&self, peer: &str, query: Query) -> Option<mpsc::Receiver<Vec<u8>>> {
        let link = self.state.table().link(peer)?;
        Some(queries::ask(&self.state, link, query, CallLimits::UNTIMED, Result::ok))
    }

    /// Returns the round-trip time of the connection to `peer`, as measured by QUIC.
    pub fn rtt(&self, peer: &str) -> Option<Duration> {
        self.state.table().link(peer).map(|link| link.connection.rtt())
    }

    /// Returns the shortest round-trip time that QUIC has measured on the connection to `peer`.
    pub(crate) fn shortest_rtt(&self, peer: &str) -> Option<Duration> {
        self.state.table().link(peer).map(|link| link.connection.min_rtt())
    }

    /// Closes the connection to a peer that violated the protocol. `reason` becomes a label in the metrics.
    pub fn disconnect(&self, peer: &str, reason: &'static str) {
        let link = self.state.table().link(peer);
        if let Some(link) = link {
            self.state.close_for_violation(&link, CloseReason::Misbehaved, reason);
        }
    }

    /// Closes the connection to a process that has ended without closing it.
    pub(crate) fn abandon(&self, peer: &str) {
        let link = self.state.table().link(peer);
        if let Some(link) = link {
            link.close(CloseReason::Stopping, "the peer restarts");
        }
    }

    /// Counts frames or parts of frames that were ignored because they violate the protocol, although the peer stays
    /// connected. `reason` becomes a label in the metrics.
    pub fn count_violation(&self, reason: &'static str) {
        self.state.metrics.count_violation(reason);
    }

    /// Returns the statistics of the transport. The other fields are 0.
    pub fn stats(&self) -> ClusterStats {
        let table = self.state.table();
        self.state.metrics.stats(table.open_links().map(|link| link.connection.stats()))
    }

    /// Sends all queued frames, then closes all connections. Takes at most two seconds.
    pub async fn close(&self) {
        self.flush(CLOSE_STEP_TIMEOUT).await;
        self.close_endpoint();
        let _ = timeout(CLOSE_STEP_TIMEOUT, self.state.endpoint.wait_idle()).await;
        self.release_socket();
    }

    /// Like `close`, but frees the socket without waiting for a distant peer. A lost frame is then not sent again.
    pub(crate) async fn close_for_successor(&self) {
        self.flush(SEND_TIME).await;
        // First, because a peer that receives the end of a connection may drop its last frames.
        self.release_socket();
        self.close_endpoint();
    }

    /// Waits until the peers have acknowledged all queued frames, at most for `limit`. Later frames are dropped.
    async fn flush(&self, limit: Duration) {
        let state = &self.state;
        state.stop.cancel();
        state.table().open_links().for_each(|link| link.outbox.finish());
        state.tasks.close();
        let _ = timeout(limit, state.tasks.wait()).await;
    }

    fn close_endpoint(&self) {
        let reason = CloseReason::Stopping;
        self.state.endpoint.close(VarInt::from_u32(reason.code()), reason.name().as_bytes());
    }

    fn release_socket(&self) {
        if let Err(error) = endpoint::release(&self.state.endpoint) {
            tracing::warn!(%error, "cannot release the socket of cluster_listen");
        }
    }
}
