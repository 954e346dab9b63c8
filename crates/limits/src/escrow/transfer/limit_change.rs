//! Keeps all permits of a window within reach while its limit changes, and nodes have different values of it.
//!
//! - A request raises the limit of the peer's window, but lowers it no further than the peer's own configuration does.
//!   The sender may itself have its limit from a peer. If that were applied, nodes could pass an outdated limit, and the
//!   debts under it, to each other for ever.
//! - A report of no spare permits holds up to the limit in its grant. A node whose limit is higher asks again.
//! - A node whose limit falls below that of such a report cannot see which permits it has under the higher one. So it
//!   offers one permit (`watch`), and the peer asks again with its own limit.
//! - After a raise, a node neither collects nor keeps permits for its earlier hits until the next one arrives. Permits
//!   on their way to it would be missed by a peer that has requests now.

use tidegate_proto::frame::{RightsGrant, RightsRequest};

use crate::escrow::transfer::family_field::family_in;
use crate::escrow::transfer::limit_field::limit_in;
use crate::escrow::transfer::{Account, AccountId, PermitTransfers};

impl PermitTransfers {
    /// Opens the window of a request unless it is open, and returns the limit under which the request is answered.
    /// `None` if the window may not be opened, or the limit of the request is above its ceiling.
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

    /// If the limit of a window was raised, drops what is known about the permits of peers, and offers this node's.
    pub(super) fn notice_raise(&mut self, id: AccountId) {
        let Some(account) = self.accounts.get_mut(&id) else { return };
        let Some(permits) = self.counters.strict().rights(id.0, id.1) else { return };
        let before = std::mem::replace(&mut account.limit, permits.limit);
        if before < permits.limit {
            if before > 0 {
                account.demand.pause(&permits);
            }
            account.ordered.clear();
            account.spare.clear();
            account.end_exhaustion(id, &self.counters);
            self.watched.insert(id);
        }
    }
}

impl Account {
    /// Whether a grant reports no spare permits under a lower limit than that of this window.
    pub(super) fn is_outdated(&self, grant: &RightsGrant) -> bool {
        grant.spare == 0 && limit_in(grant).is_some_and(|limit| limit < self.limit)
    }
}
