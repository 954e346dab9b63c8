//! The *stock* is all usage that this node can send: the parts in its segment store, and its own increments that are
//! not on the disk yet.

use std::ops::Range;

use crate::process::Now;
use crate::usage::copies::{UsageCopy, by_span, digest};
use crate::usage::eviction::UsageEviction;
use crate::usage::head::PartId;
use crate::usage::message::{DAMAGED_VERSION, PIECES_LEN, PartVersion, UsageAnswer, UsageFetch, UsageSurvey, len_of};
use crate::usage::own::OwnParts;
use crate::usage::persister::backlog::UsageBacklog;
use crate::usage::segments::SegmentStore;
use tidegate_counters::usage::cuts::DayCuts;
use tidegate_counters::usage::entry::DAY_S;
use tidegate_counters::usage::{day_of, hour_of};

/// Maximum number of UTC days that a quota period overlaps: a leap year that does not begin at midnight UTC.
pub(super) const PERIOD_DAYS_MAX: u32 = 367;
/// Number of days before today that are never evicted, so that the nodes can complete a database that is restored from
/// one of its last daily backups.
const KEPT_DAYS: u32 = 3;
/// Maximum number of versions in the answer to a survey.
const VERSIONS_MAX: usize = 200_000;

pub(super) struct Stock {
    pub segments: SegmentStore,
    pub own: OwnParts,
    pub backlog: UsageBacklog,
    pub retention_days: u32,
    pub eviction: Option<UsageEviction>,
}

impl Stock {
    pub(super) fn has_parts(&self) -> bool {
        !self.segments.is_empty() || self.own.has_parts()
    }

    /// Returns the first day that has not expired.
    pub(super) fn first_day(&self, now: Now) -> u32 {
        self.segments.index.first_kept_day(today(now), self.retention_days)
    }

    /// Rounds the bounds of a period, and leaves out the days that have expired.
    pub(super) fn readable(&self, period: &Range<u64>, now: Now) -> Range<u64> {
        let cuts = self.segments.index.cuts | DayCuts::HOURS;
        let rounded = |unix_s: u64| if cuts.has(unix_s) { unix_s } else { hour_of(unix_s) };
        let is_running = period.end > hour_of(now.cluster_ms / 1_000) && !cuts.has(period.end);
        let end_s = if is_running { DayCuts::HOURS.next(period.end) } else { rounded(period.end) };

        let first_s = u64::from(self.first_day(now)) * DAY_S;
        rounded(period.start).max(first_s)..end_s.max(first_s)
    }

    /// Returns the parts to evict once the database has them, the oldest first.
    pub(super) fn surplus(&self, now: Now) -> Vec<PartId> {
        let Some(eviction) = &self.eviction else { return Vec::new() };
        self.segments.surplus(eviction.files_len_max, today(now).saturating_sub(KEPT_DAYS))
    }

    /// Returns the first day to fetch from a peer or the database. The first survey reaches `PERIOD_DAYS_MAX` days
    /// beyond the retention, because the other side may have quota periods that keep those days from expiring.
    pub(super) fn first_wanted_day(&self, copy: &UsageCopy, now: Now) -> u32 {
        let earliest = today(now).saturating_sub(self.retention_days.saturating_add(PERIOD_DAYS_MAX));
        if copy.is_surveyed { self.first_day(now) } else { earliest }
    }

    /// Lists this node's damaged parts, and its versions in the spans of days whose digests differ from the survey's.
    /// Evicted parts count in the digests, so that two nodes with the same versions list nothing. They are not listed,
    /// because this node cannot send them.
    pub(super) fn answer_survey(&self, survey: &UsageSurvey) -> UsageAnswer {
        let Self { segments, own, .. } = self;
        let known = own.ranks(segments, 0);
        let differing = by_span(&survey.days, &known)
            .enumerate()
            .filter(|(at, span)| survey.digests.get(*at) != Some(&digest(span.clone())))
            .flat_map(|(_, span)| span)
            .filter(|version| !segments.is_stub(version.id()));
        let damaged = segments.damaged.union(&segments.lost).map(|id| PartVersion::new(*id, DAMAGED_VERSION));
        let versions = damaged.chain(differing).take(VERSIONS_MAX).collect();
        UsageAnswer { versions, closed_s: own.next.closed_s, ..UsageAnswer::default() }
    }

    pub(super) fn answer_fetch(&mut self, fetch: &UsageFetch) -> UsageAnswer {
        let Self { segments, own, backlog, .. } = self;
        let mut answer = UsageAnswer::default();
        for theirs in &fetch.versions {
            if theirs.has_details() {
                answer.pieces.extend(own.whole(segments, theirs.id()));
            } else if let Some(merged) = backlog.merged(theirs.id(), theirs.version) {
                answer.pieces.push(merged);
            } else {
                answer.pieces.extend(own.excerpt(segments, theirs.id(), theirs.version));
            }
            answer.served += 1;
            if len_of(&answer.pieces) >= PIECES_LEN {
                break;
            }
        }
        answer
    }
}

pub(super) fn today(now: Now) -> u32 {
    day_of(now.cluster_ms / 1_000)
}
