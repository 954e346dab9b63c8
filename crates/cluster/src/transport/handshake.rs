//! Proof of the secret and exchange of `Hello` frames, after the TLS handshake. They use the first stream of the
//! connection, which then carries the control frames.
//!
//! The dialer sends its `Hello` first. The node id in a `Hello` must equal the one in the certificate. To a peer whose
//! certificate names a cluster id, a node sends this id; nodes of earlier versions have two ids during the rotation of
//! a secret.

use std::sync::Arc;

use bytes::Bytes;
use quinn::{Connection, ConnectionError, RecvStream, SendStream};
use rustls::pki_types::CertificateDer;
use tidegate_proto::close::CloseReason;
use tidegate_proto::frame::{Frame, Hello, VERSION};
use tidegate_proto::kind::FrameKind;

use crate::core::refusal::RefusalCause;
use crate::transport::auth::identity::CertificateName;
use crate::transport::auth::identity::certificate_name;
use crate::transport::connections::PeerLink;
use crate::transport::events::MeshEvent;
use crate::transport::framing;
use crate::transport::framing::FramingError;
use crate::transport::liveness;
use crate::transport::proof;
use crate::transport::state::MeshState;

/// Priority of the control stream, higher than that of all other streams.
const CONTROL_PRIORITY: i32 = 10;
/// QUIC error codes that stand for TLS alerts: 0x100 plus the number of the alert.
const TLS_ALERT_CODES: std::ops::Range<u64> = 0x100..0x200;

/// The connection with its control stream. The error is the label under which the failure is counted, or `None` if it
/// is a normal event, such as a duplicate connection.
pub type HandshakeResult = Result<(Arc<PeerLink>, SendStream, RecvStream), Option<&'static str>>;

/// Exchanges the `Hello` frames as the node that dialled.
pub async fn initiate(mesh: &MeshState, connection: &Connection, name: &CertificateName) -> HandshakeResult {
    let (mut send, mut recv) = connection.open_bi().await.map_err(|error| refusal_of(&error))?;
    prove_secret(mesh, connection, name, Role::Dialer, (&mut send, &mut recv)).await?;
    send_hello(mesh, connection, name, &mut send).await?;
    let peer_hello = receive_hello(mesh, connection, &mut recv).await?;
    let version = negotiate(mesh, connection, name, &peer_hello)?;
    let link = Arc::new(PeerLink::new(connection.clone(), peer_hello, version, true));
    if let Err(reason) = register(mesh, &link).await {
        if reason != CloseReason::Duplicate {
            return Err(refuse(connection, reason, refusal_label(reason)));
        }
        // Another connection was registered meanwhile. The peer may already use this one, so it is still read for a
        // while.
        mesh.table().register_replaced(&link);
    }
    Ok((link, send, recv))
}

/// Exchanges the `Hello` frames as the node that was dialled.
pub async fn accept(mesh: &MeshState, connection: &Connection) -> HandshakeResult {
    let name = peer_name(connection).ok_or_else(|| refuse(connection, CloseReason::Identity, "no_name"))?;
    let (mut send, mut recv) = connection.accept_bi().await.map_err(|error| refusal_of(&error))?;
    prove_secret(mesh, connection, &name, Role::Acceptor, (&mut send, &mut recv)).await?;
    let peer_hello = receive_hello(mesh, connection, &mut recv).await?;
    let version = negotiate(mesh, connection, &name, &peer_hello)?;
    let link = Arc::new(PeerLink::new(connection.clone(), peer_hello, version, false));
    register(mesh, &link).await.map_err(|reason| refuse(connection, reason, refusal_label(reason)))?;
    // Sent after the registration: when the dialer receives this `Hello`, it may close another connection, so this one
    // has to be in use here. An error closes the connection, and the caller detects that.
    let _ = send_hello(mesh, connection, &name, &mut send).await;
    Ok((link, send, recv))
}

/// Returns the name in the certificate of the peer.
pub fn peer_name(connection: &Connection) -> Option<CertificateName> {
    let chain = connection.peer_identity()?.downcast::<Vec<CertificateDer<'static>>>().ok()?;
    certificate_name(chain.first()?)
}

