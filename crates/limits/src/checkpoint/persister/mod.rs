//! Keeps the counts of windows of an hour and longer beyond the end of a process: on the disk, in the database, and at
//! the peers. All of them store a `Checkpoint`.
//!
//! The disk, the database and the peers hold copies of the same grow-only totals. So every lost or late count is
//! repaired in the same way: the copies are compared regularly (`peers`, `database`), and merged (`replica`).
//!
//! A state machine: the results of tasks and the time are inputs, and tasks are outputs. A request only sets a bit for
//! its counter, and never waits.
//!
//! A starting node *opens* its proxy only when it has the counts of the database and its peers, or after a timeout.
//! *Local* counts belong to limits with the policy `local`: they are not sent to peers, and a new process takes them
//! over from its predecessor. *Book* is the released name of a checkpoint.

mod database;
mod digests;
mod events;
pub mod increments;
mod peers;
mod replica;

pub use crate::checkpoint::persister::events::{
    BookQuestion, DatabaseReach, PeerPresence, PersisterHost, PersisterInput, PersisterPeer, PersisterTask, StartWait,
    StoredCounts,
};
pub use crate::checkpoint::persister::replica::LoadedCounts;
pub use tidegate_counters::policies::PolicyPeriods;

#[doc(hidden)]
pub use crate::checkpoint::persister::CountPersister as Keeper;

use std::collections::{BTreeSet, VecDeque};

use tidegate_proto::call::CallError;

use crate::checkpoint::folding::{Contact, DatabaseContact};
use crate::checkpoint::persister::database::DatabaseExchange;
use crate::checkpoint::persister::increments::LateCounts;
use crate::checkpoint::persister::peers::PeerExchange;
use crate::checkpoint::persister::replica::{CheckpointReplica, processes_of};
use crate::checkpoint::processes::TableUnion;
use crate::checkpoint::{Checkpoint, CountingProcess, FOLDED, ProcessTable, Total};
use crate::database_poll::DatabasePoll;
use crate::pacing::next_save_ms;
use crate::process::Now;
use crate::process::SyncIdentity;

#[doc(hidden)]
pub use crate::checkpoint::persister::{
    CountPersister as CountKeeper, PersisterHost as KeeperHost, PersisterInput as KeeperInput,
    PersisterPeer as KeeperPeer, PersisterStatus as KeeperStatus, PersisterTask as KeeperTask,
};

/// Interval in ms at which a starting node checks whether it has its counts.
const CHECK_INTERVAL_MS: u64 = 10;
/// Maximum time in ms for which a node that has counts on its disk waits for those in the database.
pub const DATABASE_WAIT_MAX_MS: u64 = 2_000;
/// Time in ms for which `room_problem` is reported after counts were dropped because the tables were full.
const LOSS_PROBLEM_MS: u64 = 600_000;

/// The state machine that stores the counts of long windows, and exchanges them with the peers and the database.
pub struct CountPersister {
    replica: CheckpointReplica,
    peers: PeerExchange,
    database: Option<DatabaseExchange>,
    phase: Phase,
    /// Whether no earlier process has stored counts on this disk.
    is_new_disk: bool,
    /// The processes of other nodes that may still run, according to the disk and the first read of the database. The
    /// start waits for peers if there are any.
    expected: ProcessTable,
    /// Whether this process has tried to fold while it had the counts of all peers and of the database.
    has_folded_in_contact: bool,
    /// The local counts read from the database by a node with a new disk. They are kept until the proxy opens, when the
    /// node takes over those of its predecessor.
    inheritance: Option<Checkpoint>,
    policies: PolicyPeriods,
    /// Whether the local counts of periods that `policies` now limits only cluster-wide were converted to shared
    /// counts.
    are_policies_applied: bool,
    /// The new totals that peers have sent since the last poll. They are merged together, because each merge reads the
    /// whole checkpoint.
    answers: Vec<Checkpoint>,
    /// The digests of the totals that peers have sent in answer to comparisons since the last poll.
    compared: Vec<u64>,
    /// Monotonic time in ms of the next save.
    save_due_ms: u64,
    /// `Counters::losses` at the last save, and the monotonic time in ms until which `room_problem` reports dropped
    /// counts.
    losses: u64,
    is_full_until_ms: u64,
}

