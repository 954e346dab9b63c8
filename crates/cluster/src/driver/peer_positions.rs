//! Transactions that each peer is known to use for requests. A write that waits for all nodes completes when all peers
//! use it.
//!
//! The information comes from heartbeats. A heartbeat has only a digest of the version vector, which shows whether two
//! nodes are equal, but not which one is ahead. While several nodes write, two nodes may stay different for a long time
//! although each has applied the writes of the other. Therefore a heartbeat also acknowledges how many transactions of
//! its receiver the sender has applied (`ACKNOWLEDGED`).

use std::collections::{BTreeMap, VecDeque};

use tidegate_proto::frame::Heartbeat;
use tidegate_proto::{Revision, VersionVector};

use crate::core::writer::is_origin_of;

/// Extension number in `Heartbeat::extensions`. The value says how many transactions of the receiver the sender has
/// applied: 8 bytes, big endian.
pub const ACKNOWLEDGED: u16 = 1;

/// Number of this node's last version vectors that are kept to recognise their digests in heartbeats.
const OWN_VECTORS_MAX: usize = 256;

/// Lower bounds for the transactions that each peer has applied.
#[derive(Debug)]
pub struct PeerPositions {
    /// Node id of this node.
    me: String,
    /// Whether all transactions come from one database. Then a revision determines the version vector.
    single_origin: bool,
    /// Last version vectors of this node with their digests, the newest at the end.
    own_vectors: VecDeque<(u64, VersionVector)>,
    /// Version vector of each peer, by node id, as far as known, and the last digest of the peer that was recognised.
    peers: BTreeMap<String, (VersionVector, u64)>,
    /// Epoch and number of this node's transactions that each peer acknowledged.
    acknowledged: BTreeMap<String, (u64, u64)>,
}

impl PeerPositions {
    pub fn new(me: &str, single_origin: bool) -> Self {
        Self {
            me: me.to_owned(),
            single_origin,
            own_vectors: VecDeque::new(),
            peers: BTreeMap::new(),
            acknowledged: BTreeMap::new(),
        }
    }

    /// Records the current version vector of this node and its digest.
    pub fn record_own(&mut self, digest: u64, vector: &VersionVector) {
        if self.own_vectors.back().is_some_and(|(newest, _)| *newest == digest) {
            return;
        }
        if self.own_vectors.len() == OWN_VECTORS_MAX {
            self.own_vectors.pop_front();
        }
        self.own_vectors.push_back((digest, vector.clone()));
    }

    /// Updates the position of `peer` from the revision, digest or acknowledgement in its heartbeat.
    pub fn on_heartbeat(&mut self, peer: &str, heartbeat: &Heartbeat) {
        self.record_peer(peer, heartbeat.revision, heartbeat.digest);
        if let Some(count) = acknowledged_count(heartbeat) {
            self.acknowledged.insert(peer.to_owned(), (heartbeat.revision.epoch, count));
        }
    }

    /// Records the revision and the digest of the version vector of `peer`, which the peer itself or another member
    /// reported.
    pub fn record_peer(&mut self, peer: &str, revision: Revision, digest: u64) {
        if !self.single_origin && self.peers.get(peer).is_some_and(|(_, last)| *last == digest) {
            return;
        }
        let own = || self.own_vectors.iter().rev().find(|(own, _)| *own == digest).map(|(_, vector)| vector.clone());
        let vector = if self.single_origin { Some(VersionVector::of_database(revision)) } else { own() };
        let Some(vector) = vector else { return };
        let (known, last) = self.peers.entry(peer.to_owned()).or_default();
        *last = digest;
        if known.epoch != vector.epoch {
            *known = vector;
            return;
        }
        vector.counts.iter().for_each(|(origin, count)| known.advance(origin, *count));
    }

    /// Removes a peer. Called when it reconnects, because it may have lost its disk and have fewer transactions than
    /// before.
    pub fn remove(&mut self, peer: &str) {
        self.peers.remove(peer);
        self.acknowledged.remove(peer);
    }

