//! The weights from which the shares of strict limits are computed, as plain values.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tidegate_counters::weights::null_as_empty;
pub use tidegate_counters::weights::{AutomaticWeights, NODES_MAX, StrictWeights};

/// All fields of the entity `automatic_weights`. Release 0.2.0 reads and writes only those of `listed`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterWeights {
    #[serde(flatten)]
    pub listed: AutomaticWeights,
    /// The listed nodes that are absent, with the bounds of the shares that they keep. The others divide the rest.
    #[serde(default, deserialize_with = "null_as_empty")]
    pub(super) frozen: BTreeMap<String, (u32, u32)>,
    /// Unix time in seconds of the latest reclaim of lost permits, which applies to the windows that start before it; 0
    /// if there was none.
    #[serde(default, deserialize_with = "null_as_empty")]
    pub(super) reclaimed_s: u64,
}

impl From<AutomaticWeights> for ClusterWeights {
    fn from(listed: AutomaticWeights) -> Self {
        Self { listed, ..Self::default() }
    }
}
