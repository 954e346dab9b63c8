//! The checkpoint of this node: collects changed counts, writes them to the disk, and merges the totals of peers and of
//! the database.
//!
//! A *sign of life* is a periodic record in the checkpoint that a process still runs. Without signs of life, a process
//! is eventually taken for ended. *Local* totals belong to limits with the policy `local`, and *shared* totals to
//! cluster-wide limits.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use crate::checkpoint::folding::Contact;
use crate::checkpoint::persister::digests::Digests;
use crate::checkpoint::persister::events::{PeerPresence, PersisterHost, PersisterPeer};
use crate::checkpoint::{
    Checkpoint, CounterId, CountingProcess, HashKey, MergeRules, ProcessId, ProcessTable, SIGN_OF_LIFE_MS, Total,
    TotalGroup, is_sum,
};
use crate::counter::{AnyReading, AnyWindow, ChangeMarks, Consistency, CounterOptions, Counters, ScanCursor};
use crate::process::Now;
use tidegate_counters::policies::PolicyPeriods;

/// Time in ms that a process needs, after its start or a long pause, to receive the last totals of processes that have
/// ended.
const INFORMED_AFTER_MS: u64 = 600_000;
/// Interval in ms at which the peers' membership states are recorded in the checkpoint. Shorter than the time for which
/// the member list shows a node that has left, so that no departure is missed.
const OBSERVE_INTERVAL_MS: u64 = 60_000;
/// Pause in ms after a failed write to the disk.
const DISK_RETRY_PAUSE_MS: u64 = 10_000;
/// Capacity of the checkpoint in counters, as a multiple of the counter table's capacity. A total in the checkpoint
/// takes a ninth of the memory of a counter in the table.
const CHECKPOINT_PER_TABLE: usize = 3;
/// A checkpoint with at most this many totals has its file rewritten every `SIGN_OF_LIFE_MS`, which drops expired
/// windows. A larger file is rewritten then only if the checkpoint has shrunk to half the file's totals.
const SMALL_CHECKPOINT_LEN: usize = 16_384;
/// Maximum number of checkpoints that wait for the database. At the bound, they are merged into one.
const UNSENT_MAX: usize = 32;

/// The counts that were on the disk at the start.
pub struct LoadedCounts {
    /// The counters of the node, with the stored key.
    pub counters: Arc<Counters>,
    pub(super) checkpoint: Checkpoint,
    key: HashKey,
}

/// This node's copy of the counts of long windows.
pub(super) struct CheckpointReplica {
    pub host: Box<dyn PersisterHost>,
    pub counters: Arc<Counters>,
    pub me: CountingProcess,
    key: HashKey,
    pub checkpoint: Arc<Checkpoint>,
    pub digests: Digests,
    /// Changes that the file lacks.
    unwritten: Vec<Checkpoint>,
    /// Number of totals in the file.
    written_len: usize,
    pub marks: ChangeMarks,
    /// Checkpoints that the database lacks, the oldest first; `None` without a database.
    pub unsent: Option<VecDeque<Arc<Checkpoint>>>,
    /// Whether this process has admitted a request in a long window.
    pub has_counted: bool,
    /// Monotonic times in ms: from when old processes may be folded, when the peers were last recorded, and when a
    /// failed write is retried.
    informed_ms: u64,
    observed_ms: u64,
    disk_retry_ms: Option<u64>,
    /// Cluster times in ms at which this process last recorded that it runs, and at which it last saved.
    signed_ms: u64,
    saved_ms: u64,
}

impl LoadedCounts {
    /// Merges the checkpoints read from the file, and creates the counters with their hash key. If they have no key,
    /// the one in `options` is used.
    pub fn new(checkpoints: Vec<Checkpoint>, options: CounterOptions, now_ms: u64) -> Self {
        let capacity = options.capacity.saturating_mul(CHECKPOINT_PER_TABLE);
        let checkpoint = Checkpoint::merge(&checkpoints, MergeRules { now_ms, capacity, is_informed: false });
        drop(checkpoints);
        let key = checkpoint.key.unwrap_or(HashKey { created_ms: now_ms, bytes: options.key });
        let counters = Arc::new(Counters::new(CounterOptions { key: key.bytes, ..options }));
        if !checkpoint.is_empty() {
            tracing::info!(totals = checkpoint.len(), "loaded the counts of rate limits from the disk");
        }
        Self { counters, checkpoint, key }
    }

