//! The peers through which a ledger writes, as the cluster layer provides them.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::timeout;
use uuid::Uuid;

use crate::ledger::proposal::{Answer, Proposal, Request};

/// Time for a peer's answer, in addition to two round trips. A little more than the peer's limit for the write.
const ANSWER_LIMIT: Duration = Duration::from_millis(2_500);

/// A peer that can write for this node.
pub struct NearPeer {
    pub node_id: String,
    pub round_trip: Duration,
}

/// The connections to the peers near the database.
pub trait NearPeers: Send + Sync {
    /// Returns the peer through which a write is fastest; `None` if this node should write by itself.
    fn best(&self) -> Option<NearPeer>;

    /// Sends a request for `Ledger::answer_peer`. The future returns `None` if the connection breaks.
    fn ask(&self, peer: &NearPeer, request: Vec<u8>) -> BoxFuture<'static, Option<Vec<u8>>>;

    /// Keeps `best` from returning a peer for a while.
    fn avoid(&self, peer: &NearPeer);
}

/// What a ledger needs to forward writes.
pub(super) struct WriteForwarding {
    pub node_id: String,
    pub peers: Box<dyn NearPeers>,
    /// Number of writes that peers have committed for this node.
    pub committed: AtomicU64,
}

impl WriteForwarding {
    pub(super) fn request(&self, id: Uuid, proposal: Option<Proposal>) -> Vec<u8> {
        serde_json::to_vec(&Request { from: self.node_id.clone(), id, proposal }).unwrap_or_default()
    }

    /// Returns the answer of a peer, or `Answer::Unknown` if none arrives.
    pub(super) async fn ask(&self, peer: &NearPeer, request: Vec<u8>) -> Answer {
        let answer = timeout(ANSWER_LIMIT + peer.round_trip * 2, self.peers.ask(peer, request)).await;
        let answer = answer.ok().flatten().and_then(|answer| serde_json::from_slice(&answer).ok());
        answer.unwrap_or_else(|| {
            self.peers.avoid(peer);
            Answer::Unknown
        })
    }
}
