//! Starts the cluster layer with the node's settings, and connects it to the ledger.
//!
//! A node with `database = off` joins the cluster like any other but does not replicate its configuration: the
//! configuration files of different nodes have no common order.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tidegate_base::clock::unix_ms;
use tidegate_base::file_writer::FileWriter;
use tidegate_base::problems::ProblemBoard;
use tidegate_base::supervisor::Supervisor;
use tidegate_base::write_watch::HANG_TIME;
use tidegate_cluster::core::calls::CallTable;
use tidegate_cluster::core::databases::OwnDatabase;
use tidegate_cluster::core::replica_storage::{Adoption, ReplicaStorage};
use tidegate_cluster::core::single_node::SingleNodeCluster;
use tidegate_cluster::core::view::{Cluster, Member, MemberState, Reachability};
use tidegate_cluster::driver;
use tidegate_cluster::driver::escrow_handle::EscrowHandle;
use tidegate_cluster::driver::strict::{StandaloneEscrow, StrictOptions};
use tidegate_cluster::transport;
use tidegate_cluster::transport::Identity;
use tidegate_cluster::transport::auth::secret::ClusterSecret;
use tidegate_core::balancer::probe_sharing::ProbeSharing;
use tidegate_core::listen::resolver;
use tidegate_limits::counter::{Counters, ScanCursor};
use tidegate_limits::sync;
use tidegate_proto::frame::{EntityRecord, Hello, Span};
use tidegate_proto::{Revision, VersionVector};
use tidegate_snapshot::live::LiveSnapshot;
use tidegate_store::ledger::Ledger;
use tokio::sync::{broadcast, watch};
use tokio_util::sync::CancellationToken;

use crate::node::counts::CountWait;
use crate::node::join;
use crate::node::process::{build_id, identity};
use crate::node::strict::NodeEscrow;
use crate::settings::Settings;
use crate::settings::cluster::ClusterSettings;
use crate::settings::database::Database;
use crate::settings::listen::IpOrName;

/// Interval at which a node without a mesh removes expired counters, and number of counters checked each time.
const EXPIRE_INTERVAL: Duration = Duration::from_millis(100);
const EXPIRE_COUNTERS_MAX: usize = 1 << 13;
/// Maximum number of bytes per second for sending counter values, over all peers.
const COUNT_BYTES_PER_S: u64 = 1_000_000;
/// Time limit for resolving the host name in `cluster_advertise`, or that of a seed.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// The parts of the node that the cluster layer uses.
pub struct ClusterParts<'a> {
    pub ledger: &'a Arc<Ledger>,
    pub counters: &'a Arc<Counters>,
    pub live: &'a Arc<LiveSnapshot>,
    pub probe_sharing: &'a Arc<ProbeSharing>,
    pub calls: &'a CallTable,
    /// Cancelled when this node begins to drain; it still serves requests then.
    pub draining: &'a CancellationToken,
    pub supervisor: &'a Supervisor,
}

/// Joins the cluster, or starts a cluster of one node if `cluster_listen` is off.
pub async fn start(
    settings: &Settings,
    identity: Option<Identity>,
    node_id: &str,
    parts: &ClusterParts<'_>,
) -> Result<(Arc<dyn Cluster>, NodeEscrow), String> {
    let ClusterParts { ledger, counters, live, probe_sharing, calls, draining, supervisor } = *parts;
    let prefix = &settings.node.prefix;
    let failed = |name| move |error| format!("cannot write the file '{name}' in {}: {error}", prefix.display());
    let incarnation = identity::incarnation(prefix, unix_ms()).map_err(failed("incarnation"))?;
    identity::keep_incarnation(prefix, incarnation);
    let config = watch::Sender::new(None);
    let strict = StrictOptions { file: prefix.join("strict.json"), config: config.subscribe() };
    let (Some(listen), Some(identity)) = (settings.cluster.listen, identity) else {
        // Nodes with a mesh remove expired counters when they exchange counts.
        supervisor.spawn("expired counters", counters.clone(), |counters| Box::pin(expire_counters(counters)));
        let rights = StandaloneEscrow::new(node_id.to_owned(), incarnation, counters.clone(), &strict.file);
        supervisor.spawn("rights", (rights.clone(), strict), |(rights, options)| Box::pin(rights.run(options)));
        let cluster = single_node(settings, node_id, incarnation, ledger, counters);
        return Ok((Arc::new(cluster), NodeEscrow { handle: EscrowHandle::standalone(rights), config }));
    };
    let cluster_id = identity::cluster_id(prefix).map_err(failed("cluster_id"))?;
    let options = driver::DriverOptions {
        transport: transport::MeshOptions {
            listen,
            advertise: advertise(&settings.cluster, listen).await?,
            identity,
            endpoint_key: identity::endpoint_key(prefix).map_err(failed("endpoint_key"))?,
            hello: hello(settings, &cluster_id, node_id, incarnation),
            segmentation_offload: !settings.cluster.on_fly,
        },
        seeds: seeds(&settings.cluster, listen.port()),
        hostname: identity::hostname(),
        draining: draining.clone(),
        strict,
        counters: counters.clone(),
        live: live.clone(),
        probe_sharing: probe_sharing.clone(),
        queries: Arc::new(calls.clone()),
        limits: sync::SyncOptions { budget_per_s: COUNT_BYTES_PER_S, partition: sync::PartitionPolicy::Redistribute },
    };
    let (storage, spans) = storage(settings, ledger);
    let started = driver::spawn(options, storage, spans, supervisor);
    let (cluster, handle) = started.map_err(|error| format!("cannot start the cluster on {listen}: {error}"))?;
    let state = (cluster.clone(), prefix.clone(), cluster_id);
    supervisor.spawn("cluster id", state, |(cluster, prefix, id)| Box::pin(keep_cluster_id(&**cluster, prefix, id)));
    Ok((cluster, NodeEscrow { handle, config }))
}

