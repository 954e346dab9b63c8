//! The file `leases`, from which a process continues after a crash in windows of an hour and longer.
//!
//! A *record* is an upper bound of the permits spent and given in one window of a counter (`counter::strict::lease`).
//! After a header, the file is a log of JSON lines with checksums. The first line has all records and the inherited
//! shares. Each further line has records that replace earlier ones.

use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::counter::strict::{LostWindows, SavedPermits, SavedWindow};
use crate::counter::{AnyWindow, Period};
use crate::escrow::events::EscrowOutput;
use crate::escrow::handoff::{Custody, Handoff};
use crate::escrow::persisted::PersistedShares;

/// The start of the file's first line, with the version of the format. The `stamp` of `LeaseWrite::to_bytes` follows.
const HEADER: &str = "tidegate leases 1";

/// The content of the file `leases`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StoredLeases {
    /// Id of this file. The file is valid only while `DiskHistory::leases` in `strict.json` has the same id.
    pub(super) id: u64,
    pub(super) node_id: String,
    /// The windows in which the shares in `strict.json` no longer gave the writing process any permits: for all counter
    /// families, and for some. Recovery does not use these shares there either.
    pub(super) lost: [LostWindows; 2],
    #[serde(rename = "estate")]
    pub(super) handoff: Handoff,
    /// Unix time of the latest reclaim that the writing process had applied. The file is valid only if `strict.json`
    /// has the same time.
    #[serde(default)]
    pub(super) reclaimed_s: u64,
    #[serde(default)]
    pub(super) custody: Box<Custody>,
}

/// One write to the file.
#[derive(Clone, Debug)]
pub enum LeaseWrite {
    /// Replace the file atomically.
    Replace(StoredLeases),
    Append(Vec<SavedWindow>),
}

/// The outcome of a `LeaseWrite`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseOutcome {
    /// The write is durable.
    Written,
    /// The write has failed, and the file is durably removed. Permits are then spent without being recorded, and a
    /// crash loses all unspent ones.
    Removed,
    /// The write has failed, and may be partly in the file. Only permits that earlier writes have recorded are spent.
    Failed,
}

/// The state of the writes to the file `leases`.
#[derive(Default)]
pub(super) struct Leases {
    pub id: u64,
    pub wake: Arc<Notify>,
    /// The outcome of the latest write that has ended.
    pub outcome: Option<LeaseOutcome>,
    /// Number of records that may still be appended; with 0, the next write replaces the file.
    pub room: usize,
    /// The `key_id` and the lost windows with which the file was written. If either changes, the file has to be
    /// replaced.
    pub basis: (u64, [LostWindows; 2]),
    pub retry_ms: u64,
    /// Outgoing frames that wait until the file records their window, each with the key of its counter and the window.
    pub held: Vec<(u64, AnyWindow, EscrowOutput)>,
    /// During a write, the number of `held` frames that wait for it.
    pub writing: Option<usize>,
    /// Number of changes so far that require replacing the file.
    pub changes: u64,
    /// The value of `changes` when the latest replacement began.
    pub writing_changes: u64,
    /// The value of `changes` that the disk reflects.
    pub written_changes: u64,
}

impl LeaseWrite {
    /// Returns the bytes to write. `stamp` distinguishes the file from its copies.
    pub fn to_bytes(&self, stamp: u64) -> Vec<u8> {
        let (header, json) = match self {
            Self::Replace(whole) => (format!("{HEADER} {stamp}\n"), serde_json::to_string(whole)),
            Self::Append(records) => (String::new(), serde_json::to_string(records)),
        };
        let json = json.unwrap_or_default();
        format!("{header}{:08x} {json}\n", crc32fast::hash(json.as_bytes())).into_bytes()
    }
}

impl StoredLeases {
    /// Parses the file. `stamp` identifies the file on its disk; if it differs from the stamp in the header, the file
    /// is a copy and is rejected. An incomplete last line was never confirmed, and is ignored. The error says why the
    /// file cannot be used.
    pub fn from_bytes(bytes: &[u8], stamp: u64) -> Result<Self, &'static str> {
        const DAMAGED: &str = "it is damaged";
        let mut lines = bytes.split_inclusive(|byte| *byte == b'\n').filter_map(|line| line.strip_suffix(b"\n"));
        let written_stamp = lines.next().and_then(|line| line.strip_prefix(HEADER.as_bytes())).ok_or(DAMAGED)?;
        if written_stamp != format!(" {stamp}").as_bytes() {
            return Err("it is a copy");
        }
        let mut stored: Self = lines.next().and_then(read_line).ok_or(DAMAGED)?;
        for line in lines {
            stored.handoff.rights.windows.extend(read_line::<Vec<SavedWindow>>(line).ok_or(DAMAGED)?);
        }
        Ok(stored)
    }

    /// Returns the permits that the crashed process has left, including its shares in windows that may be open. Marks
    /// these windows as lost in `state`, so that the shares do not count twice. `None` if the file does not match
    /// `state` or `key_id`, or has an invalid record.
    pub(super) fn recover(self, state: &mut PersistedShares, key_id: u64, now_s: u64) -> Option<SavedPermits> {
        let has_other_key = self.handoff.key_id != key_id && !self.handoff.rights.windows.is_empty();
        let has_other_reclaim = self.reclaimed_s != state.history.reclaimed_s.unwrap_or(0);
        if state.history.leases != Some(self.id) || has_other_reclaim || has_other_key {
            return None;
        }
        let until_s = state.until_s;
        let history = &state.history;
        let unrecorded = LostWindows { length_s: history.longest_s.min(Period::Hour.length_s() - 1), until_s };
        let permits = self.handoff.rights.after_crash(&state.to_inherited(until_s, self.lost), unrecorded, now_s)?;
        if state.spans().any(|(from_s, ..)| from_s < until_s) {
            state.history.lost = state.history.lost.union(LostWindows::before(until_s));
        }
        Some(permits)
    }
}

/// Parses one line of the file, which is a checksum followed by JSON. `None` if the line is damaged.
fn read_line<T: DeserializeOwned>(line: &[u8]) -> Option<T> {
    let (checksum, json) = line.split_at_checked(9)?;
    let is_intact = checksum == format!("{:08x} ", crc32fast::hash(json)).as_bytes();
    serde_json::from_slice(json).ok().filter(|_| is_intact)
}
