//! Open connections of a node, and the choice between two connections to the same peer.
//!
//! Two nodes that dial each other at the same time get two connections and have to keep the same one. So the choice
//! depends only on facts that both nodes have: which node dialled, and the incarnations in the `Hello` frames.
//!
//! If each node kept its later connection, each would close the connection that the other one keeps.

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::OnceLock;

use quinn::{Connection, ConnectionError, VarInt};
use tidegate_proto::close::CloseReason;
use tidegate_proto::frame::Hello;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use crate::transport::endpoint::RELAYED_CALLS_MAX;
use crate::transport::outbox::Outbox;

/// Maximum number of connected peers. Further connections are closed with `CloseReason::Full`.
const PEERS_MAX: usize = 1024;

/// Connection to a peer after the exchange of `Hello` frames.
pub struct PeerLink {
    pub connection: Connection,
    /// Addresses of the peer: the one that its packets come from, and the one in its `Hello`.
    addresses: [Option<SocketAddr>; 2],
    /// `Hello` of the peer.
    pub hello: Hello,
    /// Negotiated protocol version.
    pub version: u8,
    /// Whether this node dialled the connection.
    pub outbound: bool,
    pub outbox: Outbox,
    /// Permits for the calls of other nodes that this node relays to the peer.
    pub relay_permits: Arc<Semaphore>,
    /// Cancelled when another connection to the peer replaces this one. This one is still read for a short time, to
    /// receive the frames in flight.
    pub replaced: CancellationToken,
    /// Reason for which this node closed the connection; empty if it did not.
    close_reason: OnceLock<&'static str>,
}

/// Connections to all peers.
#[derive(Default)]
pub struct ConnectionTable {
    /// The connection used for each peer, by node id.
    in_use: HashMap<String, Arc<PeerLink>>,
    /// All open connections by `Connection::stable_id`, including replaced ones.
    open: HashMap<usize, Arc<PeerLink>>,
    /// Node ids of the peers with which this node, as the dialer, exchanges `Hello` frames.
    handshaking: HashSet<String>,
}

/// Properties that decide between two connections to the same peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Candidate {
    /// Number of the peer's process: greater after each restart.
    incarnation: u64,
    /// Whether this node dialled the connection.
    outbound: bool,
}

impl PeerLink {
    pub fn new(connection: Connection, hello: Hello, version: u8, outbound: bool) -> Self {
        let outbox = Outbox::new();
        let replaced = CancellationToken::new();
        let close_reason = OnceLock::new();
        let addresses = [Some(connection.remote_address()), hello.address.parse().ok()];
        let relay_permits = Arc::new(Semaphore::new(RELAYED_CALLS_MAX as usize));
        Self { connection, addresses, hello, version, outbound, outbox, relay_permits, replaced, close_reason }
    }

    pub fn is_open(&self) -> bool {
        self.connection.close_reason().is_none()
    }

    /// Closes the connection. `reason` is for the log of this node; the first call determines it.
    pub fn close(&self, close: CloseReason, reason: &'static str) {
        let _ = self.close_reason.set(reason);
        self.connection.close(VarInt::from_u32(close.code()), close.name().as_bytes());
    }

    pub fn is_closed_locally(&self) -> bool {
        self.close_reason.get().is_some()
    }

    /// Describes why the connection was closed, for logs.
    pub fn close_description(&self) -> String {
        match (self.close_reason.get(), self.connection.close_reason()) {
            (Some(reason), _) => (*reason).to_owned(),
            (None, Some(error)) => describe_error(&error),
            (None, None) => "open".to_owned(),
        }
    }

    fn candidate(&self) -> Candidate {
        Candidate { incarnation: self.hello.incarnation, outbound: self.outbound }
    }
}

impl ConnectionTable {
    /// Returns the connection to `peer`.
    pub fn link(&self, peer: &str) -> Option<Arc<PeerLink>> {
        self.in_use.get(peer).filter(|link| link.is_open()).cloned()
    }

    /// Returns the connection to an earlier process of the node that sends this `Hello`.
    pub fn earlier_process(&self, hello: &Hello) -> Option<Arc<PeerLink>> {
        self.link(&hello.node_id).filter(|link| link.hello.incarnation < hello.incarnation)
    }

    /// Returns the connections in use, one for each peer.
    pub fn links_in_use(&self) -> impl Iterator<Item = &Arc<PeerLink>> {
        self.in_use.values().filter(|link| link.is_open())
    }

    /// Returns all open connections, including replaced ones.
    pub fn open_links(&self) -> impl Iterator<Item = &Arc<PeerLink>> {
        self.open.values()
    }

    /// Whether there is a connection to the node at `address`.
    pub fn is_connected_to(&self, address: SocketAddr) -> bool {
        self.in_use.values().any(|link| link.addresses.contains(&Some(address)) && link.is_open())
    }

