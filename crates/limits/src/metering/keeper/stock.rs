//! The usage that this node can send: the parts on its shelf, and the increments that wait for the disk.

use crate::meter::day_of;
use crate::metering::copies::UsageCopy;
use crate::metering::own::OwnParts;
use crate::metering::shelf::Shelf;
use crate::rights::Now;

/// Number of days that the longest period touches.
pub(super) const PERIOD_DAYS_MAX: u32 = 367;

pub(super) struct Stock {
    pub shelf: Shelf,
    pub own: OwnParts,
    pub retention_days: u32,
}

impl Stock {
    pub(super) fn has_parts(&self) -> bool {
        !self.shelf.is_empty() || self.own.has_parts()
    }

    /// Returns the first day that has not expired.
    pub(super) fn first_day(&self, now: Now) -> u32 {
        self.shelf.index.first_kept_day(today(now), self.retention_days)
    }

    /// Returns the first day to fetch from a copy. Before its first survey, it may have periods that keep earlier days.
    pub(super) fn first_wanted_day(&self, copy: &UsageCopy, now: Now) -> u32 {
        let earliest = today(now).saturating_sub(self.retention_days.saturating_add(PERIOD_DAYS_MAX));
        if copy.is_surveyed { self.first_day(now) } else { earliest }
    }
}

pub(super) fn today(now: Now) -> u32 {
    day_of(now.cluster_ms / 1_000)
}
