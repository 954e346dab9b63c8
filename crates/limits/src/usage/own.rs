//! The parts of this process: turns what the meter has counted into increments.

use std::collections::{BTreeMap, VecDeque};

use crate::usage::head::{PartDetails, PartHead, PartId, PartRank};
use crate::usage::index::SegmentIndex;
use crate::usage::message::{PartVersion, UsagePiece};
use crate::usage::periods::leave_closed;
use crate::usage::record::PartIncrement;
use crate::usage::segments::{EncodedIncrement, SegmentStore, follow};
use tidegate_counters::usage::cuts::DayCuts;
use tidegate_counters::usage::entry::{DAY_S, HOUR_S};
use tidegate_counters::usage::line::UsageLine;
use tidegate_counters::usage::{PATIENCE_S, UsageMeter, day_of, hour_of};

/// Maximum number of lines in an increment.
const INCREMENT_LINES: usize = 2_000;
/// Maximum bytes of increments that wait in memory for a failing disk. Above it, new counts stay in the meter.
const UNWRITTEN_LEN_MAX: usize = 32 << 20;
/// Number of this process's latest parts whose versions are listed in each offer to a peer.
const OFFERED_PARTS: usize = 3;
/// Maximum number of removed nodes in a head.
const REMOVED_MAX: usize = 1_000;

#[derive(Default)]
pub(super) struct OwnParts {
    /// The template for the header of the next increment. `add` sets its day and version.
    pub next: PartHead,
    /// For each day since 1970 on which this process has a part, the header of its latest increment.
    heads: BTreeMap<u32, (PartHead, PartDetails)>,
    /// The notes for the next increments, by day.
    notes: BTreeMap<u32, Vec<UsageLine>>,
    /// The increments that are not on the disk yet, the oldest first.
    unwritten: VecDeque<EncodedIncrement>,
    /// The increments that `collect` has not returned yet.
    fresh: Vec<EncodedIncrement>,
    /// Whether an increment has more than usage: a note, or a changed head. All peers need that at once.
    pub has_news: bool,
    /// Unix time in seconds of the last collection that had usage.
    counted_s: u64,
    /// Whether usage was collected for a customer who is not in the configuration and whose credits are not recorded
    /// yet, so that a review (`usage::terms`) is needed.
    pub needs_review: bool,
}

impl OwnParts {
    pub(super) fn new(me: PartHead) -> Self {
        Self { next: me, ..Self::default() }
    }

    /// Sets the hours that are closed at the start. The previous process of this node may have left hours open for
    /// requests that still drain. They stay open if it has crashed or, with `is_handed_over`, has restarted without
    /// downtime. After a regular stop, peers may have called them final. Returns whether an hour that has ended is open.
    pub(super) fn begin(&mut self, segments: &SegmentStore, is_handed_over: bool, now_s: u64) -> bool {
        let spans = segments.index.cuts | DayCuts::HOURS;
        let present_s = spans.floor(now_s);
        self.next.closed_s = present_s;

        let own = segments.heads(0).map(|(_, head)| head).filter(|head| head.node_id == self.next.node_id);
        if let Some(previous) = own.max_by_key(|head| (head.incarnation, head.closed_s, head.has_ended))
            && (is_handed_over || !previous.has_ended)
        {
            self.next.closed_s = previous.closed_s.clamp(spans.floor(now_s.saturating_sub(PATIENCE_S)), present_s);
        }
        self.next.closed_s < present_s
    }

    pub(super) fn has_notes(&self) -> bool {
        !self.notes.is_empty()
    }

    /// Queues a note for the part of the day that contains `at_s` (Unix seconds), or of the first open hour if that is
    /// later. Call `collect` afterwards.
    pub(super) fn add_note(&mut self, note: UsageLine, at_s: u64) {
        let day = day_of(at_s.max(self.next.closed_s));
        let notes = self.notes.entry(day).or_default();
        notes.push(note);
        if notes.len() >= INCREMENT_LINES {
            let notes = std::mem::take(notes);
            self.add_increment(day, notes);
        }
    }

    pub(super) fn has_parts(&self) -> bool {
        !self.heads.is_empty()
    }

    pub(super) fn is_written(&self) -> bool {
        self.unwritten.is_empty()
    }

    /// Takes the new counts from the meter, and returns them and the queued notes as increments. With `is_announced`,
    /// the process creates a part even without requests, so that reports on other nodes wait for it. The hour that
    /// contains `open_s` (Unix seconds) does not close.
    pub(super) fn collect(
        &mut self,
        meter: &UsageMeter,
        index: &mut SegmentIndex,
        is_announced: bool,
        open_s: u64,
        now_s: u64,
    ) -> Vec<EncodedIncrement> {
        let unwritten_len: usize = self.unwritten.iter().map(|increment| increment.bytes.len()).sum();
        if unwritten_len > UNWRITTEN_LEN_MAX && !self.next.has_ended {
            return Vec::new();
        }
        // The clock was far ahead and has been corrected. Reopen the current hour, or all new usage would be booked in
        // the future.
        if self.next.closed_s > now_s + HOUR_S {
            self.next.closed_s = hour_of(now_s);
        }
        let mut collected = meter.collect(self.next.closed_s, index.cuts, now_s);
        let held_s = (collected.cuts | DayCuts::HOURS).floor(open_s);
        collected.closed_s = collected.closed_s.min(held_s).max(self.next.closed_s);

        let counted_s = if collected.days.is_empty() { self.counted_s } else { now_s };
        for line in collected.days.values_mut().flatten() {
            leave_closed(line, self.next.closed_s);
            self.needs_review |= index.terms.add_unlisted(line);
        }
        self.next.closed_s = collected.closed_s;
        index.terms.close(collected.closed_s);
        index.cuts = collected.cuts;

        for (day, notes) in std::mem::take(&mut self.notes) {
            collected.days.entry(day).or_default().extend(notes);
        }
        let open = self.heads.values().filter(|(head, _)| head.closed_s < head.end_s()).map(|(head, _)| head.day);
        for day in open.chain((is_announced || self.has_parts()).then(|| day_of(collected.closed_s))) {
            collected.days.entry(day).or_default();
        }
        for (day, lines) in collected.days {
            self.add(day, lines, index);
        }
        self.counted_s = counted_s;
        std::mem::take(&mut self.fresh)
    }