    /// Adds the checkpoints that another process has written to the file meanwhile.
    pub fn extend(&mut self, later: &[Checkpoint], now_ms: u64) {
        let capacity = self.counters.room().saturating_mul(CHECKPOINT_PER_TABLE);
        self.checkpoint = self.checkpoint.extended(later, MergeRules { now_ms, capacity, is_informed: false });
        if let Some(key) = self.checkpoint.key.filter(|key| *key != self.key) {
            self.key = key;
            self.counters.set_hash_key(key.bytes);
        }
    }
}

impl CheckpointReplica {
    pub(super) fn new(loaded: LoadedCounts, me: CountingProcess, host: Box<dyn PersisterHost>, now: Now) -> Self {
        let LoadedCounts { counters, key, checkpoint } = loaded;
        let mut replica = Self {
            host,
            counters,
            me,
            key,
            checkpoint: Arc::default(),
            digests: Digests::default(),
            unwritten: Vec::new(),
            written_len: 0,
            marks: ChangeMarks::default(),
            unsent: None,
            has_counted: false,
            informed_ms: now.mono_ms + INFORMED_AFTER_MS,
            observed_ms: now.mono_ms,
            disk_retry_ms: None,
            signed_ms: 0,
            saved_ms: now.cluster_ms,
        };
        replica.publish(checkpoint, &Checkpoint::default(), now);
        replica
    }

    /// Whether `save` has nothing to do, because the node has no counts.
    pub(super) fn is_idle(&self, now: Now) -> bool {
        let has_counts = self.counters.stats().counters > 0 || !self.checkpoint.is_empty();
        let has_writes = self.disk_retry_ms.is_some() || !self.unwritten.is_empty() || self.is_sign_due(now);
        !has_counts && !has_writes && !self.counters.received().has_untaken()
    }

    /// Writes the changes since the last call to the disk, and queues them for the database.
    pub(super) fn save(&mut self, peers: &[PersisterPeer], now: Now) {
        if self.has_paused(now) {
            self.informed_ms = now.mono_ms + INFORMED_AFTER_MS;
        }
        self.saved_ms = now.cluster_ms;
        if self.is_idle(now) {
            return;
        }
        let is_sign_due = self.is_sign_due(now);
        self.collect(is_sign_due, now);
        self.observe(peers, is_sign_due, now);
        let is_worth_rewriting = self.checkpoint.len() <= SMALL_CHECKPOINT_LEN.max(self.written_len / 2);
        self.write(is_sign_due && is_worth_rewriting, now);
    }

    /// Folds the ended processes that this node has to fold now. Returns whether there were any.
    pub(super) fn fold(&mut self, contact: &Contact<'_>, now: Now) -> bool {
        let Some(folded) = self.checkpoint.folded_by(&self.me, contact, self.rules(now)) else { return false };
        self.publish(folded, &Checkpoint::default(), now);
        self.write(true, now);
        true
    }

    /// Saves after the last request, and records the end of this process.
    pub(super) fn save_last(&mut self, now: Now) {
        self.me.ended_ms = now.cluster_ms;
        self.disk_retry_ms = self.disk_retry_ms.map(|_| 0);
        self.collect(true, now);
        self.write(false, now);
        // Store the queue as one row: far from the database, each insertion takes seconds, and the stop has a deadline.
        self.merge_unsent(2, now);
    }

    /// Adds the latest counts to `checkpoint`, and writes them to the disk.
    pub(super) fn complete(&mut self, now: Now) {
        self.collect(false, now);
        self.write(false, now);
    }

    /// Encodes the selected totals for a peer. Local totals are never included.
    pub(super) fn excerpt(&self, is_selected: impl Fn(&TotalGroup) -> bool) -> Vec<u8> {
        self.checkpoint.encode_excerpt(|group| !group.is_local && is_selected(group), &self.me)
    }

