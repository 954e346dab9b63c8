//! The state of the exchange with one other copy of the usage: a process of a peer, or the database.

use std::collections::BTreeMap;

use xxhash_rust::xxh3::xxh3_64;

use crate::metering::message::PartVersion;
use crate::metering::part::PartId;
use crate::metering::shelf::Shelf;

/// Time in ms after which a call whose result has not come is given up.
const CALL_MAX_MS: u64 = 300_000;
/// First and longest pause in ms after a failed call.
const RETRY_PAUSE_MS: (u64, u64) = (250, 4_000);
/// Maximum number of parts that are wanted from one copy. The next survey finds the others.
const WANTED_MAX: usize = 200_000;
/// Number of the last days that each have a span of their own in a survey, and of the days in the earlier spans.
const SPANS: (u32, usize) = (3, 32);

/// The three kinds of calls. One of each runs at a time. Times are monotonic.
#[derive(Default)]
pub(super) struct UsageCopy {
    pub offer: Lane,
    pub survey: Lane,
    pub fetch: Lane,
    /// The greater versions that it has.
    pub wanted: BTreeMap<PartId, u64>,
    /// The first day of the survey that is due.
    pub survey_from: Option<u32>,
    pub surveyed_ms: u64,
    /// The last refresh for a report that it has answered, and the last one during which a call failed.
    pub answered_round: u64,
    pub failed_round: u64,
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

/// When the next call of one kind may begin.
#[derive(Default)]
pub(super) struct Lane {
    pub free_ms: u64,
    /// Number of failures in a row.
    pub failures: u32,
}

impl Lane {
    /// Occupies the lane if it is free.
    pub(super) fn enter(&mut self, now_ms: u64) -> bool {
        let is_free = self.free_ms <= now_ms;
        if is_free {
            self.free_ms = now_ms + CALL_MAX_MS;
        }
        is_free
    }

    pub(super) fn leave(&mut self, has_failed: bool, now_ms: u64) {
        let pause_ms = (RETRY_PAUSE_MS.0 << self.failures.min(16)).min(RETRY_PAUSE_MS.1);
        (self.free_ms, self.failures) = if has_failed { (now_ms + pause_ms, self.failures + 1) } else { (now_ms, 0) };
    }
}

impl UsageCopy {
    pub(super) fn request_survey(&mut self, from_day: u32) {
        self.survey_from = Some(self.survey_from.map_or(from_day, |earlier| earlier.min(from_day)));
    }

    /// Records the versions that the copy has, from `first_day` on.
    pub(super) fn learn(&mut self, versions: &[PartVersion], shelf: &Shelf, first_day: u32) {
        for theirs in versions.iter().filter(|it| it.day >= first_day && it.version > shelf.version(it.id())) {
            if self.wanted.len() < WANTED_MAX {
                self.wanted.insert(theirs.id(), theirs.version);
            }
        }
    }

    /// Whether the copy has a greater version of a part in these days.
    pub(super) fn has_more(&self, shelf: &Shelf, days: &std::ops::RangeInclusive<u32>) -> bool {
        self.wanted.iter().any(|(id, version)| days.contains(&id.day) && *version > shelf.version(*id))
    }
}

/// Returns the first days of the spans of a survey.
pub(super) fn spans(first_day: u32, today: u32) -> Vec<u32> {
    let recent = today.saturating_sub(SPANS.0 - 1).max(first_day);
    (first_day..recent).step_by(SPANS.1).chain(recent..=today.max(recent)).collect()
}

/// Returns the versions in each span.
pub(super) fn by_span<'a>(
    days: &'a [u32],
    versions: &'a BTreeMap<PartId, u64>,
) -> impl Iterator<Item = impl Iterator<Item = PartVersion> + Clone + 'a> {
    days.iter().enumerate().map(|(at, &day)| {
        let end = days.get(at + 1).copied().unwrap_or(u32::MAX);
        let in_span = versions.range(PartId { day, process: 0 }..).take_while(move |(id, _)| id.day < end);
        in_span.map(|(id, version)| PartVersion::new(*id, *version))
    })
}

pub(super) fn digest(versions: impl Iterator<Item = PartVersion>) -> u64 {
    let hash = |it: PartVersion| xxh3_64([it.day.into(), it.process, it.version].map(u64::to_le_bytes).as_flattened());
    versions.map(hash).fold(0, u64::wrapping_add)
}
