//! Tasks that dial, accept and run connections.
//!
//! Many nodes that start together on a slow machine never form a cluster if they begin all handshakes at once, give up
//! the slow ones, and begin again. The following rules bound that work:
//!
//! 1. The work in progress is bounded. A node runs a few handshakes as the dialer (`DialWindow`), fewer if they are
//!    slow, and a fixed number as the acceptor (`HANDSHAKE_TURNS`). Others wait in order.
//! 2. Finished work is kept. Of two nodes that discover each other, the one with the smaller id dials first
//!    (`PeerTable`). After a lost connection both dial, but not while a handshake of the other one runs. At most one
//!    attempt per address continues after the first answer of the peer.
//! 3. Slow is not unreachable. Only attempts without any answer are given up early.
//!    After the answer, only silence ends a handshake.
//! 4. Patience grows under load. While many attempts get no answer, a node starts fewer of them and waits longer for
//!    each (`PendingDials`), because an answer that comes too late has cost both nodes a handshake.
//!
//! So the cluster converges: the work per second is bounded, stalled handshakes end after a time limit, and every
//! finished handshake lowers the number of missing connections. Missing connections cause only a constant number of
//! additional heartbeats (`Members::check_peers`).

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quinn::{Connection, ConnectionError, Incoming, RecvStream, SendStream};
use tidegate_proto::close::CloseReason;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::core::refusal::{HandshakeRefusal, RefusalCause};
use crate::transport::channels;
use crate::transport::connections::PeerLink;
use crate::transport::endpoint;
use crate::transport::events::MeshEvent;
use crate::transport::handshake;
use crate::transport::handshake::{HandshakeResult, refuse};
use crate::transport::inbound;
use crate::transport::refusals::canonical;
use crate::transport::state::MeshState;

/// Maximum time for which an incoming connection waits for its turn. The dialer would soon give up.
const TURN_TIMEOUT: Duration = Duration::from_secs(6);
/// Maximum duration of a turn. Then the next handshake starts, and the slow one continues beside it. So clients that
/// stop during the handshake do not block others.
const TURN_MAX: Duration = Duration::from_millis(500);
/// Time for which a replaced or remotely closed connection is still read, to receive the frames in flight.
const LINGER_TIME: Duration = Duration::from_secs(1);

/// Starts to connect to `address`. Does nothing if the address is this node's, a connection exists, an incoming
/// handshake from the address is running, or enough attempts are running.
pub fn dial(mesh: &Arc<MeshState>, address: SocketAddr) {
    let started = Instant::now();
    if mesh.stop.is_cancelled() || mesh.own_addresses.contains(&address) || mesh.table().is_connected_to(address) {
        return;
    }
    if !mesh.dials().begin(address, started) {
        return;
    }
    let mesh = mesh.clone();
    mesh.tasks.clone().spawn(async move {
        tokio::select! {
            () = connect(&mesh, address, started) => {}
            () = mesh.stop.cancelled() => {}
        }
        mesh.dials().end(address, started, Instant::now());
    });
}

/// Accepts connections until the transport stops.
pub async fn accept(mesh: Arc<MeshState>) {
    loop {
        let incoming = tokio::select! {
            incoming = mesh.endpoint.accept() => incoming,
            () = mesh.stop.cancelled() => None,
        };
        let Some(incoming) = incoming else { return };
        accept_incoming(&mesh, incoming);
    }
}

