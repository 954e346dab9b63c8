//! Keeps requests waiting while a zero-downtime restart interrupts the connections between a node and its peers.
//!
//! The restart moves no permits between nodes. A request without a permit waits for the new connection, instead of
//! being refused. `transfer::succession` completes the transfers that were under way.

use crate::escrow::Escrow;
use crate::process::Now;

/// Time in ms for which requests wait for a restarting peer to reconnect. After that, the peer is suspected of having
/// failed anyway.
const RETURN_MS: u64 = 5_000;
/// Time in ms after `RETURN_MS` for which a stopping node still waits for a restarting peer, if no other node can take its
/// permits. It is long enough for a restart on a busy machine, and delays no request.
const LATE_RETURN_MS: u64 = 25_000;

impl Escrow {
    /// Records that a peer has closed its connection for a zero-downtime restart, and will reconnect from its new
    /// process.
    pub fn expect_return(&mut self, peer: &str, now: Now) {
        self.returning.retain(|_, until_ms| now.mono_ms < *until_ms + LATE_RETURN_MS);
        self.returning.insert(peer.to_owned(), now.mono_ms + RETURN_MS);
        self.counters.strict().extend_waits(now.cluster_ms + RETURN_MS);
        self.update_prospect(now);
    }

    /// Records that this process has taken over in a zero-downtime restart, so the other nodes with shares will
    /// reconnect to it.
    pub fn expect_peers(&mut self, now: Now) {
        self.shares.verify_successor();
        self.update_suspension();
        for peer in self.shares.persisted().nodes.clone() {
            if peer != self.me && !self.relays.connected.contains_key(&peer) {
                self.expect_return(&peer, now);
            }
        }
    }

    /// Whether a connection that a zero-downtime restart has interrupted is still expected to come back.
    pub fn expects_reconnection(&self, now: Now) -> bool {
        self.returning.values().any(|until_ms| now.mono_ms < *until_ms)
    }

    /// Whether a restarting peer may still reconnect, with `LATE_RETURN_MS` of extra time. A stopping node waits this long
    /// before it leaves its permits on its own disk, where no other node can use them.
    pub fn expects_late_reconnection(&self, now: Now) -> bool {
        self.returning.values().any(|until_ms| now.mono_ms < *until_ms + LATE_RETURN_MS)
    }

    /// Ends the wait for `peer` to reconnect, if there was one. Wakes the waiting requests, so that permits are
    /// requested from the peer at once.
    pub(super) fn end_return(&mut self, peer: &str) {
        if self.returning.remove(peer).is_some() {
            self.counters.strict().set_prospect(self.prospect);
        }
    }

    /// Returns the time until which requests without a permit wait even if no connected peer has permits, because this
    /// node's share or a restarting peer is still expected.
    pub(super) fn waits_until_ms(&self) -> u64 {
        self.returning.values().copied().fold(self.settling_until_ms, u64::max)
    }
}
