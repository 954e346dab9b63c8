//! The forms in which permits pass from one process to another: through a disk, a call or the database.
//!
//! A *handoff* has all permits of a stopped process. A *rebalance* is a parcel in which a running node gives surplus
//! shares to a peer. A *reclaim* is an operator's command that cancels the permits of absent nodes and issues them
//! again.

use std::collections::VecDeque;
use std::io::Read;

use serde::{Deserialize, Serialize};

use crate::counter::strict::{InheritedShare, SavedPermits};
use crate::escrow::assignment::{AssignmentVersion, Promise};
use crate::escrow::weights::AutomaticWeights;

/// Maximum length in bytes of the JSON of a parcel.
const TEXT_LEN_MAX: u64 = 128 << 20;

/// All permits of a process that has stopped.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handoff {
    /// Fingerprint of the key with which the subjects of the counters were hashed.
    pub key_id: u64,
    pub rights: SavedPermits,
}

/// Permits that a node hands over, either to a peer or to the database. The first two fields are those of a `Handoff`,
/// so that nodes of release 0.2.0 can read a parcel.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Parcel {
    pub(super) key_id: u64,
    #[serde(rename = "rights")]
    pub(super) permits: SavedPermits,
    /// Unix time of the latest reclaim that the sender has applied. A receiver with another value refuses the parcel.
    pub(super) reclaimed_s: Option<u64>,
    #[serde(rename = "seats", default)]
    pub(super) freed_shares: Vec<FreedShare>,
    #[serde(default)]
    pub(super) found: Vec<FoundPermits>,
    /// Set for a rebalance, which may be retransmitted, so that the receiver can detect duplicates.
    pub(super) label: Option<RebalanceLabel>,
    /// Set only by a standalone node: no process has opened the windows that start at this Unix time or later.
    pub(super) unused_from_s: Option<u64>,
    /// The latest weights that all their nodes have promised, as recorded by the stopping sender. A node on a new disk
    /// has no such record, and needs it to freeze the share of a dead node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) settled: Option<Promise>,
}

/// The share in future windows that a node has given up when it stopped. Only the process that holds this value may
/// remove the node from the weights, or else give the share back to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FreedShare {
    pub node_id: String,
    pub term: u64,
    /// The version of the node's last promise.
    pub promised: Option<AssignmentVersion>,
    /// The node has no share in windows that start at this Unix time or later.
    pub departure_s: u64,
    /// The shares that the node would have had from `departure_s` on, the earliest first.
    pub shares: Vec<InheritedShare>,
    /// Whether a write of weights has begun that may list the node as gone. The share is then never given back to the
    /// node.
    pub is_retiring: bool,
}

/// The permits of a crashed node, recovered from its disk by a node with another id that has started with that disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FoundPermits {
    pub node_id: String,
    #[serde(rename = "estate")]
    pub handoff: Handoff,
}

/// Identifies a rebalance parcel, its receiver, and the receiver's file `leases`. That file records the ids of accepted
/// parcels, so a receiver with another file could not detect a duplicate, and refuses the parcel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RebalanceLabel {
    pub id: String,
    pub node_id: String,
    pub lease_id: u64,
}

/// State that the file `leases` keeps besides the spendable permits: the permits of crashed nodes, the rebalance that
/// is being sent, and the ids of received rebalances.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Custody {
    pub found: Vec<FoundPermits>,
    /// The parcel of surplus shares that this node is sending to a peer, until the peer confirms it.
    #[serde(rename = "gift")]
    pub rebalance: Option<Parcel>,
    /// Whether `rebalance` has certainly not arrived, so that it can be taken back.
    #[serde(skip)]
    pub is_rebalance_unsent: bool,
    /// The ids of the latest rebalances that were added, the oldest first.
    pub received: VecDeque<String>,
}

/// The outcome of sending a parcel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Receipt {
    Taken,
    /// The receiver has certainly not taken the parcel.
    Refused,
    Unknown,
}

impl FreedShare {
    /// Whether this freed share is still valid under `weights`: they neither list this term of the node as gone, nor
    /// list the node with a later term.
    pub(super) fn is_open_in(&self, weights: &AutomaticWeights) -> bool {
        match weights.nodes.get(&self.node_id) {
            Some(listed) => *listed <= self.term,
            None => weights.gone.get(&self.node_id).is_none_or(|gone| *gone < self.term),
        }
    }

    /// Removes and returns the shares in the windows that start before `until_s`, as if the node had left only then.
    pub(super) fn take_before(&mut self, until_s: u64) -> Vec<InheritedShare> {
        if until_s <= self.departure_s {
            return Vec::new();
        }

        let taken = self.shares.iter().filter_map(|share| share.within(0..until_s)).collect();
        self.shares = self.shares.iter().filter_map(|share| share.within(until_s..u64::MAX)).collect();
        self.departure_s = until_s;
        taken
    }
}

impl Parcel {
    /// Maximum length in bytes of the result of `to_bytes`.
    pub const LEN_MAX: usize = 16 << 20;

    /// Returns compressed JSON; `None` if that is too long.
    pub fn to_bytes(&self) -> Option<Vec<u8>> {
        let text = serde_json::to_vec(self).ok()?;
        zstd::bulk::compress(&text, 1).ok().filter(|bytes| bytes.len() <= Self::LEN_MAX)
    }

    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let mut text = Vec::new();
        zstd::Decoder::new(bytes).ok()?.take(TEXT_LEN_MAX).read_to_end(&mut text).ok()?;
        serde_json::from_slice(&text).ok()
    }

    /// Whether the parcel is a rebalance. Its sender keeps a copy until the receiver confirms that its disk has the
    /// permits.
    pub fn is_gift(&self) -> bool {
        self.label.is_some()
    }
}
