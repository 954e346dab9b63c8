//! The parts of this process: turns what the meter has counted into increments.

use std::collections::{BTreeMap, VecDeque};

use crate::meter::entry::{DAY_S, HOUR_S, UsageEntry};
use crate::meter::{UsageMeter, day_of, hour_of};
use crate::metering::message::{PartVersion, UsagePiece};
use crate::metering::part::{Increment, PartHead, PartId};
use crate::metering::shelf::{EncodedIncrement, Shelf, follow};

/// Maximum number of entries in an increment.
const INCREMENT_ENTRIES: usize = 2_000;
/// Number of bytes that wait for a failing disk, above which the counts stay in the meter.
const UNWRITTEN_LEN_MAX: usize = 32 << 20;
/// Number of the latest parts that offers name.
const OFFERED_PARTS: usize = 3;
/// Maximum number of removed nodes in a head.
const REMOVED_MAX: usize = 1_000;

pub(super) struct OwnParts {
    /// The template for the header of the next increment. `add` sets its day and version.
    pub next: PartHead,
    /// For each day since 1970 on which this process has a part, the header of its latest increment.
    heads: BTreeMap<u32, PartHead>,
    /// The increments that are not on the disk yet, the oldest first.
    unwritten: VecDeque<EncodedIncrement>,
}

impl OwnParts {
    pub(super) fn new(me: PartHead) -> Self {
        Self { next: me, heads: BTreeMap::new(), unwritten: VecDeque::new() }
    }

    pub(super) fn has_parts(&self) -> bool {
        !self.heads.is_empty()
    }

    pub(super) fn is_written(&self) -> bool {
        self.unwritten.is_empty()
    }

    /// Returns the new increments. `is_announced`: whether the process has parts even without requests, so that other
    /// nodes wait for it.
    pub(super) fn collect(&mut self, meter: &UsageMeter, is_announced: bool, now_s: u64) -> Vec<UsagePiece> {
        let unwritten_len: usize = self.unwritten.iter().map(|increment| increment.bytes.len()).sum();
        if unwritten_len > UNWRITTEN_LEN_MAX && !self.next.has_ended {
            return Vec::new();
        }
        // Otherwise all usage would count in the future after a clock that was far ahead is corrected.
        if self.next.closed_s > now_s + HOUR_S {
            self.next.closed_s = hour_of(now_s);
        }
        let mut collected = meter.collect(self.next.closed_s, now_s);
        self.next.closed_s = collected.closed_s;
        let open = self.heads.values().filter(|head| head.closed_s < head.end_s()).map(|head| head.day);
        for day in open.chain((is_announced || self.has_parts()).then(|| day_of(collected.closed_s))) {
            collected.days.entry(day).or_default();
        }
        let before = self.unwritten.len();
        for (day, entries) in collected.days {
            self.add(day, entries.into_values().collect());
        }
        self.unwritten.range(before..).map(EncodedIncrement::piece).collect()
    }

    /// Puts the increments on the shelf, until that fails.
    pub(super) fn write(&mut self, shelf: &mut Shelf) {
        while let Some(increment) = self.unwritten.front() {
            if shelf.take(&increment.piece(), true).is_err() {
                return;
            }
            if shelf.version(increment.id) < increment.version {
                // The file is lost. Other copies of the part may have any version, so it cannot begin again.
                self.next.incarnation += 1;
                self.heads.clear();
                return self.unwritten.clear();
            }
            self.unwritten.pop_front();
        }
    }

    /// Returns what brings a copy of a part from the version `after` to the latest one that this node has.
    pub(super) fn excerpt(&self, shelf: &mut Shelf, id: PartId, after: u64) -> Vec<UsagePiece> {
        let mut pieces = shelf.excerpt(id, after);
        pieces.extend(follow(&self.unwritten, id, after.max(shelf.version(id))).0);
        pieces
    }

    /// Returns the versions of all parts from a day on that this node can send, in the order of their ids.
    pub(super) fn versions(&self, shelf: &Shelf, day: u32) -> BTreeMap<PartId, u64> {
        let unwritten = self.unwritten.iter().filter(|it| it.id.day >= day).map(|it| (it.id, it.version));
        shelf.heads(day).map(|(id, head)| (id, head.version)).chain(unwritten).collect()
    }

    pub(super) fn latest_versions(&self) -> Vec<PartVersion> {
        self.heads.values().rev().take(OFFERED_PARTS).map(|head| PartVersion::new(head.id(), head.version)).collect()
    }

    pub(super) fn record_removal(&mut self, node_id: &str, now_ms: u64) {
        if self.next.removed.len() >= REMOVED_MAX {
            self.next.removed.pop_first();
        }
        self.next.removed.insert(node_id.to_owned(), now_ms);
    }

    pub(super) fn expire(&mut self, first_day: u32) {
        self.heads.retain(|day, head| *day >= first_day || head.closed_s < head.end_s());
    }

    /// Splits the new entries of a day into increments. Only the last one announces newly closed hours, so that a copy
    /// which has only the first ones does not take these hours for complete.
    fn add(&mut self, day: u32, mut entries: Vec<UsageEntry>) {
        let closed_s = self.next.closed_s.min(u64::from(day) * DAY_S);
        let first = PartHead { day, closed_s, has_ended: false, ..self.next.clone() };
        let head = self.heads.entry(day).or_insert(first);
        let last = PartHead { day, version: head.version, ..self.next.clone() };
        let mut is_done = entries.is_empty() && *head == last;
        while !is_done {
            let chunk = entries.split_off(entries.len().saturating_sub(INCREMENT_ENTRIES));
            let after = head.version;
            is_done = entries.is_empty();
            *head = PartHead { version: after + 1, ..if is_done { last.clone() } else { head.clone() } };
            let bytes = Increment { after, head: head.clone(), entries: chunk }.encode();
            self.unwritten.push_back(EncodedIncrement { id: head.id(), after, version: head.version, bytes });
        }
    }
}
