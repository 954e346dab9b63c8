//! *Overdue* requests: those that still wait for the counts of peers when their window ends.
//!
//! An overdue request is decided in the window in which it arrived. In the next window it would take the room of later
//! requests, which would then be overdue too, and a client that uses its whole limit in each window would never catch
//! up. So overdue requests wait until the last reports about their window have arrived. The counter sync then *grants*
//! this node its part of the room that the window has left. An ended window limits nothing, so granted requests are not
//! counted.

use crate::counter::Counters;
use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::AnyWindow;
use crate::counter::period::Consistency;

/// Longest window, in seconds, whose waiting requests are still decided in it after its end. At the end of a longer
/// window, the few requests that wait count in the next one.
const LENGTH_MAX_S: u64 = 60;

impl AnyPeriod {
    /// Whether requests that wait beyond the end of a window are decided in that window.
    #[doc(hidden)]
    pub fn has_overdue_requests(self) -> bool {
        !self.is_sliding() && self.length_s() <= LENGTH_MAX_S
    }
}

impl Counters {
    /// Sets how many of the requests that still wait in the ended `window` are admitted. `grant` receives their number,
    /// and returns the number to admit. It is not called if no request waits, or if the number is already set.
    #[doc(hidden)]
    pub fn grant_overdue(&self, key: u64, window: AnyWindow, grant: impl FnOnce(u64) -> u64) {
        let owner = overdue_owner(key, window);
        let mut shard = self.reservations.of(owner);
        if let Some(waiting) = shard.waiting.get(&owner).copied() {
            shard.granted.entry(owner).or_insert_with(|| grant(waiting));
        }
    }

    /// Takes one of the admissions that `grant_overdue` set for an ended window, and returns whether one was left. If
    /// they are not set yet, wakes the counter sync and returns `None`.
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

/// Returns the key in `OwnerShard::waiting` for the requests that wait in an ended window. It keeps them apart from the
/// requests that wait in the current window.
pub(crate) fn overdue_owner(key: u64, window: AnyWindow) -> u64 {
    key ^ u64::from(window.number)
}
