//! What the members report about their memory and their volumes, and the problems that follow from it.
//!
//! The numbers are coarse, because each change is sent to all peers, and each new sentence is logged.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tidegate_base::memory::ConfigurationRoom;
use tidegate_base::volume::VolumeSpace;

/// Maximum number of volumes that a problem names.
const NAMED_MAX: usize = 3;

/// What a node publishes. A node of an earlier release publishes nothing, and so limits nothing.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Capacity {
    memory_bytes: u64,
    pub configuration_max_bytes: u64,
    low_volume: Option<LowVolume>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct LowVolume {
    size_mib: u64,
    used_percent: u64,
    rewrite_mib: u64,
}

/// The capacities of this node and its peers.
pub(super) struct Capacities {
    pub by_node: BTreeMap<String, Capacity>,
    pub me: String,
    /// False without a database, where each node has a configuration of its own.
    pub shares_configuration: bool,
}

impl Capacity {
    pub(super) fn new(room: ConfigurationRoom, volume: Option<VolumeSpace>) -> Self {
        let low_volume = volume.filter(|volume| volume.is_low()).map(|volume| LowVolume {
            size_mib: volume.size_bytes >> 20,
            used_percent: volume.used_percent(),
            rewrite_mib: volume.rewrite_bytes.div_ceil(1 << 20),
        });
        Self { memory_bytes: room.limit_bytes, configuration_max_bytes: room.max_bytes, low_volume }
    }
}

impl Capacities {
    /// Returns the member with the least room for the configuration.
    pub(super) fn smallest(&self) -> Option<(&str, ConfigurationRoom)> {
        self.rooms().min_by_key(|(_, room)| room.max_bytes)
    }

    pub(super) fn memory_problem(&self, configuration_bytes: u64) -> Option<String> {
        let low = self.rooms().filter(|(_, room)| room.is_low(configuration_bytes));
        let (node_id, room) = low.min_by_key(|(_, room)| room.max_bytes)?;

        let is_in_use = room != ConfigurationRoom::planned(room.limit_bytes);
        let cause = if is_in_use { ", most of which is in use" } else { "" };
        // Without the sizes that keep changing, because each new sentence is logged.
        Some(format!(
            "the node '{node_id}' has little room left for the configuration in its {} MiB of memory{cause}. Writes that \
             exceed the room are refused: give the nodes more memory, or delete entities",
            room.limit_bytes >> 20,
        ))
    }

    pub(super) fn volume_problem(&self) -> Option<String> {
        let clauses = self.by_node.iter().filter_map(|(node_id, capacity)| {
            let LowVolume { size_mib, used_percent, rewrite_mib } = capacity.low_volume?;
            Some(format!(
                "the node '{node_id}' has used {used_percent} % of its volume of {size_mib} MiB, and needs {rewrite_mib} \
                 MiB free to rewrite its largest file"
            ))
        });
        let clauses: Vec<String> = clauses.take(NAMED_MAX).collect();
        (!clauses.is_empty()).then(|| format!("{}: extend the volume, or free some space", clauses.join("; ")))
    }

    /// Returns the rooms of the members that hold this node's configuration.
    fn rooms(&self) -> impl Iterator<Item = (&str, ConfigurationRoom)> {
        let holders = self.by_node.iter().filter(|(node_id, _)| self.shares_configuration || **node_id == self.me);
        holders.map(|(node_id, it)| {
            (node_id.as_str(), ConfigurationRoom::new(it.memory_bytes, it.configuration_max_bytes))
        })
    }
}
