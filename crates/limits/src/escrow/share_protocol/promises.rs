//! The two steps of a change of the weights: a node promises to shrink its share, and grows it when all have promised.
//!
//! A *promise* states that, from some window on, the node uses no more than its share of an assignment. No share grows
//! in windows that start before the *floor* (`floor_s`), because another node or an earlier disk may have used them.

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
        // A new disk starts with a floor, in case an earlier disk of this node has spent permits. That floor is not
        // needed if these are the cluster's first weights, or if the database had weights without this node: their own
        // floor is later than all windows of an earlier disk.
        let has_no_predecessor = self.is_founder(assignment) || self.was_unlisted && assignment.is_automatic();
        if history.is_unused && has_no_predecessor {
            history.floor_s = 0;
        }
        history.is_unused &= assignment.is_automatic() && !is_listed && !has_no_predecessor;
        // An operator's weights do not record when their gone nodes stopped. These may have run until now, so no share
        // may grow in the windows that have begun or may be open.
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
        next.history.settled = assignment.is_automatic().then_some(settled);
    }

    /// While the node continues freed shares, moves its floor past the windows that it may open, and up to the time
    /// from which the assignment applies. So every window has the freed shares until other shares grow in their place.
    pub(super) fn advance_floor(&self, next: &mut PersistedShares) {
        if self.continues_shares {
            let from_s = self.assignment.as_ref().map_or(0, |assignment| assignment.automatic_weights().from_s);
            next.history.floor_s = next.history.floor_s.max(next.until_s).max(from_s);
        }
    }

    /// Returns the Unix time in seconds up to which this node may use the shares of stopped nodes (`continuation`),
    /// once the pending write of `strict.json` is on the disk.
    pub(in crate::escrow) fn pending_floor_s(&self) -> u64 {
        let next = self.pending.as_ref().unwrap_or(&self.persisted);
        match next.promised {
            _ if next.promised == self.persisted.promised => next.history.floor_s,
            // Shares may grow from the time of the new promise on.
            Some(promise) if next.nodes.contains(&self.me) => next.history.floor_s.min(promise.from_s),
            // The new weights have removed this node, so shares may have grown without its promise.
            Some(_) | None => 0,
        }
    }

    /// Returns the assignment's version with the latest `from_s` of all promises for it; `None` until every listed node
    /// has promised it. Frozen nodes, which are absent and keep their shares, need not promise.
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

    /// Whether these are the cluster's first automatic weights, and they list this node with the term of its current
    /// disk.
    pub(super) fn is_founder(&self, assignment: &ShareAssignment) -> bool {
        assignment.is_automatic() && assignment.automatic_weights().from_s == 0 && self.has_my_term(assignment)
    }

    /// Whether an operator's assignment is older than this node's disk. The node must not promise it then, because it
    /// may have promised a later one on the disk that it has lost.
    pub(super) fn may_predate_disk(&self, assignment: &ShareAssignment) -> bool {
        let is_initial = self.initial_epoch.is_some_and(|epoch| assignment.version().epoch <= epoch);
        let is_older = self.persisted.history.new_since_s.is_some_and(|since_s| assignment.written_s() < since_s);
        is_initial && is_older && !assignment.is_automatic()
    }

    /// Checks the nodes that earlier assignments list, and that `assignment` neither lists nor marks as gone. Returns
    /// the window start from which all of them have promised to have no share, or as the error one that has not
    /// promised.
    ///
    /// Returns `Ok(0)` if `assignment` omits this node too, because no share depends on this node's promise then.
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
