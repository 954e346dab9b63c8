//! Decides when to insert rows into the database, when to compare them with the checkpoint, and when to merge them. One
//! task runs at a time.
//!
//! Each row is an encoded checkpoint. A *comparison* reads and merges all rows, and inserts the totals that they lack,
//! whichever process has counted them. Every node compares at its start. The few nodes *near* the database, which keep
//! connections to it, compare again whenever the rows have changed, and sooner after any event that may have lost
//! counts.

use std::sync::Arc;

use crate::checkpoint::Checkpoint;
use crate::checkpoint::persister::events::{PersisterTask, StoredCounts};
use crate::checkpoint::persister::replica::CheckpointReplica;
use crate::database_poll::DatabasePoll;
use crate::pacing::CallLane;
use crate::process::Now;

/// Interval in ms at which the id of the last row is queried to detect changes. Unused if the node reports its own
/// polls of the database.
const PROBE_INTERVAL_MS: u64 = 5_000;
/// The pauses between two comparisons: normally, and after an event that may have lost counts.
const REGULAR_PAUSE: ReadPause = ReadPause { min_ms: 5_000, bytes_per_ms: 5 };
const URGENT_PAUSE: ReadPause = ReadPause { min_ms: 2_000, bytes_per_ms: 500 };
/// A stopping node compares with the database once more only if the rows had at most this many bytes at the last read.
const LAST_READ_LEN_MAX: u64 = 4 << 20;
/// Minimum time in ms between two merges of the rows by one node. `MIXED_MERGE_PAUSE_MS` applies while there are rows
/// from a later release, which a merge cannot replace.
const MERGE_PAUSE_MS: u64 = 30_000;
const MIXED_MERGE_PAUSE_MS: u64 = 600_000;

/// The state of the exchange with the database. Times are monotonic.
#[derive(Default)]
pub(super) struct DatabaseExchange {
    pub has_read: bool,
    pub is_near: bool,
    pub lane: CallLane,
    need: Need,
    /// Whether the last read began before a suspension. It may lack the counts of that time, so another must follow.
    is_read_outdated: bool,
    /// The checkpoint that is being stored.
    storing: Option<Arc<Checkpoint>>,
    /// Time of the last comparison, and the bytes that it read.
    read_ms: u64,
    read_len: u64,
    probed_ms: u64,
    /// The node's latest poll of the database; `None` if the node reports no polls.
    poll: Option<DatabasePoll>,
    last_id: i64,
    is_merge_due: bool,
    merged_ms: Option<u64>,
    has_later_rows: bool,
}

/// The pause between two reads of all rows: 1 ms for every `bytes_per_ms` bytes last read, but at least `min_ms`.
struct ReadPause {
    min_ms: u64,
    bytes_per_ms: u64,
}

/// How soon the next comparison has to be.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    None,
    Regular,
    Urgent,
    /// The first read found no hash key in the database. Even a node far from the database then compares again, because
    /// a node that started at the same moment may have stored another key.
    Recheck,
    #[default]
    AtOnce,
}

impl DatabaseExchange {
    pub(super) fn wake_ms(&self, replica: &CheckpointReplica) -> u64 {
        let store_ms = if replica.unsent.iter().flatten().next().is_some() { 0 } else { u64::MAX };
        let probe_ms = if self.is_near && self.poll.is_none() { self.probed_ms + PROBE_INTERVAL_MS } else { u64::MAX };
        self.read_due_ms().min(store_ms).min(probe_ms).max(self.lane.free_ms())
    }

    /// Returns the task that is due.
    pub(super) fn next_task(&mut self, replica: &CheckpointReplica, now: Now) -> Option<PersisterTask> {
        if now.mono_ms < self.wake_ms(replica) {
            return None;
        }
        self.lane.begin(now.mono_ms);

        // Store nothing before the first read, which brings the cluster's hash key that new rows must use.
        self.storing = replica.unsent.iter().flatten().next().filter(|_| self.has_read).cloned();
        if let Some(checkpoint) = &self.storing {
            return Some(PersisterTask::Store(checkpoint.clone()));
        }
        if now.mono_ms < self.read_due_ms() {
            return Some(PersisterTask::Probe);
        }
        self.is_read_outdated = false;
        let replaces = std::mem::take(&mut self.is_merge_due);
        self.merged_ms = replaces.then_some(now.mono_ms).or(self.merged_ms);
        Some(PersisterTask::Read { rules: replica.rules(now), replaces })
    }

    pub(super) fn on_stored(&mut self, replica: &mut CheckpointReplica) {
        self.lane.reset();
        if let Some(stored) = self.storing.take()
            && let Some(unsent) = &mut replica.unsent
        {
            unsent.retain(|checkpoint| !Arc::ptr_eq(checkpoint, &stored));
        }
        self.need = self.need.max(Need::Regular);
    }

    pub(super) fn on_probed(&mut self, last_id: i64, now_ms: u64) {
        self.lane.reset();
        self.probed_ms = now_ms;
        self.on_last_id(last_id);
    }

