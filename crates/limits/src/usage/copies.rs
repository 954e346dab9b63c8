//! The state of the exchange with one other copy of the usage: a process of a peer, or the database.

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
/// Number of the last days that each have a span of their own in a survey, and of the days in the earlier spans.
const SINGLE_DAYS: u32 = 3;
const SPAN_DAYS: usize = 32;

/// The three kinds of calls. One of each runs at a time. Times are monotonic.
#[derive(Default)]
pub(super) struct UsageCopy {
    /// 0 for the database.
    pub incarnation: u64,
    pub offer: CallLane,
    pub survey: CallLane,
    pub fetch: CallLane,
    /// The higher ranks that it has.
    pub wanted: BTreeMap<PartId, PartRank>,
    /// The parts whose files are damaged there, as of the last survey.
    pub damaged: Vec<PartId>,
    /// The first day of the survey that is due.
    pub survey_from: Option<u32>,
    pub surveyed_ms: u64,
    /// Whether it has answered a survey.
    pub is_surveyed: bool,
    /// The last refresh for a report that it has answered, and the last one during which a call failed.
    pub answered_refresh: u64,
    pub failed_refresh: u64,
    /// As of the last survey.
    pub closed_s: u64,
    /// Number of the last collection that it has received.
    pub offered: u64,
    /// Whether the next offer asks it for a survey.
    pub is_invited: bool,
    /// Whether it has answered that it lacks something of this node.
    pub is_behind: bool,
    /// Whether it runs a release without this exchange.
    pub is_older: bool,
}

impl UsageCopy {
    pub(super) fn request_survey(&mut self, from_day: u32) {
        self.survey_from = Some(self.survey_from.map_or(from_day, |earlier| earlier.min(from_day)));
    }

    /// Whether a survey is due or runs.
    pub(super) fn is_surveying(&self, now_ms: u64) -> bool {
        self.survey_from.is_some() || !self.survey.is_free(now_ms)
    }

    pub(super) fn on_surveyed(&mut self, refresh: u64, answer: &UsageAnswer) {
        self.is_surveyed = true;
        self.answered_refresh = refresh;
        self.closed_s = answer.closed_s;

        let damaged = answer.versions.iter().filter(|theirs| theirs.version == DAMAGED_VERSION);
        self.damaged = damaged.map(PartVersion::id).take(WANTED_MAX).collect();
    }

    /// Records that the copy has sent all that it has of these parts.
    pub(super) fn on_fetched(&mut self, ids: &[PartId], segments: &SegmentStore, now_ms: u64) {
        let mut is_lacking = false;
        for id in ids {
            let wanted = self.wanted.remove(id);
            is_lacking |= wanted.is_some_and(|rank| segments.wants(*id, rank));
        }

        // Only a new survey shows whether the copy has lost such a part, or has a later version by now.
        if is_lacking {
            self.answered_refresh = 0;
            self.request_survey(0);
            self.fetch.fail(now_ms);
        }
    }

    /// Records the versions that the copy has, from `first_day` on.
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

/// Returns the first days of the spans of a survey.
pub(super) fn spans(first_day: u32, today: u32) -> Vec<u32> {
    let recent = today.saturating_sub(SINGLE_DAYS - 1).max(first_day);
    (first_day..recent).step_by(SPAN_DAYS).chain(recent..=today.max(recent)).collect()
}

/// Returns the versions in each span.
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