/// Starts the handshake of an incoming connection. Clients first have to prove their address with a QUIC Retry packet,
/// which is smaller than their own packet. So nobody can direct the node's larger answers, or its retransmissions, at a
/// spoofed address. Without Retry, quinn may exceed QUIC's limit on such answers, three times the received bytes, by
/// one datagram. The price is one round trip per connection.
fn accept_incoming(mesh: &Arc<MeshState>, incoming: Incoming) {
    if !incoming.remote_address_validated() && incoming.may_retry() {
        mesh.dials().expect_accept(canonical(incoming.remote_address()), Instant::now());
        // If the Retry packet cannot be sent, the connection is dropped, which rejects it.
        let _ = incoming.retry();
        return;
    }
    let Ok(place) = mesh.incoming_places.clone().try_acquire_owned() else {
        mesh.metrics.count_refused("too_many");
        return incoming.ignore();
    };
    let mesh = mesh.clone();
    mesh.tasks.clone().spawn(async move {
        let address = canonical(incoming.remote_address());
        mesh.dials().begin_accept(address);
        let result = accept_in_turn(&mesh, incoming).await;
        mesh.dials().end_accept(address, Instant::now());
        drop(place);
        match result {
            Ok((link, send, recv)) => run_connection(mesh, link, send, recv).await,
            Err(reason) => {
                count_refusal(&mesh, reason);
                if let Some(cause) = reason.and_then(RefusalCause::of_label)
                    && mesh.refusals.incoming_refused(address, cause)
                {
                    tracing::warn!("the node at {address} cannot join this node: {}", cause.advice());
                }
            }
        }
    });
}

/// Waits until the handshake of an incoming connection may start, and runs it.
async fn accept_in_turn(mesh: &MeshState, incoming: Incoming) -> HandshakeResult {
    // Turns are granted in the order of arrival.
    let Ok(Ok(turn)) = timeout(TURN_TIMEOUT, mesh.handshake_turns.acquire()).await else {
        incoming.refuse();
        return Err(Some("too_many"));
    };
    let handshake = accept_handshake(mesh, incoming);
    tokio::pin!(handshake);
    let result = timeout(TURN_MAX, &mut handshake).await;
    drop(turn);
    match result {
        Ok(result) => result,
        Err(_) => handshake.await,
    }
}

async fn accept_handshake(mesh: &MeshState, incoming: Incoming) -> HandshakeResult {
    let connecting = incoming.accept().map_err(|error| Some(handshake::error_label(&error)))?;
    let connection = timeout(endpoint::HANDSHAKE_TIMEOUT, connecting).await.map_err(|_| Some("timeout"))?;
    let connection = connection.map_err(|error| Some(handshake::error_label(&error)))?;
    let result = timeout(endpoint::HANDSHAKE_TIMEOUT, handshake::accept(mesh, &connection)).await;
    result.unwrap_or_else(|_| Err(refuse(&connection, CloseReason::TooSlow, "no_hello")))
}

async fn connect(mesh: &Arc<MeshState>, address: SocketAddr, started: Instant) {
    match dial_handshake(mesh, address, started).await {
        Some(Ok(connection)) => exchange_hellos(mesh, address, connection).await,
        Some(Err(error)) if !matches!(error, ConnectionError::TimedOut) => {
            let label = handshake::error_label(&error);
            count_refusal(mesh, Some(label));
            if let Some(cause) = RefusalCause::of_label(label) {
                mesh.refusals.dial_refused(HandshakeRefusal { address, node_id: None, cause });
            }
        }
        Some(Err(_)) | None => {}
    }
}

/// Runs the TLS handshake of a connection attempt. Returns `None` if no node answers, or if another attempt continues
/// instead of this one.
async fn dial_handshake(
    mesh: &MeshState,
    address: SocketAddr,
    started: Instant,
) -> Option<Result<Connection, ConnectionError>> {
    let answered = Arc::new(Notify::new());
    let limit = mesh.dials().answer_timeout();
    let client = mesh.configs.load().client(answered.clone());
    let mut connecting = mesh.endpoint.connect_with(client, address, "tidegate").ok()?;
    tokio::select! {
        result = &mut connecting => return Some(result),
        () = answered.notified() => {}
        () = tokio::time::sleep(limit) => {
            mesh.refusals.dial_unanswered(address);
            return None;
        }
    }
    if !mesh.dials().answered(address, started) {
        return None;
    }
    timeout(endpoint::HANDSHAKE_TIMEOUT, connecting).await.ok()
}