    /// Records a poll of the database, unless it is the same poll as in the last call. A poll from before the last
    /// comparison may show an older row id, and then causes an extra comparison.
    pub(super) fn on_polled(&mut self, poll: DatabasePoll) {
        let earlier = self.poll.replace(poll).unwrap_or_default();
        if poll.number == earlier.number {
            return;
        }
        if poll.has_other_instance_than(earlier) {
            self.compare_soon();
        }
        self.on_last_id(poll.last_count_id);
    }

    /// Merges the contents of the database, and queues the totals that the database lacks. Returns whether it had new
    /// totals.
    pub(super) fn on_read(&mut self, stored: StoredCounts, replica: &mut CheckpointReplica, now: Now) -> bool {
        self.lane.reset();
        let is_first = !std::mem::replace(&mut self.has_read, true);
        if !self.is_read_outdated {
            self.need = if is_first && stored.book.key.is_none() { Need::Recheck } else { Need::None };
        }
        self.read_ms = now.mono_ms;
        self.read_len = stored.len;
        self.probed_ms = now.mono_ms;
        self.last_id = stored.last_id;
        self.has_later_rows = stored.has_later_rows;

        replica.complete(now);
        let me = replica.me.id();
        let lacking = replica.checkpoint.beyond(&stored.book, |total| !total.counter.is_local || total.process == me);
        if !lacking.is_empty() || stored.book.key.is_none() && !is_first {
            replica.queue(lacking, now);
        }
        let news = stored.book.news_for(&replica.checkpoint);
        drop(stored);
        replica.learn(vec![news], now)
    }

    pub(super) fn on_failure(&mut self, now_ms: u64) {
        self.lane.fail(now_ms);
        self.compare_soon();
    }

    pub(super) fn compare_soon(&mut self) {
        self.need = self.need.max(Need::Urgent);
    }

    /// Plans a comparison as at the start. Nodes that ran during the suspension may have stopped again.
    pub(super) fn resume(&mut self) {
        self.need = Need::AtOnce;
        self.is_read_outdated = true;
    }

    pub(super) fn request_merge(&mut self, now_ms: u64) {
        let pause_ms = if self.has_later_rows { MIXED_MERGE_PAUSE_MS } else { MERGE_PAUSE_MS };
        self.is_merge_due |= self.merged_ms.is_none_or(|merged_ms| merged_ms + pause_ms <= now_ms);
    }

    /// Prepares for the stop: cancels any backoff, and plans a last comparison if the database is near and its rows are
    /// small. This node may have the only remaining copy of some counts.
    pub(super) fn stop(&mut self, has_counts: bool) {
        if self.lane.has_failed() {
            self.lane.reset();
        }
        if has_counts && self.is_near && self.read_len <= LAST_READ_LEN_MAX {
            self.need = Need::AtOnce;
        }
    }

    /// Whether the comparison at the start, after a suspension or at the stop is still to come.
    pub(super) fn has_to_compare(&self) -> bool {
        self.need == Need::AtOnce
    }

    /// Plans a comparison if the id of the last row has changed. A smaller id means that the database was restored or
    /// replaced, so that comparison is urgent.
    fn on_last_id(&mut self, last_id: i64) {
        let need = if last_id < self.last_id { Need::Urgent } else { Need::Regular };
        self.need = if last_id == self.last_id { self.need } else { self.need.max(need) };
        self.last_id = last_id;
    }

    fn read_due_ms(&self) -> u64 {
        let pause = match self.need {
            _ if self.is_merge_due => return 0,
            Need::AtOnce => return 0,
            Need::Recheck => URGENT_PAUSE,
            Need::Urgent if self.is_near => URGENT_PAUSE,
            Need::Regular if self.is_near => REGULAR_PAUSE,
            Need::None | Need::Regular | Need::Urgent => return u64::MAX,
        };
        self.read_ms + pause.min_ms.max(self.read_len / pause.bytes_per_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_poll_with_news_causes_a_comparison() {
        let first = DatabasePoll { number: 1, instance: 1, last_count_id: 7, usage_digest: 0 };
        let next = DatabasePoll { number: 2, ..first };
        for (poll, due_ms) in [
            (next, u64::MAX),
            (DatabasePoll { last_count_id: 8, ..first }, u64::MAX),
            (DatabasePoll { last_count_id: 8, ..next }, REGULAR_PAUSE.min_ms),
            (DatabasePoll { last_count_id: 6, ..next }, URGENT_PAUSE.min_ms),
            (DatabasePoll { instance: 2, ..next }, URGENT_PAUSE.min_ms),
        ] {
            let mut exchange = DatabaseExchange { is_near: true, need: Need::None, last_id: 7, ..Default::default() };
            exchange.on_polled(DatabasePoll::default());
            exchange.on_polled(first);
            exchange.on_polled(poll);
            assert_eq!(exchange.read_due_ms(), due_ms, "{poll:?}");
        }
    }
}
