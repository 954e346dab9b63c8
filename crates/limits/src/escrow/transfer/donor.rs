//! Gives permits to peers: in answer to their requests, and later for the part that this node could not give at once.
//!
//! A *hit* is a client's request. If a peer needs more permits for its waiting hits than this node can give, the
//! remainder is kept as a *backorder*. An *offer* is a grant without new permits, which reports that this node has
//! spare permits again.

use tidegate_proto::frame::{RightsRequest, extension};

use crate::counter::strict::{Donation, STRICT_LIMIT_MAX};
use crate::escrow::events::EscrowOutput;
use crate::escrow::transfer::demand::available;
use crate::escrow::transfer::inquiry::inquiry_in;
use crate::escrow::transfer::{
    Account, AccountId, Backorder, DEBT, Denial, PARTNERS_MAX, PermitTransfers, WAITING, period_field,
};
use crate::process::Now;

/// Time in ms for which the unfilled part of a peer's request is kept; a client's request waits this long by default.
/// Afterwards the peer is only notified of spare permits, so that none are sent to a node that has crashed.
pub(super) const BACKORDER_MS: u64 = 1_000;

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

    /// Returns grants for the peers' unfilled requests, the oldest first. Permits that this node's own waiting hits
    /// need are not given.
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

    /// Returns the grant that answers a valid request. With `None` no answer is sent, and the peer repeats the request
    /// after its timeout.
    fn answer_request(&mut self, id: AccountId, peer: &str, request: &RightsRequest, now: Now) -> Option<EscrowOutput> {
        let limit = self.apply_limit(id, request)?;

        // Permits go first to a peer that has overspent a lowered limit, then to the hits that wait on this node, then
        // to the hits that wait at the peer, and last to expected demand.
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
            // This node has no permits left. When it gets one, it offers it to the peer at once, without the usual
            // interval.
            account.offer_after_ms = 0;
        }

        if spare == 0 && now.mono_ms < self.in_transit_until_ms && id.1.period.is_lasting() {
            // Shares that this node has sent away are still in transit, so a report of 0 spare permits could make the
            // peer refuse hits too early. Report 1, or nothing: the peer then asks again, or gets an offer from the
            // node that receives the shares.
            return (donation.given > 0).then(|| self.grant(id, peer, request.incarnation, total, 1, limit));
        }
        Some(self.grant(id, peer, request.incarnation, total, spare, limit))
    }

    /// Returns the number of unspent permits for which no hit at this node waits.
    ///
    /// With `yields`, a node that has too few permits for its waiting reservations (hits that need many permits)
    /// returns all unspent ones. Without this tie-break, several nodes could each hold a part of the last reservation
    /// that the limit has room for.
    fn surplus(&self, (key, window): AccountId, yields: bool) -> u64 {
        let strict = self.counters.strict();
        // `waiting` is read before `spare`, so that a hit that takes its permit in between is subtracted at least once.
        let waiting = strict.waiting(key, window.period);
        let spare = strict.rights(key, window).map_or(0, |permits| permits.spare());
        let gives_all = yields && strict.awaited(key, window.period).is_some();
        spare.checked_sub(waiting).unwrap_or(if gives_all { spare } else { 0 })
    }

    /// Subtracts up to `most` permits for a peer's process, so that its total approaches `wanted_total`. This node
    /// keeps `need` permits, or half of its unspent ones if that is less. Returns the new total given to the process,
    /// and the numbers of this donation; `None` if this node cannot give to it now.
    pub(super) fn give(
        &mut self,
        id: AccountId,
        (peer, incarnation): (&str, u64),
        limit: u64,
        wanted_total: u64,
        most: u64,
        need: u64,
    ) -> Option<(u64, Donation)> {
        if !self.may_give {
            return None;
        }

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