#[derive(Clone, Copy)]
enum Phase {
    Starting,
    /// The proxy waits for counts since this monotonic time.
    Waiting(u64, StartWait),
    Open,
    Stopped,
}

/// The state of the persister, for the other tasks of the node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PersisterStatus {
    /// Whether the wait for the counts is over.
    pub is_open: bool,
    /// Whether counts of this process wait for a database that fails.
    pub is_blocked: bool,
    /// Whether the process may end: after `stop`, the database has its counts, or has failed.
    pub is_finished: bool,
}

impl CountPersister {
    pub fn new(
        loaded: LoadedCounts,
        me: &SyncIdentity,
        has_database: bool,
        host: Box<dyn PersisterHost>,
        now: Now,
    ) -> Self {
        let is_new_disk = loaded.checkpoint.key.is_none();
        let expected = running_peers(&[&loaded.checkpoint.processes], &me.node_id, now);
        let mut replica = CheckpointReplica::new(
            loaded,
            CountingProcess::new(&me.node_id, me.incarnation, now.cluster_ms),
            host,
            now,
        );
        replica.unsent = has_database.then(VecDeque::new);
        Self {
            replica,
            peers: PeerExchange::default(),
            database: has_database.then(DatabaseExchange::default),
            phase: Phase::Starting,
            is_new_disk,
            expected,
            has_folded_in_contact: false,
            inheritance: None,
            policies: PolicyPeriods::default(),
            are_policies_applied: false,
            answers: Vec::new(),
            compared: Vec::new(),
            save_due_ms: now.mono_ms,
            losses: 0,
            is_full_until_ms: 0,
        }
    }

    /// Begins the startup wait for the counts of the peers and the database, after which the proxy opens. Without
    /// `wait`, the proxy opens at once.
    pub fn await_counts(&mut self, wait: Option<StartWait>, now: Now) {
        let Some(wait) = wait else { return self.open(now) };
        self.phase = Phase::Waiting(now.mono_ms, wait);
        if wait.has_mesh && (wait.has_seeds || self.expects_peers()) {
            tracing::info!("the proxy opens when the counts of the peers have arrived");
        }
    }

    /// Fetches what the other nodes have counted while this one was suspended.
    pub fn resume(&mut self) {
        self.peers.ask_again();
        self.read_database_again();
    }

    /// Fetches what the other nodes have stored in the database while this one was suspended.
    pub fn read_database_again(&mut self) {
        if let Some(database) = &mut self.database {
            database.resume();
        }
    }

    /// Whether the counts in the database have been read and merged. `read_database_again` makes this false until the
    /// next read. Always true without a database.
    pub fn has_database_book(&self) -> bool {
        self.database.as_ref().is_none_or(|database| !database.has_to_compare())
    }

    /// Whether all reachable peers have sent their checkpoints, and these are merged. False without peers.
    pub fn has_peer_books(&self) -> bool {
        self.peers.have_answered() == Some(true) && self.answers.is_empty()
    }

    /// Applies an event. `poll` has to follow.
    pub fn on(&mut self, input: PersisterInput, now: Now) {
        match (input, &mut self.database) {
            (PersisterInput::Peers(peers), database) => {
                let has_lost_peer = self.peers.set(peers);
                if has_lost_peer && let Some(database) = database {
                    database.compare_soon();
                }
            }
            (PersisterInput::Policies(periods), _) if periods != self.policies => {
                self.policies = periods;
                self.are_policies_applied = false;
            }
            (PersisterInput::Answer { node_id, incarnation, book: checkpoint }, _) => {
                self.on_answer(&node_id, incarnation, checkpoint, now);
            }
            (PersisterInput::Read(stored), Some(database)) => {
                if !database.has_read {
                    self.expected =
                        running_peers(&[&self.expected, &stored.book.processes], &self.replica.me.node_id, now);
                    self.inheritance = self.is_new_disk.then(|| stored.book.select(|total| total.counter.is_local));
                }
                if database.on_read(stored, &mut self.replica, now) {
                    self.peers.compare_soon(false);
                }
            }
            (PersisterInput::Stored, Some(database)) => database.on_stored(&mut self.replica),
            (PersisterInput::Probed(last_id), Some(database)) => database.on_probed(last_id, now.mono_ms),
            (PersisterInput::Failed, Some(database)) => database.on_failure(now.mono_ms),
            (PersisterInput::MergeDue, Some(database)) => database.request_merge(now.mono_ms),
            (PersisterInput::Policies(_), _) | (_, None) => {}
        }
    }

