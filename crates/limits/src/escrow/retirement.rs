//! Removes stopped nodes from the weights when they could not do so themselves, or gives them their shares back.
//!
//! A node that stops records on its disk that it has no share in future windows. This *freed share* goes with its
//! permits to another process, the *holder*. The holder *retires* the node, that is, lists it as gone in the weights,
//! as soon as weights can be written. If the node restarts before that, the holder returns the freed share to it. With
//! the embedded store, the holder uses the share in the meantime (`continuation`).

use std::collections::BTreeMap;

use crate::counter::strict::SavedPermits;
use crate::escrow::Escrow;
use crate::escrow::automatic::{Roster, StoreFreshness, WeightsChange, WeightsWriter};
use crate::escrow::handoff::{FreedShare, Parcel};
use crate::escrow::peers::EscrowPeer;

impl Escrow {
    /// Records that a database orders all changes of the weights.
    pub fn use_database(&mut self) {
        self.has_database = true;
    }

    /// Whether all peers publish an `EscrowState`, and so run a release that supports freed and frozen shares.
    pub fn are_peers_current(&self) -> bool {
        self.peers.iter().all(|peer| peer.standing.is_some())
    }

    /// Returns a `WeightsWriter` for checking whether the weights need a change. Weights that are really written must
    /// come from the writer of `begin_write`.
    pub fn writer(&self, mut roster: Roster) -> WeightsWriter {
        // A stopping peer is not added to the weights: it might exit before it has promised them, and so block them.
        let is_unlisted = |node: &str| self.shares.assignment().is_some_and(|assignment| !assignment.has_share(node));
        for peer in self.peers.iter().filter(|peer| peer.is_stopping && is_unlisted(&peer.node_id)) {
            roster.members.remove(&peer.node_id);
        }

        let of_peer = |peer: &EscrowPeer| Some((peer.node_id.clone(), peer.standing.as_ref()?.settled));
        let own = (self.me.clone(), self.shares.persisted().history.settled);
        let settled = self.peers.iter().filter_map(of_peer).chain([own]);
        let freed_shares =
            self.freed_shares.iter().filter(|freed| !self.shares.has_saved_permits() && has_left(freed, &roster));
        WeightsWriter {
            has_database: self.has_database,
            may_freeze: self.has_database && roster.may_begin && self.are_peers_current(),
            settled: self.shares.settled(),
            grown: settled.map(|(node, settled)| (node, settled.map(|settled| settled.version))).collect(),
            stopping: self.peers.iter().filter(|peer| peer.is_stopping).map(|peer| peer.node_id.clone()).collect(),
            freed_shares: freed_shares.cloned().collect(),
            own_freed_share: if self.has_database { self.shares.own_freed_share.clone() } else { None },
            gone: if self.has_database { self.shares.gone().clone() } else { BTreeMap::new() },
            reclaimed_s: self.shares.reclaimed_s,
            freshness: self.store_freshness(),
            roster,
        }
    }

    fn store_freshness(&self) -> StoreFreshness {
        // A node that had left the weights is confirmed at once, although its store may lack later ones.
        if self.has_database || self.shares.is_confirmed() && self.shares.is_verified() {
            StoreFreshness::Current
        } else if self.shares.is_behind_a_peer() {
            StoreFreshness::Stale
        } else {
            StoreFreshness::Unconfirmed
        }
    }

    /// Returns the `WeightsWriter` for a write that begins now. Marks the freed shares of the nodes that have not come
    /// back as retiring: the write may remove these nodes from the weights, so the shares must never be returned.
    pub fn begin_write(&mut self, roster: Roster) -> WeightsWriter {
        for freed in self.freed_shares.iter_mut().chain(&mut self.shares.own_freed_share) {
            freed.is_retiring |= has_left(freed, &roster);
        }
        self.writer(roster)
    }

    /// Records that the store has accepted `change`. This node inherits the shares of the nodes that the change
    /// retires, in the windows before `floor_s`, in which no other node's share grows. It does not with the embedded
    /// store, where a concurrent change with an earlier `floor_s` may win.
    pub fn weights_written(&mut self, change: &WeightsChange) {
        // A freed share is inherited only once, so it must not reach a peer too.
        self.shares.own_freed_share.take_if(|own| change.freed_shares.contains(own));

        let shares = change.freed_shares.iter().flat_map(|freed| &freed.shares);
        let unused = self.shares.reclaimed_s..change.weights.listed.floor_s;
        let inherited: Vec<_> = shares.filter_map(|share| share.within(unused.clone())).collect();
        if self.has_database && !inherited.is_empty() {
            self.accept(&self.parcel_of(SavedPermits { inherited, ..SavedPermits::default() }));
        }
    }

