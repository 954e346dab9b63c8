//! Sends and answers the questions by which nodes confirm their claims (`confirmation`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tidegate_proto::frame::{Counts, SlotGroup};

use crate::sync::batch::{Remark, SlotGroups, question_ms};
use crate::sync::sources::SourceIndex;
use crate::sync::{CounterSync, SyncOutput};

/// Maximum number of questions that wait for their answer. Further ones stay unanswered, and time out at their sender.
const UNANSWERED_MAX: usize = 1 << 16;

impl CounterSync {
    /// Names the regions of this node and of a connected peer. Without this call, all nodes have the same name.
    #[doc(hidden)]
    pub fn set_regions(&mut self, own: &str, peer: &str, region: &str) {
        self.neighbourhood.set_regions(own, peer, region);
        self.update_parameters();
    }

    /// Sets the shortest round trip that was ever measured to a connected peer. Without this call, the usual one counts.
    #[doc(hidden)]
    pub fn set_shortest_rtt(&mut self, peer: &str, rtt: Duration) {
        self.neighbourhood.set_shortest_rtt(peer, rtt.as_millis() as u64);
    }

    /// Applies a group of remarks to the slots that were merged before it, and adds their keys to `changed`.
    pub(super) fn merge_remarks(
        &mut self,
        (peer, at_ms): (SourceIndex, u64),
        (remark, group): (Remark, &SlotGroup),
        now_ms: u64,
        changed: &mut Vec<u64>,
    ) {
        let source = match &group.source {
            None => Some(peer),
            // A question and its answer are between two connected nodes only.
            Some(_) if matches!(remark, Remark::Question | Remark::Answer) => None,
            Some((node_id, incarnation)) => self.sources.find(node_id, *incarnation),
        };
        let Some(source) = source else { return };
        if remark == Remark::Answer
            && let Some(source) = self.sources.source_mut(source)
        {
            source.answers = true;
        }

        for it in &group.slots {
            if remark == Remark::Question && self.unanswered.len() < UNANSWERED_MAX {
                self.unanswered.insert((source, it.key), (group.window, it.count));
            }
            let Some(counter) = self.shared.get_mut(&it.key) else { continue };
            match (remark, counter.slot_mut(source)) {
                (Remark::Claim, Some(slot)) => slot.merge_claim(group.window, it.count, at_ms),
                (Remark::Held, Some(slot)) => slot.merge_held(group.window, it.count, at_ms),
                (Remark::Answer, _) => counter.confirmation.on_answer(source, question_ms(it.count, now_ms)),
                (Remark::Claim | Remark::Held | Remark::Question, _) => {}
            }
            // The answer must have a count that was read after the new cap was published, so update the counter twice.
            if remark == Remark::Question {
                self.outdated.insert(it.key);
            }
            changed.push(it.key);
        }
    }

    /// Sends each peer the answers to its questions, behind this process's claims.
    pub(super) fn answer_questions(&mut self, now_ms: u64, outputs: &mut Vec<SyncOutput>) {
        let mut by_peer: BTreeMap<SourceIndex, SlotGroups> = BTreeMap::new();
        for ((peer, key), (window, question)) in std::mem::take(&mut self.unanswered) {
            let groups = by_peer.entry(peer).or_default();
            if let Some(counter) = self.shared.get(&key).filter(|counter| counter.has_claimed()) {
                counter.add_own_slot(key, groups);
            }
            groups.add_remark(Remark::Answer, window, key, question);
        }

        for (peer, groups) in by_peer {
            let peers = Vec::from_iter(self.sources.source(peer).map(|source| source.node_id.clone()));
            self.send(peers, groups.into_counts(now_ms, 0), true, outputs);
        }
    }
}

/// Returns the keys about which the sender of a frame asks.
pub(super) fn asked_keys(counts: &Counts) -> BTreeSet<u64> {
    let is_question = |group: &&SlotGroup| group.source.is_none() && Remark::of(group) == Some(Remark::Question);
    counts.groups.iter().filter(is_question).flat_map(|group| &group.slots).map(|slot| slot.key).collect()
}
