//! The table of *sources*: the other processes that count hits. These are connected peers, and processes known only
//! from relayed or stored slots.
//!
//! A slot is the number of hits that one process admitted for one counter in one window. A process is identified by its
//! node id and incarnation. After a restart, the slots of the previous process stay valid until their windows
//! end.

use std::sync::Arc;

use foldhash::HashMap;

use crate::checkpoint::{CountingProcess, ProcessId};
use crate::counter::Sender;

/// Maximum number of processes; slots of further ones are dropped.
const SOURCES_MAX: usize = 4_096;
/// Time in ms without a frame after which the counts of a connected peer are out of date. Longer for periods whose
/// batches are further apart.
const STALE_MS: u64 = 1_000;

/// Node id of the pseudo process that holds the checkpoint's sums of ended processes. Its slots are never sent, because
/// the receiver may still have these processes' separate totals, and would count them twice.
pub const FOLDED_NODE_ID: &str = "";

/// Index of a process in `CountSources`.
pub type SourceIndex = u16;

/// A process that counts hits.
#[derive(Clone, Debug)]
pub struct CountSource {
    pub node_id: String,
    pub incarnation: u64,
    /// The id of the process in checkpoints.
    pub(crate) id: ProcessId,
    pub connected: bool,
    /// Cluster time since which the process is known to be dead, to have left, or to be replaced; also set for a
    /// process that never connected. `None` for members of the cluster, connected or not.
    pub gone_ms: Option<u64>,
    /// Whether the process counts no further hits: it has left, or a later process of its node has connected.
    pub has_ended: bool,
    /// Whether the process answers questions, which releases before 0.6.0 do not.
    pub answers: bool,
    /// Cluster time of the first question that this node has asked since the last frame of the process.
    pub unanswered_ms: Option<u64>,
    /// Network delay to the peer in ms: half of the round trip.
    pub one_way_ms: u64,
    /// Cluster time of the last frame with counts, or of the connection.
    pub last_frame_ms: u64,
    /// For each period of `Period::ALL`: the cluster time up to which the process has reported every change.
    pub watermarks: [u64; 6],
    /// Number of slots of this process in hot counters. The process is removed only when there are none.
    pub slots: usize,
}

/// Table of all known processes but this one.
#[derive(Debug, Default)]
pub struct CountSources {
    /// Processes by `SourceIndex`; `None` for an index that is free.
    all: Vec<Option<CountSource>>,
    /// By node id: the process of the node that connected last. It may have disconnected since.
    latest: HashMap<String, SourceIndex>,
    /// All processes by node id and incarnation.
    by_process: HashMap<(String, u64), SourceIndex>,
    totals: SourceTotals,
    /// Node ids of the connected peers, sorted; `None` after a change, until they are needed.
    connected_ids: Option<Arc<[String]>>,
}

/// Aggregates over all processes. Every frame and every forecast needs them, so they are updated on each change and not
/// recomputed on use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct SourceTotals {
    connected: usize,
    /// Connected peers, and disconnected ones that are not yet known to be gone.
    members: usize,
    /// Longest network delay to a connected peer in ms.
    one_way_max_ms: u64,
}

impl CountSources {
    /// Marks a process as connected, and an earlier process of the same node as replaced. `None`: the table is full.
    pub fn connect(&mut self, node_id: &str, incarnation: u64, now_ms: u64) -> Option<SourceIndex> {
        if let Some(old) = self.latest.get(node_id).copied()
            && self.source(old).is_some_and(|old| old.incarnation != incarnation)
        {
            self.change(old, |old| {
                old.connected = false;
                old.has_ended = true;
                old.gone_ms = old.gone_ms.or(Some(now_ms));
            });
        }
        let index = self.find_or_insert(node_id, incarnation, now_ms)?;
        self.change(index, |source| {
            source.connected = true;
            source.gone_ms = None;
            source.has_ended = false;
            source.last_frame_ms = now_ms;
            source.unanswered_ms = None;
        });
        self.latest.insert(node_id.to_owned(), index);
        Some(index)
    }

    pub fn disconnect(&mut self, node_id: &str) {
        self.change_latest(node_id, |source| source.connected = false);
    }

