//! Decides the next automatic weights from the stored ones and the members of the cluster.
//!
//! A change shrinks shares at once, but they grow only when all listed nodes have promised it. So the share of an
//! absent node is frozen, and no node waits for it. Where that is not possible, nothing is written until the node is
//! back.
//!
//! If a second change arrives after shares have shrunk for the first, but before they have grown, some windows never
//! get the whole limit: those that start between the times from which the two changes apply. So a running node waits
//! until the first change is complete. With the embedded store, so does a stopping node (`writer_queue`). With a
//! database, it makes its change apply from the same second as the first instead, and other stopping nodes are frozen,
//! because they may exit before they have promised it.
//!
//! *Automatic weights* list the nodes that get equal shares, each with its *term*, a number that grows when the node
//! gets a new disk or rejoins. To *retire* a node is to list it as gone. A *freed share* is the share that a stopped
//! node has given up. No share grows in windows that start before the *floor*, `floor_s`.

use std::collections::{BTreeMap, BTreeSet};

use crate::escrow::assignment::{AssignmentVersion, NUMBER_MAX, Promise, ShareAssignment};
use crate::escrow::handoff::FreedShare;
use crate::escrow::weights::{AutomaticWeights, ClusterWeights, NODES_MAX};

/// A change of automatic weights applies to windows that start this many seconds after it was written. That is longer
/// than any node may open windows ahead, so all nodes switch at the same window, and none goes without a holder.
pub const LEAD_S: u64 = 20;
/// With a database, a stopping node ends its share this many seconds before `LEAD_S` is over. So its departure can
/// apply from the same second as a change that was written up to this long before.
pub(super) const EARLY_DEPARTURE_S: u64 = 3;
/// Longest time in seconds for which a change waits until the shares of the previous one have grown.
const GROWTH_S: u64 = 5;

/// A node's view of the cluster's members and of its own promises, from which it computes the next automatic weights.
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

/// Computes the next automatic weights from a `Roster` and from the state of this node's `Escrow`.
#[derive(Clone, Debug, Default)]
pub struct WeightsWriter {
    pub(super) roster: Roster,
    pub(super) has_database: bool,
    /// Whether a database orders all changes, and all members can follow weights with frozen shares.
    pub(super) may_freeze: bool,
    /// The latest weights that all their nodes have promised.
    pub(super) settled: Option<Promise>,
    /// For the members that report it, the version of the weights to which their shares have grown.
    pub(super) grown: BTreeMap<String, Option<AssignmentVersion>>,
    /// The peers that have begun to stop.
    pub(super) stopping: BTreeSet<String>,
    /// The freed shares of the nodes that have left.
    pub(super) freed_shares: Vec<FreedShare>,
    /// The freed share of this node, if it is leaving and can inherit that share up to the floor.
    pub(super) own_freed_share: Option<FreedShare>,
    /// The nodes that earlier weights in a database have listed as gone, with their last terms.
    pub(super) gone: BTreeMap<String, u64>,
    pub(super) reclaimed_s: u64,
    pub(super) freshness: StoreFreshness,
}

/// Whether the stored weights are known to be the latest. The embedded store of a restarted node may lack those that
/// have removed it. Weights derived from it would list its old term again, and it would keep a share that its peers
/// have taken.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum StoreFreshness {
    #[default]
    Current,
    /// Too few peers have confirmed the weights. They may be dead, so an operator's removal is still written.
    Unconfirmed,
    /// A peer has promised later weights, which have yet to arrive.
    Stale,
}

/// Weights that replace the stored ones.
#[derive(Clone, Debug)]
pub struct WeightsChange {
    pub weights: ClusterWeights,
    /// The freed shares of the nodes that the change retires.
    pub(super) freed_shares: Vec<FreedShare>,
}

impl Roster {
    /// Like `WeightsWriter::next`, for a node that has no freed shares and freezes no shares.
    pub fn next_weights(&self, stored: Option<&AutomaticWeights>) -> Option<AutomaticWeights> {
        let writer = WeightsWriter { roster: self.clone(), ..WeightsWriter::default() };
        writer.next(stored.cloned().map(ClusterWeights::from).as_ref()).map(|change| change.weights.listed)
    }

