//! Which peers are starting, and whether this node has their transactions. `catch_up` decides by that.

use tidegate_proto::VersionVector;

use crate::core::catch_up::{PeerProgress, PeerStanding};
use crate::core::members::Members;
use crate::core::members::known_peer::KnownPeer;
use crate::core::view::MemberState;

impl Members {
    /// Sets whether this node serves no requests yet, or serves from its disk. Its heartbeats report that.
    pub fn set_starting(&mut self, is_starting: bool) {
        if std::mem::replace(&mut self.is_starting, is_starting) != is_starting {
            self.notify_all();
        }
    }

    /// Records the version vector in a frame of a peer.
    pub fn vector_received(&mut self, node_id: &str, vector: &VersionVector) {
        // A frame of another stream may be older than the last heartbeat.
        if let Some(peer) = self.peers.peer_mut(node_id)
            && let Some(connection) = &mut peer.connection
            && connection.first_vector.is_none()
            && connection.received_sequence > 0
            && vector.revision() >= peer.revision
        {
            connection.first_vector = Some(vector.clone());
        }
    }

    /// Compares this node with the peers that have neither failed nor left.
    pub fn progress(&self, now_ms: u64) -> Vec<PeerProgress> {
        let may_run = |peer: &&KnownPeer| matches!(peer.state(now_ms), MemberState::Alive | MemberState::Suspect);
        let progress = |peer: &KnownPeer| PeerProgress {
            node_id: peer.hello.node_id.clone(),
            address: peer.hello.address.clone(),
            standing: self.standing(peer, now_ms),
        };
        self.peers.iter().filter(may_run).map(progress).collect()
    }

    /// Returns the connected peers that have caught up, serve requests and do not drain.
    pub(crate) fn current_peers(&self, now_ms: u64) -> Vec<String> {
        let is_current = |peer: &&KnownPeer| {
            let has_caught_up = peer.connection.as_ref().is_some_and(|it| it.received_sequence > 0 && !it.is_starting);
            has_caught_up && !peer.draining && peer.is_heard(now_ms) && peer.state(now_ms) == MemberState::Alive
        };
        self.peers.iter().filter(is_current).map(|peer| peer.hello.node_id.clone()).collect()
    }

    fn standing(&self, peer: &KnownPeer, now_ms: u64) -> PeerStanding {
        let connection = peer.connection.as_ref().filter(|it| it.received_sequence > 0 && peer.is_heard(now_ms));
        let Some(connection) = connection else { return PeerStanding::Silent };

        // The revisions of a database are totally ordered. During a series of writes, digests may never be equal.
        let has_database = self.vector.counts.contains_key("");
        let has_transactions = peer.digest == self.digest
            || (has_database && peer.revision <= self.vector.revision())
            || connection.first_vector.as_ref().is_some_and(|vector| self.vector.covers(vector));
        match (has_transactions, connection.is_starting) {
            (false, _) => PeerStanding::Ahead,
            (true, true) => PeerStanding::Starting,
            (true, false) => PeerStanding::Serving,
        }
    }
}
