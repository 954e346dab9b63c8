//! Gives permits to peers: in answer to their requests, and later for the part that this node could not give at once.

use tidegate_proto::frame::{RightsRequest, extension};

use crate::counter::strict::{Donation, STRICT_LIMIT_MAX};
use crate::escrow::events::EscrowOutput;
use crate::escrow::transfer::demand::available;
use crate::escrow::transfer::inquiry::inquiry_in;
use crate::escrow::transfer::{
    Account, AccountId, Backorder, DEBT, Denial, PARTNERS_MAX, PermitTransfers, WAITING, period_field,
};
use crate::process::Now;

/// Time in ms for which a backorder is kept: the default wait of a request. Afterwards the peer only gets an offer, so
/// that no permits are sent to a node that has crashed.
const BACKORDER_MS: u64 = 1_000;

impl PermitTransfers {
    /// Answers a peer's request with a grant. Ignores requests to or from another incarnation.
    pub fn receive_request(&mut self, peer: &str, request: &RightsRequest, now: Now) -> Vec<EscrowOutput> {
        let is_current = self.peers.get(peer).is_some_and(|peer| peer.incarnation == request.incarnation);
        let Some(window) =
            self.open_window(period_field::window_in(request.period, request.window, &request.extensions), now)
        else {
            return Vec::new();
        };
        let is_valid =
            request.limit > 0 && request.wanted_total <= STRICT_LIMIT_MAX && self.is_compatible(&request.extensions);
        if !is_current || request.donor_incarnation != self.incarnation || !is_valid {
            return Vec::new();
        }

        let id = (request.key, window);
        match inquiry_in(request, window.period) {
            Some(lowering) => self.answer_inquiry(id, (peer, request), lowering, now),
            None => Vec::from_iter(self.answer_request(id, peer, request, now)),
        }
    }

    /// Returns grants of the permits that no hit here waits for to the peers with backorders, the oldest first.
    pub(super) fn fill_backorders(&mut self, id: AccountId, now: Now) -> Vec<EscrowOutput> {
        let Some(account) = self.accounts.get_mut(&id) else { return Vec::new() };
        let backorders = std::mem::take(&mut account.backorders);

        let mut grants = Vec::new();
        let mut unfilled = Vec::new();
        for order in backorders.into_iter().filter(|order| now.mono_ms < order.until_ms) {
            let Some(incarnation) = self.peers.get(&order.peer).map(|peer| peer.incarnation) else { continue };
            let Some(limit) = self.counters.strict().rights(id.0, id.1).map(|permits| permits.limit) else { continue };
            let surplus = self.surplus(id, false);
            let process = (order.peer.as_str(), incarnation);
            let Some((total, donation)) = self.give(id, process, limit, order.wanted_total, surplus, 0) else {
                continue;
            };
            if donation.given > 0 {
                grants.push(self.grant(id, &order.peer, incarnation, total, surplus - donation.given, limit));
            }
            if total < order.wanted_total {
                unfilled.push(order);
            }
        }

        if let Some(account) = self.accounts.get_mut(&id) {
            account.backorders = unfilled;
        }
        grants
    }

    /// Returns the grant for a valid request. Without one, the peer repeats the request later.
    fn answer_request(&mut self, id: AccountId, peer: &str, request: &RightsRequest, now: Now) -> Option<EscrowOutput> {
        let limit = self.apply_limit(id, request)?;

        // Permits go first to a peer that has overspent a lowered limit, then to the hits that wait on this node, then to
        // the hits that wait at the peer, and last to expected demand.
        let is_debt = extension(&request.extensions, DEBT).is_some();
        let is_urgent = extension(&request.extensions, WAITING).is_some();
        let surplus = if is_debt { u64::MAX } else { self.surplus(id, is_urgent && peer < self.me.as_str()) };
        let need = if is_debt || is_urgent { 0 } else { self.own_need(id, now) };
        let process = (peer, request.incarnation);
        let (total, donation) = self.give(id, process, limit, request.wanted_total, surplus, need)?;
        let spare = available(donation.spare, need).min(surplus - donation.given);

        let account = self.accounts.get_mut(&id)?;
        account.backorders.retain(|order| order.peer != peer);
        if is_urgent && total < request.wanted_total {
            let until_ms = now.mono_ms + BACKORDER_MS;
            account.backorders.push(Backorder { peer: peer.to_owned(), wanted_total: request.wanted_total, until_ms });
        }
        if spare == 0 {
            let spent = self.counters.spent_permits(id.0, id.1);
            account.denied.insert(peer.to_owned(), Denial { limit, spent });
            account.offers = 0;
            self.watched.insert(id);
        } else {
            account.denied.remove(peer);
        }
        if donation.spare == 0 {
            // The next permit is news to the peer, so its offer is due at once.
            account.offer_after_ms = 0;
        }

        if spare == 0 && now.mono_ms < self.in_transit_until_ms && id.1.period.is_lasting() {
            // The peer asks again, or gets an offer from the receiver of the rebalance.
            return (donation.given > 0).then(|| self.grant(id, peer, request.incarnation, total, 1, limit));
        }
        Some(self.grant(id, peer, request.incarnation, total, spare, limit))
    }

    /// Returns the number of unspent permits for which no hit at this node waits.
    ///
    /// A node that has too few for its reservations and `yields` gives them all. Otherwise several nodes could each hold
    /// a part of the last reservation that the limit has room for.
    fn surplus(&self, (key, window): AccountId, yields: bool) -> u64 {
        let strict = self.counters.strict();
        // In this order, a hit that takes its permit between the two readings is subtracted at least once.
        let waiting = strict.waiting(key, window.period);
        let spare = strict.rights(key, window).map_or(0, |permits| permits.spare());
        let gives_all = yields && strict.awaited(key, window.period).is_some();
        spare.checked_sub(waiting).unwrap_or(if gives_all { spare } else { 0 })
    }

    /// Gives a process at most `most` permits towards its `wanted_total`, and keeps `need` as `StrictCounters::give`
    /// does. Returns the total that the process has been given, and this donation.
    pub(super) fn give(
        &mut self,
        id: AccountId,
        (peer, incarnation): (&str, u64),
        limit: u64,
        wanted_total: u64,
        most: u64,
        need: u64,
    ) -> Option<(u64, Donation)> {
        self.account_mut(id)?;
        let Account { given, last_exchange, .. } = self.accounts.get_mut(&id)?;
        let process = (peer.to_owned(), incarnation);
        if given.len() >= PARTNERS_MAX && !given.contains_key(&process) {
            return None;
        }

        let before = given.get(&process).copied().unwrap_or(0);
        let wanted = wanted_total.saturating_sub(before).min(most);
        let donation = self.counters.strict().give(id.0, id.1, limit, wanted, need)?;
        given.insert(process, before + donation.given);
        self.stats.given += donation.given;
        if donation.given > 0 {
            self.exchanges += 1;
            *last_exchange = self.exchanges;
        }
        Some((before + donation.given, donation))
    }
}
