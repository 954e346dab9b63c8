//! Tracks the versions of the parts in the database, and finds the pieces that it lacks.

use std::collections::BTreeMap;

use crate::database_poll::DatabasePoll;
use crate::process::Now;
use crate::usage::copies::PARTS_MAX;
use crate::usage::message::{PIECES_LEN, PartVersion, UsagePiece, len_of};
use crate::usage::part::{PartHead, PartId};
use crate::usage::persister::stock::{Stock, today};

/// Minimum intervals in ms at which the last two days are surveyed, and all days.
const RECENT_SURVEY_INTERVAL_MS: u64 = 5_000;
const FULL_SURVEY_INTERVAL_MS: u64 = 600_000;
/// Replaces `RECENT_SURVEY_INTERVAL_MS` on standby.
const STANDBY_SURVEY_INTERVAL_MS: u64 = 30_000;
/// Time in ms after a survey of all days for which it permits evictions.
const CONFIRMATION_MS: u64 = 30_000;
/// The increments of a growing part are replaced with the whole part when they are a quarter of all that it has had, within
/// these bounds. Not at a fixed number, because the bytes written would grow with the square of the part's size.
const INCREMENTS_MIN: u64 = 500;
const INCREMENTS_MAX: u64 = 4_000;

#[derive(Default)]
pub(super) struct StoredParts {
    /// `None` before the first survey.
    versions: Option<BTreeMap<PartId, PartVersion>>,
    /// Whether the database may lack something.
    pub is_write_due: bool,
    /// Whether a nearer node stores the usage. This node then writes only what its surveys find lacking.
    pub is_standby: bool,
    /// Monotonic time in ms at which the last survey of all days began, unless the database may have lost anything since.
    pub confirmed_ms: Option<u64>,
    /// Monotonic time in ms of the next survey of all days.
    full_survey_ms: u64,
    /// The node's latest poll. `None` if it reports none, so that the intervals alone decide.
    poll: Option<DatabasePoll>,
    /// Monotonic times in ms of that poll, and of the last one that showed a change.
    polled_ms: u64,
    changed_ms: u64,
    /// Whether the last survey had no news, and no write has followed it.
    is_settled: bool,
    /// Whether the next write restores the details of growing parts. Not each write, because a node of an earlier release
    /// may drop them again at once.
    restores_details: bool,
}

impl StoredParts {
    /// Returns the first day of the survey that is due. `surveyed_ms` is the time of the last one. Regular
    /// surveys follow a poll, so that they do not wake a database.
    pub(super) fn due_survey(&self, surveyed_ms: u64, now: Now) -> Option<u32> {
        let polled_ms = if self.poll.is_some() { self.polled_ms } else { now.mono_ms };
        if self.full_survey_ms <= polled_ms {
            return Some(0);
        }
        let news_ms = if self.is_settled && self.poll.is_some() { self.changed_ms } else { polled_ms };
        let interval_ms = if self.is_standby { STANDBY_SURVEY_INTERVAL_MS } else { RECENT_SURVEY_INTERVAL_MS };
        if news_ms <= surveyed_ms || now.mono_ms < surveyed_ms + interval_ms {
            return None;
        }

        // An earlier day that has parts shows whether the database was replaced, even after a long downtime.
        let earlier = self.versions.iter().flat_map(BTreeMap::keys).rfind(|id| id.day < today(now));
        Some(earlier.map_or(today(now).saturating_sub(1), |id| id.day))
    }

    /// Returns the version of a part that the database had at the last call.
    pub(super) fn version(&self, id: PartId) -> PartVersion {
        self.versions.as_ref().and_then(|versions| versions.get(&id).copied()).unwrap_or_default()
    }

    /// Whether `version` is recent enough for an eviction.
    pub(super) fn is_confirmed(&self, now: Now) -> bool {
        self.confirmed_ms.is_some_and(|confirmed_ms| now.mono_ms < confirmed_ms + CONFIRMATION_MS)
    }

    /// Ignores a poll that was reported before.
    pub(super) fn on_polled(&mut self, poll: DatabasePoll, now: Now) {
        let earlier = self.poll.replace(poll).unwrap_or_default();
        if poll.number == earlier.number {
            return;
        }
        self.polled_ms = now.mono_ms;
        if poll.usage_digest != earlier.usage_digest {
            self.changed_ms = now.mono_ms;
        }
        if poll.has_other_instance_than(earlier) {
            self.suspect_loss();
        }
    }

    pub(super) fn begin_full_survey(&mut self, now: Now) {
        self.full_survey_ms = now.mono_ms + FULL_SURVEY_INTERVAL_MS;
    }

