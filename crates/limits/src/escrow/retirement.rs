//! Retires the nodes that have left without taking themselves out of the weights, or returns their shares.
//!
//! A node that stops ends its term on its disk, and its `FreedShare` travels with its permits. The holder retires the
//! node as soon as weights can be written. If the node is back before that, it gets its share back.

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

    /// Whether any recipient would keep the freed share of this node, and any peer follows frozen shares.
    pub fn are_peers_current(&self) -> bool {
        self.peers.iter().all(|peer| peer.standing.is_some())
    }

    /// Returns a writer that shows whether a change is due. One from `begin_write` has to decide what is written.
    pub fn writer(&self, mut roster: Roster) -> WeightsWriter {
        // Such a peer might end before it has promised the weights that list it.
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
            may_freeze: self.has_database && roster.may_begin && self.are_peers_current(),
            settled: self.shares.settled(),
            grown: settled.map(|(node, settled)| (node, settled.map(|settled| settled.version))).collect(),
            freed_shares: freed_shares.cloned().collect(),
            gone: if self.has_database { self.shares.gone().clone() } else { BTreeMap::new() },
            reclaimed_s: self.shares.reclaimed_s,
            freshness: self.store_freshness(),
            roster,
        }
    }

    fn store_freshness(&self) -> StoreFreshness {
        if self.has_database || self.shares.is_confirmed() {
            StoreFreshness::Current
        } else if self.shares.is_behind_a_peer() {
            StoreFreshness::Stale
        } else {
            StoreFreshness::Unconfirmed
        }
    }

    /// Returns the writer for a write that begins now. The nodes that it may retire no longer get their shares back.
    pub fn begin_write(&mut self, roster: Roster) -> WeightsWriter {
        for freed in self.freed_shares.iter_mut().chain(&mut self.shares.own_freed_share) {
            freed.is_retiring |= has_left(freed, &roster);
        }
        self.writer(roster)
    }

    /// Applies a change that the store has confirmed: this node gets the shares of the retired nodes up to the floor.
    /// Not with the embedded store, where a concurrent change with an earlier floor may win.
    pub fn weights_written(&mut self, change: &WeightsChange) {
        let shares = change.freed_shares.iter().flat_map(|freed| &freed.shares);
        let unused = self.shares.reclaimed_s..change.weights.listed.floor_s;
        let inherited: Vec<_> = shares.filter_map(|share| share.within(unused.clone())).collect();
        if self.has_database && !inherited.is_empty() {
            self.accept(&self.parcel_of(SavedPermits { inherited, ..SavedPermits::default() }));
        }
    }

    /// Takes out the freed share of a peer that runs again, and returns it with the id of that peer.
    pub(super) fn freed_share_to_return(&mut self) -> Option<(String, Parcel)> {
        let is_owner =
            |peer: &EscrowPeer, freed: &FreedShare| peer.node_id == freed.node_id && peer.term() > Some(freed.term);
        let is_awaited =
            |freed: &FreedShare| self.peers.iter().any(|peer| peer.takes_parcels() && is_owner(peer, freed));
        let at = self.freed_shares.iter().position(|freed| !freed.is_retiring && is_awaited(freed))?;
        let freed = self.freed_shares.remove(at);
        Some((freed.node_id.clone(), Parcel { freed_shares: vec![freed], ..self.parcel_of(SavedPermits::default()) }))
    }

    /// Takes out the freed shares of absent nodes for the peer with the lowest id, if another absent node cannot be
    /// frozen. Then one change has to retire them all, and holders of single freed shares would wait for each other.
    pub(super) fn freed_shares_to_gather(&mut self) -> Option<(String, Parcel)> {
        let assignment = self.shares.assignment().filter(|_| !self.freed_shares.is_empty())?;
        let writers = self.peers.iter().filter(|peer| peer.takes_parcels() && peer.term().is_some());
        let first = writers.map(|peer| &peer.node_id).min().filter(|first| **first < self.me)?.clone();

        let is_absent = |node: &String| *node != self.me && self.peers.iter().all(|peer| peer.node_id != *node);
        let has_freed_share = |node: &String| self.freed_shares.iter().any(|freed| freed.node_id == *node);
        let blocks = |node: &String| is_absent(node) && !has_freed_share(node) && !assignment.is_frozen(node);
        let is_settled = self.shares.settled().is_some_and(|settled| settled.version == assignment.version());
        if self.has_database && is_settled || !assignment.nodes().any(blocks) {
            return None;
        }

        let freed_shares: Vec<FreedShare> =
            self.freed_shares.extract_if(.., |freed| is_absent(&freed.node_id)).collect();
        (!freed_shares.is_empty()).then(|| (first, Parcel { freed_shares, ..self.parcel_of(SavedPermits::default()) }))
    }

    /// Drops the freed shares that the weights no longer have, and resumes this node's own. That waits for
    /// a peer or the database, from which a removal would be known.
    pub(super) fn take_own_freed_share(&mut self) {
        let Some(assignment) = self.shares.assignment().filter(|_| self.is_holding()) else { return };
        self.freed_shares.retain(|freed| assignment.is_automatic() && freed.is_open_in(assignment.automatic_weights()));

        let former_term = self.shares.persisted().history.former_term;
        let is_own =
            |freed: &FreedShare| freed.node_id == self.me && Some(freed.term) == former_term && !freed.is_retiring;
        let is_informed = self.shares.has_read_database || !self.peers.is_empty();
        if let Some(at) =
            self.freed_shares.iter().position(is_own).filter(|_| is_informed && assignment.has_share(&self.me))
        {
            self.shares.returned_share = Some(self.freed_shares.remove(at));
        }
    }
}

/// Whether the node of a freed share has not come back with a new term.
fn has_left(freed: &FreedShare, roster: &Roster) -> bool {
    roster.members.get(&freed.node_id).is_none_or(|term| *term <= freed.term)
}
