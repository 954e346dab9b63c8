//! Decides the next automatic weights from the stored ones and the members of the cluster.
//!
//! A change shrinks shares at once, but they grow only when all listed nodes have promised it. So nothing is written
//! while a node that would remain listed is absent.

use std::collections::BTreeMap;

use crate::rights::assignment::{AssignmentVersion, NUMBER_MAX, ShareAssignment};
use crate::rights::weights::AutomaticWeights;
use crate::rights::weights::NODES_MAX;

/// A change of automatic weights applies to windows that start this many seconds after it was written. That is longer
/// than any node may open windows ahead, so all nodes switch at the same window, and none goes without a holder.
pub const LEAD_S: u64 = 20;

/// What a node knows when it decides about the weights.
#[derive(Clone, Debug, Default)]
pub struct Roster {
    pub me: String,
    /// Cluster time in Unix seconds.
    pub now_s: u64,
    /// The running nodes that can follow automatic weights, including this one, with their terms.
    pub members: BTreeMap<String, u64>,
    /// The nodes that an operator has removed, with their greatest removed incarnations.
    pub removed: BTreeMap<String, u64>,
    /// Version of this node's last promise.
    pub promised: Option<AssignmentVersion>,
    /// The nodes of the assignments that this node has promised, with their terms, except those that are gone.
    pub required: BTreeMap<String, u64>,
    /// Whether a peer has promised any assignment.
    pub has_peer_promise: bool,
    /// Whether a running peer is not among `members`, for example because of its version.
    pub has_strangers: bool,
    /// Whether no other node can write first weights unnoticed: the store orders all writes, or there is no other node.
    pub may_begin: bool,
}

impl Roster {
    /// Returns the weights that should replace the stored ones; `None` if these should stay.
    ///
    /// Stored weights with the number 0 are an operator's request to their only node to write the first weights.
    pub fn next_weights(&self, stored: Option<&AutomaticWeights>) -> Option<AutomaticWeights> {
        let current = stored.filter(|stored| stored.number > 0);
        let is_asked = stored.is_some_and(|stored| stored.nodes.contains_key(&self.me));
        let is_first = current.is_none() && self.promised.is_none();
        if is_first && (self.has_strangers || self.has_peer_promise || !(self.may_begin || is_asked)) {
            return None;
        }
        let mut next = current.cloned().unwrap_or_default();
        for (node, term) in &self.required {
            if !next.nodes.contains_key(node) && next.gone.get(node).is_none_or(|gone| gone < term) {
                list(&mut next, node, *term);
            }
        }
        let is_removed = |(node, term): &(String, u64)| {
            !self.members.contains_key(node) && self.removed.get(node).is_some_and(|incarnation| term <= incarnation)
        };
        let removed: Vec<(String, u64)> = next.nodes.clone().into_iter().filter(is_removed).collect();
        removed.iter().for_each(|(node, term)| retire(&mut next, node, *term));
        if self.lacks_a_node(&next) {
            return None;
        }
        for (node, term) in &self.members {
            let known = next.nodes.get(node).or_else(|| next.gone.get(node));
            if known.is_none_or(|known| known < term) && (next.nodes.len() < NODES_MAX || known.is_some()) {
                list(&mut next, node, *term);
            }
        }
        let is_outdated = self.promised > current.map(version_of);
        if current == Some(&next) && !is_outdated {
            return None;
        }
        if !is_first {
            next.from_s = self.now_s + LEAD_S;
        }
        // Weights that were deleted or lost may have had nodes that are gone.
        if !removed.is_empty() || is_outdated {
            next.floor_s = next.floor_s.max(next.from_s);
        }
        Some(self.numbered(next, current))
    }

    /// Whether this node can leave the weights without blocking the shares of others.
    pub fn may_depart(&self, stored: &AutomaticWeights) -> bool {
        stored.nodes.get(&self.me) == self.members.get(&self.me)
            && self.promised <= Some(version_of(stored))
            && !self.lacks_a_node(stored)
    }

    /// Returns the weights without this node, which has no share in windows that start at `departure_s` or later.
    pub fn without_me(&self, stored: &AutomaticWeights, departure_s: u64) -> Option<AutomaticWeights> {
        let term = self.members.get(&self.me).filter(|term| stored.nodes.get(&self.me) == Some(*term))?;
        let mut next = stored.clone();
        retire(&mut next, &self.me, *term);
        (next.from_s, next.floor_s) = (next.from_s.max(departure_s), next.floor_s.max(departure_s));
        Some(self.numbered(next, Some(stored)))
    }

    fn lacks_a_node(&self, weights: &AutomaticWeights) -> bool {
        weights.nodes.keys().any(|node| !self.members.contains_key(node))
    }

    /// Gives weights a version above that of the stored ones and of this node's promise.
    fn numbered(&self, next: AutomaticWeights, stored: Option<&AutomaticWeights>) -> AutomaticWeights {
        let last = stored.map(version_of).max(self.promised);
        let (epoch, number) = last.map_or((0, 0), |last| (last.epoch, last.number()));
        let (epoch, number) = if number < NUMBER_MAX { (epoch, number + 1) } else { (epoch + 1, 1) };
        AutomaticWeights { epoch, number, ..next }
    }
}