    /// Returns a checkpoint with `others` and this process's own totals of cluster-wide limits in windows below an hour.
    pub(super) fn with_own_short_totals(&self, others: (ProcessTable, Vec<Total>), now: Now) -> Checkpoint {
        let (mut processes, mut totals) = others;
        processes.insert(self.me.clone());

        let mut cursor = ScanCursor::default();
        while let Some(readings) = self.counters.read_chunk(&mut cursor, now.cluster_ms) {
            let own = readings.iter().flat_map(|reading| totals_of(&reading.counts, self.me.id()));
            totals.extend(own.filter(|total| !total.counter.is_local && !total.counter.window.period.is_lasting()));
        }
        Checkpoint::new(None, processes, totals)
    }

    /// Merges new totals from peers or from the database (`Checkpoint::news_for`), and publishes the result to the
    /// counters. Returns whether a total has changed.
    pub(super) fn learn(&mut self, checkpoints: Vec<Checkpoint>, now: Now) -> bool {
        if let Some(key) =
            checkpoints.iter().filter_map(|checkpoint| checkpoint.key).min().filter(|key| *key < self.key)
        {
            self.adopt(key, now);
        }

        // A longer checkpoint is assumed to have new totals. That skips the comparison when a node starts without
        // counts.
        let has_news = |checkpoint: &Checkpoint| {
            self.checkpoint.len() < checkpoint.len() || !checkpoint.shared_beyond(&self.checkpoint).is_empty()
        };
        if !checkpoints.iter().any(has_news) {
            // Take over only the end times of processes. A process may be marked as folded only together with the
            // sums that include its counts.
            let processes =
                checkpoints.iter().flat_map(|checkpoint| checkpoint.processes.iter()).filter(|(id, process)| {
                    self.checkpoint.processes.find(*id).is_some_and(|known| known.ended_ms < process.ended_ms)
                });
            let mut ended = ProcessTable::default();
            for (_, process) in processes {
                ended.insert(CountingProcess { folded_ms: 0, ..process.clone() });
            }
            self.add(Vec::from_iter((!ended.is_empty()).then(|| Checkpoint::new(None, ended, Vec::new()))), now);
            self.write(false, now);
            return false;
        }

        self.complete(now);
        let merged = Checkpoint::merge(checkpoints.iter().chain([&*self.checkpoint]), self.rules(now));
        drop(checkpoints);
        let changed = merged.shared_beyond(&self.checkpoint);
        self.publish(merged, &changed, now);
        let has_changed = !changed.is_empty();
        self.unwritten.push(changed);
        self.write(false, now);
        has_changed
    }

    /// Takes over the local counts that earlier processes left on the disk. Subtracts each process's shared total of
    /// the same counter, which includes any local count that was converted to a shared one.
    pub(super) fn continue_local(&mut self, now: Now) {
        let me = self.me.id();
        let is_earlier = |total: &Total| total.counter.is_local && total.process != me;
        if self.checkpoint.groups().any(|group| group.is_local && group.process != me) {
            self.restore_local(
                &self.checkpoint.clone(),
                is_earlier,
                |local, shared| local.process == shared.process || is_sum(local.process) && is_sum(shared.process),
                now,
            );
            // This process now has these counts in its own totals, so drop the totals of the earlier processes.
            self.publish(self.checkpoint.select(|total| !is_earlier(total)), &Checkpoint::default(), now);
            self.collect(false, now);
            self.write(true, now);
        }
    }

    /// Takes over the local counts that the database has of this node's earlier processes. If there are none, this node
    /// is assumed to replace another one, and takes the greatest counts of the nodes that are not running members. All
    /// shared totals of a counter are subtracted, because any of them may include the local count.
    pub(super) fn inherit(&mut self, stored: &Checkpoint, peers: &[PersisterPeer], now: Now) {
        let is_member =
            |peer: &&PersisterPeer| matches!(peer.presence, PeerPresence::Connected | PeerPresence::Indirect);
        let members =
            processes_of(stored, |node_id| peers.iter().filter(is_member).any(|peer| peer.node_id == node_id));
        let me = self.me.id();
        let own = processes_of(stored, |node_id| node_id == self.me.node_id);
        let has_own = own.iter().any(|process| *process != me);
        let is_inherited = |total: &Total| {
            total.process != me
                && if has_own { own.contains(&total.process) } else { !members.contains(&total.process) }
        };
        self.restore_local(stored, is_inherited, |_, _| true, now);
    }

