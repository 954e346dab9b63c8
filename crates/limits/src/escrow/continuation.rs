//! Keeps the share of a stopped node usable until the weights of an embedded store no longer list that node.
//!
//! The weights cannot change while another node is absent, and nodes that stop together leave the change to a peer.
//! Until then, the holder of a freed share (`retirement`) *continues* it: the holder inherits the share in the windows
//! that start before its own *floor*. No share grows without the holder's promise, and none of its later promises
//! applies before that floor. So no other node can get the freed share in these windows.
//!
//! A database lets shares grow without the promises of absent nodes. There, the holder inherits the freed share only
//! after it has written the weights.

use std::collections::BTreeSet;

use crate::counter::strict::SavedPermits;
use crate::counter::strict::share::Share;
use crate::escrow::Escrow;
use crate::escrow::handoff::FreedShare;
use crate::escrow::peers::EscrowPeer;

impl Escrow {
    /// Moves the peers that can continue this node's freed share to the front of `heirs`, ordered by id. So one peer
    /// gets the shares of all nodes that stop together, and can retire them at once. Keeps the order if the node has
    /// not departed, or has written its departure itself.
    pub(super) fn prefer_continuing(&self, heirs: Vec<String>) -> Vec<String> {
        let is_listed = self.shares.assignment().is_some_and(|assignment| assignment.has_share(&self.me));
        if !(self.shares.is_departing() && is_listed) {
            return heirs;
        }

        let continues = |heir: &String| self.peers.iter().any(|peer| peer.node_id == *heir && peer.continues_shares());
        let (first, others): (Vec<_>, Vec<_>) = heirs.into_iter().partition(continues);
        BTreeSet::from_iter(first).into_iter().chain(others).collect()
    }

    /// Whether this node can continue freed shares. The node needs a share of its own, because only then do other
    /// shares wait for its promise before they grow.
    pub(super) fn can_continue_shares(&self) -> bool {
        let persisted = self.shares.persisted();
        let is_automatic = persisted.history.is_automatic && !persisted.standalone;
        !self.has_database && is_automatic && self.is_holding() && self.shares.share(u64::MAX) != Share::EMPTY
    }

    /// Whether this node continues a freed share that it holds.
    pub(super) fn continues(&self, freed: &FreedShare) -> bool {
        self.can_continue_shares() && self.shares.has_always_listed(freed)
    }

    /// Returns the stopped nodes whose shares this node continues.
    pub(super) fn continued_nodes(&self) -> impl Iterator<Item = &String> {
        self.freed_shares.iter().filter(|freed| self.continues(freed)).map(|freed| &freed.node_id)
    }

    /// Whether this node or a reachable peer continues the share of `node`.
    pub(super) fn is_continued(&self, node: &String) -> bool {
        let of_peers = self.reachable_peers().flat_map(|peer| &peer.standing).flat_map(|standing| &standing.continued);
        self.continued_nodes().chain(of_peers).any(|continued| continued == node)
    }

    /// Whether a peer runs a release that continues no shares.
    pub(super) fn has_peer_without_continuation(&self) -> bool {
        self.peers.iter().any(EscrowPeer::predates_continuation)
    }

    /// Inherits the freed shares in the windows that start before `until_s`, and decides whether the next write of
    /// `strict.json` advances the floor.
    pub(super) fn continue_freed_shares(&mut self, until_s: u64) {
        let mut inherited = Vec::new();
        self.shares.continues_shares = false;
        for at in 0..self.freed_shares.len() {
            if self.continues(&self.freed_shares[at]) {
                self.shares.continues_shares = true;
                inherited.extend(self.freed_shares[at].take_before(until_s));
            }
        }

        // A reclaim has issued the permits of earlier windows again.
        let unused = self.shares.reclaimed_s..u64::MAX;
        let inherited: Vec<_> = inherited.into_iter().filter_map(|share| share.within(unused.clone())).collect();
        if !inherited.is_empty() {
            self.add(&SavedPermits { inherited, ..SavedPermits::default() });
        }
    }
}
