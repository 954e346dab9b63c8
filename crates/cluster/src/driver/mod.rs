//! Runs the state machines of `cluster::core` with the transport, the storage and the clock.
//!
//! `spawn` starts two tasks: `ClusterTask` for membership and replication, and `LimitSyncTask` for rate limits.
//! `ClusterHandle` gives the rest of the program access to their state.

mod announced_vector;
mod cluster_task;
mod config_transfer;
mod database_watch;
pub mod escrow_handle;
mod handle;
mod lease_file;
mod limit_sync;
mod limit_sync_task;
mod peer_positions;
mod storage_queue;
pub mod strict;
mod target_health;

#[cfg(test)]
mod one_upstream;
#[cfg(test)]
mod tests;

#[doc(hidden)]
pub use crate::driver::escrow_handle as rights_handle;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tidegate_base::supervisor::Supervisor;
use tidegate_core::balancer::probe_sharing::ProbeSharing;
use tidegate_core::serving::ServedConfig;
use tidegate_limits::counter::Counters;
use tidegate_limits::sync;
use tidegate_proto::frame::Span;
use tokio::sync::{broadcast, mpsc};
use tokio_util::sync::CancellationToken;

use crate::core::clock_sync::ClockSync;
use crate::core::databases::add_address;
use crate::core::members::Members;
use crate::core::replica::Replica;
use crate::core::replica_storage::ReplicaStorage;
use crate::core::routes::announce_routing;
use crate::core::view::{Cluster, HOSTNAME, QueryResponder};
use crate::driver::announced_vector::AnnouncedVector;
use crate::driver::cluster_task::{ClusterTask, ClusterTaskInputs};
use crate::driver::config_transfer::ConfigTransfers;
use crate::driver::database_watch::DatabaseWatch;
use crate::driver::escrow_handle::EscrowHandle;
use crate::driver::handle::{ClusterHandle, ClusterState, ShutdownSenders};
use crate::driver::limit_sync::LimitSync;
use crate::driver::peer_positions::PeerPositions;
use crate::driver::storage_queue::StorageQueue;
use crate::driver::target_health::HealthExchange;
use crate::membership::Membership;
use crate::membership::seeds::Seeds;
use crate::transport;
use crate::transport::{EventSenders, Mesh};

#[cfg(feature = "snapshot")]
#[doc(hidden)]
pub use crate::compat::start::{ClusterOptions, start, start_with_rights};

/// Maximum number of events from the transport that wait for `ClusterTask`. At the bound, the transport stops reading
/// from peers.
const EVENTS_MAX: usize = 1024;
/// Maximum number of events that wait for `LimitSyncTask`. Smaller, because counts are soon outdated.
const LIMIT_EVENTS_MAX: usize = 128;
/// Maximum number of membership reports that wait for `ClusterTask`. At the bound, the next report waits.
const HINTS_MAX: usize = 4;

/// Options of the cluster layer.
pub struct DriverOptions<Live> {
    pub transport: transport::MeshOptions,
    /// Addresses of the first peers, `HOST:PORT`. Host names are resolved repeatedly, and all their addresses are used.
    pub seeds: Vec<String>,
    pub hostname: String,
    /// Rate-limit counters of this node.
    pub counters: Arc<Counters>,
    /// Options for the exchange of counts with peers.
    pub limits: sync::SyncOptions,
    pub strict: strict::StrictOptions,
    /// The revision that heartbeats announce, and the upstreams whose health is exchanged with peers.
    pub live: Arc<Live>,
    /// Health checks that the nodes of a region share.
    pub probe_sharing: Arc<ProbeSharing>,
    /// Answers the queries of peers.
    pub queries: Arc<dyn QueryResponder>,
    /// Cancelled when this node shuts down and takes no new traffic; heartbeats then report that to peers.
    pub draining: CancellationToken,
}

