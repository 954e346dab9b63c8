//! The state of the exchange with one other copy of the usage: a process of a peer, or the database.
//!
//! An *offer* pushes new usage to the copy, a *survey* asks which versions of the parts it has, and a *fetch* downloads
//! parts from it. A survey divides the days into *spans*, and a peer lists only the spans whose digests differ.

use std::collections::BTreeMap;

use xxhash_rust::xxh3::xxh3_64;

use crate::pacing::CallLane;
use crate::usage::head::{PartId, PartRank};
use crate::usage::message::{DAMAGED_VERSION, PartVersion, UsageAnswer};
use crate::usage::segments::SegmentStore;

/// Maximum number of parts in one call.
pub(super) const PARTS_MAX: usize = 64;
/// Maximum number of parts that are wanted from one copy. The next survey finds the others.
const WANTED_MAX: usize = 200_000;
/// A survey compares each of the last `SINGLE_DAYS` days separately, and earlier days in spans of `SPAN_DAYS`.
const SINGLE_DAYS: u32 = 3;
const SPAN_DAYS: usize = 32;

/// The state of the exchange with one peer or with the database. At most one offer, one survey and one fetch run at a
/// time. Times in ms are monotonic.
#[derive(Default)]
pub(super) struct UsageCopy {
    /// The incarnation of the peer's process; 0 for the database.
    pub incarnation: u64,
    pub offer: CallLane,
    pub survey: CallLane,
    pub fetch: CallLane,
    /// The parts to fetch, because the peer or database has a newer version than this node, with that version's rank.
    pub wanted: BTreeMap<PartId, PartRank>,
    /// The parts that the peer reported as damaged or lost in the last survey.
    pub damaged: Vec<PartId>,
    /// The first day that the next survey must cover; `None` if no survey is due.
    pub survey_from: Option<u32>,
    pub surveyed_ms: u64,
    /// Whether the peer or database has answered at least one survey.
    pub is_surveyed: bool,
    /// Numbers of the last refresh (the survey before a report) that was answered, and of the last one during which a
    /// call failed.
    pub answered_refresh: u64,
    pub failed_refresh: u64,
    /// Unix time in seconds before which the peer adds no more usage, as of the last refresh.
    pub closed_s: u64,
    /// Sequence number of the last batch of this process's increments that the peer was offered successfully.
    pub offered: u64,
    /// Whether the next offer asks the peer to survey this node. For the database: whether it may still lack parts when
    /// this node stops.
    pub is_invited: bool,
    /// Whether the peer answered the last offer with `is_behind`: it still has to survey this node or fetch from it.
    pub is_behind: bool,
    /// Whether the peer runs an older release that does not support usage calls.
    pub is_older: bool,
    /// Whether the peer has answered that it does not need each increment at once, and whether it gets them so.
    pub can_wait: bool,
    pub is_deputy: bool,
    /// The latest part of the peer's own process, and the time of the last offer that named it.
    pub growing: Option<PartId>,
    pub announced_ms: u64,
}

impl UsageCopy {
    pub(super) fn request_survey(&mut self, from_day: u32) {
        self.survey_from = Some(self.survey_from.map_or(from_day, |earlier| earlier.min(from_day)));
    }

    pub(super) fn takes_offers(&self) -> bool {
        !self.is_older && !self.offer.has_failed()
    }

    /// Whether a survey is due, running, or waiting for a retry.
    pub(super) fn is_surveying(&self, now_ms: u64) -> bool {
        self.survey_from.is_some() || !self.survey.is_free(now_ms)
    }

    pub(super) fn on_surveyed(&mut self, refresh: u64, answer: &UsageAnswer) {
        self.is_surveyed = true;
        // Only the survey of a refresh makes this node fetch everything that the peer has counted until then.
        if self.answered_refresh < refresh {
            self.answered_refresh = refresh;
            self.closed_s = answer.closed_s;
        }

        let damaged = answer.versions.iter().filter(|theirs| theirs.version == DAMAGED_VERSION);
        self.damaged = damaged.map(PartVersion::id).take(WANTED_MAX).collect();
    }

    /// Records that a fetch of these parts was answered, and plans a survey if a wanted version did not arrive.
    pub(super) fn on_fetched(&mut self, ids: &[PartId], segments: &SegmentStore, now_ms: u64) {
        let mut is_lacking = false;
        for id in ids {
            let wanted = self.wanted.remove(id);
            is_lacking |= wanted.is_some_and(|rank| segments.wants(*id, rank));
        }

        // The wanted version did not arrive. Only a new survey shows whether the copy has lost the part, or has a later
        // version by now.
        if is_lacking {
            self.answered_refresh = 0;
            self.request_survey(0);
            self.fetch.fail(now_ms);
        }
    }

    /// Adds to `wanted` the listed parts, from `first_day` on, that are newer than the stored ones.
    pub(super) fn learn(&mut self, versions: &[PartVersion], segments: &SegmentStore, first_day: u32) {
        for theirs in versions.iter().filter(|it| it.day >= first_day && segments.wants(it.id(), it.rank())) {
            if self.wanted.len() < WANTED_MAX {
                self.wanted.insert(theirs.id(), theirs.rank());
            }
        }
    }

    /// Whether this node has stored everything that the copy has of the days before `day`.
    pub(super) fn is_fetched_before(&self, segments: &SegmentStore, day: u32) -> bool {
        self.is_surveyed && !self.has_more(segments, &(0..=day.saturating_sub(1)))
    }

    /// Whether the copy has a greater version of a part in these days.
    pub(super) fn has_more(&self, segments: &SegmentStore, days: &std::ops::RangeInclusive<u32>) -> bool {
        self.wanted.iter().any(|(id, rank)| days.contains(&id.day) && segments.wants(*id, *rank))
    }
}

/// Divides the days from `first_day` to `today` into the spans that a survey compares, and returns the first day of
/// each.
pub(super) fn spans(first_day: u32, today: u32) -> Vec<u32> {
    let recent = today.saturating_sub(SINGLE_DAYS - 1).max(first_day);
    (first_day..recent).step_by(SPAN_DAYS).chain(recent..=today.max(recent)).collect()
}

/// Groups `versions` into spans of days. `days` has the first day of each span.
pub(super) fn by_span<'a>(
    days: &'a [u32],
    versions: &'a BTreeMap<PartId, PartRank>,
) -> impl Iterator<Item = impl Iterator<Item = PartVersion> + Clone + 'a> {
    days.iter().enumerate().map(|(at, &day)| {
        let end = days.get(at + 1).copied().unwrap_or(u32::MAX);
        let in_span = versions.range(PartId { day, process: 0 }..).take_while(move |(id, _)| id.day < end);
        in_span.map(|(id, rank)| PartVersion::of(*id, *rank))
    })
}

pub(super) fn digest(versions: impl Iterator<Item = PartVersion>) -> u64 {
    let hash = |it: PartVersion| xxh3_64([it.day.into(), it.process, it.version].map(u64::to_le_bytes).as_flattened());
    versions.map(|it| hash(it).rotate_left(it.has_details().into())).fold(0, u64::wrapping_add)
}