    /// Reserves the exchange of `Hello` frames with `peer` for one outbound connection. Returns `false` if there is a
    /// connection to the peer or another one has the reservation.
    pub fn begin_handshake(&mut self, peer: &str) -> bool {
        self.link(peer).is_none() && self.handshaking.insert(peer.to_owned())
    }

    pub fn end_handshake(&mut self, peer: &str) {
        self.handshaking.remove(peer);
    }

    /// Whether a new connection with this `Hello` has precedence over an existing one. Returns the reason to close it
    /// otherwise.
    fn check_precedence(&self, me: &str, hello: &Hello, outbound: bool) -> Result<(), CloseReason> {
        let candidate = Candidate { incarnation: hello.incarnation, outbound };
        match self.link(&hello.node_id) {
            Some(link) if !replaces(me, &hello.node_id, link.candidate(), candidate) => Err(CloseReason::Duplicate),
            None if self.in_use.len() >= PEERS_MAX => Err(CloseReason::Full),
            _ => Ok(()),
        }
    }

    /// Adds a connection and uses it for its peer. A replaced connection stays open for a short time, unless the peer's
    /// process has restarted.
    pub fn register(&mut self, me: &str, link: &Arc<PeerLink>) -> Result<(), CloseReason> {
        self.check_precedence(me, &link.hello, link.outbound)?;
        self.open.insert(link.connection.stable_id(), link.clone());
        if let Some(old) = self.in_use.insert(link.hello.node_id.clone(), link.clone()) {
            if old.hello.incarnation < link.hello.incarnation {
                old.close(CloseReason::Duplicate, "peer restarted");
            }
            old.replaced.cancel();
        }
        Ok(())
    }

    /// Adds a connection that another one replaced during the exchange of `Hello` frames. The peer may already use it.
    pub fn register_replaced(&mut self, link: &Arc<PeerLink>) {
        self.open.insert(link.connection.stable_id(), link.clone());
        link.replaced.cancel();
    }

    /// Removes a closed connection. Returns whether it was the one in use for its peer.
    pub fn remove(&mut self, link: &Arc<PeerLink>) -> bool {
        self.open.remove(&link.connection.stable_id());
        let in_use = self.in_use.get(&link.hello.node_id).is_some_and(|in_use| Arc::ptr_eq(in_use, link));
        if in_use {
            self.in_use.remove(&link.hello.node_id);
        }
        in_use
    }
}

/// Describes the end of a connection, for logs.
pub fn describe_error(error: &ConnectionError) -> String {
    match error {
        ConnectionError::ApplicationClosed(closed) => {
            format!("closed by the peer: {}", CloseReason::from_code(closed.error_code.into_inner()).name())
        }
        ConnectionError::Reset => "peer process restarted".to_owned(),
        ConnectionError::TimedOut => "idle timeout".to_owned(),
        other => other.to_string(),
    }
}

/// Whether the connection `new` replaces `old`.
///
/// A greater incarnation of the peer has precedence. Otherwise, it is the connection that the node with the smaller id
/// dialled. Of two connections dialled by the same node, it is the later one, because a node dials again only after it
/// gave up the first.
fn replaces(me: &str, peer: &str, old: Candidate, new: Candidate) -> bool {
    if old.incarnation != new.incarnation {
        return new.incarnation > old.incarnation;
    }
    if old.outbound == new.outbound { !new.outbound } else { new.outbound == (me < peer) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidate(incarnation: u64, outbound: bool) -> Candidate {
        Candidate { incarnation, outbound }
    }

    #[test]
    fn both_nodes_keep_the_same_of_two_simultaneous_connections() {
        for (a, b) in [("a", "b"), ("b", "a")] {
            for a_first in [true, false] {
                // Each node may register its own connection first or second. Both variables tell whether the connection
                // that `a` dialled is kept.
                let at_a = replaces(a, b, candidate(1, a_first), candidate(1, !a_first)) != a_first;
                let at_b = replaces(b, a, candidate(1, !a_first), candidate(1, a_first)) != a_first;
                assert_eq!(at_a, a < b);
                assert_eq!(at_b, a < b);
            }
        }
    }

    #[test]
    fn a_restarted_peer_replaces_its_old_connection() {
        for (old, new) in [(true, true), (true, false), (false, true), (false, false)] {
            assert!(replaces("a", "b", candidate(1, old), candidate(2, new)));
            assert!(!replaces("a", "b", candidate(2, old), candidate(1, new)));
        }
    }

    #[test]
    fn a_second_connection_dialled_by_the_peer_replaces_the_first() {
        assert!(replaces("a", "b", candidate(1, false), candidate(1, false)));
        assert!(!replaces("a", "b", candidate(1, true), candidate(1, true)));
    }
}
