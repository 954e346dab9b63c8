//! The peers through which a ledger writes, as the cluster layer provides them.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tidegate_proto::call::{Call, CallError, topics};
use uuid::Uuid;

use crate::ledger::proposal::{Answer, Proposal, Request};

/// The call that carries a forwarded write. `Ledger::answer_peer` answers it.
pub const WRITE: Call<Request, Answer> = topics::write();

/// A peer that can write for this node.
pub struct NearPeer {
    pub node_id: String,
    pub round_trip: Duration,
}

/// The connections to the peers near the database.
pub trait NearPeers: Send + Sync {
    /// Returns the peer through which a write is fastest; `None` if this node should write by itself.
    fn best(&self) -> Option<NearPeer>;

    /// Makes the call `WRITE`.
    fn ask(&self, peer: &NearPeer, request: &Request) -> BoxFuture<'static, Result<Answer, CallError>>;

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
    /// Returns the answer of a peer, or `Answer::Unknown` if none arrives. `None` if the request is too long to be sent.
    pub(super) async fn ask(&self, peer: &NearPeer, id: Uuid, proposal: Option<Proposal>) -> Option<Answer> {
        match self.peers.ask(peer, &Request { from: self.node_id.clone(), id, proposal }).await {
            Ok(answer) => Some(answer),
            Err(CallError::TooLong) => None,
            Err(CallError::Unknown | CallError::Busy | CallError::Lost) => {
                self.peers.avoid(peer);
                Some(Answer::Unknown)
            }
        }
    }
}
