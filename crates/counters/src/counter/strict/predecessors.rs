//! Permits that are reserved by requests in a *predecessor*: a process that drains after a zero-downtime restart.
//!
//! The successor counts these permits as admitted, and while the requests run also as reserved. When a request ends,
//! the predecessor sends the result as `ReturnedPermits`, and the successor takes back the unused permits.

use std::collections::BTreeMap;

use tidegate_base::lock::Lock;

use crate::counter::calendar::AnyWindow;
use crate::counter::keys::key_of;
use crate::counter::strict::StrictCounters;
use crate::counter::strict::account::{PermitReturns, ReturnedPermits, STRICT_LIMIT_MAX};
use crate::counter::strict::decision::StrictHitOutcome;
use crate::counter::strict::shard::StrictShard;

impl StrictCounters {
    /// Removes and returns the reservations that have ended since `close`, to be sent to the successor.
    #[doc(hidden)]
    pub fn take_returns(&self) -> PermitReturns {
        PermitReturns(self.shards.iter().flat_map(|shard| std::mem::take(&mut shard.locked().returned)).collect())
    }

    /// Makes the permits available again that requests in a draining process reserved and did not use.
    #[doc(hidden)]
    pub fn take_back(&self, PermitReturns(returns): PermitReturns) {
        let mut outcome = StrictHitOutcome::default();
        for returned in returns {
            let mut shard = self.shard_of(returned.subject);
            // The window may not be open yet: `restore` runs only after the first disk write of this process. Keep the
            // return until then.
            if !shard.end_reservation(returned, &mut outcome) {
                shard.returned.push(returned);
            }
        }
        self.report(outcome);
    }

    /// Updates the permits that requests in draining processes have reserved, from `before` to `after`. Both maps are
    /// keyed by subject and window.
    pub(crate) fn replace_lent(
        &self,
        before: &BTreeMap<(u64, AnyWindow), u64>,
        after: &BTreeMap<(u64, AnyWindow), u64>,
    ) {
        for entry @ &(subject, window) in before.keys().chain(after.keys()) {
            if before.get(entry) == after.get(entry) {
                continue;
            }
            let key = key_of(subject, window.period);
            let mut shard = self.shard_of(subject);
            match after.get(entry) {
                Some(&units) => shard.lent.insert((key, window), units),
                None => shard.lent.remove(&(key, window)),
            };
            if let Some((counter, _)) = shard.window_mut(key, window) {
                counter.wake();
            }
        }
    }

    /// Removes `amount` from this process's reservations, because a request in another process holds the permits from
    /// now on. They still count as admitted.
    pub(crate) fn pass_on(&self, subject: u64, window: AnyWindow, amount: u64) {
        let mut shard = self.shard_of(subject);
        if let Some((counter, _)) = shard.window_mut(key_of(subject, window.period), window)
            && let Some(permits) = &mut counter.reserved
        {
            permits.change(window, |reserved| reserved.saturating_sub(amount));
        }
    }

    /// Applies the returned permits that arrived from a draining process before `restore` had opened their windows.
    pub(super) fn take_back_early_returns(&self) {
        self.take_back(self.take_returns());
    }
}

impl StrictShard {
    /// Replaces the permits that a request has taken by those that it has spent. Returns `false`, and changes nothing,
    /// if the window is not open.
    pub(super) fn end_reservation(&mut self, returned: ReturnedPermits, outcome: &mut StrictHitOutcome) -> bool {
        let ReturnedPermits { subject, window, taken, spent } = returned;
        let key = key_of(subject, window.period);
        let Some((counter, at)) = self.window_mut(key, window) else { return false };

        let permits = &mut counter.windows[at];
        permits.admitted = permits.admitted.saturating_sub(taken).saturating_add(spent).min(STRICT_LIMIT_MAX);
        counter.wake();
        self.renew_lease(key, window);
        self.list_changed(key, window.period, outcome);
        true
    }
}