    /// Whether this node can leave the weights without freezing or blocking the shares of others.
    pub fn may_depart(&self, stored: &AutomaticWeights) -> bool {
        stored.nodes.get(&self.me) == self.members.get(&self.me)
            && self.promised <= Some(ShareAssignment::automatic(stored).version())
            && self.absent(stored).next().is_none()
    }

    /// Returns the weights without this node, which has no share in windows that start at `departure_s` or later.
    pub fn without_me(&self, stored: &AutomaticWeights, departure_s: u64) -> Option<AutomaticWeights> {
        let listed = stored.nodes.get(&self.me)?;
        let term = self.members.get(&self.me).filter(|term| listed <= term)?;
        let mut next = stored.clone();
        retire(&mut next, &self.me, *term);
        next.from_s = next.from_s.max(departure_s);
        next.floor_s = next.floor_s.max(departure_s);
        Some(self.numbered(next, Some(stored)))
    }

    /// Returns the listed nodes that are no members.
    pub(super) fn absent<'a>(&self, weights: &'a AutomaticWeights) -> impl Iterator<Item = &'a String> {
        weights.nodes.keys().filter(|node| !self.members.contains_key(*node))
    }

    /// Gives weights a version above that of the stored ones and of this node's promise.
    pub(super) fn numbered(&self, next: AutomaticWeights, stored: Option<&AutomaticWeights>) -> AutomaticWeights {
        let last = stored.map(|stored| ShareAssignment::automatic(stored).version()).max(self.promised);
        let (epoch, number) = last.map_or((0, 0), |last| (last.epoch, last.number()));
        let (epoch, number) = if number < NUMBER_MAX { (epoch, number + 1) } else { (epoch + 1, 1) };
        AutomaticWeights { epoch, number, ..next }
    }

    /// Adds to `next` the nodes that are in weights this node has promised, but missing from `next`, for example after
    /// the store was restored.
    fn list_required(&self, next: &mut AutomaticWeights) {
        for (node, term) in &self.required {
            if !next.nodes.contains_key(node) && next.gone.get(node).is_none_or(|gone| gone < term) {
                list(next, node, *term);
            }
        }
    }

    /// Retires the nodes that an operator has removed. Returns whether there were any.
    fn retire_removed(&self, next: &mut AutomaticWeights) -> bool {
        let is_removed = |(node, term): &(String, u64)| {
            !self.members.contains_key(node) && self.removed.get(node).is_some_and(|incarnation| term <= incarnation)
        };
        let removed: Vec<(String, u64)> = next.nodes.clone().into_iter().filter(is_removed).collect();
        for (node, term) in &removed {
            retire(next, node, *term);
        }
        !removed.is_empty()
    }

    /// Lists the members that are new, or have a new term.
    fn list_members(&self, next: &mut AutomaticWeights) {
        for (node, term) in &self.members {
            let known = next.nodes.get(node).or_else(|| next.gone.get(node));
            if known.is_none_or(|known| known < term) && (next.nodes.len() < NODES_MAX || known.is_some()) {
                list(next, node, *term);
            }
        }
    }
}

