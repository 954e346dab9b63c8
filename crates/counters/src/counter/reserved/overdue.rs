//! Requests that still wait when their window ends.
//!
//! Such an *overdue* request belongs to the window in which it arrived. In the next one it would take the room of later
//! requests, which would then be overdue too, and a client that uses its whole limit in each window would never catch up.
//! So the overdue requests wait until the last reports about their window have arrived. The counter sync then grants this
//! node its part of the room that the window has left. An ended window limits nothing, so the grant is not counted.

use crate::counter::Counters;
use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::AnyWindow;
use crate::counter::period::Consistency;

/// Longest window in seconds that has overdue requests. At the end of a longer one, the few requests that wait count in
/// the next window.
const LENGTH_MAX_S: u64 = 60;

impl AnyPeriod {
    /// Whether requests that wait beyond the end of a window are decided in that window.
    #[doc(hidden)]
    pub fn has_overdue_requests(self) -> bool {
        !self.is_sliding() && self.length_s() <= LENGTH_MAX_S
    }
}

impl Counters {
    /// Decides the overdue requests of a window, unless there are none or they are decided already. `grant` receives their
    /// number, and returns how many of them are admitted.
    #[doc(hidden)]
    pub fn grant_overdue(&self, key: u64, window: AnyWindow, grant: impl FnOnce(u64) -> u64) {
        let owner = overdue_owner(key, window);
        let mut shard = self.reservations.of(owner);
        if let Some(waiting) = shard.waiting.get(&owner).copied() {
            shard.granted.entry(owner).or_insert_with(|| grant(waiting));
        }
    }

    /// Returns whether an overdue request is admitted. `None` if that is not decided yet; the counter sync is then woken.
    pub(crate) fn take_grant(&self, key: u64, window: AnyWindow) -> Option<bool> {
        let owner = overdue_owner(key, window);
        if let Some(granted) = self.reservations.of(owner).granted.get_mut(&owner) {
            let is_admitted = *granted > 0;
            *granted = granted.saturating_sub(1);
            return Some(is_admitted);
        }

        if let Some(found) = self.estimated.table.find(key) {
            self.estimated.announce(found, window.period, Consistency::Cluster, true);
        }
        None
    }
}

/// Returns the owner under which the overdue requests of a counter wait, apart from those of the current window.
pub(crate) fn overdue_owner(key: u64, window: AnyWindow) -> u64 {
    key ^ u64::from(window.number)
}
