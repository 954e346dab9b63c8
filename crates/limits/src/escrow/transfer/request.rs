//! Requests permits from a peer before those of this node run out.
//!
//! A *hit* is a client's request, and an *account* tracks the transfers in one window of one counter. A *debt* is the
//! amount by which this node has overspent a lowered limit.

use tidegate_proto::frame::{Frame, RightsRequest};

use crate::counter::AnyPeriod;
use crate::counter::strict::STRICT_LIMIT_MAX;
use crate::escrow::events::EscrowOutput;
use crate::escrow::transfer::demand::REQUEST_ROUND_TRIPS;
use crate::escrow::transfer::donor::BACKORDER_MS;
use crate::escrow::transfer::{
    Account, AccountId, DEBT, PermitTransfers, REQUEST_MIN_DIVISOR, WAITING, family_field, period_field,
};
use crate::process::Now;

/// Maximum number of unanswered requests per account.
const REQUESTS_MAX: usize = 4;
/// The node asks for more permits when, at its current demand, it would run out within this many round trips.
const LOW_ROUND_TRIPS: f64 = 1.5;

impl PermitTransfers {
    /// Requests permits for the windows of a counter that was hit, if they are low.
    pub(super) fn counter_hit(&mut self, key: u64, period: AnyPeriod, now: Now, outputs: &mut Vec<EscrowOutput>) {
        let Some(reading) = self.counters.strict().read(key, period) else { return };
        for permits in reading.windows {
            let id = (key, permits.window);
            // A client's request may have returned reserved permits. The periodic check offers them to the peers that
            // were denied.
            if self.accounts.get(&id).is_some_and(|account| account.has_outdated_denials(&permits)) {
                self.watched.insert(id);
            }
            let is_low = permits.refused > 0 || permits.spare() * 2 < permits.base + permits.received;
            let needs_account = || is_low && self.open_window(Some(permits.window), now).is_some();
            let is_unsettled = || self.counters.strict().unsettled(key, permits.window).is_some();
            if self.accounts.contains_key(&id) || needs_account() || is_unsettled() {
                outputs.extend(self.requests(id, now));
            } else {
                outputs.extend(self.request_for_waiting(id, now));
            }
        }
    }

    /// Returns all frames that are due for one window of a counter: grants for peers' unfilled requests, inquiries
    /// after a lowered limit, and requests for permits to cover a debt, waiting hits or expected demand.
    pub(super) fn requests(&mut self, id: AccountId, now: Now) -> Vec<EscrowOutput> {
        self.notice_raise(id);
        let mut outputs = self.fill_backorders(id, now);
        if let Some(inquiries) = self.inquire(id, now) {
            outputs.extend(inquiries);
            if self.has_debt(id) {
                outputs.extend(self.request_for_waiting(id, now));
            }
            return outputs;
        }
        outputs.extend(self.request_for_waiting(id, now));
        outputs.extend(self.request_if_low(id, now));
        outputs
    }

    /// Returns a request for permits if the unspent ones will soon be used up.
    fn request_if_low(&mut self, id: AccountId, now: Now) -> Option<EscrowOutput> {
        if self.idle || self.peers.is_empty() || self.has_debt(id) {
            return None;
        }
        let (key, window) = id;
        let permits = self.counters.strict().rights(key, window)?;
        // The few permits of a small limit stay where they are until a hit needs them.
        if permits.refused == 0 && permits.limit <= 2 * self.peers.len() as u64 {
            return None;
        }
        let demand = self.account_mut(id)?.demand.update(&permits, now);
        let account = self.accounts.get(&id)?;
        let left_ms = (window.end_s() * 1000).saturating_sub(now.cluster_ms);
        let donor = self.choose_donor(account, now)?;
        let rtt_ms = self.peers.get(&donor)?.rtt_ms.max(1.0);
        let low = (demand * rtt_ms * LOW_ROUND_TRIPS).ceil() as u64;
        // Each unanswered request is expected to bring half of what it asks for.
        let expected = account.requests.len() as u64 * (demand * rtt_ms * REQUEST_ROUND_TRIPS / 2.0) as u64;
        let is_enough = permits.spare() + expected >= low.max(1);
        if left_ms == 0 || demand == 0.0 || is_enough || account.requests.len() >= REQUESTS_MAX {
            return None;
        }
        let until_end = (demand * left_ms as f64).ceil() as u64;
        let wanted = account.demand.to_request(rtt_ms).max(permits.limit / REQUEST_MIN_DIVISOR).min(until_end);
        let more = wanted.saturating_sub(permits.spare()).max(1);
        self.request(id, donor, (permits.limit, more), false, now)
    }

    /// Returns a request for `more` permits of a window with this `limit`. `is_urgent`: whether hits wait for them.
    pub(super) fn request(
        &mut self,
        id: AccountId,
        donor: String,
        (limit, more): (u64, u64),
        is_urgent: bool,
        now: Now,
    ) -> Option<EscrowOutput> {
        let peer = self.peers.get(&donor)?;
        let donor_incarnation = peer.incarnation;
        if more > 0 {
            let backorder_ms = if is_urgent { BACKORDER_MS } else { 0 };
            self.grants_until_ms = self.grants_until_ms.max(now.mono_ms + peer.timeout_ms() + backorder_ms);
        }

        let mut request = self.empty_request(id, limit, donor_incarnation);
        request.extensions.extend(self.has_debt(id).then(|| (DEBT, Vec::new())));
        let account = self.accounts.get_mut(&id)?;
        request.wanted_total = (account.received_from(&donor, donor_incarnation) + more).min(STRICT_LIMIT_MAX);
        if is_urgent {
            account.ordered.insert(donor.clone(), request.wanted_total);
            request.extensions.push((WAITING, Vec::new()));
        } else {
            account.ordered.remove(&donor);
        }
        account.requests.push((donor.clone(), now.mono_ms));
        self.exchanges += 1;
        account.last_exchange = self.exchanges;
        self.watched.insert(id);
        self.stats.requests_sent += 1;
        Some(EscrowOutput::Send { peer: donor, frame: Frame::RightsRequest(request) })
    }

    /// Returns a request with `wanted_total` 0, addressed to the peer's process with `donor_incarnation`.
    pub(super) fn empty_request(&self, (key, window): AccountId, limit: u64, donor_incarnation: u64) -> RightsRequest {
        let mut extensions = self.extensions(window);
        extensions.push(family_field::to_extension(self.counters.strict().family(key, window.period)));
        RightsRequest {
            key,
            period: period_field::number(window.period),
            window: window.number,
            limit,
            wanted_total: 0,
            incarnation: self.incarnation,
            donor_incarnation,
            extensions,
        }
    }

    fn has_debt(&self, id: AccountId) -> bool {
        self.counters.strict().rights(id.0, id.1).is_some_and(|permits| permits.debt() > 0)
    }

    /// Returns the peer that reported most spare permits, else the nearest one that has not reported any number.
    fn choose_donor(&self, account: &Account, now: Now) -> Option<String> {
        let candidates = || self.peers.iter().filter(|(name, _)| account.may_ask(name, now));
        let spare = |name: &String| account.spare.get(name).copied();
        let with_spare = candidates().filter(|(name, _)| spare(name).is_some_and(|spare| spare > 0));
        let richest = with_spare.max_by_key(|(name, _)| spare(name));
        let unknown = candidates().filter(|(name, _)| spare(name).is_none());
        let nearest = || unknown.min_by(|(_, a), (_, b)| a.rtt_ms.total_cmp(&b.rtt_ms));
        richest.or_else(nearest).map(|(name, _)| name.clone())
    }
}
