//! Decides which ended processes a node folds, and into which sum.
//!
//! Each sum has one writer, and only grows. So every copy of it is an earlier version of the same sum, and nodes that
//! fold on both sides of a cut lose nothing.
//!
//! - **A node folds its own processes** into a sum of its own. It waits until it has the counts of all peers, because
//!   its disk may be older than their copies. Without them, it folds only to stay within `OWN_MAX`.
//! - **The oldest running process keeps the archive,** the one sum of several nodes. A replaced Machine cannot fold
//!   itself, so its entries would pile up otherwise. A node that only sleeps may wake and add to its own sum. With a
//!   database, it reads the archive before it does. Without one it cannot, so the `DEPARTED_MAX` nodes that ran last
//!   stay out of the archive.

use std::collections::BTreeMap;

use crate::checkpoint::processes::{CountingProcess, FOLDED, ProcessId, ProcessTable, is_sum, sum_named_after};
use crate::checkpoint::run::RunBuilder;
use crate::checkpoint::{Checkpoint, MergeRules, Total};

/// Number of a node's ended processes that stay separate until they are settled, because their last totals may be
/// under way. Earlier ones are folded at once, so that a crash loop cannot fill the checkpoint.
const RECENT_MAX: usize = 2;
/// Maximum number of a node's ended processes that stay separate while it lacks the counts of a peer or the database.
const OWN_MAX: usize = 16;
/// Maximum number of nodes that are gone and stay out of the archive, without a database or while a peer is missing.
const DEPARTED_MAX: usize = 8;

/// Which other copies of the counts a node has merged.
pub(super) struct Contact<'a> {
    /// The incarnations of the peers that can be called, by node id.
    pub reached: BTreeMap<&'a str, u64>,
    /// Whether each member has left, or has sent its checkpoint.
    pub are_peers_heard: bool,
    pub database: DatabaseContact,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DatabaseContact {
    /// The node has no database.
    None,
    /// The node has not read its database, or cannot reach it.
    Lost,
    Read,
}

/// The processes of one node with their ids, the latest first.
type NodeProcesses<'a> = Vec<(ProcessId, &'a CountingProcess)>;

impl Checkpoint {
    /// Returns the checkpoint after the folds that the process `me` has to make now; `None` if there are none.
    pub(super) fn folded_by(&self, me: &CountingProcess, contact: &Contact<'_>, rules: MergeRules) -> Option<Self> {
        let mut others = self.processes.by_node();
        let mut own = others.remove(me.node_id.as_str()).unwrap_or_default();
        own.retain(|(_, process)| process.incarnation != me.incarnation);
        others.retain(|node_id, _| !contact.reached.contains_key(node_id));

        let has_all_counts = match contact.database {
            DatabaseContact::Lost => false,
            DatabaseContact::Read => contact.are_peers_heard,
            // A node that starts behind a cut, or has been there for an hour, lists no members on the other side. Only
            // their totals show that they exist.
            DatabaseContact::None if contact.reached.is_empty() => contact.are_peers_heard && others.is_empty(),
            DatabaseContact::None => contact.are_peers_heard && !others.values().any(may_return),
        };
        let is_oldest = contact.reached.iter().all(|(id, started)| (me.incarnation, &*me.node_id) < (*started, *id));

        let mut folds = ProcessTable::default();
        self.fold_own(&own, has_all_counts, rules, &mut folds);
        if is_oldest && rules.is_informed && contact.database != DatabaseContact::Lost {
            let is_shown_to_all = has_all_counts && contact.database == DatabaseContact::Read;
            self.archive(others.into_values().collect(), is_shown_to_all, rules.now_ms, &mut folds);
        }
        (!folds.is_empty()).then(|| Self::merge([self, &Self::new(None, folds, Vec::new())], rules))
    }

    /// Returns the checkpoint with only the greatest local total of the processes that have long ended or have been
    /// succeeded. For the database, which keeps the local totals of all nodes. Any node may do this, because local totals
    /// are never added up.
    pub(super) fn with_local_totals_folded(self, rules: MergeRules) -> Self {
        let mut ended = Vec::new();
        for processes in self.processes.by_node().into_values() {
            let is_due = |(successors, (_, process)): &(usize, (ProcessId, &CountingProcess))| {
                *successors > RECENT_MAX && process.has_ended() || rules.is_informed && process.is_settled(rules.now_ms)
            };
            ended.extend(processes.into_iter().enumerate().filter(is_due).map(|(_, (id, _))| id));
        }
        ended.sort_unstable();
        let is_due = |is_local: bool, id: ProcessId| is_local && !is_sum(id) && ended.binary_search(&id).is_ok();
        if !self.groups().any(|group| is_due(group.is_local, group.process)) {
            return self;
        }

        let mut builder = RunBuilder::with_capacity(self.len());
        for total in self.iter() {
            let process = if is_due(total.counter.is_local, total.process) { FOLDED } else { total.process };
            builder.push(&Total { process, ..total });
        }
        Self::of_run(self.key, self.processes, builder.sort())
    }

    /// Adds to `folds` the earlier processes of this node that are due.
    fn fold_own(&self, own: &NodeProcesses<'_>, has_all_counts: bool, rules: MergeRules, folds: &mut ProcessTable) {
        let separate_max = if has_all_counts { RECENT_MAX } else { OWN_MAX };
        let is_due = |(later, (_, process)): &(usize, &(ProcessId, &CountingProcess))| {
            *later >= separate_max && process.has_ended()
                || has_all_counts && rules.is_informed && process.is_settled(rules.now_ms)
        };
        let separate = own.iter().filter(|(id, _)| self.processes.sum_of(*id).is_none());
        let due = Vec::from_iter(separate.enumerate().filter(is_due).map(|(_, it)| *it));
        let Some((first, _)) = due.last() else { return };

        let known = own.iter().filter_map(|(id, _)| self.processes.sum_of(*id)).find(|sum| *sum != FOLDED);
        let sum = known.unwrap_or(sum_named_after(*first));
        for (_, process) in due {
            folds.insert_into(CountingProcess { folded_ms: rules.now_ms, ..process.clone() }, sum);
        }
    }

    /// Adds to `folds` the processes of those nodes among `absent` that are taken for gone. `is_shown_to_all`: whether a
    /// node that returns reads the archive before it folds.
    fn archive(
        &self,
        mut absent: Vec<NodeProcesses<'_>>,
        is_shown_to_all: bool,
        now_ms: u64,
        folds: &mut ProcessTable,
    ) {
        for processes in &mut absent {
            processes.retain(|(id, process)| process.is_separate() || self.processes.sum_of(*id) != Some(FOLDED));
        }
        absent.retain(|it| !it.is_empty() && it.iter().all(|(_, process)| process.is_settled(now_ms)));
        absent.sort_by_cached_key(|it| std::cmp::Reverse(it.iter().map(|(_, process)| process.seen_ms).max()));

        for (later, processes) in absent.iter().enumerate() {
            if later >= DEPARTED_MAX || is_shown_to_all && !may_return(processes) {
                for (_, process) in processes {
                    folds.insert(CountingProcess { folded_ms: now_ms, ..(*process).clone() });
                }
            }
        }
    }
}

/// Whether a node has a process that may only be cut off.
fn may_return(processes: &NodeProcesses<'_>) -> bool {
    processes.iter().any(|(_, process)| process.is_separate() && !process.has_ended())
}
