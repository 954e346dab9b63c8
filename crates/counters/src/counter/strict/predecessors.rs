//! The permits that running requests took before a zero-downtime restart, or from the successor after it.
//!
//! The successor has these permits as admitted. While the requests run, it also counts them as reserved. When a request
//! ends, its draining process passes the unused part on as `ReturnedPermits`, which the successor takes back.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tidegate_base::lock::Lock;

use crate::counter::calendar::AnyWindow;
use crate::counter::keys::key_of;
use crate::counter::strict::StrictCounters;
use crate::counter::strict::account::{ReturnedPermits, STRICT_LIMIT_MAX};
use crate::counter::strict::decision::StrictHitOutcome;
use crate::counter::strict::shard::StrictShard;

/// The ends of reservations in a process whose permits have gone to its successor. It passes between releases, and must be
/// taken back at most once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PermitReturns(Vec<ReturnedPermits>);

impl PermitReturns {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl StrictCounters {
    /// Removes and returns what requests have given back since `close`.
    #[doc(hidden)]
    pub fn take_returns(&self) -> PermitReturns {
        PermitReturns(self.shards.iter().flat_map(|shard| std::mem::take(&mut shard.locked().returned)).collect())
    }

    /// Takes back what the requests of a predecessor have not used.
    #[doc(hidden)]
    pub fn take_back(&self, PermitReturns(returns): PermitReturns) {
        let mut outcome = StrictHitOutcome::default();
        for returned in returns {
            let mut shard = self.shard_of(returned.subject);
            // The permits of the predecessor are restored only after the first write of this process.
            if !shard.end_reservation(returned, &mut outcome) {
                shard.returned.push(returned);
            }
        }
        self.report(outcome);
    }

    /// Replaces the permits that requests in other processes hold. Both maps are by subject and window.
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

    /// Ends the reservation of a request that another process continues. The permits stay admitted.
    pub(crate) fn pass_on(&self, subject: u64, window: AnyWindow, amount: u64) {
        let mut shard = self.shard_of(subject);
        if let Some((counter, _)) = shard.window_mut(key_of(subject, window.period), window)
            && let Some(permits) = &mut counter.reserved
        {
            permits.change(window, |reserved| reserved.saturating_sub(amount));
        }
    }

    /// Takes back the returns that have arrived before their windows were open.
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