/// Whether the peer presented a certificate of this node, so that the connection leads back to this node.
pub fn is_own_certificate(mesh: &MeshState, connection: &Connection) -> bool {
    let chain = connection.peer_identity().and_then(|chain| chain.downcast::<Vec<CertificateDer<'static>>>().ok());
    let configs = mesh.configs.load();
    chain.is_some_and(|chain| configs.credentials.leaves.iter().any(|own| own.certified.cert.first() == chain.first()))
}

/// Closes a connection during the handshake. Returns `reason`, the label under which the failure is counted; `None` if
/// it is empty.
pub fn refuse(connection: &Connection, close: CloseReason, reason: &'static str) -> Option<&'static str> {
    connection.close(close.code().into(), close.name().as_bytes());
    (!reason.is_empty()).then_some(reason)
}

/// This node's part in opening a connection.
#[derive(Clone, Copy)]
enum Role {
    Dialer,
    Acceptor,
}

/// Lets both nodes prove that they know the secret, unless the peer's certificate has proven it. Otherwise closes the
/// connection.
async fn prove_secret(
    mesh: &MeshState,
    connection: &Connection,
    peer: &CertificateName,
    role: Role,
    streams: (&mut SendStream, &mut RecvStream),
) -> Result<(), Option<&'static str>> {
    let credentials = mesh.configs.load().credentials.clone();
    if !credentials.requires_proof(peer) {
        return Ok(());
    }
    let ids = (mesh.hello.node_id.as_str(), peer.node.as_str());
    let proven = match role {
        Role::Dialer => proof::prove_as_dialer(&credentials, connection, ids, streams).await,
        Role::Acceptor => proof::prove_as_acceptor(&credentials, connection, ids, streams).await,
    };
    proven.map_err(|close| match connection.close_reason() {
        // The connection was closed before, usually by the peer. That reason counts.
        Some(error) => refusal_of(&error),
        None => refuse(connection, close, refusal_label(close)),
    })
}

/// Returns the label under which a failed handshake is counted.
pub fn error_label(error: &ConnectionError) -> &'static str {
    match error {
        ConnectionError::TransportError(error) => alert_label(error.code.into()).unwrap_or("protocol"),
        ConnectionError::ConnectionClosed(closed) if TLS_ALERT_CODES.contains(&closed.error_code.into()) => {
            "refused_by_peer"
        }
        ConnectionError::ConnectionClosed(_) | ConnectionError::Reset => "closed_by_peer",
        ConnectionError::ApplicationClosed(closed) => CloseReason::from_code(closed.error_code.into_inner()).name(),
        ConnectionError::VersionMismatch => "quic_version",
        ConnectionError::TimedOut => "timeout",
        ConnectionError::LocallyClosed | ConnectionError::CidsExhausted => "closed",
    }
}

fn alert_label(code: u64) -> Option<&'static str> {
    let description = TLS_ALERT_CODES.contains(&code).then(|| code - TLS_ALERT_CODES.start)?;
    Some(match description {
        42 | 43 => "bad_certificate",
        45 => "expired_certificate",
        46 | 49 => "other_cluster",
        48 => "unknown_authority",
        51 => "bad_signature",
        116 => "no_certificate",
        120 => "no_common_protocol",
        _ => "tls",
    })
}

async fn send_hello(
    mesh: &MeshState,
    connection: &Connection,
    name: &CertificateName,
    send: &mut SendStream,
) -> Result<(), Option<&'static str>> {
    let hello = hello_for(&mesh.hello, name);
    let broken = || refuse(connection, CloseReason::Stopping, "");
    let bytes = Frame::Hello(hello).encode(VERSION).map_err(|error| {
        tracing::warn!(%error, "cannot encode the Hello frame of this node");
        refuse(connection, CloseReason::Malformed, "own_hello")
    })?;
    send.set_priority(CONTROL_PRIORITY).map_err(|_| broken())?;
    framing::write(send, FrameKind::Hello, Bytes::from(bytes), &mesh.metrics).await.map_err(|_| broken())
}

/// Returns this node's `Hello` with the cluster id from the peer's certificate.
fn hello_for(hello: &Hello, peer: &CertificateName) -> Hello {
    let cluster_id = peer.cluster.clone().unwrap_or_else(|| hello.cluster_id.clone());
    Hello { cluster_id, ..hello.clone() }
}

async fn receive_hello(
    mesh: &MeshState,
    connection: &Connection,
    recv: &mut RecvStream,
) -> Result<Hello, Option<&'static str>> {
    match framing::next(recv, FrameKind::Hello.len_max(), &mesh.metrics).await {
        Ok(Some(Frame::Hello(hello))) => Ok(hello),
        Ok(_) => Err(refuse(connection, CloseReason::Unexpected, "no_hello")),
        Err(FramingError::Violation(reason)) => Err(refuse(connection, CloseReason::Malformed, reason)),
        Err(FramingError::Disconnected | FramingError::Reset(_)) => {
            Err(connection.close_reason().and_then(|error| refusal_of(&error)))
        }
    }
}

