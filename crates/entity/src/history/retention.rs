//! How long entries stay, and how many bytes they may take. The oldest entries go first.
//!
//! The write that would exceed the bound makes room in its own transaction, so the bound holds at every revision.

use std::sync::{PoisonError, RwLock};

use crate::catalog::draft::Draft;
use crate::history::format::{HistoryEntry, time_of};
use crate::kind::Kind;
use crate::stored::Change;

/// Bytes that a write frees beyond its own need, so that only one of about sixty small writes deletes entries.
const SLACK_BYTES: usize = 32 << 10;
/// Maximum number of expired entries that one call of `trim` deletes.
const EXPIRED_MAX: usize = 1_000;
const DAY_MS: u64 = 86_400_000;

static OF_PROCESS: RwLock<HistoryLimits> = RwLock::new(HistoryLimits::DEFAULT);

/// The settings `history_retention_days` and `history_max_size`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryLimits {
    pub days: u32,
    pub bytes: usize,
}

impl HistoryLimits {
    pub const DEFAULT: Self = Self { days: 90, bytes: 16 << 20 };

    /// Applies the limits to all writes of this process.
    pub fn install(self) {
        *OF_PROCESS.write().unwrap_or_else(PoisonError::into_inner) = self;
    }

    pub fn of_process() -> Self {
        *OF_PROCESS.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the bytes that the changes of one entry may take, so that no import removes all other entries.
    pub(super) fn entry_bytes_max(self) -> usize {
        self.bytes / 2
    }

    /// Returns the Unix time in milliseconds before which entries have expired.
    pub(super) fn horizon_ms(self, now_s: i64) -> u64 {
        u64::try_from(now_s).unwrap_or(0).saturating_mul(1_000).saturating_sub(u64::from(self.days) * DAY_MS)
    }
}

/// Returns the number of bytes that count against the bound.
pub fn size(draft: &Draft<'_>) -> usize {
    draft.size(Kind::HISTORY_ENTRIES) + draft.size(Kind::HISTORY_PARTS)
}

/// Deletes some of the entries that have expired, and all that exceed the bound. Returns their number.
pub fn trim(draft: &mut Draft<'_>) -> usize {
    make_room(draft, 0, EXPIRED_MAX, HistoryLimits::of_process())
}

/// Deletes up to `expired_max` expired entries, and further ones until `needed` more bytes fit. Returns their number.
pub(super) fn make_room(draft: &mut Draft<'_>, needed: usize, expired_max: usize, limits: HistoryLimits) -> usize {
    let mut used = size(draft) + needed;
    let horizon_ms = limits.horizon_ms(draft.beginning().1);
    let allowed = if used > limits.bytes { limits.bytes - SLACK_BYTES.min(limits.bytes / 8) } else { limits.bytes };
    let mut deletions = Vec::new();
    let mut count = 0;
    for entry in draft.peek_all(Kind::HISTORY_ENTRIES) {
        if used <= allowed && (count >= expired_max || time_of(entry.id()) >= horizon_ms) {
            break;
        }
        let parts = entry.read::<HistoryEntry>().map(|entry| entry.parts).unwrap_or_default();
        for entity in parts.into_iter().filter_map(|id| draft.get(Kind::HISTORY_PARTS, id)).chain([entry.clone()]) {
            used = used.saturating_sub(entity.size());
            deletions.push(Change { kind: entity.kind(), id: entity.id(), entity: None });
        }
        count += 1;
    }
    draft.apply(&deletions);
    count
}
