//! State that all tasks of the transport share.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};

use arc_swap::ArcSwap;
use quinn::Endpoint;
use tidegate_base::lock::Lock;
use tidegate_proto::close::CloseReason;
use tidegate_proto::frame::{Frame, Hello};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::core::replica_storage::ReplicaStorage;
use crate::core::routes::RouteTable;
use crate::core::view::QueryResponder;
use crate::transport::aliases::AddressAliases;
use crate::transport::auth::identity::Identity;
use crate::transport::connections::{ConnectionTable, PeerLink};
use crate::transport::dials::PendingDials;
use crate::transport::endpoint;
use crate::transport::endpoint::QuicConfigs;
use crate::transport::events::EventSenders;
use crate::transport::metrics::MeshMetrics;
use crate::transport::options::MeshOptions;
use crate::transport::refusals::RecentRefusals;

/// Maximum number of incoming connections whose handshake is not complete. Further ones are ignored.
const HANDSHAKES_MAX: usize = 256;
/// Number of handshakes of incoming connections that run at the same time. The others wait, because
/// simultaneous handshakes slow each other down.
const HANDSHAKE_TURNS: usize = 64;
/// Maximum number of peers that receive the full configuration from this node at the same time.
const TRANSFERS_MAX: usize = 2;

/// Shared state of the transport.
pub struct MeshState {
    pub endpoint: Endpoint,
    /// Current certificates and QUIC configurations; replaced when the certificate files change.
    pub configs: ArcSwap<QuicConfigs>,
    /// `Hello` of this node.
    pub hello: Hello,
    pub segmentation_offload: bool,
    /// Source of the configuration that peers fetch.
    pub storage: Arc<dyn ReplicaStorage>,
    /// Answers the queries of peers.
    pub queries: Arc<dyn QueryResponder>,
    /// Routes to the peers without a direct link.
    pub routes: ArcSwap<RouteTable>,
    pub events: EventSenders,
    pub metrics: MeshMetrics,
    pub refusals: RecentRefusals,
    pub aliases: AddressAliases,
    /// Permits for transfers of the full configuration to peers.
    pub transfer_permits: Arc<Semaphore>,
    pub tasks: TaskTracker,
    /// Cancelled when the transport stops.
    pub stop: CancellationToken,
    /// Permits for incoming connections until their handshake is complete.
    pub incoming_places: Arc<Semaphore>,
    /// Permits for the handshakes that run now.
    pub handshake_turns: Semaphore,
    table: Mutex<ConnectionTable>,
    dials: Mutex<PendingDials>,
    /// Addresses of this node, which it does not dial.
    pub own_addresses: [SocketAddr; 2],
}

impl MeshState {
    /// Loads the certificates and binds the endpoint. Fails if the options do not form a valid `Hello`.
    pub fn bind(
        options: MeshOptions,
        storage: Arc<dyn ReplicaStorage>,
        queries: Arc<dyn QueryResponder>,
        events: EventSenders,
    ) -> io::Result<Arc<Self>> {
        let MeshOptions { listen, advertise, identity, endpoint_key, mut hello, segmentation_offload } = options;
        let configs = QuicConfigs::load(&identity, &hello.node_id, segmentation_offload)?;
        let endpoint = endpoint::bind(listen, &configs, &endpoint_key)?;
        let listen = endpoint.local_addr()?;
        let port = if advertise.port() == 0 { listen.port() } else { advertise.port() };
        let advertise = SocketAddr::new(advertise.ip(), port);
        if let (Identity::Files { .. }, Some(id)) = (&identity, configs.credentials.cluster_ids.first()) {
            hello.cluster_id.clone_from(id);
        }
        hello.address = advertise.to_string();
        hello.oldest = tidegate_proto::frame::VERSION_OLDEST;
        hello.newest = tidegate_proto::frame::VERSION;
        let encoded = Frame::Hello(hello.clone()).encode(hello.newest);
        encoded.map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error.to_string()))?;
        Ok(Arc::new(Self {
            endpoint,
            configs: ArcSwap::from_pointee(configs),
            hello,
            segmentation_offload,
            storage,
            queries,
            routes: ArcSwap::default(),
            events,
            metrics: MeshMetrics::new(),
            refusals: RecentRefusals::new(),
            aliases: AddressAliases::default(),
            transfer_permits: Arc::new(Semaphore::new(TRANSFERS_MAX)),
            tasks: TaskTracker::new(),
            stop: CancellationToken::new(),
            incoming_places: Arc::new(Semaphore::new(HANDSHAKES_MAX)),
            handshake_turns: Semaphore::new(HANDSHAKE_TURNS),
            table: Mutex::default(),
            dials: Mutex::default(),
            own_addresses: [listen, advertise],
        }))
    }

    pub fn table(&self) -> MutexGuard<'_, ConnectionTable> {
        self.table.locked()
    }

    pub fn dials(&self) -> MutexGuard<'_, PendingDials> {
        self.dials.locked()
    }

    /// Closes a connection because its peer violated the protocol. `reason` becomes a label in the metrics.
    pub fn close_for_violation(&self, link: &PeerLink, close: CloseReason, reason: &'static str) {
        if link.is_open() {
            self.metrics.count_violation(reason);
            tracing::warn!(peer = link.hello.node_id, reason, "connection closed: peer violated the protocol");
            link.close(close, reason);
        }
    }
}
