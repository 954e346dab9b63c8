//! What nodes report to each other about their permits, besides `StrictFacts`.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::escrow::assignment::Promise;
use crate::escrow::problems::StrictFacts;

/// The state that a node publishes if it supports frozen shares, freed shares, rebalances and relayed frames.
/// Release 0.2.0 does not.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EscrowState {
    /// The id of its file `leases`.
    pub(super) lease_id: Option<u64>,
    /// `DiskHistory::settled`.
    pub(super) settled: Option<Promise>,
    /// Running nodes to which it has no connection.
    pub(super) cut_from: BTreeSet<String>,
}

/// A running peer that uses the same store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EscrowPeer {
    pub node_id: String,
    pub incarnation: u64,
    /// Whether its frames arrive at this node, and not only at others.
    pub is_direct: bool,
    pub is_stopping: bool,
    pub facts: Option<StrictFacts>,
    pub standing: Option<EscrowState>,
}

impl EscrowPeer {
    /// Whether the peer can be called, and would keep a freed share or a rebalance.
    pub(super) fn takes_parcels(&self) -> bool {
        self.is_direct && !self.is_stopping && self.standing.is_some()
    }

    pub(super) fn term(&self) -> Option<u64> {
        self.facts.as_ref()?.term
    }

    pub(super) fn lease_id(&self) -> Option<u64> {
        self.standing.as_ref()?.lease_id
    }
}
