//! Keeps departures and removals in effect when a node or the database returns with an older state.
//!
//! While a node does not run, an operator may remove it and reclaim its permits. Its disk shows neither. So a process
//! spends no permit, and gives none to a peer, until it is *verified*: it has the latest weights of the database, or of at
//! least one peer. These weights cancel its permits if there was a reclaim.
//!
//! A new node may have its weights from the very disk that is to be verified. So a peer that the weights do not list counts
//! only if it is *informed*: since its disk was new, it has read the database, has been listed, or has met a peer that
//! was both informed and verified.

use std::collections::BTreeMap;

use crate::escrow::handoff::FreedShare;
use crate::escrow::peers::EscrowPeer;
use crate::escrow::share_protocol::{DISCOVERY_S, ShareProtocol};
use crate::escrow::weights::{AutomaticWeights, NODES_MAX};

impl ShareProtocol {
    /// Verifies a starting process if its disk is that of the only node, or of the last one that ran: it has the freed
    /// shares of all others. Such a node has no peer to wait for, and has to serve while the database is away.
    pub(in crate::escrow) fn verify_if_last(&mut self, freed_shares: &[FreedShare]) {
        let has_left = |node: &String| freed_shares.iter().any(|freed| freed.node_id == *node);
        self.is_verified |= self.persisted.nodes.iter().all(|node| *node == self.me || has_left(node));
    }

    /// Verifies the successor of a verified process, and confirms that of a confirmed one. The node has run without a
    /// pause, so it cannot have been removed.
    pub fn verify_successor(&mut self) {
        self.is_verified |= self.was_verified;
        self.is_confirmed |= self.was_confirmed;
    }

    /// Verifies the process once a listed or informed peer has reported its weights, unless a peer has later ones than
    /// this node. Also decides whether this node is informed.
    pub(in crate::escrow) fn verify_by_peers(&mut self, peers: &[EscrowPeer]) {
        if self.is_verified && self.is_informed {
            return;
        }

        let informed = || peers.iter().flat_map(|peer| &peer.standing).filter(|standing| !standing.is_uninformed);
        let mut heard = self.promises.keys().chain(peers.iter().map(|peer| &peer.node_id));
        if informed().next().is_some() || heard.any(|peer| self.is_listed(peer)) {
            self.is_verified |= self.has_reported_weights();
        }
        self.is_informed |= self.is_listed(&self.me) || informed().any(|standing| !standing.is_unverified);
    }

    /// Whether peers have reported weights, and this node has the latest of them.
    fn has_reported_weights(&self) -> bool {
        // A peer that has restarted with a new term sends no promise, but still reports the weights that were settled.
        let reported = self.promises.values().chain(&self.settled_by_report).map(|promise| promise.version).max();
        let promised = self.persisted.promised.map(|promise| promise.version);
        let known = self.assignment.as_ref().map(|assignment| assignment.version()).max(promised);
        reported.is_some() && reported <= known
    }

    fn is_listed(&self, node: &str) -> bool {
        self.persisted.nodes.contains(node) || self.assignment.as_ref().is_some_and(|it| it.has_share(node))
    }

    pub fn is_verified(&self) -> bool {
        self.is_verified
    }

    pub(in crate::escrow) fn is_informed(&self) -> bool {
        self.is_informed
    }

    /// Lets this restarted node open further windows without reading the weights from the database, if its `peers` show
    /// that it was not removed. `freed_shares` are those that it holds in an embedded store.
    pub(in crate::escrow) fn confirm_by_peers(
        &mut self,
        peers: &[EscrowPeer],
        freed_shares: &[FreedShare],
        now_s: u64,
    ) {
        self.is_confirmed = self.is_confirmed || self.is_confirmed_by_peers(peers, freed_shares, now_s);
    }

    fn is_confirmed_by_peers(&self, peers: &[EscrowPeer], freed_shares: &[FreedShare], now_s: u64) -> bool {
        // Without a share in further windows, there is nothing to confirm.
        if !self.persisted.has_future_share() {
            return true;
        }
        let Some(promised) = self.persisted.promised else { return true };
        if self.assignment.as_ref().is_none_or(|assignment| promised.version < assignment.version()) {
            return false;
        }

        let nodes = &self.persisted.nodes;
        let has_promised = |node: &String| self.promised_from(node, promised.version).is_some();
        // A peer that restarts after leaving the weights sends no promise until this node has returned its freed share.
        let has_returned = |node: &String| {
            freed_shares.iter().any(|freed| freed.node_id == *node && self.has_always_listed(freed))
                && peers.iter().any(|peer| peer.node_id == *node && self.has_no_later_weights(peer))
        };
        let agreeing = nodes.iter().filter(|node| has_promised(node) || has_returned(node)).count();
        // Weights without this node cannot have settled without the promise of a peer that continues shares.
        let has_witness = peers.iter().any(|peer| peer.continues_shares() && has_promised(&peer.node_id));

        // Nodes that were removed together agree with each other, and may meet before the node that removed them answers.
        let has_heard_all = agreeing > 1 && agreeing == nodes.len();
        (has_witness || agreeing * 2 > nodes.len()) && (has_heard_all || now_s >= self.started_s + DISCOVERY_S)
    }

    /// Whether a peer has reported its state, and neither that nor its promise has later weights than this node.
    fn has_no_later_weights(&self, peer: &EscrowPeer) -> bool {
        let Some(standing) = &peer.standing else { return false };
        let reported = standing.settled.iter().chain(self.promises.get(&peer.node_id));
        reported.map(|promise| promise.version).max() <= self.persisted.promised.map(|promise| promise.version)
    }

    /// Whether the node refuses all requests under strict limits.
    pub fn is_suspended(&self) -> bool {
        self.skewed || !self.is_verified
    }

    /// Returns the nodes that any weights have listed as gone, with their last terms.
    pub fn gone(&self) -> &BTreeMap<String, u64> {
        &self.gone
    }

    /// Whether the weights that this node has promised list the term of a freed share, and none has ended it. Otherwise
    /// other shares may have grown in its place. Versions do not show that, because concurrent changes of an embedded
    /// store can undo each other.
    pub(in crate::escrow) fn has_always_listed(&self, freed: &FreedShare) -> bool {
        let listed = self.persisted.history.terms.get(&freed.node_id);
        listed.is_some_and(|term| *term <= freed.term) && self.gone_at_promise.get(&freed.node_id) < listed
    }

    /// Adds the nodes that these weights list as gone, and drops those that have returned with a later term.
    pub(super) fn record_departures(&mut self, weights: &AutomaticWeights) {
        for (node, term) in &weights.gone {
            let known = self.gone.entry(node.clone()).or_default();
            *known = (*known).max(*term);
        }
        self.gone.retain(|node, term| weights.nodes.get(node).is_none_or(|listed| listed <= term));

        // As in the weights, the oldest terms are dropped first.
        while self.gone.len() > NODES_MAX
            && let Some(oldest) = self.gone.iter().min_by_key(|(_, term)| **term).map(|(node, _)| node.clone())
        {
            self.gone.remove(&oldest);
        }
    }
}