    /// Records the node's latest poll of the database. After the first call, polls replace `PersisterTask::Probe`.
    pub fn on_database_poll(&mut self, poll: DatabasePoll) {
        if let Some(database) = &mut self.database {
            database.on_polled(poll);
        }
    }

    /// Does everything that is due, and returns the tasks to begin. Has to be called at `wake_ms`.
    pub fn poll(&mut self, reach: DatabaseReach, now: Now) -> Vec<PersisterTask> {
        if let Some(database) = &mut self.database {
            database.is_near = reach.is_near;
        }
        self.merge_answers(now);

        if let Phase::Waiting(since_ms, wait) = self.phase
            && self.may_open(now.mono_ms - since_ms, wait, reach)
        {
            self.open(now);
        }
        if let Some(stored) = self.inheritance.take_if(|_| matches!(self.phase, Phase::Open)) {
            self.replica.inherit(&stored, &self.peers.list, now);
            self.are_policies_applied = false;
        }
        if matches!(self.phase, Phase::Open) && !self.are_policies_applied {
            self.are_policies_applied = true;
            self.replica.share_local(&self.policies, now);
        }
        let is_save_due = self.save_due_ms <= now.mono_ms;
        if is_save_due {
            self.save(now);
        }
        if matches!(self.phase, Phase::Open) {
            self.fold(reach, is_save_due, now);
        }

        let mut tasks = Vec::from_iter(self.database.as_mut().and_then(|it| it.next_task(&self.replica, now)));
        self.peers.ask(self.replica.me.incarnation, now.mono_ms, &mut tasks);
        let CheckpointReplica { checkpoint, digests, .. } = &mut self.replica;
        let question = |is_invited: bool| {
            let question = digests.question(checkpoint, now.mono_ms);
            (is_invited || !question.offered.is_empty() || !question.unwanted.is_empty())
                .then_some(BookQuestion::Beyond(question))
        };
        self.peers.compare(question, now.mono_ms, &mut tasks);
        tasks
    }

    /// Returns the monotonic time at which `poll` has to be called at the latest.
    pub fn wake_ms(&self, now: Now) -> u64 {
        let check_ms =
            if matches!(self.phase, Phase::Waiting(..)) { now.mono_ms + CHECK_INTERVAL_MS } else { u64::MAX };
        let database_ms = self.database.as_ref().map_or(u64::MAX, |database| database.wake_ms(&self.replica));
        self.save_due_ms.min(check_ms).min(database_ms).min(self.peers.wake_ms())
    }

    /// Whether the node has no counts and nothing to write. `poll` then does not block, unless an input has preceded
    /// it.
    pub fn is_idle(&self, now: Now) -> bool {
        self.inheritance.is_none() && self.replica.is_idle(now)
    }

    pub fn status(&self) -> PersisterStatus {
        let has_failed = self.database.as_ref().is_some_and(|database| database.lane.has_failed());
        let mut unsent = self.replica.unsent.iter().flatten();
        let is_stored = unsent.all(|checkpoint| checkpoint.is_empty() && !self.replica.has_counted);
        let is_compared =
            self.replica.checkpoint.is_empty() || self.database.as_ref().is_none_or(|it| !it.has_to_compare());
        PersisterStatus {
            is_open: matches!(self.phase, Phase::Open | Phase::Stopped),
            is_blocked: has_failed && !is_stored,
            is_finished: matches!(self.phase, Phase::Stopped) && (is_stored && is_compared || has_failed),
        }
    }