    /// Removes the freed share of a peer that has restarted. Returns the peer's id, and a parcel that gives the share
    /// back.
    pub(super) fn freed_share_to_return(&mut self) -> Option<(String, Parcel)> {
        let is_owner =
            |peer: &EscrowPeer, freed: &FreedShare| peer.node_id == freed.node_id && peer.term() > Some(freed.term);
        let is_awaited =
            |freed: &FreedShare| self.peers.iter().any(|peer| peer.takes_parcels() && is_owner(peer, freed));
        let at = self.freed_shares.iter().position(|freed| !freed.is_retiring && is_awaited(freed))?;
        let freed = self.freed_shares.remove(at);
        Some((freed.node_id.clone(), Parcel { freed_shares: vec![freed], ..self.parcel_of(SavedPermits::default()) }))
    }

    /// Removes the freed shares of absent nodes, and returns them in a parcel for the `gathering_peer`.
    ///
    /// This happens only if the weights list a further absent node whose share cannot be frozen, or if changes of an
    /// embedded store have conflicted. One change must then retire all absent nodes together, so one node needs all
    /// their freed shares.
    pub(super) fn freed_shares_to_gather(&mut self) -> Option<(String, Parcel)> {
        let assignment = self.shares.assignment().filter(|_| !self.freed_shares.is_empty())?;
        let first = self.gathering_peer()?;

        let is_absent = |node: &String| *node != self.me && self.peers.iter().all(|peer| peer.node_id != *node);
        let has_freed_share = |node: &String| self.freed_shares.iter().any(|freed| freed.node_id == *node);
        let blocks = |node: &String| is_absent(node) && !has_freed_share(node) && !assignment.is_frozen(node);
        let is_settled = self.shares.settled().is_some_and(|settled| settled.version == assignment.version());
        // After a conflict, the store may list absent nodes that this node's assignment does not.
        let is_undone = |freed: &FreedShare| freed.is_retiring && freed.is_open_in(assignment.automatic_weights());
        let has_conflict = !self.has_database && self.freed_shares.iter().any(is_undone);
        if self.has_database && is_settled || !(has_conflict || assignment.nodes().any(blocks)) {
            return None;
        }

        let freed_shares: Vec<FreedShare> =
            self.freed_shares.extract_if(.., |freed| is_absent(&freed.node_id)).collect();
        (!freed_shares.is_empty()).then(|| (first, Parcel { freed_shares, ..self.parcel_of(SavedPermits::default()) }))
    }

    /// Returns the node that gathers all freed shares; `None` if that is this node. It is the one with the lowest id,
    /// among those that can continue the shares if there are any.
    fn gathering_peer(&self) -> Option<String> {
        // All nodes have to choose the same one, and older releases go by the id alone.
        let prefers_continuing = !self.has_peer_without_continuation();
        let continues = |peer: &EscrowPeer| prefers_continuing && peer.is_direct && peer.continues_shares();
        let writers =
            self.peers.iter().filter(|peer| (continues(peer) || peer.takes_parcels()) && peer.term().is_some());
        let first = writers.map(|peer| (!continues(peer), &peer.node_id)).min()?;

        let own = (!(prefers_continuing && self.can_continue_shares()), &self.me);
        (first < own).then(|| first.1.clone())
    }

    /// Drops the freed shares whose nodes the weights have retired or list with a later term. If this node's own freed
    /// share has come back, resumes it, but only once a peer or the database is reachable: before that, the node could
    /// have been removed without noticing.
    pub(super) fn take_own_freed_share(&mut self) {
        let Some(assignment) = self.shares.assignment().filter(|_| self.is_holding()) else { return };
        let is_settled = self.shares.settled().is_some_and(|settled| settled.version == assignment.version());
        let weights = assignment.automatic_weights();
        let mut freed_shares = std::mem::take(&mut self.freed_shares);
        freed_shares.retain_mut(|freed| {
            if !assignment.is_automatic() {
                return false;
            }
            if freed.is_open_in(weights) {
                return true;
            }
            // In the embedded store, a concurrent change that still lists the node can replace these weights until
            // they are settled. The freed share is then needed to retire the node again.
            freed.is_retiring = true;
            let may_be_undone = !self.has_database && !is_settled && !weights.nodes.contains_key(&freed.node_id);
            // The last part of a continued share is inherited when this node has promised the weights.
            may_be_undone || self.continues(freed)
        });
        self.freed_shares = freed_shares;

        let former_term = self.shares.persisted().history.former_term;
        let is_own =
            |freed: &FreedShare| freed.node_id == self.me && Some(freed.term) == former_term && !freed.is_retiring;
        let is_in_contact = self.shares.has_read_database || !self.peers.is_empty();
        if is_in_contact
            && assignment.has_share(&self.me)
            && let Some(at) = self.freed_shares.iter().position(is_own)
        {
            self.shares.returned_share = Some(self.freed_shares.remove(at));
        }
    }
}

/// Whether the node of a freed share has not come back with a new term.
fn has_left(freed: &FreedShare, roster: &Roster) -> bool {
    roster.members.get(&freed.node_id).is_none_or(|term| *term <= freed.term)
}
