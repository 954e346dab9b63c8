//! Keeps all permits of a window usable while a changed limit has reached only some nodes. Requests for permits and
//! grants both carry their sender's limit.
//!
//! - A request can raise the limit of the receiver's window, but cannot lower it below the receiver's configured limit.
//!   The sender may itself have its limit from a peer, so nodes could otherwise pass an outdated low limit, and the
//!   debts that it causes, to each other for ever.
//! - A grant that reports no spare permits is valid only for limits up to the one that it carries. A node whose limit
//!   is higher asks again.
//! - If a node has reported no spare permits and its limit then falls, it cannot tell whether it would still have
//!   permits under the higher limit. So it offers one permit (`watch`), and the peer asks again with its own limit.
//! - After a raise, a node counts its demand as 0 until its next client request. Otherwise it would collect permits for
//!   past traffic, and a peer that has traffic now would miss them while they are in transit.

use tidegate_proto::frame::{RightsGrant, RightsRequest};

use crate::escrow::transfer::family_field::family_in;
use crate::escrow::transfer::limit_field::limit_in;
use crate::escrow::transfer::{Account, AccountId, PermitTransfers};

impl PermitTransfers {
    /// Opens the window of a request unless it is open, and returns the limit under which the request is answered.
    /// `None` if the window may not be opened, or the request's limit exceeds the cap that a recent lowering has set
    /// (`Account::ceiling`).
    pub(super) fn apply_limit(&mut self, id: AccountId, request: &RightsRequest) -> Option<u64> {
        let (key, window) = id;
        let strict = self.counters.strict();
        if self.accounts.get(&id).and_then(|account| account.ceiling).is_some_and(|it| request.limit > it.0) {
            return None;
        }
        let configured = self.history.highest(strict.family(key, window.period), window.period).unwrap_or(u64::MAX);
        let own = strict.rights(key, window).map_or(0, |permits| permits.limit.min(configured));
        let limit = strict.set_limit(key, window, family_in(request), request.limit.max(own))?.limit;
        self.notice_raise(id);
        Some(limit)
    }

    /// Checks whether the window's limit was raised since the last call. If so, discards the peers' reports of spare
    /// permits, which are now too low, and schedules offers of this node's new permits.
    pub(super) fn notice_raise(&mut self, id: AccountId) {
        let Some(account) = self.accounts.get_mut(&id) else { return };
        let Some(permits) = self.counters.strict().rights(id.0, id.1) else { return };
        let before = std::mem::replace(&mut account.limit, permits.limit);
        if before < permits.limit {
            if before > 0 {
                account.demand.pause(&permits);
            }
            // An order that awaits its answer stays. While peers with two limits raise and lower the window in turns, each
            // of their frames would otherwise cause a new order to every peer.
            let Account { ordered, requests, .. } = account;
            ordered.retain(|peer, _| requests.iter().any(|(asked, _)| asked == peer));
            account.spare.clear();
            account.end_exhaustion(id, &self.counters);
            self.watched.insert(id);
        }
    }
}

impl Account {
    /// Whether a grant's report of no spare permits must be ignored, because its sender had a lower limit than this
    /// node has.
    pub(super) fn is_outdated(&self, grant: &RightsGrant) -> bool {
        grant.spare == 0 && limit_in(grant).is_some_and(|limit| limit < self.limit)
    }
}
