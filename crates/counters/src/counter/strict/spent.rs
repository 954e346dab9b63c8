//! A lower bound of how much of a strict limit the whole cluster has spent.
//!
//! It is the greater of two numbers. One is the shared count that nodes exchange for windows of a minute or more
//! (`carry`). The other comes from the spent permits that peers report when they answer a request for permits. These
//! reports exist for every period, and arrive just when this node has run out of permits.

use crate::counter::calendar::AnyWindow;
use crate::counter::limit::AnyLimit;
use crate::counter::strict::StrictCounters;
use crate::counter::strict::account::STRICT_LIMIT_MAX;
use crate::counter::strict::decision::WindowLimit;
use crate::counter::strict::family::{CounterFamily, StrictSubject};
use crate::counter::strict::shard::StrictShard;

impl StrictCounters {
    /// Sets the number of permits that the connected peers have spent in an open window.
    #[doc(hidden)]
    pub fn set_spent_at_peers(&self, key: u64, window: AnyWindow, spent: u64) {
        let spent = spent.min(STRICT_LIMIT_MAX);
        let mut shard = self.shard_by(key, window.period);
        if shard.spent_at_peers(key, window) != spent
            && let Some((counter, _)) = shard.window_mut(key, window)
        {
            counter.wake();
            shard.spent_at_peers.insert((key, window), spent);
        }
    }

    /// Returns the number of permits that this node has spent for good. `held` permits are left out, because running
    /// requests may still return them.
    pub(crate) fn spent_here(&self, key: u64, window: AnyWindow, held: u64) -> u64 {
        self.shard_by(key, window.period).spent_here(key, window, held)
    }

    /// Returns the part of a limit that no node is known to have spent, wherever its permits are. `held`: the permits
    /// that requests at this node may still return.
    pub(crate) fn unspent(&self, subject: u64, limit: AnyLimit, held: u64, unix_ms: u64) -> u64 {
        let subject = StrictSubject { hash: subject, family: CounterFamily::UNKNOWN };
        let limit = self.window_limit(subject, limit.period, limit.max_requests(), unix_ms);
        let shard = self.shard_of(subject.hash);
        let spent = shard.spent_in_cluster(&limit, shard.spent_here(limit.key(), limit.window, held));
        (limit.base_permits() + limit.credit).saturating_sub(spent)
    }
}

impl StrictShard {
    /// Returns a lower bound of the permits that all nodes have spent, given that this node has spent `here`.
    pub(super) fn spent_in_cluster(&self, limit: &WindowLimit, here: u64) -> u64 {
        limit.counted.max(here + self.spent_at_peers(limit.key(), limit.window))
    }

    fn spent_at_peers(&self, key: u64, window: AnyWindow) -> u64 {
        self.spent_at_peers.get(&(key, window)).copied().unwrap_or(0)
    }

    fn spent_here(&self, key: u64, window: AnyWindow, held: u64) -> u64 {
        let reservations = self.counters.get(&key).and_then(|counter| counter.reserved.as_ref());
        let reserved = reservations.map_or(0, |reservations| reservations.in_window(window));
        let returnable = reserved.max(held) + self.lent(key, window);
        self.permits(key, window).map_or(0, |permits| permits.admitted.saturating_sub(returnable))
    }
}