async fn exchange_hellos(mesh: &Arc<MeshState>, address: SocketAddr, connection: Connection) {
    let Some(name) = handshake::peer_name(&connection) else {
        return count_refusal(mesh, refuse(&connection, CloseReason::Identity, "no_name"));
    };
    let refused = |cause| {
        mesh.refusals.dial_refused(HandshakeRefusal { address, node_id: Some(name.node.clone()), cause });
    };
    if name.node == mesh.hello.node_id {
        let is_itself = handshake::is_own_certificate(mesh, &connection);
        if is_itself {
            mesh.aliases.record(address, &mesh.hello);
        }
        refuse(&connection, CloseReason::Identity, "");
        return refused(if is_itself { RefusalCause::OwnAddress } else { RefusalCause::IdInUse });
    }
    if !mesh.table().begin_handshake(&name.node) {
        refuse(&connection, CloseReason::Duplicate, "");
        // The address may be a further one of a connected peer.
        let link = mesh.table().link(&name.node);
        if let Some(link) = link {
            mesh.aliases.record(address, &link.hello);
            mesh.refusals.connected(address);
        }
        return;
    }
    let result = timeout(endpoint::HANDSHAKE_TIMEOUT, handshake::initiate(mesh, &connection, &name)).await;
    mesh.table().end_handshake(&name.node);
    match result.unwrap_or_else(|_| Err(refuse(&connection, CloseReason::TooSlow, "no_hello"))) {
        Ok((link, send, recv)) => {
            let mesh = mesh.clone();
            mesh.tasks.clone().spawn(run_connection(mesh, link, send, recv));
        }
        Err(reason) => {
            count_refusal(mesh, reason);
            let closed = connection.close_reason().map(|error| handshake::error_label(&error));
            let is_in_use = closed == Some(CloseReason::Identity.name());
            if let Some(cause) = reason.and_then(RefusalCause::of_label).or(is_in_use.then_some(RefusalCause::IdInUse))
            {
                refused(cause);
            }
        }
    }
}

/// Sends and receives frames until the connection ends, and reports the end as an event.
async fn run_connection(mesh: Arc<MeshState>, link: Arc<PeerLink>, send: SendStream, recv: RecvStream) {
    tracing::debug!(peer = link.hello.node_id, address = link.hello.address, outbound = link.outbound, "connected");
    let addresses = [Some(canonical(link.connection.remote_address())), link.hello.address.parse().ok()];
    for address in addresses.into_iter().flatten() {
        mesh.aliases.record(address, &link.hello);
        mesh.refusals.connected(address);
    }
    let replaced = async {
        link.replaced.cancelled().await;
        tokio::time::sleep(LINGER_TIME).await;
    };
    let finished = async {
        channels::write(&mesh, &link, send).await;
        if !mesh.stop.is_cancelled() {
            link.connection.closed().await;
        }
    };
    let closed = async {
        link.connection.closed().await;
        if !link.is_closed_locally() {
            // Frames that arrived before the peer closed the connection are still read.
            tokio::time::sleep(LINGER_TIME).await;
        }
    };
    tokio::select! {
        () = closed => {}
        () = finished => link.close(CloseReason::Stopping, "stopping"),
        () = inbound::read(&mesh, &link, recv) => {}
        () = replaced => link.close(CloseReason::Duplicate, "replaced by another connection"),
    }
    if link.is_open() {
        link.close(CloseReason::Stopping, "ended");
    }
    let events_permit = mesh.events.cluster.reserve().await.ok();
    let limits_permit = mesh.events.limits.reserve().await.ok();
    let in_use = {
        let mut table = mesh.table();
        mesh.metrics.add_closed_connection(&link.connection.stats());
        let in_use = table.remove(&link);
        for permit in [events_permit, limits_permit].into_iter().flatten().filter(|_| in_use) {
            permit.send(MeshEvent::Closed { peer: link.hello.node_id.clone(), reason: link.close_description() });
        }
        in_use
    };
    tracing::debug!(peer = link.hello.node_id, reason = link.close_description(), in_use, "disconnected");
}

fn count_refusal(mesh: &MeshState, reason: Option<&'static str>) {
    if let Some(reason) = reason {
        tracing::debug!(reason, "handshake failed");
        mesh.metrics.count_refused(reason);
    }
}