    /// Converts this process's local counts into shared ones, for the periods that the configuration now uses only in
    /// cluster-wide limits.
    pub(super) fn share_local(&mut self, periods: &PolicyPeriods, now: Now) {
        self.complete(now);
        let me = self.me.id();
        let is_due = |it: &TotalGroup| it.is_local && it.process == me && periods.is_only_shared(it.window.period);
        if !self.checkpoint.groups().any(is_due) {
            return;
        }
        for Total { counter, .. } in self.checkpoint.iter().filter(|total| is_due(&total.group())) {
            self.counters.share_stored(counter.key, counter.window.period, now.cluster_ms);
        }
        self.collect(false, now);
        self.write(false, now);
    }

    /// Returns the test of whether a process of another node has left the cluster, or was removed from it.
    pub(super) fn departures(&self, peers: &[PersisterPeer]) -> impl Fn(&CountingProcess) -> bool + use<> {
        let mut departed = self.host.departed();
        let left = peers.iter().filter(|peer| peer.presence == PeerPresence::Left);
        departed.extend(left.map(|peer| (peer.node_id.clone(), peer.incarnation)));
        departed.remove(&self.me.node_id);
        move |process| departed.get(&process.node_id).is_some_and(|last| process.incarnation <= *last)
    }

    /// Queues a checkpoint for the database.
    pub(super) fn queue(&mut self, checkpoint: Checkpoint, now: Now) {
        self.merge_unsent(UNSENT_MAX, now);
        if let Some(unsent) = &mut self.unsent {
            unsent.push_back(Arc::new(checkpoint));
        }
    }

    /// Merges the checkpoints that wait for the database into one, if there are at least `len_min`.
    fn merge_unsent(&mut self, len_min: usize, now: Now) {
        let rules = self.rules(now);
        if let Some(unsent) = self.unsent.as_mut().filter(|unsent| unsent.len() >= len_min) {
            *unsent = [Arc::new(Checkpoint::merge(unsent.iter().map(|checkpoint| &**checkpoint), rules))].into();
        }
    }

    pub(super) fn rules(&self, now: Now) -> MergeRules {
        MergeRules {
            now_ms: now.cluster_ms,
            capacity: self.counters.room().saturating_mul(CHECKPOINT_PER_TABLE),
            is_informed: now.mono_ms >= self.informed_ms && !self.has_paused(now),
        }
    }

    /// Whether the process was suspended for long, or its clock has jumped. Its peers then seem to have been silent,
    /// and must not be folded for that.
    fn has_paused(&self, now: Now) -> bool {
        now.cluster_ms.abs_diff(self.saved_ms) >= INFORMED_AFTER_MS
    }

    /// Adds the selected local totals of `checkpoint` to the counters. From each, it first subtracts the shared totals
    /// for which `is_included(local, shared)` holds, so that no hit counts twice.
    fn restore_local(
        &self,
        checkpoint: &Checkpoint,
        is_selected: impl Fn(&Total) -> bool,
        is_included: impl Fn(&Total, &Total) -> bool,
        now: Now,
    ) {
        let mut rests = Vec::new();
        for totals in checkpoint.keys().filter(|totals| totals.iter().any(&is_selected)) {
            let own = self.checkpoint.totals_at(totals[0].counter.key);
            let shared = own.iter().filter(|total| !total.counter.is_local);
            rests.extend(totals.iter().filter(|total| is_selected(total)).map(|local| {
                let including =
                    shared.clone().filter(|it| it.counter.window == local.counter.window && is_included(local, it));
                Total { count: including.fold(local.count, |rest, it| rest.saturating_sub(it.count)), ..*local }
            }));
            Checkpoint::restore_local(&rests, &self.counters, now.cluster_ms);
            rests.clear();
        }
    }

    /// Whether this process is due to record that it still runs. All processes do so at multiples of `SIGN_OF_LIFE_MS`,
    /// so that an idle database can sleep in between.
    fn is_sign_due(&self, now: Now) -> bool {
        now.cluster_ms / SIGN_OF_LIFE_MS != self.signed_ms / SIGN_OF_LIFE_MS
    }