    /// Returns the text of a problem, for ten minutes after counts were dropped for lack of room.
    pub fn room_problem(&self) -> Option<String> {
        (self.save_due_ms < self.is_full_until_ms).then(|| {
            format!(
                "the tables of rate limits are full at {} counters, so the smallest counts are dropped",
                self.room()
            )
        })
    }

    /// Returns the number of counters for which the tables have room.
    pub fn room(&self) -> usize {
        self.replica.counters.room()
    }

    /// Returns the encoded checkpoint that answers a peer.
    pub fn answer(&mut self, question: &BookQuestion, now: Now) -> Vec<u8> {
        if let BookQuestion::Beyond(question) = question {
            self.replica.collect(false, now);
            let (lacking, has_more) = self.replica.digests.compare(question, &self.replica.checkpoint, now.mono_ms);
            if has_more {
                self.peers.compare_soon(true);
            }
            return self.replica.excerpt(|group| lacking.contains(&group.part()));
        }
        self.replica.complete(now);
        let own = processes_of(&self.replica.checkpoint, |node_id| node_id == self.replica.me.node_id);
        let table = &self.replica.checkpoint.processes;
        let own_sums = BTreeSet::from_iter(own.iter().filter_map(|id| table.sum_of(*id)).filter(|sum| *sum != FOLDED));
        let is_own = |id| own.contains(&id) || own_sums.contains(&id);
        self.replica.excerpt(|group| matches!(question, BookQuestion::Whole) || is_own(group.process))
    }

    /// Returns the encoded shared totals of windows below an hour: those of this process, and `of_others`
    /// (`CounterSync::short_totals`).
    pub fn short_book(&self, of_others: (ProcessTable, Vec<Total>), now: Now) -> Vec<u8> {
        self.replica.with_own_short_totals(of_others, now).encode()
    }

    /// Merges a peer's checkpoint that was fetched without a `PersisterTask`.
    pub fn learn(&mut self, checkpoint: &Checkpoint, now: Now) {
        self.answers.push(checkpoint.news_for(&self.replica.checkpoint));
        self.merge_answers(now);
    }

    /// Returns all counts of long windows that this node has.
    pub fn book(&mut self, now: Now) -> std::sync::Arc<Checkpoint> {
        self.replica.complete(now);
        self.replica.checkpoint.clone()
    }

    /// Writes the changed counts to the disk now.
    pub fn save(&mut self, now: Now) {
        self.save_due_ms = next_save_ms(now);
        self.replica.save(&self.peers.list, now);

        let losses = self.replica.counters.losses();
        if std::mem::replace(&mut self.losses, losses) < losses {
            self.is_full_until_ms = now.mono_ms + LOSS_PROBLEM_MS;
        }
    }

    /// Saves the counts after the last request. The connections to the peers must still be open.
    pub fn stop(&mut self, now: Now) {
        self.phase = Phase::Stopped;
        self.replica.save_last(now);
        let has_counts = self.replica.has_counted || !self.replica.checkpoint.is_empty();
        if let Some(database) = &mut self.database {
            database.stop(has_counts);
        }
    }

    /// Saves for the last time before a zero-downtime restart, and returns the collector of all later counts. From now
    /// on, counts must leave the process only through that collector.
    ///
    /// `has_mesh`: whether peers may have the shared counts of short windows. If so, these counts pass to the successor
    /// as totals of this process (`LateCounts::take_totals`), and otherwise as increments.
    pub fn retire(&mut self, has_mesh: bool, now: Now) -> LateCounts {
        self.stop(now);
        LateCounts::after(&mut self.replica, has_mesh)
    }

