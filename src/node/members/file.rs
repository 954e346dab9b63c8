//! The file `peers.json`: the records of the members, for the next process on this disk.
//!
//! Without it, a node that restarts while it is cut off would take itself for the whole cluster.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidegate_base::clock::unix_ms;
use tidegate_base::durable_file;
use tidegate_base::file_writer::{FileWriter, PendingWrite};
use tidegate_cluster::core::member_record::{MemberFate, MemberRecord};

use crate::node::members::departed::departed;

pub(super) struct MemberFile {
    pub path: PathBuf,
    pub node_id: String,
    /// The configured seeds as `HOST:PORT`.
    pub seeds: Vec<String>,
    pub writer: FileWriter,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct StoredMembers {
    /// The node that wrote the file, and the Unix time at which it did.
    node_id: String,
    written_ms: Option<u64>,
    seeds: Vec<String>,
    peers: Vec<StoredPeer>,
    /// What each peer has last published about its memory.
    pub capacities: BTreeMap<String, String>,
}

/// A `MemberRecord`. The first format has only `node_id`, `address` and `has_left`.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct StoredPeer {
    node_id: String,
    address: String,
    has_left: bool,
    region: String,
    version: String,
    incarnation: u64,
    renewals: u32,
    fate: Option<u8>,
    age_ms: u64,
}

impl MemberFile {
    /// Returns the stored members, unless the node has got other seeds, which may belong to another cluster.
    pub(super) fn load(&self) -> StoredMembers {
        let read = || -> io::Result<StoredMembers> { Ok(serde_json::from_slice(&std::fs::read(&self.path)?)?) };
        match read() {
            Ok(stored) if stored.seeds == self.seeds => return stored,
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(%error, "cannot read {}: this start waits only for the seeds", self.path.display());
            }
            Ok(_) | Err(_) => {}
        }
        StoredMembers::default()
    }

    /// Replaces the file in the background.
    pub(super) fn store(&self, records: Vec<MemberRecord>, capacities: BTreeMap<String, String>) -> PendingWrite {
        let stored = StoredMembers {
            node_id: self.node_id.clone(),
            written_ms: Some(unix_ms()),
            seeds: self.seeds.clone(),
            peers: records.into_iter().map(StoredPeer::new).collect(),
            capacities,
        };
        let path = self.path.clone();
        self.writer.submit(path.clone(), move || durable_file::replace(&path, &serde_json::to_vec(&stored)?))
    }
}

impl StoredMembers {
    /// Returns the addresses of the peers that had left last. They may run again.
    pub(super) fn departed(&self) -> Vec<SocketAddr> {
        let peers = self.peers.iter().filter(|peer| peer.node_id != self.node_id);
        departed(peers.cloned().map(StoredPeer::into_record).collect(), Duration::ZERO)
    }

    pub(super) fn into_records(self, now_ms: u64) -> Vec<MemberRecord> {
        let elapsed_ms = self.written_ms.map_or(0, |written_ms| now_ms.saturating_sub(written_ms));
        self.peers.into_iter().map(|peer| peer.into_record().restored(&self.node_id, elapsed_ms)).collect()
    }
}

impl StoredPeer {
    fn new(record: MemberRecord) -> Self {
        let has_left = record.has_ended();
        let MemberRecord { node_id, address, region, version, incarnation, renewals, fate, age_ms } = record;
        Self { node_id, address, has_left, region, version, incarnation, renewals, fate: Some(fate as u8), age_ms }
    }

    fn fate(&self) -> MemberFate {
        let coarse = if self.has_left { MemberFate::Left } else { MemberFate::Expected };
        self.fate.and_then(MemberFate::from_number).unwrap_or(coarse)
    }

    fn into_record(self) -> MemberRecord {
        let fate = self.fate();
        let Self { node_id, address, region, version, incarnation, renewals, age_ms, .. } = self;
        MemberRecord { node_id, address, region, version, incarnation, renewals, fate, age_ms }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn the_file_opens_with_and_without_capacities() {
        let earlier = include_str!("../../../tests/releases/peers-2.json");
        assert!(serde_json::from_str::<StoredMembers>(earlier).unwrap().capacities.is_empty());

        let sample = include_str!("../../../tests/releases/peers-3.json");
        let stored: StoredMembers = serde_json::from_str(sample).unwrap();
        assert_eq!(serde_json::to_string(&stored).unwrap(), sample.trim_end());
    }
}
