//! Tracks the versions of the parts in the database, and finds the pieces that it lacks.
//!
//! A *survey* asks the database for its versions: a full survey covers all days, and a recent survey only the last two.
//! A *poll* is the node's regular query of the database, which shows whether the usage has changed
//! (`crate::database_poll`).

use std::collections::BTreeMap;

use crate::database_poll::DatabasePoll;
use crate::process::Now;
use crate::usage::copies::PARTS_MAX;
use crate::usage::message::{PIECES_LEN, PartVersion, UsagePiece, len_of};
use crate::usage::part::{PartHead, PartId};
use crate::usage::persister::stock::{Stock, today};

/// Minimum intervals in ms between two surveys of the database: of the last two days, and of all days.
const RECENT_SURVEY_INTERVAL_MS: u64 = 5_000;
const FULL_SURVEY_INTERVAL_MS: u64 = 600_000;
/// Replaces `RECENT_SURVEY_INTERVAL_MS` while another node, nearer to the database, stores the usage.
const STANDBY_SURVEY_INTERVAL_MS: u64 = 30_000;
/// Time in ms for which a survey of all days counts as proof that the database has a part, so that the part may be
/// evicted.
const CONFIRMATION_MS: u64 = 30_000;
/// Bounds of the number of increments that the database stores for a growing part before they are replaced with the
/// whole part. Between the bounds, the threshold is a quarter of the part's version. Not a fixed number, because the
/// bytes written would then grow with the square of the part's size.
const INCREMENTS_MIN: u64 = 500;
const INCREMENTS_MAX: u64 = 4_000;

#[derive(Default)]
pub(super) struct StoredParts {
    /// The version of each part in the database; `None` before the first survey.
    versions: Option<BTreeMap<PartId, PartVersion>>,
    /// Whether the next call of `take_lacking` should look for pieces that the database lacks.
    pub is_write_due: bool,
    /// Whether a nearer node stores the usage. This node then writes only what its surveys find lacking.
    pub is_standby: bool,
    /// Monotonic time in ms at which the last successful survey of all days began; `None` if the database may have lost
    /// parts since.
    pub confirmed_ms: Option<u64>,
    /// Monotonic time in ms of the next survey of all days.
    full_survey_ms: u64,
    /// The node's latest poll of the database. `None` if the node reports no polls; surveys then run on timers alone.
    poll: Option<DatabasePoll>,
    /// Monotonic times in ms of the latest poll, and of the latest poll that showed changed usage.
    polled_ms: u64,
    changed_ms: u64,
    /// Whether the last survey found no changed version, and this node has not written since.
    is_settled: bool,
    /// Whether the next write replaces growing parts whose details a node of 0.2.0 has dropped in the database. Set
    /// only after a survey of all days, because that node may drop the details again at once.
    restores_details: bool,
}

impl StoredParts {
    /// Returns the first day to survey, or `None` if no survey is due. `surveyed_ms` is the time of the last survey. If
    /// the node polls the database, a survey is due only after a poll, so that it does not wake an idle database.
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

        // Start at the last day before today that has parts. If these parts are gone, the database was replaced, which
        // shows even after a long downtime.
        let earlier = self.versions.iter().flat_map(BTreeMap::keys).rfind(|id| id.day < today(now));
        Some(earlier.map_or(today(now).saturating_sub(1), |id| id.day))
    }

    /// Returns the version of a part that the database had at the last call.
    pub(super) fn version(&self, id: PartId) -> PartVersion {
        self.versions.as_ref().and_then(|versions| versions.get(&id).copied()).unwrap_or_default()
    }

    /// Whether a survey of all days is recent enough that parts may be evicted on the strength of `version`.
    pub(super) fn is_confirmed(&self, now: Now) -> bool {
        self.confirmed_ms.is_some_and(|confirmed_ms| now.mono_ms < confirmed_ms + CONFIRMATION_MS)
    }

    /// Records a poll of the database, unless it is the same poll as in the last call.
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

        // If this survey found changes, survey again after the next poll. A restore could undo the changes before that
        // poll, whose digest would then look unchanged.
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
