//! Forwards the counts of a peer to other peers that have no connection to it.
//!
//! Counts normally travel directly. If the network path between two nodes is cut, both ask their nearest peers to
//! forward what the other one sends. A slot is the number of hits that one process admitted for one counter in one
//! window. Slots merge by maximum, so it does no harm if two peers forward the same ones.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_proto::frame::{Counts, SlotGroup};

/// Minimum time in ms between two transfers of all slots of a node. Each reads all counters, so peers must not be able to
/// cause many.
const COMPLETE_INTERVAL_MS: u64 = 100;
/// Maximum number of frames that wait for the next poll. At the bound, the receivers get all slots of the peer later.
const WAITING_MAX: usize = 64;

/// The peers that want the counts of others, and what has to be sent to them.
#[derive(Debug, Default)]
pub struct Forwarding {
    /// By receiver: the node ids whose counts it wants.
    wanted: BTreeMap<String, BTreeSet<String>>,
    /// Pairs of receiver and node id: the receiver needs all slots of that node.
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
        let new = nodes.difference(&before).map(|node| (receiver.to_owned(), node.clone()));
        self.incomplete.extend(new);
        self.incomplete.retain(|(other, node)| other != receiver || nodes.contains(node));
        if !nodes.is_empty() {
            self.wanted.insert(receiver.to_owned(), nodes);
        }
    }

    /// Removes and returns the frames to forward, each with its receivers.
    pub fn take_waiting(&mut self) -> Vec<(Vec<String>, Counts)> {
        std::mem::take(&mut self.waiting)
    }

    /// Removes and returns a pair of receiver and node id for which all slots of the node are due.
    pub fn take_incomplete(&mut self, now_ms: u64) -> Option<(String, String)> {
        if now_ms < self.complete_due_ms {
            return None;
        }
        let pair = self.incomplete.pop_first()?;
        self.complete_due_ms = now_ms + COMPLETE_INTERVAL_MS;
        Some(pair)
    }

    /// Returns the time at which something has to be sent; `u64::MAX` if there is nothing.
    pub fn wake_ms(&self) -> u64 {
        match (self.waiting.is_empty(), self.incomplete.is_empty()) {
            (false, _) => 0,
            (true, false) => self.complete_due_ms,
            (true, true) => u64::MAX,
        }
    }

    /// Adds a frame with counts of the process (`node`, `incarnation`) for all peers that want them.
    pub fn add(&mut self, node: &str, incarnation: u64, counts: &Counts) {
        let wants = |(receiver, nodes): (&String, &BTreeSet<String>)| nodes.contains(node).then(|| receiver.clone());
        let receivers: Vec<String> = self.wanted.iter().filter_map(wants).collect();
        if receivers.is_empty() {
            return;
        }
        let own = counts.groups.iter().filter(|group| group.source.is_none());
        let source = Some((node.to_owned(), incarnation));
        let groups: Vec<SlotGroup> = own.map(|group| SlotGroup { source: source.clone(), ..group.clone() }).collect();
        if groups.is_empty() {
            return;
        }
        if self.waiting.len() == WAITING_MAX {
            return self.incomplete.extend(receivers.into_iter().map(|receiver| (receiver, node.to_owned())));
        }
        self.waiting.push((receivers, Counts { time_ms: counts.time_ms, complete_periods: 0, groups }));
    }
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
}
