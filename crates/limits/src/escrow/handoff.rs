//! The forms in which permits pass from one process to another: through a disk, a call or the database.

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

/// Permits that a node hands over, either to a peer or to the database. The first two fields are those of a `Handoff`, so
/// that nodes of release 0.2.0 can read a parcel.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Parcel {
    pub(super) key_id: u64,
    #[serde(rename = "rights")]
    pub(super) permits: SavedPermits,
    /// The latest reclaim that the sender has applied.
    pub(super) reclaimed_s: Option<u64>,
    #[serde(rename = "seats", default)]
    pub(super) freed_shares: Vec<FreedShare>,
    #[serde(default)]
    pub(super) found: Vec<FoundPermits>,
    /// Set if the parcel may arrive more than once.
    pub(super) label: Option<RebalanceLabel>,
    /// Set by a node without peers: nobody has opened the windows that start at this Unix time or later.
    pub(super) unused_from_s: Option<u64>,
    /// `DiskHistory::settled` of a node that stops. Without it, nodes on new disks could not freeze a dead one's share.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) settled: Option<Promise>,
}

/// The share that a node has given up by ending its term. Only the process that holds it may either retire the node
/// from the weights, or return the share to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FreedShare {
    pub node_id: String,
    pub term: u64,
    /// The version of the node's last promise.
    pub promised: Option<AssignmentVersion>,
    /// The node has no share in windows that start at this Unix time or later.
    pub departure_s: u64,
    /// The shares that it would have had from then on, the earliest first.
    pub shares: Vec<InheritedShare>,
    /// Whether a write has begun that retires the node. The share is then never returned.
    pub is_retiring: bool,
}

/// The permits that a killed node has left on a disk with which another node has started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FoundPermits {
    pub node_id: String,
    #[serde(rename = "estate")]
    pub handoff: Handoff,
}

/// Identifies a rebalance, and the only file `leases` that may record it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RebalanceLabel {
    pub id: String,
    pub node_id: String,
    pub lease_id: u64,
}

/// What the file `leases` records besides the permits that the process may spend.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Custody {
    pub found: Vec<FoundPermits>,
    /// The rebalance that its receiver has not confirmed.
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
    /// It has certainly not been taken.
    Refused,
    Unknown,
}

impl FreedShare {
    /// Whether weights have neither retired the node, nor listed a later term of it.
    pub(super) fn is_open_in(&self, weights: &AutomaticWeights) -> bool {
        match weights.nodes.get(&self.node_id) {
            Some(listed) => *listed <= self.term,
            None => weights.gone.get(&self.node_id).is_none_or(|gone| *gone < self.term),
        }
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

    /// Whether the sender keeps a copy until the receiver confirms that its disk has the permits.
    pub fn is_gift(&self) -> bool {
        self.label.is_some()
    }
}