impl WeightsWriter {
    /// Returns the weights that should replace the stored ones; `None` if these should stay.
    ///
    /// Stored weights with the number 0 are an operator's request to their only node to write the first weights.
    pub fn next(&self, stored: Option<&ClusterWeights>) -> Option<WeightsChange> {
        let roster = &self.roster;
        let current = stored.filter(|stored| stored.listed.number > 0);
        let is_asked = stored.is_some_and(|stored| stored.listed.nodes.contains_key(&roster.me));
        let is_first = current.is_none() && roster.promised.is_none();
        if is_first && (roster.has_strangers || roster.has_peer_promise || !(roster.may_begin || is_asked)) {
            return None;
        }
        if current.is_some_and(|current| self.is_growing(current)) {
            return None;
        }

        let mut next = current.cloned().unwrap_or_default();
        roster.list_required(&mut next.listed);
        let freed_shares = self.retire_departed(&mut next.listed);
        let is_outdated = self.is_outdated(current);
        let has_gone = self.retire_gone(&mut next.listed, is_outdated);
        let has_removed = roster.retire_removed(&mut next.listed) || has_gone;
        let is_vacant = next.listed.nodes.is_empty();
        roster.list_members(&mut next.listed);
        next.reclaimed_s = next.reclaimed_s.max(self.reclaimed_s);
        if current == Some(&next) && !is_outdated && !self.can_thaw(&next) {
            return None;
        }
        let may_write = match self.freshness {
            StoreFreshness::Current => true,
            StoreFreshness::Unconfirmed => has_removed || is_outdated,
            StoreFreshness::Stale => false,
        };
        if !may_write {
            return None;
        }
        self.freeze_absent(&mut next, current)?;

        let listed = &mut next.listed;
        if !is_first {
            listed.from_s = roster.now_s + LEAD_S;
        }
        // Raise the floor if a node that is gone may have used earlier windows: a removed node, or one that only
        // deleted or lost weights listed. Raise it for freed shares too: the remaining nodes' shares change only at
        // `from_s`, and up to the floor this node inherits the freed shares.
        if has_removed || is_outdated || !freed_shares.is_empty() && !is_vacant {
            listed.floor_s = listed.floor_s.max(listed.from_s);
        }
        next.listed = roster.numbered(next.listed, current.map(|current| &current.listed));
        Some(WeightsChange { weights: next, freed_shares })
    }

    /// Returns the weights without this node, which has no share in windows that start at `departure_s` or later.
    /// `None` if they would block the shares of others.
    pub fn without_me(&self, stored: &ClusterWeights, departure_s: u64) -> Option<WeightsChange> {
        if self.is_outdated(Some(stored)) {
            return None;
        }

        let listed = self.roster.without_me(&stored.listed, self.departure_from_s(stored, departure_s))?;
        let mut next = ClusterWeights { listed, ..stored.clone() };
        // Without a database, also retire the nodes whose freed shares this node holds, because no writer may be left
        // afterwards. And list new members, so that they can take the shares of the nodes that stop next.
        if !self.has_database {
            self.retire_departed(&mut next.listed);
            self.roster.list_members(&mut next.listed);
        }
        self.freeze_absent(&mut next, Some(stored))?;
        Some(WeightsChange { weights: next, freed_shares: Vec::from_iter(self.own_freed_share.clone()) })
    }

    /// Whether this node can leave the weights now, that is, `without_me` returns `Some`.
    pub fn can_depart(&self, stored: &ClusterWeights) -> bool {
        self.without_me(stored, 0).is_some()
    }

    /// Returns the time from which the weights without this node apply. Between `departure_s` and that time, the node
    /// holds its share as an inherited one.
    fn departure_from_s(&self, stored: &ClusterWeights, departure_s: u64) -> u64 {
        // With the embedded store, the node cannot keep its share past `departure_s`, so the weights apply from then.
        if self.own_freed_share.is_none() {
            return departure_s;
        }

        // An unfinished change loses no window if its replacement applies from the same second.
        if self.is_growing(stored) && departure_s <= stored.listed.from_s {
            stored.listed.from_s
        } else {
            departure_s + EARLY_DEPARTURE_S
        }
    }

    /// Whether this node has promised later weights than the stored ones.
    fn is_outdated(&self, stored: Option<&ClusterWeights>) -> bool {
        self.roster.promised > stored.map(|stored| ShareAssignment::of_nodes(stored).version())
    }

    /// Whether the weights were just written, and a node has not taken its new share yet. Another change now would
    /// leave that share without a holder for some windows.
    pub(super) fn is_growing(&self, stored: &ClusterWeights) -> bool {
        let version = Some(ShareAssignment::of_nodes(stored).version());
        let written_s = stored.listed.from_s.saturating_sub(LEAD_S);
        let lags = |node: &String| self.grown.get(node).is_some_and(|grown| *grown < version);
        let mut growing = stored.listed.nodes.keys().filter(|node| !stored.frozen.contains_key(*node));
        self.roster.now_s.abs_diff(written_s) < GROWTH_S && growing.any(lags)
    }

