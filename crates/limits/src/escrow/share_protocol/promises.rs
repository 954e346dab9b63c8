//! The two steps of a change of the weights: a node promises to shrink its share, and grows it when all have promised.

use crate::escrow::assignment::{AssignmentVersion, Promise, ShareAssignment};
use crate::escrow::persisted::PersistedShares;
use crate::escrow::share_protocol::ShareProtocol;

impl ShareProtocol {
    /// Promises a new assignment. The share shrinks at once, for windows that have not been opened yet.
    pub(super) fn promise_assignment(&self, next: &mut PersistedShares, now_s: u64) {
        let Some(assignment) = &self.assignment else { return };
        let automatic = assignment.automatic_weights();
        if let Some(gone) = automatic.gone.get(&self.me).filter(|gone| **gone >= next.history.term) {
            next.history.term = self.incarnation.max(gone + 1);
        }
        let is_promised = next.promised.is_some_and(|promised| promised.version >= assignment.version());
        let is_listed = assignment.has_share(&self.me);
        let is_for_other_term = assignment.is_automatic() && is_listed && !self.has_my_term(assignment);
        if is_promised || is_for_other_term || self.may_predate_disk(assignment) {
            return;
        }
        let Ok(omitted_from_s) = self.omitted_from_s(assignment) else { return };
        let share = assignment.share(&self.me);
        let shrink_s = if is_listed && assignment.is_automatic() { automatic.from_s } else { 0 };
        next.change_share(shrink_s.max(next.until_s), |current| current.intersection(share));
        let history = &mut next.history;
        // The floor of weights without this node covers whatever an earlier disk of it has had.
        let has_no_predecessor = self.is_founder(assignment) || self.was_unlisted && assignment.is_automatic();
        if history.is_unused && has_no_predecessor {
            history.floor_s = 0;
        }
        history.is_unused &= assignment.is_automatic() && !is_listed && !has_no_predecessor;
        // An operator does not say until when the nodes that are gone have run.
        let gone_s = if assignment.is_automatic() { 0 } else { next.until_s.max(now_s) };
        history.floor_s = history.floor_s.max(automatic.floor_s).max(gone_s);
        history.is_automatic = assignment.is_automatic();
        history.new_since_s = None;
        for (node, term) in &automatic.nodes {
            let known = history.terms.entry(node.clone()).or_default();
            *known = (*known).max(*term);
        }
        next.nodes.extend(assignment.nodes().chain(automatic.nodes.keys()).cloned());
        next.nodes.retain(|node| !assignment.retires(node, history.terms.get(node).copied().unwrap_or(0)));
        history.terms.retain(|node, _| next.nodes.contains(node));
        let from_s = next.within_from_s(share).max(omitted_from_s);
        next.promised = Some(Promise { version: assignment.version(), from_s });
    }

    /// Grows the share to that of the assignment once all nodes have promised it, for windows to which all promises
    /// apply.
    pub(super) fn grow_share(&self, next: &mut PersistedShares) {
        let Some(assignment) = &self.assignment else { return };
        let settled = if assignment.is_automatic() { self.settled() } else { self.promised_by_all(assignment) };
        let Some(settled) = settled.filter(|settled| settled.version == assignment.version()) else { return };
        let may_grow = !assignment.is_automatic() || self.has_my_term(assignment) && !assignment.is_frozen(&self.me);
        if may_grow {
            // This node's own promise has to be on the disk first.
            let Some(own_s) = self.promised_from(&self.me, assignment.version()) else { return };
            let share = assignment.share(&self.me);
            next.change_share(settled.from_s.max(own_s).max(next.history.floor_s), |_| share);
        }
        next.history.settled = Some(settled).filter(|_| assignment.is_automatic());
    }

    /// Returns the promise with the latest start, if all nodes of an assignment that are not frozen have sent theirs.
    pub(super) fn promised_by_all(&self, assignment: &ShareAssignment) -> Option<Promise> {
        let version = assignment.version();
        let mut awaited = assignment.nodes().filter(|node| !assignment.is_frozen(node));
        let from_s =
            awaited.try_fold(0, |latest_s: u64, node| Some(latest_s.max(self.promised_from(node, version)?)))?;
        Some(Promise { version, from_s })
    }

    /// Returns the start of the windows for which a node has promised this version; `None` if it has not.
    pub(super) fn promised_from(&self, node: &str, version: AssignmentVersion) -> Option<u64> {
        let promise = if node == self.me { self.persisted.promised } else { self.promises.get(node).copied() };
        promise.filter(|promise| promise.version == version).map(|promise| promise.from_s)
    }

    fn has_my_term(&self, assignment: &ShareAssignment) -> bool {
        assignment.automatic_weights().nodes.get(&self.me) == Some(&self.persisted.history.term)
    }

    /// Whether these are the first weights of the cluster, and this disk is one of those that they were written for.
    pub(super) fn is_founder(&self, assignment: &ShareAssignment) -> bool {
        assignment.is_automatic() && assignment.automatic_weights().from_s == 0 && self.has_my_term(assignment)
    }

    /// Whether this node may have promised an operator's assignment, or a later one, before its old disk was lost.
    pub(super) fn may_predate_disk(&self, assignment: &ShareAssignment) -> bool {
        let is_initial = self.initial_epoch.is_some_and(|epoch| assignment.version().epoch <= epoch);
        let is_older = self.persisted.history.new_since_s.is_some_and(|since_s| assignment.written_s() < since_s);
        is_initial && is_older && !assignment.is_automatic()
    }

    /// Returns the start of the windows from which on the nodes that earlier assignments list and this one omits have
    /// no share. The error is one that has not promised this assignment. A node that the assignment omits itself need
    /// not wait for any, because no share grows by its promise.
    pub(super) fn omitted_from_s<'a>(&'a self, assignment: &'a ShareAssignment) -> Result<u64, &'a String> {
        if !assignment.has_share(&self.me) {
            return Ok(0);
        }
        let replaced = &assignment.automatic_weights().nodes;
        let term = |node: &String| self.persisted.history.terms.get(node).max(replaced.get(node)).copied().unwrap_or(0);
        let earlier = self.persisted.nodes.iter().chain(replaced.keys());
        let mut omitted = earlier.filter(|node| !assignment.has_share(node) && !assignment.retires(node, term(node)));
        omitted.try_fold(0, |latest_s: u64, node| {
            self.promised_from(node, assignment.version()).map(|from_s| from_s.max(latest_s)).ok_or(node)
        })
    }
}
