//! The usage that this node can send: the parts on its shelf, and the increments that wait for the disk.

use crate::meter::day_of;
use crate::metering::own::OwnParts;
use crate::metering::shelf::Shelf;
use crate::rights::Now;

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
        today(now).saturating_sub(self.retention_days)
    }
}

pub(super) fn today(now: Now) -> u32 {
    day_of(now.cluster_ms / 1_000)
}
