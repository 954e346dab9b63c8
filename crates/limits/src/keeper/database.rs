//! Decides when the rows of the database are read, added to and merged. One task runs at a time.

use std::sync::Arc;

use crate::books::{CountBook, MergeRules};
use crate::keeper::events::{KeeperTask, StoredCounts};
use crate::keeper::journal::Journal;
use crate::rights::Now;

/// First and longest pause in ms after a failure.
const RETRY_PAUSE_MIN_MS: u64 = 250;
const RETRY_PAUSE_MAX_MS: u64 = 8_000;
/// Time in ms after which a task whose result has not come is given up.
const TASK_MAX_MS: u64 = 300_000;
/// Time in ms after which the first node of a database checks whether another one has started at the same moment.
const FIRST_NODE_RECHECK_MS: u64 = 2_000;
/// Minimum time in ms between two merges of the rows by one node.
const MERGE_PAUSE_MS: u64 = 30_000;

/// The state of the exchange with the database. Times are monotonic.
#[derive(Default)]
pub(super) struct DatabaseExchange {
    pub has_read: bool,
    /// Number of failures in a row.
    pub failures: u32,
    /// No task begins before this time, because one runs or has failed.
    free_ms: u64,
    /// The book that is being stored.
    storing: Option<Arc<CountBook>>,
    read_due_ms: u64,
    is_merge_due: bool,
    merge_from_ms: u64,
}

impl DatabaseExchange {
    pub(super) fn wake_ms(&self, journal: &Journal) -> u64 {
        let store_ms = if journal.unsent.iter().flatten().next().is_some() { 0 } else { u64::MAX };
        let merge_ms = if self.is_merge_due { self.merge_from_ms } else { u64::MAX };
        self.read_due_ms.min(store_ms).min(merge_ms).max(self.free_ms)
    }

    /// Returns the task that is due.
    pub(super) fn next_task(&mut self, journal: &Journal, now: Now) -> Option<KeeperTask> {
        if now.mono_ms < self.wake_ms(journal) {
            return None;
        }
        self.free_ms = now.mono_ms + TASK_MAX_MS;
        // The first read brings the key that the rows are to have.
        self.storing = journal.unsent.iter().flatten().next().filter(|_| self.has_read).cloned();
        if let Some(book) = &self.storing {
            return Some(KeeperTask::Store(book.clone()));
        }
        let replaces = self.has_read && self.is_merge_due && self.merge_from_ms <= now.mono_ms;
        if replaces {
            (self.is_merge_due, self.merge_from_ms) = (false, now.mono_ms + MERGE_PAUSE_MS);
        }
        let rules = journal.rules(now);
        Some(KeeperTask::Read { rules: MergeRules { is_informed: rules.is_informed || replaces, ..rules }, replaces })
    }

    pub(super) fn on_stored(&mut self, journal: &mut Journal) {
        (self.free_ms, self.failures) = (0, 0);
        if let (Some(stored), Some(unsent)) = (self.storing.take(), &mut journal.unsent) {
            unsent.retain(|book| !Arc::ptr_eq(book, &stored));
        }
    }

    /// Merges the contents of the database, and queues what it lacks.
    pub(super) fn on_read(&mut self, stored: StoredCounts, journal: &mut Journal, now: Now) {
        let (is_first, is_due) = (!std::mem::replace(&mut self.has_read, true), self.read_due_ms <= now.mono_ms);
        (self.free_ms, self.failures) = (0, 0);
        if !is_due {
            return;
        }
        let is_alone = is_first && stored.book.key.is_none();
        self.read_due_ms = if is_alone { now.mono_ms + FIRST_NODE_RECHECK_MS } else { u64::MAX };
        let lacking = journal.book.shared_beyond(&stored.book);
        if !lacking.is_empty() {
            journal.queue(lacking, now);
        }
        journal.learn(vec![stored.book], now);
    }

    pub(super) fn on_failure(&mut self, now_ms: u64) {
        self.free_ms = now_ms + (RETRY_PAUSE_MIN_MS << self.failures.min(16)).min(RETRY_PAUSE_MAX_MS);
        self.failures += 1;
    }

    pub(super) fn request_merge(&mut self, now_ms: u64) {
        // An insertion that ran beside the last merge may have seen the rows before it.
        self.is_merge_due |= self.merge_from_ms <= now_ms;
    }

    /// Makes the next attempt at once.
    pub(super) fn hurry(&mut self) {
        if std::mem::take(&mut self.failures) > 0 {
            self.free_ms = 0;
        }
    }
}