    /// Writes the increments to the segment store, until a write fails.
    pub(super) fn write(&mut self, segments: &mut SegmentStore) {
        while let Some(increment) = self.unwritten.front() {
            if segments.take(&increment.piece(), true).is_err() {
                return;
            }
            if segments.version(increment.id) < increment.version {
                // The file is lost. The part cannot restart at version 1, because peers may have any later version. So
                // continue in new parts, under a new incarnation.
                self.next.incarnation += 1;
                self.heads.clear();
                return self.unwritten.clear();
            }
            self.unwritten.pop_front();
        }
    }

    /// Returns the pieces that update a copy of a part from the version `after` to the latest one that this node has.
    pub(super) fn excerpt(&self, segments: &mut SegmentStore, id: PartId, after: u64) -> Vec<UsagePiece> {
        let mut pieces = segments.excerpt(id, after);
        pieces.extend(follow(&self.unwritten, id, after.max(segments.version(id))).0);
        pieces
    }

    /// Returns the stored part as one piece, followed by its increments that are not on the disk yet.
    pub(super) fn whole(&self, segments: &mut SegmentStore, id: PartId) -> Vec<UsagePiece> {
        let mut pieces = Vec::from_iter(segments.whole(id));
        pieces.extend(follow(&self.unwritten, id, segments.version(id)).0);
        pieces
    }

    /// Returns the ranks of all parts from a day on that this node can send, in the order of their ids.
    pub(super) fn ranks(&self, segments: &SegmentStore, day: u32) -> BTreeMap<PartId, PartRank> {
        let unwritten = self.unwritten.iter().filter(|it| it.id.day >= day);
        let unwritten = unwritten.map(|it| (it.id, PartRank { version: it.version, has_details: true }));
        segments.ranks(day).chain(unwritten).collect()
    }

    pub(super) fn latest_versions(&self) -> Vec<PartVersion> {
        let latest = self.heads.values().rev().take(OFFERED_PARTS);
        latest.map(|(head, details)| PartVersion::of(head.id(), details.rank(head))).collect()
    }

    pub(super) fn record_removal(&mut self, node_id: &str, now_ms: u64) {
        if self.next.removed.len() >= REMOVED_MAX {
            self.next.removed.pop_first();
        }
        self.next.removed.insert(node_id.to_owned(), now_ms);
    }

    pub(super) fn expire(&mut self, first_day: u32) {
        self.heads.retain(|day, (head, _)| *day >= first_day || head.closed_s < head.end_s());
    }

    /// Splits the new lines of a day into increments. Only the last increment announces newly closed hours, so that a
    /// peer that has received only the earlier ones does not treat these hours as complete.
    fn add(&mut self, day: u32, mut lines: Vec<UsageLine>, index: &SegmentIndex) {
        UsageLine::sort_and_merge(&mut lines);
        while lines.len() > INCREMENT_LINES {
            self.add_increment(day, lines.split_off(lines.len() - INCREMENT_LINES));
        }

        let (before, mut details) = self.head(day).clone();
        let head = PartHead { day, version: before.version, ..self.next.clone() };
        // Record a cut within an hour only if it is later than the last collected usage. Usage collected before the cut
        // was known may lie on both sides of it.
        let is_kept = |time_s: &u64| DayCuts::HOURS.has(*time_s) || u64::from(day) * DAY_S + time_s > self.counted_s;
        details.add_cuts(index.cuts.times().filter(is_kept).collect());
        details.first_day = index.first_day.filter(|first| *first < day);
        details.erasures = index.erasures.applied();

        let last = (head, details);
        let has_changed = *self.head(day) != last;
        self.has_news |= has_changed;
        if !lines.is_empty() || has_changed {
            *self.head(day) = last;
            self.add_increment(day, lines);
        }
    }

    fn add_increment(&mut self, day: u32, lines: Vec<UsageLine>) {
        self.has_news |= lines.iter().any(UsageLine::is_note);
        self.head(day).0.version += 1;
        let (head, details) = self.head(day).clone();
        let id = head.id();
        let version = head.version;
        let after = version - 1;

        let bytes = PartIncrement { after, head, details, lines }.encode();
        let increment = EncodedIncrement { id, after, version, bytes };
        self.fresh.push(increment.clone());
        self.unwritten.push_back(increment);
    }

    fn head(&mut self, day: u32) -> &mut (PartHead, PartDetails) {
        self.heads.entry(day).or_insert_with(|| {
            let closed_s = self.next.closed_s.min(u64::from(day) * DAY_S);
            let head = PartHead { day, closed_s, has_ended: false, ..self.next.clone() };
            (head, PartDetails { are_complete: true, ..PartDetails::default() })
        })
    }
}