/// Checks the peer's `Hello` and returns the protocol version to use. Closes the connection if the check fails.
fn negotiate(
    mesh: &MeshState,
    connection: &Connection,
    name: &CertificateName,
    peer_hello: &Hello,
) -> Result<u8, Option<&'static str>> {
    let credentials = &mesh.configs.load().credentials;
    // A peer that proved the secret may not have received the id of the cluster yet.
    let is_member = credentials.requires_proof(name) || credentials.cluster_ids.contains(&peer_hello.cluster_id);
    check_hello(&mesh.hello, is_member, name, peer_hello)
        .map_err(|close| refuse(connection, close, refusal_label(close)))
}

fn check_hello(
    own_hello: &Hello,
    is_member: bool,
    name: &CertificateName,
    peer_hello: &Hello,
) -> Result<u8, CloseReason> {
    if peer_hello.node_id != name.node {
        return Err(CloseReason::Identity);
    }
    if !is_member {
        return Err(CloseReason::OtherCluster);
    }
    Hello { cluster_id: peer_hello.cluster_id.clone(), ..own_hello.clone() }.negotiate(peer_hello)
}

/// Adds the connection to the table and reports it. Both happen under one lock, so that events have the right order.
async fn register(mesh: &MeshState, link: &Arc<PeerLink>) -> Result<(), CloseReason> {
    let earlier = mesh.table().earlier_process(&link.hello);
    if let Some(earlier) = earlier
        && liveness::is_alive(&earlier.connection).await
    {
        let address = link.connection.remote_address();
        let in_use = earlier.connection.remote_address();
        if mesh.refusals.incoming_refused(address, RefusalCause::IdInUse) {
            tracing::warn!(peer = link.hello.node_id, %address, %in_use, "connection rejected: its node id is in use");
        }
        return Err(CloseReason::Identity);
    }
    let events_permit = mesh.events.cluster.reserve().await.map_err(|_| CloseReason::Stopping)?;
    // Without the task that exchanges counts, the connection still serves membership and replication.
    let limits_permit = mesh.events.limits.reserve().await.ok();
    let mut table = mesh.table();
    if mesh.stop.is_cancelled() {
        return Err(CloseReason::Stopping);
    }
    table.register(&mesh.hello.node_id, link)?;
    for permit in [Some(events_permit), limits_permit].into_iter().flatten() {
        permit.send(MeshEvent::Connected(link.hello.clone()));
    }
    Ok(())
}

/// Returns the label under which a rejected connection is counted. Duplicates and shutdowns are normal and not counted.
fn refusal_label(close: CloseReason) -> &'static str {
    if matches!(close, CloseReason::Duplicate | CloseReason::Stopping) { "" } else { close.name() }
}

/// Returns the label under which a connection that closed during the handshake is counted; `None` for normal events.
fn refusal_of(error: &ConnectionError) -> Option<&'static str> {
    match error_label(error) {
        "duplicate" | "stopping" | "identity" | "closed" | "closed_by_peer" => None,
        other => Some(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hello(node_id: &str, cluster_id: &str) -> Hello {
        Hello {
            cluster_id: cluster_id.into(),
            node_id: node_id.into(),
            region: "ams".into(),
            incarnation: 1,
            address: "127.0.0.1:1".into(),
            version: "1".into(),
            oldest: 1,
            newest: 1,
            store: "embedded".into(),
            extensions: Vec::new(),
        }
    }

    #[test]
    fn hellos_that_do_not_match_the_certificate_or_this_node_are_rejected() {
        let own_hello = hello("me", "new");
        let name = |node: &str| CertificateName { cluster: None, node: node.into() };
        let check = |peer_hello: Hello, expected: Result<u8, CloseReason>| {
            assert_eq!(check_hello(&own_hello, true, &name("peer"), &peer_hello), expected, "{peer_hello:?}");
        };
        check(hello("peer", "new"), Ok(1));
        check(hello("peer", "old"), Ok(1));
        let other_cluster = check_hello(&own_hello, false, &name("peer"), &hello("peer", "third"));
        assert_eq!(other_cluster, Err(CloseReason::OtherCluster));
        check(hello("other", "new"), Err(CloseReason::Identity));
        check(Hello { store: "postgres".into(), ..hello("peer", "new") }, Err(CloseReason::OtherStore));
        check(Hello { oldest: 7, newest: 9, ..hello("peer", "new") }, Err(CloseReason::NoCommonVersion));
        let myself = check_hello(&own_hello, true, &name("me"), &hello("me", "new"));
        assert_eq!(myself, Err(CloseReason::Identity));
    }

    #[test]
    fn a_node_sends_the_cluster_id_that_the_peer_presented() {
        let shown = CertificateName { cluster: Some("old".into()), node: "peer".into() };
        assert_eq!(hello_for(&hello("me", "new"), &shown).cluster_id, "old");
    }
}