/// Returns a future that ends when a new node may serve requests. `None` if the node need not wait for peers: it is not
/// connected to others, already has a configuration, has no seeds, or does not use the embedded store. `admitted` is
/// cancelled once the seeds do not keep the node out.
pub fn wait_for_configuration(
    settings: &Settings,
    ledger: &Ledger,
    cluster: &Arc<dyn Cluster>,
    admitted: CancellationToken,
) -> Option<impl Future<Output = ()> + Send + use<>> {
    let listen = settings.cluster.listen?;
    let is_new = matches!(settings.database, Database::Embedded) && ledger.vector().counts.is_empty();
    let seeds = seeds(&settings.cluster, listen.port());
    let waits = is_new && !seeds.is_empty();
    let cluster = cluster.clone();
    let timeout = settings.cluster.join_timeout;
    let started = std::time::Instant::now();
    waits.then_some(async move {
        admitted.cancelled().await;
        join::wait_for_configuration(&*cluster, &seeds, listen, timeout.saturating_sub(started.elapsed())).await;
    })
}

/// Returns where the node looks for peers with counts, and for how long. It has `waited` for the same peers already.
pub(super) fn count_wait(settings: &ClusterSettings, live: &LiveSnapshot, waited: Duration) -> CountWait {
    let seeds = settings.listen.map(|listen| seeds(settings, listen.port())).unwrap_or_default();
    // Concurrency slots need the peers too, and the key of the subject hash that comes with the counts.
    let has_limits =
        live.load().is_some_and(|snapshot| snapshot.limits.has_windows || snapshot.limits.has_shared_places);
    CountWait { seeds, listen: settings.listen, timeout: settings.join_timeout.saturating_sub(waited), has_limits }
}

/// Stores the id of the cluster whenever the node has adopted another one.
async fn keep_cluster_id(cluster: &dyn Cluster, prefix: &Path, stored: &mut String) {
    let writer = FileWriter::default();
    loop {
        *stored = cluster.next_cluster_id(stored).await;

        let prefix = prefix.to_owned();
        let id = stored.clone();
        let pending = writer.submit(prefix.join("cluster_id"), move || identity::store_cluster_id(&prefix, &id));
        let _ = pending.wait(HANG_TIME).await;
    }
}

/// Returns the keys or certificates with which this node proves that it belongs to the cluster. `None` without a mesh.
/// Deriving the keys of a secret is expensive, so this function is called once.
pub fn load_identity(settings: &ClusterSettings) -> Result<Option<Identity>, String> {
    let ClusterSettings { secret, secret_previous, cert, cert_key, ca_cert, .. } = settings;
    if settings.listen.is_none() {
        return Ok(None);
    }
    if let (Some(cert), Some(key), Some(authority)) = (cert, cert_key, ca_cert) {
        let cert = cert.clone();
        let key = key.clone();
        let authority = authority.clone();
        return Ok(Some(Identity::Files { cert, key, authority }));
    }
    let derive = |text: &String| ClusterSecret::derive(text).map_err(|error| error.to_string());
    let secret = secret.as_ref().ok_or("cluster_listen needs cluster_secret")?;
    let previous = secret_previous.as_ref().filter(|previous| *previous != secret).map(derive).transpose()?;
    Ok(Some(Identity::Secret { secret: derive(secret)?, previous }))
}

/// Returns the key with which the subjects of rate-limit counters are hashed, unless an older one is stored. Nodes of the
/// release 0.1.0 always use this one.
pub fn counter_key(identity: &Identity) -> Result<[u8; 16], String> {
    let key = transport::identity::counter_key(identity);
    key.map_err(|error| format!("cannot derive the key for counter names: {error}"))
}