    pub(super) fn on_surveyed(&mut self, from_day: u32, found: &[PartVersion]) {
        self.restores_details |= from_day == 0;
        let versions = self.versions.get_or_insert_default();
        let before = versions.split_off(&PartId { day: from_day, process: 0 });
        versions.extend(found.iter().map(|new| (new.id(), *new)));

        // News may be lost again before a poll shows them, so the next poll is followed by another survey.
        self.is_settled = found.len() == before.len() && found.iter().all(|new| before.get(&new.id()) == Some(new));

        // Versions go back if the database was restored or replaced.
        if before.iter().any(|(id, old)| versions.get(id).is_none_or(|new| new.version < old.version)) {
            self.suspect_loss();
        }
    }

    pub(super) fn on_written(&mut self, results: &[PartVersion]) {
        self.is_settled = false;
        let Some(versions) = &mut self.versions else { return };
        let mut has_gone_back = false;
        for new in results {
            let before = versions.insert(new.id(), *new);
            self.is_write_due |= before != Some(*new);
            has_gone_back |= before.is_some_and(|old| new.version < old.version);
        }
        if has_gone_back {
            self.suspect_loss();
        }
    }

    /// Returns the pieces that the database lacks, the latest days first. `None` if no write is due.
    pub(super) fn take_lacking(&mut self, stock: &mut Stock, now: Now) -> Option<Vec<UsagePiece>> {
        let versions = self.versions.as_ref().filter(|_| self.is_write_due)?;
        self.is_write_due = false;

        let mut pieces = Vec::new();
        let mut parts = 0;
        let restores_details = std::mem::take(&mut self.restores_details);
        for (id, rank) in stock.own.ranks(&stock.segments, stock.first_day(now)).into_iter().rev() {
            if stock.segments.is_stub(id) {
                continue;
            }
            let stored = versions.get(&id).copied().unwrap_or_default();
            let lacks_details = stored.version > 0 && !stored.has_details() && rank.has_details;
            let head = stock.segments.head(id).filter(|_| stock.segments.rank(id) >= stored.rank());
            let needs_whole = head.is_some_and(|head| {
                u64::from(stored.added_increments()) > increments_max(head, now)
                    || head.is_folded && !stored.is_folded
                    || lacks_details && (restores_details || head.has_ended || head.day < today(now))
            });
            if needs_whole {
                pieces.extend(stock.own.whole(&mut stock.segments, id));
            } else if rank.version > stored.version {
                pieces.extend(stock.own.excerpt(&mut stock.segments, id, stored.version));
            } else {
                continue;
            }

            parts += 1;
            if parts == PARTS_MAX || len_of(&pieces) >= PIECES_LEN {
                break;
            }
        }
        Some(pieces)
    }

    fn suspect_loss(&mut self) {
        self.full_survey_ms = 0;
        self.confirmed_ms = None;
    }
}

/// Returns the number of increments in the database above which a part is stored whole.
fn increments_max(head: &PartHead, now: Now) -> u64 {
    if head.day < today(now) { INCREMENTS_MIN } else { (head.version / 4).clamp(INCREMENTS_MIN, INCREMENTS_MAX) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLL: DatabasePoll = DatabasePoll { number: 0, instance: 1, last_count_id: 0, usage_digest: 1 };

    fn at(seconds: u64) -> Now {
        Now { mono_ms: seconds * 1_000, cluster_ms: 100 * 86_400_000 }
    }

    #[test]
    fn surveys_follow_polls_until_they_have_no_news() {
        let found = [PartVersion::new(PartId { day: 100, process: 1 }, 1)];
        let mut stored = StoredParts::default();
        stored.begin_full_survey(at(0));
        stored.on_surveyed(0, &found);

        let mut surveyed_ms = 0;
        for (seconds, poll, expected) in [
            (10, POLL, None),
            (20, DatabasePoll { number: 1, ..POLL }, Some(99)),
            (30, DatabasePoll { number: 2, ..POLL }, None),
            (40, DatabasePoll { number: 3, usage_digest: 2, ..POLL }, Some(99)),
            (3_000, DatabasePoll { number: 3, usage_digest: 2, ..POLL }, None),
            (3_600, DatabasePoll { number: 4, usage_digest: 2, ..POLL }, Some(0)),
            (3_610, DatabasePoll { number: 5, usage_digest: 2, instance: 2, ..POLL }, Some(0)),
        ] {
            stored.on_polled(poll, at(seconds));
            assert_eq!(stored.due_survey(surveyed_ms, at(seconds)), expected, "{seconds}");
            if expected == Some(0) {
                stored.begin_full_survey(at(seconds));
            }
            if let Some(from_day) = expected {
                surveyed_ms = at(seconds).mono_ms;
                stored.on_surveyed(from_day, &found);
            }
        }
    }
}
