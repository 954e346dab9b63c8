//! The latest increments of this process, for the peers that do not get each of them at once (`deputies`).
//!
//! From time to time the process *announces* its versions, and these peers fetch what they lack as one merged increment.
//! That has one line for each customer, however many requests the customer has sent.

use std::collections::VecDeque;

use crate::usage::head::PartId;
use crate::usage::message::UsagePiece;
use crate::usage::record::PartIncrement;
use crate::usage::segments::{EncodedIncrement, follow};
use tidegate_counters::usage::line::UsageLine;

/// Time in ms between two announcements of usage alone. A node that is cut off lacks at most that much of its peers.
pub(super) const ANNOUNCEMENT_INTERVAL_MS: u64 = 120_000;
/// Bytes of increments from which they are announced sooner. This bounds the memory of the backlog, and the work of a
/// merge and of a report.
const UNANNOUNCED_LEN_MAX: usize = 512 << 10;

#[derive(Default)]
pub(super) struct UsageBacklog {
    /// The increments since the last announcement but one, the oldest first. The first `announced` of them are announced.
    increments: VecDeque<EncodedIncrement>,
    announced: usize,
    /// Monotonic time in ms from which the next announcement is due.
    due_ms: u64,
    /// The last result of `merged`, because most peers ask for the same.
    last_merged: Option<EncodedIncrement>,
}

impl UsageBacklog {
    /// Adds the increments of a collection, which may be none. Returns whether to announce the versions now.
    pub(super) fn add(&mut self, increments: &[EncodedIncrement], is_urgent: bool, now_ms: u64) -> bool {
        self.increments.extend(increments.iter().cloned());
        self.last_merged = None;

        let len: usize = self.increments.range(self.announced..).map(|increment| increment.bytes.len()).sum();
        let is_due = is_urgent || len >= UNANNOUNCED_LEN_MAX || self.due_ms <= now_ms;
        if len == 0 || !is_due {
            return false;
        }

        // One collection can have any size, as with the notes of all customers. Peers then get it from the segment store.
        let dropped = if len > 2 * UNANNOUNCED_LEN_MAX { self.increments.len() } else { self.announced };
        self.increments.drain(..dropped);
        self.announced = self.increments.len();
        self.due_ms = now_ms + ANNOUNCEMENT_INTERVAL_MS;
        true
    }

    /// Returns one increment that takes a part from the version `after` to the latest. `None` unless the backlog has
    /// several increments for that.
    pub(super) fn merged(&mut self, id: PartId, after: u64) -> Option<UsagePiece> {
        if let Some(last) = &self.last_merged
            && (last.id, last.after) == (id, after)
        {
            return Some(last.piece());
        }

        let (pieces, version) = follow(&self.increments, id, after);
        let [first, rest @ ..] = &pieces[..] else { return None };
        if rest.is_empty() {
            return None;
        }

        let mut all = PartIncrement::decode(&mut &first.bytes[..]).ok()?;
        for piece in rest {
            let next = PartIncrement::decode(&mut &piece.bytes[..]).ok()?;
            all.head = next.head;
            all.details.follow(next.details);
            all.lines.extend(next.lines);
        }
        UsageLine::sort_and_merge(&mut all.lines);
        Some(self.last_merged.insert(EncodedIncrement { id, after, version, bytes: all.encode() }).piece())
    }
}