/// Returns the cluster layer of a node that is not connected to others.
fn single_node(
    settings: &Settings,
    node_id: &str,
    incarnation: u64,
    ledger: &Arc<Ledger>,
    counters: &Arc<Counters>,
) -> SingleNodeCluster {
    let me = Member {
        node_id: node_id.to_owned(),
        region: settings.node.region.clone(),
        address: String::new(),
        state: MemberState::Alive,
        incarnation,
        version: build_id::version_with_build().to_owned(),
        revision: Revision::default(),
        digest: 0,
        rtt_ms: None,
        since_last_heard_ms: 0,
        reachable: Reachability::Direct,
        hostname: identity::hostname(),
        draining: false,
    };
    let ledger = ledger.clone();
    SingleNodeCluster::new(me, counters.clone(), move || ledger.vector(), unix_ms)
}

/// Removes expired counters at regular intervals.
async fn expire_counters(counters: &Counters) {
    let mut ticks = tokio::time::interval(EXPIRE_INTERVAL);
    let mut cursor = ScanCursor::default();
    loop {
        ticks.tick().await;
        counters.expire(&mut cursor, unix_ms(), EXPIRE_COUNTERS_MAX);
    }
}

/// Returns the data by which peers identify this node. The transport fills in the address.
fn hello(settings: &Settings, cluster_id: &str, node_id: &str, incarnation: u64) -> Hello {
    Hello {
        cluster_id: cluster_id.to_owned(),
        node_id: node_id.to_owned(),
        region: settings.node.region.clone(),
        incarnation,
        address: String::new(),
        version: build_id::version_with_build().to_owned(),
        oldest: tidegate_proto::frame::VERSION_OLDEST,
        newest: tidegate_proto::frame::VERSION,
        store: settings.database.name().to_owned(),
        extensions: Vec::new(),
    }
}

/// Returns the configured seeds as `HOST:PORT`. `port` is used for seeds without a port.
pub fn seeds(cluster: &ClusterSettings, port: u16) -> Vec<String> {
    let named = |(host, own): &(IpOrName, Option<u16>)| match host {
        IpOrName::Ip(ip) => SocketAddr::new(*ip, own.unwrap_or(port)).to_string(),
        IpOrName::Name(name) => format!("{name}:{}", own.unwrap_or(port)),
    };
    cluster.seeds.iter().map(named).collect()
}

/// Returns the address that peers connect to: `cluster_advertise`, else the listen address, else the local address of
/// the route to the first seed.
async fn advertise(cluster: &ClusterSettings, listen: SocketAddr) -> Result<SocketAddr, String> {
    match &cluster.advertise {
        Some((IpOrName::Ip(ip), port)) => Ok(SocketAddr::new(*ip, *port)),
        Some((IpOrName::Name(name), port)) => {
            resolve(name, *port).await.ok_or_else(|| format!("cluster_advertise: cannot resolve '{name}'"))
        }
        None if !listen.ip().is_unspecified() => Ok(listen),
        None => {
            let route_address = route_address(cluster, listen).await;
            if route_address.is_none() {
                tracing::warn!("cannot determine an address that peers can reach: set cluster_advertise");
            }
            Ok(SocketAddr::new(route_address.unwrap_or(Ipv4Addr::LOCALHOST.into()), listen.port()))
        }
    }
}

/// Returns the local address from which this machine would connect to the first seed that can be resolved. Sends no
/// packet.
async fn route_address(cluster: &ClusterSettings, listen: SocketAddr) -> Option<IpAddr> {
    for (host, port) in &cluster.seeds {
        let port = port.unwrap_or(listen.port());
        let seed = match host {
            IpOrName::Ip(ip) => Some(SocketAddr::new(*ip, port)),
            IpOrName::Name(name) => resolve(name, port).await,
        };
        let Some(seed) = seed else { continue };
        let any: SocketAddr = if seed.is_ipv4() { ([0; 4], 0).into() } else { ([0u16; 8], 0).into() };
        let local = UdpSocket::bind(any).and_then(|socket| socket.connect(seed).and_then(|()| socket.local_addr()));
        if let Ok(local) = local {
            return Some(local.ip());
        }
    }
    None
}

async fn resolve(name: &str, port: u16) -> Option<SocketAddr> {
    tokio::time::timeout(LOOKUP_TIMEOUT, resolver::addresses(name, port)).await.ok()?.ok()?.first().copied()
}

/// Receives the transactions that this node commits, to send them to peers.
type Spans = broadcast::Receiver<Arc<Span>>;

