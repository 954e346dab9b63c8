//! The periodic check of accounts that have unanswered requests, or peers to offer permits to.
//!
//! An *account* tracks the transfers in one window of one counter. A *denial* is a grant that reported no spare
//! permits. An *offer* is a later grant, without new permits, that reports spare permits to the denied peer.

use crate::escrow::events::EscrowOutput;
use crate::escrow::transfer::demand::available;
use crate::escrow::transfer::{AccountId, Denial, OFFER_MS, Peer, PermitTransfers, SKIP_MS};
use crate::process::Now;

/// Number of times that spare permits are offered to a peer that does not request them.
const OFFERS_MAX: u8 = 5;

impl PermitTransfers {
    /// Handles requests that have timed out, and reports spare or newly spent permits to peers that lack some.
    pub(super) fn check_watched(&mut self, id: AccountId, now: Now, outputs: &mut Vec<EscrowOutput>) {
        let need = self.own_need(id, now);
        let permits = self.counters.strict().rights(id.0, id.1);
        let (Some(account), Some(permits)) = (self.accounts.get_mut(&id), permits) else {
            self.watched.remove(&id);
            return;
        };
        let peers = &self.peers;
        let timeout_ms = |peer: &str| peers.get(peer).map_or(0, Peer::timeout_ms);
        let (pending, failed): (Vec<_>, Vec<_>) = std::mem::take(&mut account.requests)
            .into_iter()
            .partition(|(peer, sent_ms)| sent_ms + timeout_ms(peer) > now.mono_ms);
        account.requests = pending;
        if account.skipped.values().any(|until_ms| *until_ms <= now.mono_ms) {
            account.skipped.retain(|_, until_ms| *until_ms > now.mono_ms);
            account.end_exhaustion(id, &self.counters);
        }
        for (peer, _) in failed {
            account.ordered.remove(&peer);
            account.skipped.insert(peer, now.mono_ms + SKIP_MS);
        }
        // Offer at least one permit if there is any: a client's request that waits at a peer comes before this node's
        // expected demand.
        let spare = available(permits.spare(), need).max(permits.spare().min(1));
        let is_due = now.mono_ms >= account.offer_after_ms + OFFER_MS;
        let gets_offer = |denial: &Denial| is_due && (spare > 0 || permits.limit < denial.limit);
        let offered = account.denied.iter().filter(|(_, denial)| gets_offer(denial));
        let mut receivers: Vec<(String, u64)> = offered.map(|(peer, _)| (peer.clone(), spare.max(1))).collect();
        if !receivers.is_empty() {
            // The frame that offers spare permits may be lost, so the offer is repeated every second.
            account.offer_after_ms = now.mono_ms + OFFER_MS * 4;
            account.offers = (account.offers + 1) % OFFERS_MAX;
            if account.offers == 0 {
                account.denied.retain(|_, denial| !gets_offer(denial));
            }
        }
        if receivers.is_empty() && spare == 0 {
            // Report permits that this node has spent since it denied a peer; they were in transit or reserved then.
            // With the new number, the peer may find that the limit is used up.
            let spent = self.counters.spent_permits(id.0, id.1);
            for (peer, denial) in account.denied.iter_mut().filter(|(_, denial)| denial.spent < spent) {
                denial.spent = spent;
                receivers.push((peer.clone(), 0));
            }
        }
        if !account.expects_answers() && !account.has_outdated_denials(&permits) {
            self.watched.remove(&id);
        }
        for (peer, spare) in receivers {
            let Some(incarnation) = self.peers.get(&peer).map(|peer| peer.incarnation) else { continue };
            let given = self.accounts.get(&id).and_then(|account| account.given.get(&(peer.clone(), incarnation)));
            let total = given.copied().unwrap_or(0);
            outputs.push(self.grant(id, &peer, incarnation, total, spare, permits.limit));
            self.stats.offers_sent += 1;
        }
        // After a failed request, another peer may be asked.
        outputs.extend(self.requests(id, now));
    }
}