/// Starts the transport and all tasks of the cluster layer. Also returns the permits of strict limits.
///
/// `spans` receives the transactions that this node committed or read from its store.
pub fn spawn(
    options: DriverOptions<impl ServedConfig>,
    storage: Arc<dyn ReplicaStorage>,
    spans: broadcast::Receiver<Arc<Span>>,
    supervisor: &Supervisor,
) -> std::io::Result<(Arc<dyn Cluster>, EscrowHandle)> {
    let DriverOptions {
        mut transport,
        seeds,
        hostname,
        draining,
        counters,
        limits,
        strict,
        live,
        probe_sharing,
        queries,
    } = options;
    let advertise = transport.advertise;
    let listen = transport.listen;
    transport.hello.extensions.push((HOSTNAME, hostname.into_bytes()));
    if let Some(own) = storage.database() {
        add_address(own.borrow().address, &mut transport.hello.extensions);
    }
    announce_routing(&mut transport.hello.extensions);
    let (database, databases) = storage.database().map(DatabaseWatch::new).unzip();
    let (event_sender, events) = mpsc::channel(EVENTS_MAX);
    let (limit_event_sender, limit_events) = mpsc::channel(LIMIT_EVENTS_MAX);
    let senders = EventSenders { cluster: event_sender, limits: limit_event_sender };
    let mesh = Mesh::start_supervised(transport, storage.clone(), queries, senders, supervisor)?;

    let vector = storage.vector();
    let me = mesh.hello().clone();
    let state = ClusterState {
        members: Members::new(&me, vector.clone()),
        seed_count: seeds.len(),
        positions: PeerPositions::new(&me.node_id, me.store == "postgres"),
        clock: ClockSync::default(),
        databases,
    };
    let limit_sync = {
        let me = sync::SyncIdentity { node_id: me.node_id.clone(), incarnation: me.incarnation };
        Arc::new(LimitSync::new(me, counters, limits, &strict.file))
    };
    let (leave_sender, leave) = mpsc::channel(1);
    let (drain_sender, drain) = mpsc::channel(1);
    let shutdown = ShutdownSenders { leave: leave_sender, drain: drain_sender };
    let handle = Arc::new(ClusterHandle::new(state, mesh.clone(), limit_sync, storage.problems(), shutdown));

    let (hint_sender, hints) = mpsc::channel(HINTS_MAX);
    let supervisor = supervisor.child();
    let facts = handle.facts.clone();
    let membership = Membership::start_with_facts(me.clone(), advertise, mesh, hint_sender, facts, &supervisor);
    let (storage_queue, stored) = StorageQueue::start(storage.clone(), &supervisor);
    let (transfer_sender, transfers) = mpsc::channel(1);
    let (seed_address_sender, seed_addresses) = mpsc::channel(1);
    let state = (handle.limit_sync.clone(), strict.file.clone());
    supervisor.spawn("leases", state, |(limit_sync, file)| Box::pin(limit_sync.keep_leases(file)));
    let task = limit_sync_task::LimitSyncTask::new(handle.clone(), strict);
    let inputs = limit_sync_task::LimitSyncInputs { events: limit_events, drain };
    supervisor.spawn("limit sync", (task, inputs), |(task, inputs)| Box::pin(task.run(inputs)));
    let task = ClusterTask {
        store: me.store,
        replica: Replica::new(vector.clone()),
        handle: handle.clone(),
        storage,
        spans,
        storage_queue,
        database,
        membership,
        seeds: Seeds::new(seeds, BTreeSet::from([advertise, listen])),
        transfers: ConfigTransfers::new(transfer_sender),
        seed_addresses: seed_address_sender,
        draining,
        announced: AnnouncedVector::new(live.clone(), vector),
        connected: BTreeSet::new(),
        last_tick: Duration::ZERO,
        next_tick: Duration::ZERO,
        next_heartbeat: Duration::ZERO,
        health_exchange: HealthExchange::new(live, probe_sharing),
        contested_origin: None,
        next_future_log: Duration::ZERO,
        members_digest: 0,
    };
    let inputs = ClusterTaskInputs { events, hints, stored, transfers, seed_addresses, leave };
    supervisor.spawn("cluster", (task, inputs, supervisor.clone()), |(task, inputs, supervisor)| {
        Box::pin(async {
            task.run(inputs).await;
            supervisor.stop();
        })
    });
    let rights = EscrowHandle::of_cluster(handle.limit_sync.clone());
    Ok((handle, rights))
}