    /// Whether `peer` has applied all transactions in `vector`, or at least those that this node wrote.
    pub fn covers(&self, peer: &str, vector: &VersionVector) -> bool {
        let written = count_written_by(&self.me, vector);
        let acknowledged = self.acknowledged.get(peer).copied().unwrap_or_default();
        self.peers.get(peer).is_some_and(|(known, _)| known.covers(vector))
            || written > 0 && acknowledged >= (vector.epoch, written)
    }

    /// Adds to a heartbeat for `peer` how many of that peer's transactions are in `vector`.
    pub fn add_acknowledgement(&self, peer: &str, vector: &VersionVector, heartbeat: &mut Heartbeat) {
        if !self.single_origin {
            heartbeat.extensions.push((ACKNOWLEDGED, count_written_by(peer, vector).to_be_bytes().to_vec()));
            // Extensions must be in ascending order.
            heartbeat.extensions.sort_unstable_by_key(|(number, _)| *number);
        }
    }
}

/// Returns the number of transactions in `vector` that `node` wrote, summed over all origins of that node.
fn count_written_by(node: &str, vector: &VersionVector) -> u64 {
    let of_node = vector.counts.iter().filter(|(origin, _)| is_origin_of(origin, node));
    of_node.fold(0, |sum, (_, count)| sum.saturating_add(*count))
}

fn acknowledged_count(heartbeat: &Heartbeat) -> Option<u64> {
    let (_, bytes) = heartbeat.extensions.iter().find(|(number, _)| *number == ACKNOWLEDGED)?;
    Some(u64::from_be_bytes(bytes.as_slice().try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vector(counts: &[(&str, u64)]) -> VersionVector {
        let counts = counts.iter().map(|(origin, count)| ((*origin).to_owned(), *count)).collect();
        VersionVector { epoch: 1, counts }
    }

    fn beat(revision: Revision, digest: u64) -> Heartbeat {
        Heartbeat {
            sequence: 1,
            revision,
            digest,
            time_ms: 0,
            echo_ms: 0,
            echo_age_ms: 0,
            draining: false,
            extensions: Vec::new(),
        }
    }

    #[test]
    fn with_a_database_positions_follow_from_revisions() {
        let mut positions = PeerPositions::new("a", true);
        let wanted = VersionVector::of_database(Revision::new(1, 7));
        positions.on_heartbeat("b", &beat(Revision::new(1, 6), 0));
        assert!(!positions.covers("b", &wanted) && !positions.covers("c", &wanted));
        positions.on_heartbeat("b", &beat(Revision::new(1, 9), 0));
        assert!(positions.covers("b", &wanted));
        positions.on_heartbeat("b", &beat(Revision::new(2, 3), 0));
        assert!(positions.covers("b", &wanted), "a later epoch has replaced it");
    }

    #[test]
    fn digests_of_earlier_own_vectors_are_recognised() {
        let mut positions = PeerPositions::new("a", false);
        let (first, second) = (vector(&[("a", 1)]), vector(&[("a", 2), ("b", 1)]));
        positions.record_own(11, &first);
        positions.record_own(22, &second);
        positions.on_heartbeat("b", &beat(Revision::new(1, 1), 11));
        assert!(positions.covers("b", &first) && !positions.covers("b", &second));
        positions.on_heartbeat("b", &beat(Revision::new(1, 3), 22));
        assert!(positions.covers("b", &second));
        positions.remove("b");
        assert!(!positions.covers("b", &first));
    }

    #[test]
    fn acknowledged_writes_count_as_applied_while_other_nodes_write() {
        let (mut here, there) = (PeerPositions::new("a", false), PeerPositions::new("b", false));
        let wanted = vector(&[("a.1f", 3), ("a.2e", 2), ("c.1", 9)]);
        for (has, covered) in [(4, false), (5, true)] {
            let mut beat = beat(Revision::new(1, 99), 1234);
            there.add_acknowledgement(
                "a",
                &vector(&[("a.1f", has - 2), ("a.2e", 2), ("a.b.3d", 7), ("b.1", 100)]),
                &mut beat,
            );
            here.on_heartbeat("b", &beat);
            assert_eq!(here.covers("b", &wanted), covered);
        }
    }
}
