//! What nodes report to each other about their permits, besides `StrictFacts`.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::escrow::assignment::Promise;
use crate::escrow::problems::StrictFacts;

/// The state of its `Escrow` that a node gossips to its peers. Release 0.2.0 publishes none, so its presence also shows
/// that the node supports frozen shares, freed shares, rebalances and relayed frames.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EscrowState {
    /// The id of the node's file `leases`, to which a rebalance for the node is addressed.
    pub(super) lease_id: Option<u64>,
    /// The latest automatic weights that, according to the node's disk, all their nodes have promised.
    pub(super) settled: Option<Promise>,
    /// The running nodes to which the node has no direct connection.
    pub(super) cut_from: BTreeSet<String>,
    /// `None` from releases before 0.6.0.
    pub(super) stop_phase: Option<StopPhase>,
    /// Whether the node can continue the freed shares that it gets (`continuation`).
    pub(super) continues_shares: bool,
    /// The stopped nodes whose shares the node continues.
    pub(super) continued: BTreeSet<String>,
    /// The states of `share_protocol::removals`. Releases before 0.6.0 report neither, and so are trusted.
    pub(super) is_uninformed: bool,
    pub(super) is_unverified: bool,
}

/// How far a node is in its stop. `EscrowPeer::is_stopping` is also true during a drain that an operator has begun, and
/// can end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum StopPhase {
    Running,
    /// The node has got a stop signal, and completes its requests.
    Signalled,
    /// The node has closed its proxy, and passes its permits on.
    Exiting,
}

/// A running peer that uses the same store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EscrowPeer {
    pub node_id: String,
    pub incarnation: u64,
    /// Whether the peer has a direct link to this node. If not, only other nodes report that it runs.
    pub is_direct: bool,
    pub is_stopping: bool,
    pub facts: Option<StrictFacts>,
    pub standing: Option<EscrowState>,
}

impl EscrowPeer {
    /// Whether a parcel of shares can be sent to the peer: it has a direct link, is not stopping, and its release
    /// supports freed shares and rebalances.
    pub(super) fn takes_parcels(&self) -> bool {
        self.is_direct && !self.is_stopping && self.standing.is_some()
    }

    /// Whether the peer reports this phase. Older releases report none.
    pub(super) fn is_in(&self, phase: StopPhase) -> bool {
        self.standing.as_ref().is_some_and(|standing| standing.stop_phase == Some(phase))
    }

    /// Whether the peer keeps running, and would keep the share of a stopped node usable.
    pub(super) fn continues_shares(&self) -> bool {
        self.is_in(StopPhase::Running) && self.standing.as_ref().is_some_and(|standing| standing.continues_shares)
    }

    pub(super) fn predates_continuation(&self) -> bool {
        self.standing.as_ref().is_some_and(|standing| standing.stop_phase.is_none())
    }

    pub(super) fn term(&self) -> Option<u64> {
        self.facts.as_ref()?.term
    }

    pub(super) fn lease_id(&self) -> Option<u64> {
        self.standing.as_ref()?.lease_id
    }
}
