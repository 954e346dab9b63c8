//! Forwards the counts of a node to the peers that have no link to it.
//!
//! Counts normally travel directly. A node without a link to another node requests that node's counts from its
//! *upstream*: the first hop of its route there. The upstream does the same if it has no link either, so the counts of
//! each node flow down a tree. A node forwards only what arrives from the origin or from its own upstream (reverse path
//! forwarding), so frames cannot loop.
//!
//! A slot is the number of hits that one process admitted for one counter in one window. Slots are forwarded unchanged
//! and merge by maximum, so a slot that arrives on two paths still counts once.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_proto::frame::{Counts, SlotGroup};

/// Minimum time in ms between two transfers of all slots of a node. Each reads all counters, so peers must not be able
/// to cause many.
const COMPLETE_INTERVAL_MS: u64 = 100;
/// Maximum number of frames that wait to be forwarded at the next poll. Further frames are dropped, and their receivers
/// later get all slots of the originating node.
const WAITING_MAX: usize = 64;

/// The peers that have asked this node to forward other nodes' counts, and the frames that are due to them.
#[derive(Debug, Default)]
pub struct Forwarding {
    /// By receiver: the node ids whose counts it wants.
    wanted: BTreeMap<String, BTreeSet<String>>,
    /// By node id: the peer from which this node gets the counts of that node, if it has no link to it.
    upstreams: BTreeMap<String, String>,
    /// Pairs of node id and receiver: the receiver needs all slots of that node.
    incomplete: BTreeSet<(String, String)>,
    /// Earliest time of the next transfer of all slots of a node.
    pub complete_due_ms: u64,
    /// Received frames to forward, each with its receivers.
    waiting: Vec<(Vec<String>, Counts)>,
}

impl Forwarding {
    /// Sets the nodes whose counts `receiver` wants.
    pub fn set_wanted(&mut self, receiver: &str, nodes: Vec<String>) {
        let nodes: BTreeSet<String> = nodes.into_iter().filter(|node| node != receiver).collect();
        let before = self.wanted.remove(receiver).unwrap_or_default();
        let new = nodes.difference(&before).map(|node| (node.clone(), receiver.to_owned()));
        self.incomplete.extend(new);
        self.incomplete.retain(|(node, other)| other != receiver || nodes.contains(node));
        if !nodes.is_empty() {
            self.wanted.insert(receiver.to_owned(), nodes);
        }
    }

    /// Sets, for each node without a direct link, the peer that forwards its counts. If that peer changes, the node's
    /// slots are all forwarded again, because slots that the new peer sent earlier were not passed on.
    pub fn set_upstreams(&mut self, upstreams: BTreeMap<String, String>) {
        let before = std::mem::replace(&mut self.upstreams, upstreams);
        for (node, _) in self.upstreams.iter().filter(|(node, peer)| before.get(*node) != Some(*peer)) {
            let receivers = self.wanted.iter().filter(|(_, nodes)| nodes.contains(node));
            self.incomplete.extend(receivers.map(|(receiver, _)| (node.clone(), receiver.clone())));
        }
    }

    /// Records that a frame to `receiver` was dropped, so that it needs all slots again.
    pub fn on_loss(&mut self, receiver: &str) {
        let nodes = self.wanted.get(receiver).into_iter().flatten();
        self.incomplete.extend(nodes.map(|node| (node.clone(), receiver.to_owned())));
    }

    /// Removes and returns the frames to forward, each with its receivers.
    pub fn take_waiting(&mut self) -> Vec<(Vec<String>, Counts)> {
        std::mem::take(&mut self.waiting)
    }

    /// Takes one node whose slots must all be forwarded, and returns its id and the receivers. `None` if there is none,
    /// or the last transfer was too recent.
    pub fn take_incomplete(&mut self, now_ms: u64) -> Option<(String, Vec<String>)> {
        if now_ms < self.complete_due_ms {
            return None;
        }
        let (node, _) = self.incomplete.first()?.clone();
        let receivers =
            self.incomplete.extract_if(.., |(other, _)| *other == node).map(|(_, receiver)| receiver).collect();
        self.complete_due_ms = now_ms + COMPLETE_INTERVAL_MS;
        Some((node, receivers))
    }

    /// Returns the time at which something has to be sent; `u64::MAX` if there is nothing.
    pub fn wake_ms(&self) -> u64 {
        match (self.waiting.is_empty(), self.incomplete.is_empty()) {
            (false, _) => 0,
            (true, false) => self.complete_due_ms,
            (true, true) => u64::MAX,
        }
    }

    /// Adds the slots in a frame of the process (`peer`, `incarnation`) for all other peers that want them.
    pub fn add(&mut self, peer: &str, incarnation: u64, counts: &Counts) {
        if self.wanted.is_empty() {
            return;
        }

        let mut by_node: BTreeMap<&str, Vec<&SlotGroup>> = BTreeMap::new();
        for group in &counts.groups {
            let node = match &group.source {
                None => peer,
                Some((node, _)) if self.upstreams.get(node).is_some_and(|upstream| upstream == peer) => node,
                Some(_) => continue,
            };
            by_node.entry(node).or_default().push(group);
        }

        for (node, groups) in by_node {
            let wanting = self.wanted.iter().filter(|(receiver, nodes)| *receiver != peer && nodes.contains(node));
            let receivers: Vec<String> = wanting.map(|(receiver, _)| receiver.clone()).collect();
            if self.waiting.len() == WAITING_MAX {
                self.incomplete.extend(receivers.into_iter().map(|receiver| (node.to_owned(), receiver)));
            } else if !receivers.is_empty() {
                let groups = groups.into_iter().map(|group| with_source(group, peer, incarnation)).collect();
                self.waiting.push((receivers, Counts { time_ms: counts.time_ms, complete_periods: 0, groups }));
            }
        }
    }
}

/// Returns a copy of `group` that names the process that counted it. A group without a source was counted by its sender
/// (`peer`, `incarnation`).
fn with_source(group: &SlotGroup, peer: &str, incarnation: u64) -> SlotGroup {
    let mut group = group.clone();
    group.source.get_or_insert_with(|| (peer.to_owned(), incarnation));
    group
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_cannot_cause_many_transfers_of_all_slots() {
        let mut forwarding = Forwarding::default();
        let mut transfers = 0;
        for now_ms in 0..1_000 {
            forwarding.set_wanted("a", vec!["b".to_owned(), "c".to_owned()]);
            transfers += usize::from(forwarding.take_incomplete(now_ms).is_some());
            forwarding.set_wanted("a", Vec::new());
        }
        assert_eq!((transfers, forwarding.wake_ms()), (10, u64::MAX));
    }

    #[test]
    fn only_slots_from_their_source_or_its_upstream_are_passed_on_and_never_back() {
        let mut forwarding = Forwarding::default();
        forwarding.set_upstreams([("far".to_owned(), "up".to_owned())].into());
        for receiver in ["down", "up"] {
            forwarding.set_wanted(receiver, vec!["far".to_owned()]);
        }
        let group =
            SlotGroup { source: Some(("far".to_owned(), 7)), period: 1, window: 0, limit: 0, slots: Vec::new() };
        let counts = Counts { time_ms: 0, complete_periods: 0, groups: vec![group] };

        forwarding.add("other", 1, &counts);
        assert!(forwarding.take_waiting().is_empty());
        forwarding.add("up", 1, &counts);
        assert_eq!(forwarding.take_waiting(), [(vec!["down".to_owned()], counts)]);
    }
}
