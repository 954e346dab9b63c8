//! Requests permits for waiting *hits*, the clients' requests, and for a *debt*, the amount by which this node has
//! overspent a lowered limit.
//!
//! A wait lasts only a few round trips, so the node does not try one peer after the other. It places an *order* for all
//! that it lacks with several peers at once. A peer gives what it has, keeps the rest as a *backorder*, and fills that
//! as soon as it gets permits (`donor`). When the node has enough, it withdraws its open orders. If it has received too
//! much, it fills the backorders of others in turn. So permits in transit reach a waiting hit in one more trip.
//!
//! Because permits may be in transit, the limit need not be used up when all peers report no spare permits. It is used
//! up only if the spent permits that they report reach it, and the counter then refuses its hits at once. Otherwise the
//! missing permits are in transit, reserved or lost. If none arrives within the timeout of a request, the counter is
//! *exhausted*: hits are refused provisionally and without a wait, until a peer grants or offers permits. Reservations
//! still wait, because running requests may return permits, unless a node's share is missing.

use std::cmp::Reverse;

use crate::counter::AnyPeriod;
use crate::counter::strict::WindowPermits;
use crate::escrow::events::EscrowOutput;
use crate::escrow::transfer::{Account, AccountId, Peer, PermitTransfers, REQUEST_MIN_DIVISOR};
use crate::process::Now;

/// Minimum number of peers that are asked at once for the permits of waiting hits. Their last reports of spare permits
/// may be outdated, and a second try costs a round trip. With this value, up to five nodes need no second try.
const DONORS_MIN: usize = 4;

impl PermitTransfers {
    /// Returns requests to several peers for the permits that this window lacks: for its waiting hits, and for what it
    /// has overspent of a lowered limit.
    pub(super) fn request_for_waiting(&mut self, id: AccountId, now: Now) -> Vec<EscrowOutput> {
        let (key, window) = id;
        let Some(permits) = self.counters.strict().rights(key, window) else { return Vec::new() };
        let lacking = self.lacking(key, &permits);
        if lacking == 0 || window.end_s() * 1000 <= now.cluster_ms {
            return Vec::new();
        }
        if self.idle && permits.debt() == 0 || self.account_mut(id).is_none() {
            self.counters.strict().set_exhausted(key, window, true);
            return Vec::new();
        }

        self.check_exhaustion(id, now);
        let Some(account) = self.accounts.get(&id) else { return Vec::new() };
        let donors = self.donors_for(account, lacking, permits.limit, now);
        let is_due = |(name, peer): &(&String, &Peer)| account.is_order_due(name, peer, lacking);
        let order =
            |(name, peer): (&String, &Peer)| (name.clone(), account.order_size(name, peer, lacking, permits.limit));
        let orders: Vec<_> = donors.into_iter().filter(is_due).map(order).collect();

        let mut requests = Vec::new();
        for (donor, more) in orders {
            if self.take_order_budget(id, &donor, now) {
                requests.extend(self.request(id, donor, (permits.limit, more), true, now));
            } else {
                // The periodic check places the order later.
                self.watched.insert(id);
            }
        }
        requests
    }

    /// Counts an order to `donor`, and returns whether it may be sent now.
    fn take_order_budget(&mut self, id: AccountId, donor: &str, now: Now) -> bool {
        let (Some(account), Some(peer)) = (self.accounts.get_mut(&id), self.peers.get(donor)) else { return false };
        account.order_budgets.entry(donor.to_owned()).or_default().take(now.mono_ms, peer.timeout_ms())
    }

    /// If the window lacks no more permits, returns a request for 0 permits to each peer with an unfilled order, which
    /// cancels that order.
    pub(super) fn withdraw_orders(&mut self, id: AccountId, now: Now) -> Vec<EscrowOutput> {
        let permits = self.counters.strict().rights(id.0, id.1).filter(|permits| self.lacking(id.0, permits) == 0);
        let (Some(permits), Some(account)) = (permits, self.accounts.get(&id)) else { return Vec::new() };
        let open = self.peers.iter().filter(|(name, peer)| account.on_order(name, peer) > 0);
        let donors: Vec<String> = open.map(|(name, _)| name.clone()).collect();
        donors.into_iter().filter_map(|donor| self.request(id, donor, (permits.limit, 0), false, now)).collect()
    }