    /// Records that a node is no longer a member. `has_ended`: whether it has left regularly, as opposed to being
    /// considered dead, which may be only a partition.
    pub fn depart(&mut self, node_id: &str, has_ended: bool, now_ms: u64) {
        self.change_latest(node_id, |source| {
            source.connected = false;
            source.has_ended |= has_ended;
            source.gone_ms = source.gone_ms.or(Some(now_ms));
        });
    }

    /// Sets the network delay to a peer, in ms.
    pub fn set_one_way(&mut self, node_id: &str, one_way_ms: u64) {
        self.change_latest(node_id, |source| source.one_way_ms = one_way_ms);
    }

    /// Returns the process of a node that connected last, even if it has disconnected since, and its index.
    pub fn peer(&self, node_id: &str) -> Option<(SourceIndex, &CountSource)> {
        let index = self.latest.get(node_id).copied()?;
        Some((index, self.source(index)?))
    }

    pub fn source(&self, index: SourceIndex) -> Option<&CountSource> {
        self.all.get(usize::from(index))?.as_ref()
    }

    pub fn source_mut(&mut self, index: SourceIndex) -> Option<&mut CountSource> {
        self.all.get_mut(usize::from(index))?.as_mut()
    }

    /// Returns all cluster times in the table, so that they can be shifted when the clock jumps.
    pub fn times_mut(&mut self) -> impl Iterator<Item = &mut u64> {
        let sources = self.all.iter_mut().flatten();
        sources.flat_map(|it| {
            it.watermarks.iter_mut().chain(&mut it.gone_ms).chain(&mut it.unanswered_ms).chain([&mut it.last_frame_ms])
        })
    }

    /// Records that a question is sent to all connected peers.
    pub fn on_asked(&mut self, now_ms: u64) {
        for source in self.all.iter_mut().flatten().filter(|source| source.connected) {
            source.unanswered_ms.get_or_insert(now_ms);
        }
    }

    pub fn find(&self, node_id: &str, incarnation: u64) -> Option<SourceIndex> {
        self.by_process.get(&(node_id.to_owned(), incarnation)).copied()
    }

    /// Returns the index of a process. A new process counts as gone until it connects. `None`: the table is full.
    pub fn find_or_insert(&mut self, node_id: &str, incarnation: u64, now_ms: u64) -> Option<SourceIndex> {
        let process = (node_id.to_owned(), incarnation);
        if let Some(index) = self.by_process.get(&process) {
            return Some(*index);
        }
        let free = self.all.iter().position(Option::is_none);
        let at = free.unwrap_or(self.all.len());
        if at >= SOURCES_MAX {
            return None;
        }
        let source = CountSource::gone(node_id, incarnation, now_ms);
        match free {
            Some(at) => self.all[at] = Some(source),
            None => self.all.push(Some(source)),
        }
        let index = SourceIndex::try_from(at).ok()?;
        self.by_process.insert(process, index);
        Some(index)
    }

    /// Returns the state of the process that counted a received total. A process that is not in the table is returned
    /// as gone.
    pub(crate) fn of_sender(&self, Sender { node_id, incarnation, .. }: &Sender) -> CountSource {
        let known = self.find(node_id, *incarnation).and_then(|index| self.source(index));
        known.cloned().unwrap_or_else(|| CountSource::gone(node_id, *incarnation, 0))
    }

    /// Returns the node ids of all connected peers, sorted.
    pub fn connected_ids(&mut self) -> Arc<[String]> {
        let connected = self.all.iter().flatten().filter(|source| source.connected);
        let sorted = || {
            let mut ids: Vec<String> = connected.map(|source| source.node_id.clone()).collect();
            ids.sort_unstable();
            ids.into()
        };
        self.connected_ids.get_or_insert_with(sorted).clone()
    }

    /// Returns all connected peers with their indexes.
    pub fn connected_sources(&self) -> impl Iterator<Item = (SourceIndex, &CountSource)> {
        let indexed = self
            .all
            .iter()
            .enumerate()
            .filter_map(|(at, source)| Some((SourceIndex::try_from(at).ok()?, source.as_ref()?)));
        indexed.filter(|(_, source)| source.connected)
    }

    pub fn connected_count(&self) -> usize {
        self.totals.connected
    }

    /// Returns the number of peers in the cluster: connected ones, and disconnected ones that are not yet known to be
    /// gone.
    pub fn member_count(&self) -> usize {
        self.totals.members
    }

    /// Returns the number of peers that have no connection and are not yet known to be gone. Their counts are out of
    /// date.
    pub fn disconnected_count(&self) -> usize {
        self.totals.members - self.totals.connected
    }