    fn adopt(&mut self, key: HashKey, now: Now) {
        if key.bytes != self.key.bytes && self.counters.stats().admitted > 0 {
            tracing::warn!("adopted the older counter key of the cluster: the counts of this node alone start again");
        }
        self.key = key;
        self.counters.set_hash_key(key.bytes);
        self.add(vec![Checkpoint::new(Some(key), ProcessTable::default(), Vec::new())], now);
    }

    /// Adds the changed counts of this process and of its peers to the checkpoint. `is_sign_due`: whether this process
    /// is recorded even without a change.
    pub(super) fn collect(&mut self, is_sign_due: bool, now: Now) {
        let process = self.me.id();
        let mut totals = Vec::new();
        self.counters.lasting_changes(&mut self.marks, now.cluster_ms, |reading| {
            totals.extend(totals_of(reading, process));
        });

        self.me.seen_ms = now.cluster_ms;
        self.has_counted |= !totals.is_empty();
        if is_sign_due {
            self.signed_ms = now.cluster_ms;
            self.digests.forget_answers();
        }
        let mut changes = Vec::new();
        if is_sign_due || !totals.is_empty() {
            let mut own = Checkpoint::new(Some(self.key), ProcessTable::default(), totals);
            own.processes.insert(self.me.clone());
            if self.unsent.is_some() {
                self.queue(own.clone(), now);
            }
            changes.push(own);
        }
        changes.extend(Some(self.host.take_received()).filter(|received| !received.is_empty()));

        for changes in &changes {
            self.digests.on_collected(changes, now.mono_ms);
        }
        self.add(changes, now);
    }

    /// Records in the checkpoint which peers have left and, if `is_sign_due`, which are running. A running peer whose
    /// last record is two intervals old, as after a suspension, is recorded without waiting, because it could otherwise
    /// be folded as silent.
    fn observe(&mut self, peers: &[PersisterPeer], is_sign_due: bool, now: Now) {
        if !(is_sign_due || now.mono_ms >= self.observed_ms + OBSERVE_INTERVAL_MS) || self.checkpoint.is_empty() {
            return;
        }
        let mut processes = ProcessTable::default();
        let has_left = self.departures(peers);
        for (_, process) in self.checkpoint.processes.iter().filter(|(_, it)| !it.has_ended() && has_left(it)) {
            processes.insert(CountingProcess { ended_ms: now.cluster_ms, folded_ms: 0, ..process.clone() });
        }
        for peer in peers.iter().filter(|peer| peer.presence.is_reached()) {
            let process = CountingProcess::new(&peer.node_id, peer.incarnation, 0);
            let known = self.checkpoint.processes.find(process.id());
            let is_overdue =
                known.is_some_and(|known| now.cluster_ms.saturating_sub(known.seen_ms) >= 2 * SIGN_OF_LIFE_MS);
            if is_sign_due || is_overdue {
                processes.insert(CountingProcess { seen_ms: now.cluster_ms, ..process });
            }
        }
        self.observed_ms = now.mono_ms;
        if !processes.is_empty() {
            self.add(vec![Checkpoint::new(None, processes, Vec::new())], now);
        }
    }

    /// Appends the checkpoints that the file lacks, or rewrites it. After a failure, the file is rewritten after a
    /// pause.
    fn write(&mut self, rewrites: bool, now: Now) {
        let unwritten = std::mem::take(&mut self.unwritten);
        let is_due = match self.disk_retry_ms {
            Some(retry_ms) => retry_ms <= now.mono_ms,
            None => rewrites || !unwritten.is_empty(),
        };
        if !is_due {
            return;
        }
        let is_durable = if rewrites || self.disk_retry_ms.is_some() || self.host.is_file_full() {
            self.written_len = self.checkpoint.len();
            self.host.rewrite(&self.checkpoint)
        } else {
            self.written_len += unwritten.iter().map(Checkpoint::len).sum::<usize>();
            self.host.append(&unwritten)
        };
        self.disk_retry_ms = (!is_durable).then_some(now.mono_ms + DISK_RETRY_PAUSE_MS);
    }

