//! A process that shuts down gives its unspent permits to peers.
//!
//! The permits of a counter go to a peer whose request for more was denied, else to one that has received some before,
//! else to any; among several, to the nearest. It is a normal transfer, but the receiver may not have the counter yet.
//! Without a handover, nobody could use these permits until the node is back.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use tidegate_proto::frame::RightsGrant;

use crate::counter::AnyWindow;
use crate::escrow::events::EscrowOutput;
use crate::escrow::transfer::limit_field::limit_in;
use crate::escrow::transfer::{AccountId, GRANTS_PER_PEER_MAX, Peer, PermitTransfers};
use crate::process::Now;

/// Maximum number of counters whose permits are given away at shutdown.
const HANDOVERS_MAX: usize = 4_096;
/// Windows that end within this time in ms are skipped, because the receiver could hardly use the permits.
const REMAINING_MIN_MS: u64 = 1_000;

impl PermitTransfers {
    /// Records that a peer shuts down as well.
    pub fn set_stopping(&mut self, peer: &str) {
        self.peers.get_mut(peer).into_iter().for_each(|peer| peer.is_stopping = true);
    }

    /// Gives the unspent permits of all current windows to peers, beginning with the windows that end last. The
    /// number of grants is bounded, and the permits that do not fit stay on this node.
    pub fn leave(&mut self, now: Now) -> Vec<EscrowOutput> {
        self.idle = true;
        self.leaving = true;
        let mut unspent: Vec<(u64, u64, AnyWindow)> = Vec::new();
        let end_min_s = (now.cluster_ms + REMAINING_MIN_MS).div_ceil(1000);
        self.counters.strict().for_each_any(|reading| {
            let windows = reading.windows.iter();
            let useful = windows.filter(|permits| permits.spare() > 0 && permits.window.end_s() > end_min_s);
            unspent.extend(useful.map(|permits| (permits.spare(), reading.key, permits.window)));
            if unspent.len() >= HANDOVERS_MAX * 2 {
                keep_longest(&mut unspent, HANDOVERS_MAX);
            }
            true
        });
        keep_longest(&mut unspent, HANDOVERS_MAX);
        let mut receivers = BTreeMap::new();
        let grants = unspent.into_iter();
        grants.filter_map(|(_, key, window)| self.hand_over((key, window), None, &mut receivers)).collect()
    }

    /// Gives all unspent permits of an account to one peer. `from`: the peer that sent them, which does not get them
    /// back. `receivers`: number of accounts that each peer has received in this shutdown.
    pub fn hand_over(
        &mut self,
        id: AccountId,
        from: Option<&str>,
        receivers: &mut BTreeMap<String, usize>,
    ) -> Option<EscrowOutput> {
        let limit = self.counters.strict().rights(id.0, id.1)?.limit;
        self.account_mut(id)?;
        let account = self.accounts.get(&id)?;
        let is_candidate = |(peer, state): &(&String, &Peer)| {
            !state.is_stopping
                && Some(peer.as_str()) != from
                && receivers.get(*peer).is_none_or(|count| *count < GRANTS_PER_PEER_MAX)
        };
        let has_received = |peer: &String| account.given.keys().any(|(receiver, _)| receiver == peer);
        let rank = |peer: &String| (!account.denied.contains_key(peer), !has_received(peer));
        let order = |(a, a_peer): &(&String, &Peer), (b, b_peer): &(&String, &Peer)| {
            rank(a).cmp(&rank(b)).then(a_peer.rtt_ms.total_cmp(&b_peer.rtt_ms))
        };
        let best = self.peers.iter().filter(is_candidate).min_by(order);
        let (receiver, incarnation) = best.map(|(name, peer)| (name.clone(), peer.incarnation))?;
        let (total, _) = self.give(id, (&receiver, incarnation), limit, u64::MAX, u64::MAX, 0)?;
        *receivers.entry(receiver.clone()).or_default() += 1;
        Some(self.grant(id, &receiver, incarnation, total, 0, limit))
    }

    /// Opens the window that a grant names, with the limit in the grant, unless it is open. A stopping peer sends
    /// permits unasked, also for counters that this node does not have yet.
    pub fn open_for_grant(&mut self, peer: &str, grant: &RightsGrant, id: AccountId) {
        if let Some(limit) = limit_in(grant)
            && self.peers.contains_key(peer)
            && self.account_mut(id).is_some()
        {
            self.counters.strict().open(id.0, id.1, limit);
        }
    }
}

/// Sorts by the end of the window, latest first, then by the number of permits, and keeps the first `max`.
fn keep_longest(unspent: &mut Vec<(u64, u64, AnyWindow)>, max: usize) {
    unspent.sort_unstable_by_key(|(spare, key, window)| (Reverse(window.end_s()), Reverse(*spare), *key));
    unspent.truncate(max);
}