    fn on_answer(&mut self, node_id: &str, incarnation: u64, answer: Result<Vec<u8>, CallError>, now: Now) {
        let len = answer.as_ref().map_or(0, Vec::len);
        let checkpoint = answer.and_then(|bytes| Checkpoint::decode(&mut &bytes[..]).map_err(|_| CallError::Lost));
        let outcome = checkpoint.as_ref().map(|_| len).map_err(|error| *error);
        let is_comparison = self.peers.on_answer(node_id, incarnation, outcome, now.mono_ms);

        let Ok(checkpoint) = checkpoint else { return };
        if is_comparison {
            self.compared.extend(checkpoint.digests().into_values());
        }
        self.answers.push(checkpoint.news_for(&self.replica.checkpoint));
    }

    fn merge_answers(&mut self, now: Now) {
        if !self.answers.is_empty() && self.replica.learn(std::mem::take(&mut self.answers), now) {
            self.peers.compare_soon(false);
            if let Some(database) = &mut self.database {
                database.compare_soon();
            }
        }
        if !self.compared.is_empty() {
            self.replica.digests.on_answer(std::mem::take(&mut self.compared), &self.replica.checkpoint);
        }
    }

    /// Folds after each save, and once as soon as the counts of all have arrived, because a process in a crash loop may
    /// not live until its next save.
    fn fold(&mut self, reach: DatabaseReach, has_saved: bool, now: Now) {
        if !has_saved && self.has_folded_in_contact {
            return;
        }
        let database = match &self.database {
            None => DatabaseContact::None,
            Some(it) if it.has_read && !it.lane.has_failed() && !reach.is_unreachable => DatabaseContact::Read,
            Some(_) => DatabaseContact::Lost,
        };
        let contact = Contact { reached: self.peers.reached(), are_peers_heard: self.peers.are_all_heard(), database };
        let has_all = contact.are_peers_heard && database != DatabaseContact::Lost;
        self.has_folded_in_contact |= has_all;

        if (has_saved || has_all) && self.replica.fold(&contact, now) {
            self.peers.compare_soon(false);
            if let Some(database) = &mut self.database {
                database.compare_soon();
            }
        }
    }

    /// Whether the stored counts mention a process of another node that may still run, and has not left.
    fn expects_peers(&self) -> bool {
        let has_left = self.replica.departures(&self.peers.list);
        !self.expected.iter().all(|(_, process)| has_left(process))
    }

    /// Ends the startup wait, and takes over the local counts of earlier processes. That must not happen sooner: the
    /// peers' totals may show that these counts were converted to shared ones, which must not count twice.
    fn open(&mut self, now: Now) {
        self.phase = Phase::Open;
        self.replica.continue_local(now);
    }

    /// Whether the node has the counts of the database and of its peers, or has waited long enough.
    fn may_open(&self, waited_ms: u64, wait: StartWait, reach: DatabaseReach) -> bool {
        let has_database = self.database.as_ref().is_none_or(|database| database.has_read);
        let may_do_without = if self.is_new_disk {
            // Without the database, only peers have counts for a new disk.
            reach.is_unreachable && self.peers.have_answered() == Some(true)
        } else {
            reach.is_unreachable || waited_ms >= DATABASE_WAIT_MAX_MS
        };
        let has_peers = match self.peers.have_answered() {
            Some(have_answered) => have_answered && self.replica.host.has_peer_slots(),
            None => !(wait.has_mesh && (wait.has_seeds || self.expects_peers())),
        };
        if !(has_peers && (has_database || may_do_without)) && waited_ms < wait.timeout_ms {
            return false;
        }
        for (_, source) in [(has_database, "the database"), (has_peers, "all peers")].iter().filter(|(has, _)| !has) {
            tracing::warn!(
                "opening the proxy without the counts of {source}: rate limits may admit too much until they arrive; \
                 check `tidegate cluster status`"
            );
        }
        true
    }
}

/// Returns the processes of nodes other than `me` that may still run, according to all `tables` together.
fn running_peers(tables: &[&ProcessTable], me: &str, now: Now) -> ProcessTable {
    let mut running = ProcessTable::default();
    for (_, process) in TableUnion::of(tables).table.iter() {
        if process.node_id != me && process.may_run(now.cluster_ms) {
            running.insert(process.clone());
        }
    }
    running
}