/// Returns the storage that the cluster layer replicates, and the channel with its new transactions.
fn storage(settings: &Settings, ledger: &Arc<Ledger>) -> (Arc<dyn ReplicaStorage>, Spans) {
    match settings.database {
        Database::Off(_) => (Arc::new(NothingToReplicate(ledger.problems().clone())), broadcast::channel(1).1),
        Database::Embedded | Database::Postgres(_) => (Arc::new(ReplicatedLedger(ledger.clone())), ledger.spans()),
    }
}

/// Replicates the entities of the ledger.
struct ReplicatedLedger(Arc<Ledger>);

/// Replicates nothing, for `database = off`.
struct NothingToReplicate(Arc<ProblemBoard>);

impl ReplicaStorage for ReplicatedLedger {
    fn vector(&self) -> VersionVector {
        self.0.vector()
    }

    fn apply(&self, spans: Vec<Span>) -> BoxFuture<'_, Result<VersionVector, String>> {
        Box::pin(async { self.0.apply_spans(spans).await.map_err(|error| error.to_string()) })
    }

    fn adopt(&self, vector: VersionVector, records: Vec<EntityRecord>) -> BoxFuture<'_, Result<VersionVector, String>> {
        Box::pin(async { self.0.adopt(vector, records).await.map_err(|error| error.to_string()) })
    }

    fn begin_adoption(&self) -> Option<Box<dyn Adoption>> {
        Some(self.0.begin_adoption())
    }

    fn compare_origins(&self, peer: &str, vector: &VersionVector) -> Option<String> {
        self.0.compare_origins(peer, vector)
    }

    fn renew_origin(&self, origin: String) -> BoxFuture<'_, Result<VersionVector, String>> {
        Box::pin(async move { self.0.renew_origin(&origin).await.map_err(|error| error.to_string()) })
    }

    fn forward(&self, span: Span) -> BoxFuture<'_, Result<VersionVector, String>> {
        Box::pin(async { self.0.forward_span(span).await.map_err(|error| error.to_string()) })
    }

    fn record_sender(&self, peer: &str, spans: &[Span]) {
        self.0.peers().record_sender(peer, spans);
    }

    fn update_peers(&self, clock_offset_ms: i64, has_one_version: bool) {
        self.0.peers().update(clock_offset_ms, has_one_version);
    }

    fn database(&self) -> Option<watch::Receiver<OwnDatabase>> {
        self.0.store().address().map(|_| self.0.database())
    }

    fn read_database(&self) -> BoxFuture<'_, bool> {
        Box::pin(async { self.0.catch_up().await.is_ok() })
    }

    fn set_shares_database(&self, peer: &str, shares: bool) {
        self.0.peers().set_shares_database(peer, shares);
    }

    fn problems(&self) -> Arc<ProblemBoard> {
        self.0.problems().clone()
    }

    fn records(&self, after: Option<(String, [u8; 16])>, size_max: usize) -> (Vec<EntityRecord>, bool) {
        self.0.records(after, size_max)
    }
}

impl ReplicaStorage for NothingToReplicate {
    fn vector(&self) -> VersionVector {
        VersionVector::default()
    }

    fn apply(&self, _: Vec<Span>) -> BoxFuture<'_, Result<VersionVector, String>> {
        Box::pin(async { Ok(VersionVector::default()) })
    }

    fn adopt(&self, _: VersionVector, _: Vec<EntityRecord>) -> BoxFuture<'_, Result<VersionVector, String>> {
        Box::pin(async { Ok(VersionVector::default()) })
    }

    fn problems(&self) -> Arc<ProblemBoard> {
        self.0.clone()
    }

    fn records(&self, _: Option<(String, [u8; 16])>, _: usize) -> (Vec<EntityRecord>, bool) {
        (Vec::new(), true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn advertised_address_is_reachable_by_peers() {
        let cluster = |advertise, seed: &str| ClusterSettings {
            listen: None,
            advertise,
            seeds: vec![(IpOrName::Ip(seed.parse().unwrap()), None)],
            join_timeout: Duration::ZERO,
            secret: None,
            secret_previous: None,
            cert: None,
            cert_key: None,
            ca_cert: None,
            on_fly: false,
        };
        let any = "0.0.0.0:8005".parse().unwrap();
        let address = Some((IpOrName::Ip("127.0.2.1".parse().unwrap()), 99));
        let found = |cluster, listen| async move { advertise(&cluster, listen).await.unwrap().to_string() };
        assert_eq!(found(cluster(address, "127.0.0.1"), any).await, "127.0.2.1:99");
        assert_eq!(found(cluster(None, "127.0.0.1"), any).await, "127.0.0.1:8005");
        assert_eq!(found(cluster(None, "127.0.0.1"), "127.0.3.1:7".parse().unwrap()).await, "127.0.3.1:7");
        assert_eq!(seeds(&cluster(None, "fdaa::3"), 8005), ["[fdaa::3]:8005"]);
    }
}