    /// Returns the longest network delay to a connected peer in ms.
    pub fn one_way_max_ms(&self) -> u64 {
        self.totals.one_way_max_ms
    }

    fn change_latest(&mut self, node_id: &str, change: impl FnOnce(&mut CountSource)) {
        if let Some(index) = self.latest.get(node_id).copied() {
            self.change(index, change);
        }
    }

    /// Changes the connection state or the network delay of a process, and the totals accordingly.
    fn change(&mut self, index: SourceIndex, change: impl FnOnce(&mut CountSource)) {
        let Some(source) = self.all.get_mut(usize::from(index)).and_then(Option::as_mut) else { return };
        let before = source.totals();
        change(source);
        let after = source.totals();
        if before == after {
            return;
        }
        let totals = &mut self.totals;
        totals.connected = totals.connected + after.connected - before.connected;
        totals.members = totals.members + after.members - before.members;
        if before.one_way_max_ms == totals.one_way_max_ms && after.one_way_max_ms < before.one_way_max_ms {
            let delays = self.all.iter().flatten().map(|source| source.totals().one_way_max_ms);
            totals.one_way_max_ms = delays.max().unwrap_or(0);
        } else {
            totals.one_way_max_ms = totals.one_way_max_ms.max(after.one_way_max_ms);
        }
        if before.connected != after.connected {
            self.connected_ids = None;
        }
    }

    /// Removes processes that are gone and have no slots left.
    pub fn remove_unused(&mut self) {
        for entry in &mut self.all {
            let Some(source) = entry else { continue };
            if source.slots > 0 || source.connected || source.gone_ms.is_none() {
                continue;
            }
            self.by_process.remove(&(source.node_id.clone(), source.incarnation));
            if self
                .latest
                .get(&source.node_id)
                .is_some_and(|latest| self.by_process.values().all(|index| index != latest))
            {
                self.latest.remove(&source.node_id);
            }
            *entry = None;
        }
    }
}

impl CountSource {
    fn gone(node_id: &str, incarnation: u64, now_ms: u64) -> Self {
        Self {
            node_id: node_id.to_owned(),
            incarnation,
            id: CountingProcess::id_of(node_id, incarnation),
            connected: false,
            gone_ms: Some(now_ms),
            has_ended: false,
            answers: false,
            unanswered_ms: None,
            one_way_ms: 0,
            last_frame_ms: now_ms,
            watermarks: [0; 6],
            slots: 0,
        }
    }

    /// Returns what this process contributes to the aggregates of `CountSources`.
    fn totals(&self) -> SourceTotals {
        SourceTotals {
            connected: usize::from(self.connected),
            members: usize::from(self.connected || self.gone_ms.is_none()),
            one_way_max_ms: if self.connected { self.one_way_ms } else { 0 },
        }
    }

    /// Whether the counts of the process are up to date, for a period with a batch every `interval_ms`.
    pub fn is_fresh(&self, interval_ms: u64, now_ms: u64) -> bool {
        self.connected && now_ms.saturating_sub(self.last_frame_ms) <= STALE_MS.max(3 * interval_ms) + self.one_way_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn totals_follow_every_change() {
        let mut sources = CountSources::default();
        let totals = |sources: &CountSources| {
            (sources.connected_count(), sources.member_count(), sources.disconnected_count(), sources.one_way_max_ms())
        };
        for (node_id, one_way_ms) in [("a", 10), ("b", 70), ("c", 40)] {
            sources.connect(node_id, 1, 0);
            sources.set_one_way(node_id, one_way_ms);
        }
        assert_eq!(totals(&sources), (3, 3, 0, 70));
        sources.disconnect("b");
        assert_eq!(totals(&sources), (2, 3, 1, 40));
        assert_eq!(sources.connected_ids()[..], ["a", "c"]);
        sources.depart("b", false, 5);
        assert_eq!(totals(&sources), (2, 2, 0, 40));
        sources.set_one_way("c", 20);
        sources.connect("a", 2, 6);
        assert_eq!(totals(&sources), (2, 2, 0, 20));
        sources.remove_unused();
        sources.connect("b", 2, 7);
        assert_eq!(totals(&sources), (3, 3, 0, 20));
        assert_eq!(sources.connected_ids()[..], ["a", "b", "c"]);
    }
}