    /// Lists as gone the stopped nodes whose freed shares this node holds. Returns the freed shares of those that
    /// `next` listed. The unlisted ones are marked as gone too, because a peer may be about to list them.
    fn retire_departed(&self, next: &mut AutomaticWeights) -> Vec<FreedShare> {
        let mut used = Vec::new();
        for freed in &self.freed_shares {
            if !freed.is_open_in(next) {
                continue;
            }
            if next.nodes.contains_key(&freed.node_id) {
                next.floor_s = next.floor_s.max(freed.departure_s);
                used.push(freed.clone());
            }
            retire(next, &freed.node_id, freed.term);
        }
        used
    }

    /// Repeats the departures and removals that a restore of the database has undone. Returns whether the weights have
    /// listed such a node.
    fn retire_gone(&self, next: &mut AutomaticWeights, is_outdated: bool) -> bool {
        let mut has_retired = false;
        for (node, term) in &self.gone {
            // The node has returned since, and its later term may have a share.
            if self.roster.required.get(node).max(next.nodes.get(node)) > Some(term) {
                continue;
            }

            let is_listed = next.nodes.contains_key(node);
            // The node has joined and left after the backup. A peer that was stopped meanwhile still waits for it.
            let is_missing = is_outdated && next.gone.get(node) < Some(term);
            if is_listed || is_missing {
                retire(next, node, *term);
            }
            has_retired |= is_listed;
        }
        has_retired
    }

    /// Whether a frozen node is back, and no other is absent. So the sides of a partition do not undo each other.
    fn can_thaw(&self, weights: &ClusterWeights) -> bool {
        weights.frozen.keys().any(|node| self.roster.members.contains_key(node) && !self.stopping.contains(node))
            && self.roster.absent(&weights.listed).all(|node| weights.frozen.contains_key(node))
    }

    /// Freezes the absent nodes at their shares in the stored weights, and the stopping ones where that is possible.
    /// `None` if an absent node cannot be frozen.
    fn freeze_absent(&self, next: &mut ClusterWeights, stored: Option<&ClusterWeights>) -> Option<()> {
        next.frozen.clear();
        let may_freeze = self.may_freeze && !self.is_outdated(stored);
        let stored = if may_freeze { stored.map(ShareAssignment::of_nodes) } else { None };

        let listed: Vec<String> = next.listed.nodes.keys().cloned().collect();
        for node in listed {
            let is_absent = !self.roster.members.contains_key(&node);
            if is_absent || self.stopping.contains(&node) {
                let is_frozen = stored.as_ref().is_some_and(|stored| self.freeze(node, next, stored));
                if is_absent && !is_frozen {
                    return None;
                }
            }
        }
        Some(())
    }

    /// Freezes a node at its share in the stored weights. Returns `false`, and changes nothing, if the node may not
    /// have promised them, and so may still use a larger share.
    fn freeze(&self, node: String, next: &mut ClusterWeights, stored: &ShareAssignment) -> bool {
        if !stored.is_frozen(&node) {
            let settled = self.settled.filter(|it| it.version == stored.version() && stored.has_share(&node));
            let Some(settled) = settled else { return false };
            next.listed.floor_s = next.listed.floor_s.max(settled.from_s);
        }
        let bounds = stored.share(&node).bounds();
        next.frozen.insert(node, bounds);
        true
    }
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
    fn a_restarted_node_that_may_have_been_removed_does_not_list_itself_again() {
        let writes = |freshness, roster| {
            let writer = WeightsWriter { roster, freshness, ..WeightsWriter::default() };
            writer.next(Some(&first().into())).is_some()
        };
        let join = roster(&[("a", 1), ("b", 1), ("c", 1)]);
        let removal = Roster { removed: terms(&[("b", 7)]), ..roster(&[("a", 1)]) };

        let all = [StoreFreshness::Current, StoreFreshness::Unconfirmed, StoreFreshness::Stale];
        assert_eq!(all.map(|freshness| writes(freshness, join.clone())), [true, false, false]);
        assert_eq!(all.map(|freshness| writes(freshness, removal.clone())), [true, true, false]);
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
                assert!(Some(ShareAssignment::automatic(&next).version()) > promised);
                assert_eq!((&next.nodes, next.floor_s), (&roster.members, NOW_S + LEAD_S));
            }
        }
    }
}