    /// Returns the number of permits that the waiting hits and the debt need beyond the unspent ones.
    fn lacking(&self, key: u64, permits: &WindowPermits<AnyPeriod>) -> u64 {
        self.counters.strict().waiting(key, permits.window.period).saturating_sub(permits.spare()) + permits.debt()
    }

    /// Marks the counter as exhausted, so that hits are refused without a wait, once all peers have reported no spare
    /// permits for as long as a request's timeout.
    fn check_exhaustion(&mut self, id: AccountId, now: Now) {
        let Some(account) = self.accounts.get_mut(&id) else { return };
        if !self.peers.keys().all(|peer| account.spare.get(peer) == Some(&0)) {
            return;
        }

        let timeout_ms = self.peers.values().map(Peer::timeout_ms).max().unwrap_or(0);
        let mut exhausted_ms = *account.exhausted_ms.get_or_insert(now.mono_ms + timeout_ms);
        if id.1.period.is_lasting() {
            exhausted_ms = exhausted_ms.max(self.in_transit_until_ms);
        }
        if now.mono_ms < exhausted_ms {
            self.watched.insert(id);
        } else {
            self.counters.strict().set_exhausted(id.0, id.1, true);
        }
    }

    /// Returns the peers to ask for `lacking` permits: those that reported most spare permits first, then the nearest.
    fn donors_for(&self, account: &Account, lacking: u64, limit: u64, now: Now) -> Vec<(&String, &Peer)> {
        let spare = |peer: &String| account.spare.get(peer).copied().unwrap_or(0);
        let mut donors: Vec<_> = self.peers.iter().filter(|(peer, _)| !account.is_skipped(peer, now)).collect();
        donors.sort_by(|(a, a_peer), (b, b_peer)| {
            Reverse(spare(a)).cmp(&Reverse(spare(b))).then(a_peer.rtt_ms.total_cmp(&b_peer.rtt_ms))
        });

        let count = if account.spare.is_empty() {
            // No peer has reported yet. Ask enough peers that their equal shares of the limit add up to two permits.
            (2 * (self.peers.len() as u64 + 1)).div_ceil(limit.max(1)) as usize
        } else {
            let mut reported = 0_u64;
            let suffices = |(peer, _): &(&String, &Peer)| {
                reported = reported.saturating_add(spare(peer));
                reported >= lacking
            };
            donors.iter().position(suffices).map_or(usize::MAX, |at| at + 1)
        };
        donors.truncate(count.max(DONORS_MIN));
        donors
    }
}

impl Account {
    /// Returns the number of permits that were ordered from a peer and have not arrived.
    fn on_order(&self, name: &str, peer: &Peer) -> u64 {
        self.ordered.get(name).map_or(0, |total| total.saturating_sub(self.received_from(name, peer.incarnation)))
    }

    /// Whether a peer needs a new order. Until it answers, it gets one only when the shortfall has doubled, so that a
    /// flood causes few frames.
    fn is_order_due(&self, name: &str, peer: &Peer, lacking: u64) -> bool {
        if self.awaits_answer(name) {
            return lacking > 2 * self.on_order(name, peer);
        }
        lacking > self.on_order(name, peer) || self.spare.get(name).is_some_and(|spare| *spare > 0)
    }

    /// Returns the number of permits to order from a peer.
    fn order_size(&self, name: &str, peer: &Peer, lacking: u64, limit: u64) -> u64 {
        match self.spare.get(name) {
            Some(0) => lacking,
            // Hits that arrive during the round trip take permits too, and could starve the waiting hits. A peer with an
            // open order gets no request for them, so the order includes as much as that request would get.
            Some(spare) => {
                let expected = self.demand.to_request(peer.rtt_ms).min(spare / 2);
                (lacking + lacking.max(expected)).max(limit / REQUEST_MIN_DIVISOR)
            }
            None => lacking.max(limit / REQUEST_MIN_DIVISOR),
        }
    }
}