fn version_of(weights: &AutomaticWeights) -> AssignmentVersion {
    ShareAssignment::automatic(weights).version()
}

fn list(weights: &mut AutomaticWeights, node: &str, term: u64) {
    weights.gone.remove(node);
    weights.nodes.insert(node.to_owned(), term);
}

/// Lists a node as gone. If there are too many, the one with the oldest term is forgotten.
fn retire(weights: &mut AutomaticWeights, node: &str, term: u64) {
    if weights.gone.len() >= NODES_MAX
        && let Some(oldest) = weights.gone.iter().min_by_key(|(_, term)| **term).map(|(name, _)| name.clone())
    {
        weights.gone.remove(&oldest);
    }
    weights.nodes.remove(node);
    weights.gone.insert(node.to_owned(), term);
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    const NOW_S: u64 = 1_000;

    fn terms(nodes: &[(&str, u64)]) -> BTreeMap<String, u64> {
        nodes.iter().map(|(node, term)| ((*node).to_owned(), *term)).collect()
    }

    fn roster(members: &[(&str, u64)]) -> Roster {
        Roster { me: "a".into(), now_s: NOW_S, members: terms(members), may_begin: true, ..Roster::default() }
    }

    fn first() -> AutomaticWeights {
        roster(&[("a", 1), ("b", 1)]).next_weights(None).unwrap()
    }

    #[test]
    fn the_first_weights_apply_to_all_windows_and_need_a_single_writer() {
        let expected = AutomaticWeights { number: 1, nodes: terms(&[("a", 1), ("b", 1)]), ..Default::default() };
        assert_eq!(first(), expected);
        let alone = roster(&[("a", 1)]);
        assert_eq!(Roster { has_strangers: true, ..alone.clone() }.next_weights(None), None);
        assert_eq!(Roster { has_peer_promise: true, ..alone.clone() }.next_weights(None), None);
        let embedded = Roster { may_begin: false, ..alone };
        let request = |node| AutomaticWeights { nodes: terms(&[(node, 0)]), ..Default::default() };
        assert_eq!((embedded.next_weights(None), embedded.next_weights(Some(&request("b")))), (None, None));
        assert_eq!(embedded.next_weights(Some(&request("a"))).unwrap().nodes, terms(&[("a", 1)]));
    }

    #[test]
    fn nodes_join_only_while_no_listed_node_is_absent() {
        assert_eq!(roster(&[("a", 1), ("b", 1)]).next_weights(Some(&first())), None);
        assert_eq!(roster(&[("a", 1), ("c", 1)]).next_weights(Some(&first())), None);
        let joined = roster(&[("a", 1), ("b", 2), ("c", 1)]).next_weights(Some(&first())).unwrap();
        assert_eq!(joined.nodes, terms(&[("a", 1), ("b", 2), ("c", 1)]));
        assert_eq!((joined.number, joined.from_s, joined.floor_s), (2, NOW_S + LEAD_S, 0));
    }

    #[test]
    fn a_node_that_left_or_was_removed_returns_only_with_a_new_term() {
        let removed = Roster { removed: terms(&[("b", 7)]), ..roster(&[("a", 1)]) };
        let next = removed.next_weights(Some(&first())).unwrap();
        assert_eq!((&next.nodes, &next.gone), (&terms(&[("a", 1)]), &terms(&[("b", 1)])));
        assert_eq!(next.floor_s, NOW_S + LEAD_S);
        assert_eq!(roster(&[("a", 1), ("b", 1)]).next_weights(Some(&next)), None);
        let returned = roster(&[("a", 1), ("b", 8)]).next_weights(Some(&next)).unwrap();
        assert_eq!(removed.next_weights(Some(&returned)), None, "the removal was about an earlier process");

        assert!(!roster(&[("a", 1)]).may_depart(&first()) && roster(&[("a", 1), ("b", 1)]).may_depart(&first()));
        let left = roster(&[("a", 1)]).without_me(&first(), 5_000).unwrap();
        assert_eq!((left.nodes, left.from_s, left.floor_s), (terms(&[("b", 1)]), 5_000, 5_000));
    }

    #[test]
    fn weights_that_were_deleted_or_restored_are_succeeded_with_all_their_nodes() {
        for digest in [0, 12_345 << 40, u64::MAX] {
            let promised = Some(AssignmentVersion { epoch: 4, digest });
            let mut roster = Roster { promised, required: terms(&[("a", 0), ("c", 0)]), ..roster(&[("a", 1)]) };
            assert_eq!(roster.next_weights(None), None, "c is absent");
            roster.members = terms(&[("a", 1), ("b", 1), ("c", 3)]);
            for stored in [None, Some(first())] {
                let next = roster.next_weights(stored.as_ref()).unwrap();
                assert!(Some(version_of(&next)) > promised);
                assert_eq!((&next.nodes, next.floor_s), (&roster.members, NOW_S + LEAD_S));
            }
        }
    }
}