    /// Extends the checkpoint with changes that the counters already contain.
    fn add(&mut self, changes: Vec<Checkpoint>, now: Now) {
        if !changes.is_empty() {
            self.publish(self.checkpoint.extended(&changes, self.rules(now)), &Checkpoint::default(), now);
            self.unwritten.extend(changes);
        }
    }

    /// Replaces the checkpoint, and updates the counters that have totals in `changed`.
    fn publish(&mut self, mut checkpoint: Checkpoint, changed: &Checkpoint, now: Now) {
        if checkpoint.dropped() > 0 {
            self.counters.record_loss();
        }
        checkpoint.key = Some(self.key);
        self.checkpoint = Arc::new(checkpoint);
        self.checkpoint.lend_to(&self.counters, self.me.id(), now.cluster_ms);

        for Total { counter, .. } in changed.keys().filter_map(|totals| totals.first().copied()) {
            let window = AnyWindow::at(counter.window.period, now.cluster_ms / 1_000);
            self.counters.refresh(counter.key, window, now.cluster_ms);
        }
        self.host.use_book(self.checkpoint.clone(), changed);
    }
}

/// Converts the reading of a counter into totals of `process`: that of the current window and, for a sliding period,
/// that of the previous one. Counts of 0 are omitted.
pub(super) fn totals_of(reading: &AnyReading, process: ProcessId) -> impl Iterator<Item = Total> {
    let previous = reading.previous.filter(|_| reading.window.period.is_sliding());
    let counts = previous.into_iter().chain([(reading.window, reading.own)]).filter(|(_, count)| *count > 0);
    counts.map(move |(window, count)| {
        let counter = CounterId { key: reading.key, window, is_local: reading.consistency == Consistency::Local };
        Total { counter, process, count, limit: reading.limit }
    })
}

/// Returns the processes of the selected nodes.
pub(super) fn processes_of(checkpoint: &Checkpoint, is_selected: impl Fn(&str) -> bool) -> BTreeSet<ProcessId> {
    checkpoint.processes.iter().filter(|(_, process)| is_selected(&process.node_id)).map(|(id, _)| id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::counter::{Charge, Limit, Period};

    const START_MS: u64 = 1_795_519_399_000;

    struct WithoutPeers;

    impl PersisterHost for WithoutPeers {
        fn take_received(&mut self) -> Checkpoint {
            Checkpoint::default()
        }

        fn use_book(&mut self, _: Arc<Checkpoint>, _: &Checkpoint) {}

        fn has_peer_slots(&self) -> bool {
            false
        }

        fn is_file_full(&self) -> bool {
            false
        }

        fn append(&mut self, _: &[Checkpoint]) -> bool {
            true
        }

        fn rewrite(&mut self, _: &Checkpoint) -> bool {
            true
        }
    }

    #[test]
    fn the_last_save_leaves_one_checkpoint_with_all_counts_that_the_database_lacks() {
        let at = |second: u64| Now { mono_ms: second * 1_000, cluster_ms: START_MS + second * 1_000 };
        for saves in [1, 5, 2 * UNSENT_MAX as u64] {
            let loaded = LoadedCounts::new(Vec::new(), CounterOptions { capacity: 1_000, key: [7; 16] }, START_MS);
            let me = CountingProcess::new("me", START_MS, START_MS);
            let mut replica = CheckpointReplica::new(loaded, me, Box::new(WithoutPeers), at(0));
            replica.unsent = Some(VecDeque::new());
            for second in 1..=saves {
                let limits = [Limit { period: Period::Year, limit: 1e6 }];
                for subject in [0, second] {
                    replica.counters.charge(subject, Consistency::Cluster, &limits, Charge::ONE, at(second).cluster_ms);
                }
                replica.save(&[], at(second));
            }

            replica.save_last(at(saves + 1));
            let sum = |checkpoint: &Arc<Checkpoint>| checkpoint.iter().map(|total| total.count).sum::<u64>();
            assert_eq!(Vec::from_iter(replica.unsent.iter().flatten().map(sum)), [2 * saves]);
        }
    }
}
