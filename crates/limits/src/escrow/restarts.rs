//! Bridges the moment in which a node passes to another process, and the connections to it are closed.
//!
//! No permit moves for that. Requests that lack one wait for the new connection, instead of being refused.
//! `transfer::succession` completes the transfers that were under way.

use crate::escrow::Escrow;
use crate::process::Now;

/// Time in ms for which a connection is expected. After that, the peer is suspected anyway.
const RETURN_MS: u64 = 5_000;

impl Escrow {
    /// Records that a peer has closed its connection for a successor.
    pub fn expect_return(&mut self, peer: &str, now: Now) {
        self.returning.retain(|_, until_ms| now.mono_ms < *until_ms);
        self.returning.insert(peer.to_owned(), now.mono_ms + RETURN_MS);
        self.counters.strict().extend_waits(now.cluster_ms + RETURN_MS);
        self.update_prospect(now);
    }

    /// Records that this process is a successor, to which the nodes that have shares will connect.
    pub fn expect_peers(&mut self, now: Now) {
        self.shares.verify_successor();
        self.update_suspension();
        for peer in self.shares.persisted().nodes.clone() {
            if peer != self.me && !self.relays.connected.contains_key(&peer) {
                self.expect_return(&peer, now);
            }
        }
    }

    /// Wakes the waiting requests if `peer` was expected, so that they ask it at once, even if they could wait longer.
    pub(super) fn end_return(&mut self, peer: &str) {
        if self.returning.remove(peer).is_some() {
            self.counters.strict().set_prospect(self.prospect);
        }
    }

    /// Returns the time until which requests without a permit wait, whatever the connected peers have.
    pub(super) fn waits_until_ms(&self) -> u64 {
        self.returning.values().copied().fold(self.settling_until_ms, u64::max)
    }
}
