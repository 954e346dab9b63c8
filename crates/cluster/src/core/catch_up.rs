//! Decides when a starting node may use its configuration, which lacks what was revoked while the node was stopped.
//!
//! The node has caught up when it has read the database, or has all transactions of a peer that has caught up. Any other
//! peer may be as outdated as this node, so it suffices only when no node is missing.

use std::time::Duration;

/// Multiple of the timeout for which the node waits for changes that are known to exist, such as a large import.
const TRANSFER_TIMEOUTS: u32 = 6;

/// What a starting node has found out so far.
#[derive(Clone, Debug)]
pub struct StartEvidence {
    pub database: DatabaseProgress,
    pub peers: Vec<PeerProgress>,
    /// The addresses of seeds and of earlier peers that have not refused the connection, and unresolved seeds.
    pub expected: Vec<String>,
    /// Whether any such address has refused the connection.
    pub is_refused: bool,
}

/// The state of the first read of the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DatabaseProgress {
    /// The node has the embedded store.
    Absent,
    Silent,
    /// The database has responded, and the read has not ended.
    Loading,
    Read,
    Failed,
}

/// A member that has neither failed nor left.
#[derive(Clone, Debug)]
pub struct PeerProgress {
    pub node_id: String,
    pub address: String,
    pub standing: PeerStanding,
}

/// The configuration of a peer, compared with that of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerStanding {
    /// The peer has not reported its configuration.
    Silent,
    /// The peer may have transactions that this node lacks.
    Ahead,
    /// This node has the transactions of the peer, which serves no requests yet, or serves from its disk.
    Starting,
    /// This node has the transactions with which the peer serves requests.
    Serving,
    /// The peer uses another database.
    Unrelated,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartVerdict {
    Wait,
    CaughtUp,
    /// The node serves its configuration although that may be outdated.
    FromDisk,
}

impl StartEvidence {
    /// `timeout` is the maximum time for which the node waits for a silent database or peer.
    pub fn verdict(&self, waited: Duration, timeout: Duration) -> StartVerdict {
        let has_peer = |standing| self.peers.iter().any(|peer| peer.standing == standing);
        let is_overdue = waited >= timeout;
        let is_behind = has_peer(PeerStanding::Ahead);
        if self.database == DatabaseProgress::Read || (has_peer(PeerStanding::Serving) && (!is_behind || is_overdue)) {
            return StartVerdict::CaughtUp;
        }

        let wait_for = |limit| if waited < limit { StartVerdict::Wait } else { StartVerdict::FromDisk };
        if is_behind || self.database == DatabaseProgress::Loading {
            return wait_for(timeout.saturating_mul(TRANSFER_TIMEOUTS));
        }

        let is_missing = |address: &String| self.peers.iter().all(|peer| peer.address != *address);
        let expects_peer = has_peer(PeerStanding::Silent) || self.expected.iter().any(is_missing);
        if expects_peer || self.database == DatabaseProgress::Silent {
            return wait_for(timeout);
        }

        if self.is_refused || self.database == DatabaseProgress::Failed {
            StartVerdict::FromDisk
        } else {
            StartVerdict::CaughtUp
        }
    }
}

#[cfg(test)]
mod tests {
    use super::DatabaseProgress::{Absent, Failed, Loading, Read};
    use super::PeerStanding::{Ahead, Serving, Starting, Unrelated};
    use super::StartVerdict::{CaughtUp, FromDisk, Wait};
    use super::*;

    /// Returns the first verdict other than `Wait` with its second, under a timeout of 10 s.
    fn outcome(database: DatabaseProgress, expected: usize, peers: &[PeerStanding]) -> Option<(u64, StartVerdict)> {
        let peer = |(number, standing): (usize, &PeerStanding)| PeerProgress {
            node_id: number.to_string(),
            address: number.to_string(),
            standing: *standing,
        };
        let evidence = StartEvidence {
            database,
            peers: peers.iter().enumerate().map(peer).collect(),
            expected: (0..expected).map(|number| number.to_string()).collect(),
            is_refused: false,
        };
        let at = |second| (second, evidence.verdict(Duration::from_secs(second), Duration::from_secs(10)));
        (0..100).map(at).find(|(_, verdict)| *verdict != Wait)
    }

    #[test]
    fn the_database_or_one_serving_peer_suffices() {
        assert_eq!(outcome(Read, 2, &[Ahead]), Some((0, CaughtUp)));
        assert_eq!(outcome(DatabaseProgress::Silent, 2, &[Serving]), Some((0, CaughtUp)));
        assert_eq!(outcome(Absent, 2, &[Serving, Ahead]), Some((10, CaughtUp)));
        assert_eq!(outcome(Failed, 1, &[Unrelated]), Some((0, FromDisk)));
    }

    #[test]
    fn starting_peers_suffice_only_if_no_other_is_expected() {
        assert_eq!(outcome(Absent, 2, &[Starting]), Some((10, FromDisk)));
        assert_eq!(outcome(Absent, 2, &[Starting, Starting]), Some((0, CaughtUp)));
    }

    #[test]
    fn every_wait_ends() {
        assert_eq!(outcome(Absent, 0, &[]), Some((0, CaughtUp)));
        assert_eq!(outcome(Failed, 0, &[]), Some((0, FromDisk)));
        assert_eq!(outcome(Failed, 1, &[]), Some((10, FromDisk)));
        assert_eq!(outcome(DatabaseProgress::Silent, 0, &[]), Some((10, FromDisk)));
        assert_eq!(outcome(Loading, 0, &[]), Some((60, FromDisk)));
        assert_eq!(outcome(Absent, 1, &[Ahead]), Some((60, FromDisk)));
    }
}
