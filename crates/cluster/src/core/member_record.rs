//! What outlasts a process about each node: its latest process, and whether that has ended.
//!
//! Peers, disks and the database hold copies of these records. Of two records of a node, the one with the greater rank
//! wins, so copies merge in any order. A record has an age and no time, so the clocks of nodes need not agree.

use std::collections::BTreeMap;

use tidegate_proto::frame::{Hello, NAME_LEN_MAX, TEXT_LEN_MAX};

/// `MemberRecord::renewals` of a departure that the process itself has announced. Nothing refutes it.
pub(crate) const FINAL: u32 = u32::MAX;
/// Age in ms up to which the end of a process is added to the database. The database deletes it a day later.
const STORED_AGE_MAX_MS: u64 = 29 * 24 * 3_600_000;

/// The latest known process of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberRecord {
    /// The id of the node, or the address of a seed that an operator has removed.
    pub node_id: String,
    pub address: String,
    pub region: String,
    pub version: String,
    pub incarnation: u64,
    /// Number of times that the process was found running after a record of its end.
    pub renewals: u32,
    pub fate: MemberFate,
    /// Time since the end of the process, or else since its last known sign of life.
    pub age_ms: u64,
}

/// Whether a process should run, or why not. The numbers are sent and stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MemberFate {
    Expected = 0,
    /// A node with another id has started on its disk, or on a copy of that disk.
    Replaced = 1,
    /// An operator has removed the node.
    Removed = 2,
    Left = 3,
}

impl MemberFate {
    pub fn from_number(number: u8) -> Option<Self> {
        [Self::Expected, Self::Replaced, Self::Removed, Self::Left].into_iter().find(|fate| *fate as u8 == number)
    }
}

impl MemberRecord {
    pub(crate) fn of_process(hello: &Hello) -> Self {
        Self {
            node_id: hello.node_id.clone(),
            address: hello.address.clone(),
            region: hello.region.clone(),
            version: hello.version.clone(),
            incarnation: hello.incarnation,
            renewals: 0,
            fate: MemberFate::Expected,
            age_ms: 0,
        }
    }

    pub fn has_ended(&self) -> bool {
        self.fate != MemberFate::Expected
    }

    /// Returns the record as a starting node reads it from its disk, where the node `writer` stored it `elapsed_ms` ago.
    /// The process of the writer counts as replaced. If it runs on the original of a copied disk, it is renewed.
    #[must_use]
    pub fn restored(self, writer: &str, elapsed_ms: u64) -> Self {
        if self.node_id == writer && !self.has_ended() {
            return Self { fate: MemberFate::Replaced, age_ms: 0, ..self };
        }
        Self { age_ms: self.age_ms.saturating_add(elapsed_ms), ..self }
    }

    pub(crate) fn rank(&self) -> (u64, u32, MemberFate) {
        (self.incarnation, self.renewals, self.fate)
    }

    /// Whether the record fits into a heartbeat and into the database.
    pub(crate) fn is_valid(&self) -> bool {
        let texts = [&self.node_id, &self.address, &self.region, &self.version];
        (1..=NAME_LEN_MAX).contains(&self.node_id.len())
            && texts.iter().all(|text| text.len() <= TEXT_LEN_MAX && !text.contains('\0'))
            && i64::try_from(self.incarnation).is_ok()
    }
}

/// Returns those of `records` that a database with the rows `stored` lacks.
pub fn unstored(mut records: Vec<MemberRecord>, stored: &[MemberRecord]) -> Vec<MemberRecord> {
    let ranks: BTreeMap<_, _> = stored.iter().map(|row| (&row.node_id, row.rank())).collect();
    records.retain(|record| match ranks.get(&record.node_id) {
        Some(rank) => record.rank() > *rank,
        None => !record.has_ended() || record.age_ms < STORED_AGE_MAX_MS,
    });
    records
}
