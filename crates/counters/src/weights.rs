//! The weights from which the shares of strict limits are computed, as plain values.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Deserializer, Serialize};

/// Maximum number of nodes in `weights`, and in `gone`.
pub const NODES_MAX: usize = 1_000;

/// The fields of an entity of the kind `strict_weights` that determine the nodes' shares.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub struct StrictWeights {
    pub epoch: u64,
    /// Share of each node, by node id.
    pub weights: BTreeMap<String, f64>,
    /// Ids of nodes that will never run again.
    #[serde(default)]
    pub gone: Option<BTreeSet<String>>,
}

impl StrictWeights {
    /// Returns the ids of all nodes in `weights` and `gone`.
    pub fn node_ids(&self) -> impl Iterator<Item = &String> {
        self.weights.keys().chain(self.gone.iter().flatten())
    }
}

/// The fields of the entity `automatic_weights`, in which the nodes give themselves equal shares. A node is listed with
/// its *term*, a number that it increases whenever it gets a new disk or returns after it has left.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AutomaticWeights {
    /// 0, or the epoch of the `strict_weights` that these weights replaced.
    pub epoch: u64,
    /// Number of the change within the epoch.
    pub number: u64,
    /// Shares shrink in windows that start at this Unix time in seconds or later; 0 in the first weights of a cluster.
    pub from_s: u64,
    /// No share grows in windows that start before this Unix time in seconds, because gone nodes may have used them.
    pub floor_s: u64,
    /// The nodes that have a share, with their terms.
    #[serde(default, deserialize_with = "null_as_empty")]
    pub nodes: BTreeMap<String, u64>,
    /// The nodes that have left or were removed, with their last terms.
    #[serde(default, deserialize_with = "null_as_empty")]
    pub gone: BTreeMap<String, u64>,
}

/// Reads `null` as the default value.
pub fn null_as_empty<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(input: D) -> Result<T, D::Error> {
    Option::deserialize(input).map(Option::unwrap_or_default)
}
